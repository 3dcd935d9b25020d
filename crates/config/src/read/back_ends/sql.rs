//! Reads the settings of SQL databases.

use std::time::Duration;

use super::super::reader::Reader;
use super::servers;
use crate::settings::{BackEndSettings, BackEndTls, SqlBackEnd};

/// Time limit for an answer without a setting.
const QUERY_TIMEOUT: Duration = Duration::from_secs(15);

pub(super) fn mysql(reader: &mut Reader) -> BackEndSettings {
    let tls = servers::tls(reader, "auth.mysql.ssl");
    let older = reader.path("auth.mysql.ssl.cafile");
    let tls = BackEndTls { cacertfile: tls.cacertfile.or(older), ..tls };
    let tls = reader.flag("auth.mysql.ssl").then_some(tls);
    BackEndSettings::Mysql(Box::new(sql(reader, "auth.mysql", 3306, tls)))
}

pub(super) fn pgsql(reader: &mut Reader) -> BackEndSettings {
    let tls = servers::tls(reader, "auth.pgsql.ssl");
    let older = ["cacertfile", "certfile", "keyfile"];
    let [cacertfile, certfile, keyfile] =
        older.map(|file| reader.path(&format!("auth.pgsql.ssl_opts.{file}")));
    let tls = BackEndTls {
        cacertfile: tls.cacertfile.or(cacertfile),
        certfile: tls.certfile.or(certfile),
        keyfile: tls.keyfile.or(keyfile),
        ..tls
    };
    let is_encrypted = ["on", "true"].contains(&reader.string("auth.pgsql.ssl").as_str());
    let settings = sql(reader, "auth.pgsql", 5432, is_encrypted.then_some(tls));
    if settings.username.is_empty() {
        reader.invalid("auth.pgsql.username", "must be set");
    }
    BackEndSettings::Pgsql(Box::new(settings))
}

/// Reads the settings that all databases have.
fn sql(reader: &mut Reader, prefix: &str, default_port: u16, tls: Option<BackEndTls>) -> SqlBackEnd {
    let key = |name: &str| format!("{prefix}.{name}");
    let addresses = servers::addresses(reader, &key("server"), default_port);
    let password_hash = reader.string(&key("password_hash"));
    if password_hash.is_empty() {
        reader.invalid(&key("password_hash"), "must be set, for example to sha256");
    }
    let password = reader.secret(&key("password")).filter(|secret| !secret.reveal().is_empty());
    let limit = key("query_timeout");
    let query_timeout = reader.text(&limit).map_or(QUERY_TIMEOUT, |_| servers::time_limit(reader, &limit));
    let mut optional = |name: &str| reader.text(&key(name)).filter(|text| !text.trim().is_empty());
    SqlBackEnd {
        addresses,
        tls,
        username: optional("username").unwrap_or_default(),
        password,
        auth_query: optional("auth_query"),
        super_query: optional("super_query"),
        acl_query: optional("acl_query"),
        query_timeout,
        connect_timeout: servers::time_limit(reader, &key("connect_timeout")),
        password_hash,
        database: reader.string(&key("database")),
        pool: reader.number::<u16>(&key("pool")).map_or(8, usize::from),
    }
}
