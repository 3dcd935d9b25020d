//! Reads the settings of Redis.

use super::super::reader::Reader;
use super::servers;
use crate::settings::{BackEndSettings, BackEndTls, RedisBackEnd, RedisCommands, RedisServers};

pub(super) fn redis(reader: &mut Reader) -> BackEndSettings {
    let sentinel = reader.string("auth.redis.sentinel");
    let servers = match reader.string("auth.redis.type").as_str() {
        "sentinel" => {
            if sentinel.is_empty() {
                reader.invalid("auth.redis.sentinel", "must be the sentinels' name of the master");
            }
            RedisServers::Sentinel(sentinel)
        }
        "cluster" => RedisServers::Cluster,
        _ => RedisServers::Single,
    };
    let tls = tls(reader);
    let password_hash = reader.string("auth.redis.password_hash");
    if password_hash.is_empty() {
        reader.invalid("auth.redis.password_hash", "must be set, for example to plain");
    }
    BackEndSettings::Redis(RedisBackEnd {
        servers,
        addresses: servers::addresses(reader, "auth.redis.server", 6379),
        tls: reader.flag("auth.redis.ssl").then_some(tls),
        database: reader.number("auth.redis.database").unwrap_or(0),
        username: reader.text("auth.redis.username").filter(|name| !name.is_empty()),
        password: reader.secret("auth.redis.password").filter(|secret| !secret.reveal().is_empty()),
        answer_limit: servers::time_limit(reader, "auth.redis.query_timeout"),
        connect_timeout: servers::time_limit(reader, "auth.redis.connect_timeout"),
        commands: RedisCommands {
            auth: command(reader, "auth.redis.auth_cmd"),
            superuser: command(reader, "auth.redis.super_cmd"),
            acl: command(reader, "auth.redis.acl_cmd"),
        },
        password_hash,
    })
}

/// Reads the TLS settings. The files have older names too.
fn tls(reader: &mut Reader) -> BackEndTls {
    let tls = servers::tls(reader, "auth.redis.ssl");
    let older = ["cafile", "certfile", "keyfile"].map(|file| reader.path(&format!("auth.redis.{file}")));
    let [cacertfile, certfile, keyfile] = older;
    BackEndTls {
        cacertfile: tls.cacertfile.or(cacertfile),
        certfile: tls.certfile.or(certfile),
        keyfile: tls.keyfile.or(keyfile),
        ..tls
    }
}

/// Cuts a command into words. Names are filled in later, so a blank in a name does not make two words of it.
fn command(reader: &mut Reader, key: &str) -> Option<Vec<String>> {
    let words: Vec<String> = reader.text(key)?.split_whitespace().map(str::to_owned).collect();
    (!words.is_empty()).then_some(words)
}
