//! `etc/plugins/emqx_auth_mongo.conf`: login and rights by MongoDB.

use crate::table::{Row, rows};

pub const ROWS: &[Row] = rows! {
    /// Arrangement of the servers: `single`, `rs` for a replica set, `sharded` for routers of a sharded cluster. `unknown` finds out.
    "auth.mongo.type": OneOf["single", "unknown", "sharded", "rs"] = "single" ships "single";
    /// `true`: `auth.mongo.server` is the name of a cluster. Its SRV records name the servers, and its TXT record may set options.
    "auth.mongo.srv_record": OneOf["true", "false"] = "false" ships "false";
    /// Name of the replica set.
    "auth.mongo.rs_set_name": Text;
    /// Address of the server, or several, separated by commas.
    "auth.mongo.server": Text = "127.0.0.1:27017" ships "127.0.0.1:27017";
    /// Most connections to each server.
    "auth.mongo.pool": Integer = "8" ships "8";
    /// Older name of `auth.mongo.username`.
    "auth.mongo.login": Text;
    /// Name of the node's user.
    "auth.mongo.username": Text;
    /// Password of the node's user.
    "auth.mongo.password": Text;
    /// Database with the collections.
    "auth.mongo.database": Text = "mqtt" ships "mqtt";
    /// Database with the node's user. Without a line: `admin`.
    "auth.mongo.auth_source": Text;
    /// `on` or `true`: the connections use TLS.
    "auth.mongo.ssl": OneOf["on", "off", "true", "false"] = "off";
    /// Private key of the node's certificate, unless it is in the file of the certificate.
    "auth.mongo.ssl.keyfile": Text;
    /// Certificate of the node, if the servers want one.
    "auth.mongo.ssl.certfile": Text;
    /// Certificates of the authorities that may vouch for the servers, besides those of the system.
    "auth.mongo.ssl.cacertfile": Text;
    /// `true`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read the hashes.
    "auth.mongo.ssl.verify": OneOf["true", "false"] = "false";
    /// `disable`: the certificates may have any name. Otherwise it must be that of the server's address.
    "auth.mongo.ssl.server_name_indication": Text;
    /// Older name of `auth.mongo.ssl.keyfile`.
    "auth.mongo.ssl_opts.keyfile": Text;
    /// Older name of `auth.mongo.ssl.certfile`.
    "auth.mongo.ssl_opts.certfile": Text;
    /// Older name of `auth.mongo.ssl.cacertfile`.
    "auth.mongo.ssl_opts.cacertfile": Text;
    "auth.mongo.w_mode": OneOf["safe", "unsafe", "undef"] = "undef" => NoEffect("the node writes nothing into MongoDB");
    /// `slave_ok`: secondary servers of a replica set are asked first.
    "auth.mongo.r_mode": OneOf["master", "slave_ok", "undef"] = "undef";
    "auth.mongo.topology.$name": Integer ships "auth.mongo.topology.pool_size = 1" "auth.mongo.topology.max_overflow = 0" => NoEffect("the connections are made and watched in another way");
    /// Time for an answer. Without a line: 5 seconds.
    "auth.mongo.query_timeout": Text;
    /// Collection with the clients' passwords.
    "auth.mongo.auth_query.collection": Text = "mqtt_user" ships "mqtt_user";
    /// Field with the password hash, or `password,salt` for two fields.
    "auth.mongo.auth_query.password_field": Text = "password" ships "password";
    /// Form of the stored passwords, as in `auth.redis.password_hash`.
    "auth.mongo.auth_query.password_hash": Text ships "sha256";
    /// Fields that a client's document must have, as in `username=%u, clientid=%c`. A value is a text or a placeholder: `%u` user name,
    /// `%c` client id, `%C` common name or `%d` subject of the client's certificate. Without a line, no client is asked about.
    "auth.mongo.auth_query.selector": Text ships "username=%u";
    "auth.mongo.super_query": Flag = "off" => NoEffect("a line for the selector switches this query on");
    /// Collection with the superusers.
    "auth.mongo.super_query.collection": Text = "mqtt_user" ships "mqtt_user";
    /// Field that is `true` for a superuser.
    "auth.mongo.super_query.super_field": Text = "is_superuser" ships "is_superuser";
    /// Fields that the document must have, as for passwords. Without a line nobody is a superuser.
    "auth.mongo.super_query.selector": Text ships "username=%u";
    "auth.mongo.acl_query": Flag = "off" => NoEffect("a line for the selector switches this query on");
    /// Collection with the rights: lists of topic filters in the fields `publish`, `subscribe` and `pubsub`.
    "auth.mongo.acl_query.collection": Text = "mqtt_user" ships "mqtt_acl";
    /// Fields that a document with rights must have, as for passwords. Without a line nobody is asked about rights.
    "auth.mongo.acl_query.selector": Text ships "username=%u";
    /// More selectors: the rights of all documents count that fit one of them.
    "auth.mongo.acl_query.selector.$id": Text;
};
