//! Reads the settings of LDAP.

use super::super::reader::Reader;
use super::servers;
use crate::settings::{BackEndSettings, LdapBackEnd, LdapFilter, ServerAddress};

pub(super) fn ldap(reader: &mut Reader) -> BackEndSettings {
    let tls = servers::tls(reader, "auth.ldap.ssl");
    let port: u16 = reader.number("auth.ldap.port").unwrap_or(389);
    let addresses = servers::addresses(reader, "auth.ldap.servers", port);
    BackEndSettings::Ldap(LdapBackEnd {
        addresses: addresses.into_iter().map(|address| ServerAddress { port, ..address }).collect(),
        tls: reader.truth("auth.ldap.ssl").then_some(tls),
        timeout: servers::time_limit(reader, "auth.ldap.timeout"),
        connect_timeout: servers::time_limit(reader, "auth.ldap.connect_timeout"),
        pool: reader.number::<u16>("auth.ldap.pool").map_or(8, usize::from),
        bind_dn: reader.string("auth.ldap.bind_dn"),
        bind_password: reader.secret("auth.ldap.bind_password").unwrap_or_default(),
        username_attribute: reader.string("auth.ldap.username.attributetype"),
        password_attribute: reader.string("auth.ldap.password.attributetype"),
        device_dn: reader.string("auth.ldap.device_dn"),
        base_dn: reader.string("auth.ldap.custom_base_dn"),
        filters: filters(reader),
        bind_as_user: reader.truth("auth.ldap.bind_as_user"),
    })
}

/// Reads the conditions for an entry. Their numbers are sorted as texts, as 4.4 does: 10 comes before 2.
fn filters(reader: &mut Reader) -> Vec<LdapFilter> {
    let class = reader.string("auth.ldap.match_objectclass");
    let mut numbers = reader.names_under("auth.ldap.filters");
    numbers.sort();
    let (mut filters, mut operator) = (Vec::new(), None);
    for (index, number) in numbers.iter().enumerate() {
        let [key, value, op] =
            ["key", "value", "op"].map(|word| format!("auth.ldap.filters.{number}.{word}"));
        let is_alternative = operator.as_deref() == Some("or");
        operator = reader.text(&op);
        let is_last = index + 1 == numbers.len();
        if operator.is_some() == is_last {
            let why =
                if is_last { "must not be set: no filter follows" } else { "must be set: a filter follows" };
            reader.invalid(&op, why);
        }
        match (reader.text(&key), reader.text(&value)) {
            (Some(key), Some(value)) => filters.push(LdapFilter { key, value, is_alternative }),
            (None, _) => reader.invalid(&key, "must be set"),
            (_, None) => reader.invalid(&value, "must be set"),
        }
    }
    if filters.is_empty() {
        filters.push(LdapFilter { key: "objectClass".into(), value: class, is_alternative: false });
    }
    filters
}
