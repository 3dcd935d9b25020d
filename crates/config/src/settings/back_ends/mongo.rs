//! `etc/plugins/emqx_auth_mongo.conf`: authentication and ACL by MongoDB.

use std::time::Duration;

use super::server::{BackEndTls, ServerAddress, addresses, time_limit};
use crate::reader::{Setting, flag, list, number, optional, secret, string};
use crate::table::{Row, rows, settings};
use crate::value::Secret;

settings! {
    /// `auth.mongo.*`.
    #[derive(Debug, Clone)]
    pub struct MongoBackEnd(reader) @ AtOnce {
        /// Arrangement of the servers: `single`, `rs` for a replica set, `sharded` for routers of a sharded cluster. `unknown` finds out.
        topology: String = string, ["auth.mongo.type": OneOf["single", "unknown", "sharded", "rs"] = "single"];
        servers: MongoServers = |it| servers(it, &topology), {
            /// `true`: `auth.mongo.server` is the name of a cluster. Its SRV records name the servers, and its TXT record may set options.
            "auth.mongo.srv_record": Boolean = "false";
            /// Address of the server, or several, separated by commas.
            "auth.mongo.server": Text = "127.0.0.1:27017";
        };
        /// Name of the replica set.
        replica_set: Option<String> = |it| replica_set(it, &topology, &servers), ["auth.mongo.rs_set_name": Text];
        /// Most connections to each server.
        pool: u32 = number, ["auth.mongo.pool": Integer = "8"];
        account: Option<(String, Secret)> = |[older, name, password]| Some((name.or_legacy(older).text()?.to_owned(), secret(password))), {
            /// Older name of `auth.mongo.username`.
            "auth.mongo.login": Text;
            /// Name of the node's user.
            "auth.mongo.username": Text;
            /// Password of the node's user.
            "auth.mongo.password": Text;
        };
        /// Database with the collections.
        database: String = string, ["auth.mongo.database": Text = "mqtt"];
        /// Database with the node's user. Without a line: `admin`.
        auth_source: Option<String> = optional(string), ["auth.mongo.auth_source": Text];
        /// `None`: the connections are not encrypted.
        tls: Option<BackEndTls> = read_tls, {
            /// `on` or `true`: the connections use TLS.
            "auth.mongo.ssl": OneOf["on", "off", "true", "false"] = "off";
            /// Private key of the node's certificate, unless it is in the file of the certificate.
            "auth.mongo.ssl.keyfile": Text;
            /// Certificate of the node, if the servers want one.
            "auth.mongo.ssl.certfile": Text;
            /// Certificates of the authorities that may vouch for the servers, besides those of the system.
            "auth.mongo.ssl.cacertfile": Text;
            /// `true`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read the hashes.
            "auth.mongo.ssl.verify": Boolean = "true";
            /// `disable`: the certificates may have any name. Otherwise it must be that of the server's address.
            "auth.mongo.ssl.server_name_indication": Text;
            /// Older name of `auth.mongo.ssl.keyfile`.
            "auth.mongo.ssl_opts.keyfile": Text;
            /// Older name of `auth.mongo.ssl.certfile`.
            "auth.mongo.ssl_opts.certfile": Text;
            /// Older name of `auth.mongo.ssl.cacertfile`.
            "auth.mongo.ssl_opts.cacertfile": Text;
        };
        /// `slave_ok`: secondary servers of a replica set are asked first.
        prefers_secondary: bool = |it| it.has_value("slave_ok"), ["auth.mongo.r_mode": OneOf["master", "slave_ok", "undef"] = "undef"];
        /// Time for an answer. Without a line: 5 seconds.
        answer_limit: Duration = time_limit, ["auth.mongo.query_timeout": Text];
        auth: MongoQuery = read_query, {
            /// Collection with the clients' passwords.
            "auth.mongo.auth_query.collection": Text = "mqtt_user";
            /// Fields that a client's document must have, as in `username=%u, clientid=%c`. A value is a text or a placeholder: `%u`
            /// user name, `%c` client id, `%C` common name or `%d` subject of the client's certificate. The three default selectors
            /// count only if the file has none of them.
            "auth.mongo.auth_query.selector": Text = "username=%u";
        };
        /// Field with the password hash, or `password,salt` for two fields.
        password_fields: Vec<String> = list, ["auth.mongo.auth_query.password_field": Text = "password"];
        /// Form of the stored passwords, as in `auth.redis.password_hash`.
        password_hash: String = string, ["auth.mongo.auth_query.password_hash": Text = "sha256"];
        superuser: MongoQuery = read_query, {
            /// Collection with the superusers.
            "auth.mongo.super_query.collection": Text = "mqtt_user";
            /// Fields that the document must have, as for passwords.
            "auth.mongo.super_query.selector": Text = "username=%u";
        };
        /// Field that is `true` for a superuser.
        superuser_field: String = string, ["auth.mongo.super_query.super_field": Text = "is_superuser"];
        acl: MongoQuery = acl_query, {
            /// Collection with the ACL: lists of topic filters in the fields `publish`, `subscribe` and `pubsub`.
            "auth.mongo.acl_query.collection": Text = "mqtt_acl";
            /// Fields that a document with ACL rules must have, as for passwords.
            "auth.mongo.acl_query.selector": Text = "username=%u";
            /// More selectors: the ACL rules of all documents count that fit one of them.
            "auth.mongo.acl_query.selector.$id": Text;
        };
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [MongoBackEnd::rows(), IGNORED.to_vec()].concat()
}

/// The servers, or the DNS name that lists them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum MongoServers {
    /// A direct connection to one server, even if that server belongs to a replica set.
    Single(ServerAddress),
    /// Some servers of a replica set, or routers of a sharded cluster.
    Several(Vec<ServerAddress>),
    /// The SRV records of `_mongodb._tcp.NAME`.
    SrvRecord(String),
}

