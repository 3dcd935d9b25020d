//! `etc/plugins/emqx_auth_ldap.conf`: authentication and ACL by LDAP.

use std::time::Duration;

use super::server::{BackEndTls, ServerAddress, addresses, time_limit};
use crate::reader::{Setting, flag, number, secret, string};
use crate::table::settings;
use crate::value::Secret;

settings! {
    /// `auth.ldap.*`.
    #[derive(Debug, Clone)]
    pub struct LdapBackEnd(reader) @ AtOnce {
        /// At least one.
        addresses: Vec<ServerAddress> = servers, {
            /// Addresses of the directory servers, separated by commas. The first that answers is used.
            "auth.ldap.servers": Text = "127.0.0.1";
            /// Port of all servers. With `ssl = true` it is usually 636.
            "auth.ldap.port": Integer = "389";
        };
        /// Most connections for `bind_as_user`. One more carries all searches.
        pool: usize = |it| number::<u16>(it).into(), ["auth.ldap.pool": Integer = "8"];
        /// Account that searches for the clients. It needs permission to read their password hashes, except with `bind_as_user`.
        bind_dn: String = string, ["auth.ldap.bind_dn": Text = "cn=root,dc=emqx,dc=io"];
        /// Password of this account.
        bind_password: Secret = secret, ["auth.ldap.bind_password": Text];
        /// Time for an answer.
        timeout: Duration = time_limit, ["auth.ldap.timeout": Duration = "30s"];
        /// Time limit for a new connection, with DNS, TLS and the authentication of the node.
        connect_timeout: Duration = time_limit, ["auth.ldap.connect_timeout": Duration = "5s"];
        /// `None`: the connections are not encrypted.
        tls: Option<BackEndTls> = read_tls, {
            /// `true`: TLS from the first byte (`ldaps`). STARTTLS is not available.
            "auth.ldap.ssl": Boolean = "false";
            /// Certificate of the node, if the servers want one.
            "auth.ldap.ssl.certfile": Text;
            /// Private key of this certificate.
            "auth.ldap.ssl.keyfile": Text;
            /// Certificates of the authorities that may vouch for the servers. Without a file, those of the system count.
            "auth.ldap.ssl.cacertfile": Text;
            /// `verify_peer`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read all
            /// passwords.
            "auth.ldap.ssl.verify": OneOf["verify_none", "verify_peer"] = "verify_peer";
            /// Name that the certificates must have, if it is not that of the server's address. `disable`: any name.
            "auth.ldap.ssl.server_name_indication": Text;
        };
        /// Entry above the clients.
        device_dn: String = string, ["auth.ldap.device_dn": Text = "ou=device,dc=emqx,dc=io"];
        /// Entry at which the search for a client begins; entries below are found too. `${user}` is the user name, and
        /// `${username_attr}` and `${device_dn}` are these settings.
        base_dn: String = string, ["auth.ldap.custom_base_dn": Text = "${username_attr}=${user},${device_dn}"];
        /// At least one.
        filters: Vec<LdapFilter> = read_search_filters, {
            /// Object class of the clients' entries, unless there are `auth.ldap.filters`.
            "auth.ldap.match_objectclass": Text = "mqttUser";
            /// Attribute that a client's entry must have with the value of the same number. The numbers are sorted as text: 10 comes
            /// before 2. It may have the placeholders of `auth.ldap.custom_base_dn`.
            "auth.ldap.filters.$num.key": Text;
            /// Value of this attribute, with the placeholders of `auth.ldap.custom_base_dn`.
            "auth.ldap.filters.$num.value": Text;
            /// Joins the filters up to this one with the next. The last one has no such line.
            "auth.ldap.filters.$num.op": OneOf["or", "and"];
        };
        /// `true`: the directory checks the password, by a bind as the client. `false`: the node compares it with the hash in the entry.
        bind_as_user: bool = flag, ["auth.ldap.bind_as_user": Boolean = "false"];
        /// Attribute with the user name.
        username_attribute: String = string, ["auth.ldap.username.attributetype": Text = "uid"];
        /// Attribute with the password hash.
        password_attribute: String = string, ["auth.ldap.password.attributetype": Text = "userPassword"];
    }
}

/// An LDAP search condition: the attribute `key` must have `value`. Both may contain the same placeholders as the base DN.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LdapFilter {
    pub key: String,
    pub value: String,
    /// Whether this condition is joined to the previous conditions with OR instead of AND.
    pub is_alternative: bool,
}

fn servers([hosts, port]: &[Setting; 2]) -> Vec<ServerAddress> {
    let port = number(port);
    addresses(hosts, port).into_iter().map(|address| ServerAddress { port, ..address }).collect()
}

fn read_tls([on, cert, key, ca, verify, name]: &[Setting; 6]) -> Option<BackEndTls> {
    flag(on).then_some(BackEndTls::read([ca, cert, key, verify, name]))
}

/// Reads the LDAP search conditions. As in 4.4, their numbers are sorted as strings: 10 comes before 2.
fn read_search_filters([class, keys, values, operators]: &[Setting; 4]) -> Vec<LdapFilter> {
    let mut keys = keys.instances();
    keys.sort_by_key(|(number, _)| *number);
    let (mut filters, mut is_alternative) = (Vec::new(), false);
    for (index, (number, key)) in keys.iter().enumerate() {
        let (value, operator) = (values.instance(number), operators.instance(number));
        if index + 1 == keys.len() {
            operator.require(operator.written.is_none(), "must not be set: no filter follows");
        } else {
            operator.require(operator.written.is_some(), "must be set: a filter follows");
        }
        match [key, &value].into_iter().find(|it| it.written.is_none()) {
            Some(missing) => missing.report_invalid("must be set"),
            None => filters.push(LdapFilter { key: string(key), value: string(&value), is_alternative }),
        }
        is_alternative = operator.has_value("or");
    }
    if filters.is_empty() {
        filters.push(LdapFilter { key: "objectClass".into(), value: string(class), is_alternative: false });
    }
    filters
}
