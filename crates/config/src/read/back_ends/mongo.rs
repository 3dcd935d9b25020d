//! Reads the settings of MongoDB.

use super::super::reader::Reader;
use super::servers;
use crate::settings::{BackEndSettings, BackEndTls, MongoBackEnd, MongoQuery, MongoSelector, MongoServers};

pub(super) fn mongo(reader: &mut Reader) -> BackEndSettings {
    let is_srv = reader.truth("auth.mongo.srv_record");
    let is_single = reader.string("auth.mongo.type") == "single";
    let servers = if is_srv {
        let name = reader.string("auth.mongo.server");
        if name.contains([':', ',']) {
            reader.invalid(
                "auth.mongo.server",
                "must be one name without a port, as auth.mongo.srv_record is true",
            );
        }
        MongoServers::SrvRecord(name)
    } else {
        let mut all = servers::addresses(reader, "auth.mongo.server", 27017);
        if is_single && all.len() == 1 {
            MongoServers::Single(all.remove(0))
        } else {
            MongoServers::Several(all)
        }
    };
    let replica_set = reader.text("auth.mongo.rs_set_name").filter(|name| !name.is_empty());
    // A TXT record may name the replica set.
    if reader.string("auth.mongo.type") == "rs" && replica_set.is_none() && !is_srv {
        reader.invalid("auth.mongo.rs_set_name", "must be the name of the replica set");
    }
    let password_hash = reader.string("auth.mongo.auth_query.password_hash");
    if password_hash.is_empty() {
        reader.invalid("auth.mongo.auth_query.password_hash", "must be set, for example to sha256");
    }
    let tls = tls(reader);
    let username = reader.text("auth.mongo.username").or_else(|| reader.text("auth.mongo.login"));
    let password = reader.secret("auth.mongo.password").unwrap_or_default();
    BackEndSettings::Mongo(Box::new(MongoBackEnd {
        servers,
        replica_set: replica_set.filter(|_| !is_single),
        pool: reader.number("auth.mongo.pool").unwrap_or(8),
        account: username.filter(|name| !name.is_empty()).map(|name| (name, password)),
        auth_source: reader.text("auth.mongo.auth_source").filter(|name| !name.is_empty()),
        database: reader.string("auth.mongo.database"),
        tls: ["on", "true"].contains(&reader.string("auth.mongo.ssl").as_str()).then_some(tls),
        prefers_secondary: reader.string("auth.mongo.r_mode") == "slave_ok",
        answer_limit: servers::time_limit(reader, "auth.mongo.query_timeout"),
        auth: query(reader, "auth_query"),
        password_fields: reader.list("auth.mongo.auth_query.password_field"),
        password_hash,
        superuser: query(reader, "super_query"),
        superuser_field: reader.string("auth.mongo.super_query.super_field"),
        acl: query(reader, "acl_query"),
    }))
}

/// Reads the TLS settings. The files have older names too.
fn tls(reader: &mut Reader) -> BackEndTls {
    let tls = servers::tls(reader, "auth.mongo.ssl");
    let older = ["cacertfile", "certfile", "keyfile"];
    let [cacertfile, certfile, keyfile] =
        older.map(|file| reader.path(&format!("auth.mongo.ssl_opts.{file}")));
    BackEndTls {
        cacertfile: tls.cacertfile.or(cacertfile),
        certfile: tls.certfile.or(certfile),
        keyfile: tls.keyfile.or(keyfile),
        ..tls
    }
}

fn query(reader: &mut Reader, name: &str) -> MongoQuery {
    let key = format!("auth.mongo.{name}.selector");
    let mut texts: Vec<String> = reader.text(&key).into_iter().collect();
    if name == "acl_query" {
        let more = reader.names_under(&key);
        texts.extend(more.iter().filter_map(|id| reader.text(&format!("{key}.{id}"))));
    }
    let selectors = texts.iter().map(|text| selector(text)).filter(|selector| !selector.is_empty());
    MongoQuery {
        collection: reader.string(&format!("auth.mongo.{name}.collection")),
        selectors: selectors.collect(),
    }
}

/// Reads `field=%u, field2=%c`. Like in 4.4, a part without `=` is the user name.
fn selector(text: &str) -> MongoSelector {
    let parts = text.split(',').map(str::trim).filter(|part| !part.is_empty());
    let pair = |part: &str| match part.split_once('=') {
        Some((field, value)) => (field.trim().to_owned(), value.trim().to_owned()),
        None => ("username".to_owned(), "%u".to_owned()),
    };
    parts.map(pair).collect()
}