/// A query for MongoDB documents. A query without selectors is not sent.
#[derive(Debug, Clone)]
pub struct MongoQuery {
    pub collection: String,
    /// The alternative conditions. A document must match at least one of them.
    pub selectors: Vec<MongoSelector>,
}

/// Fields and their values, which may be the placeholders `%u`, `%c`, `%C` and `%d`.
pub type MongoSelector = Vec<(String, String)>;

fn servers([srv_record, server]: &[Setting; 2], topology: &str) -> MongoServers {
    if flag(srv_record) {
        let why = "must be one name without a port, as auth.mongo.srv_record is true";
        server.require(!string(server).contains([':', ',']), why);
        return MongoServers::SrvRecord(string(server));
    }
    match addresses(server, 27017).as_slice() {
        [only] if topology == "single" => MongoServers::Single(only.clone()),
        all => MongoServers::Several(all.to_vec()),
    }
}

fn replica_set(setting: &Setting, topology: &str, servers: &MongoServers) -> Option<String> {
    // A TXT record may name the replica set.
    let is_named = setting.written.is_some() || matches!(servers, MongoServers::SrvRecord(_));
    setting.require(is_named || topology != "rs", "must be the name of the replica set");
    optional(string)(setting).filter(|_| topology != "single")
}

fn read_tls([on, key, cert, ca, verify, name, old_key, old_cert, old_ca]: &[Setting; 9]) -> Option<BackEndTls> {
    flag(on).then_some(BackEndTls::read([
        ca.or_legacy(old_ca),
        cert.or_legacy(old_cert),
        key.or_legacy(old_key),
        verify,
        name,
    ]))
}

fn read_query([collection, only]: &[Setting; 2]) -> MongoQuery {
    MongoQuery { collection: string(collection), selectors: selector(only).into_iter().collect() }
}

fn acl_query([collection, first, more]: &[Setting; 3]) -> MongoQuery {
    let more = more.instances().into_iter().filter_map(|(_, it)| selector(&it));
    MongoQuery { collection: string(collection), selectors: selector(first).into_iter().chain(more).collect() }
}

/// Parses `field=%u, field2=%c`. As in 4.4, a part without `=` means `username=%u`.
fn selector(setting: &Setting) -> Option<MongoSelector> {
    let parts = setting.written?.split(',').filter(|part| !part.trim().is_empty());
    let pairs = parts.map(|part| part.split_once('=').unwrap_or(("username", "%u")));
    let selector: Vec<_> = pairs.map(|(field, value)| (field.trim().into(), value.trim().into())).collect();
    (!selector.is_empty()).then_some(selector)
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "auth.mongo.w_mode": OneOf["safe", "unsafe", "undef"] = "undef" => NoEffect("the node writes nothing into MongoDB");
    "auth.mongo.topology.$name": Integer => NoEffect("the connections are made and watched in another way");
    "auth.mongo.super_query": Flag = "off" => NoEffect("a line for the selector switches this query on");
    "auth.mongo.acl_query": Flag = "off" => NoEffect("a line for the selector switches this query on");
};
