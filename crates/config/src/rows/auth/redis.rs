//! `etc/plugins/emqx_auth_redis.conf`: login and rights by Redis.

use crate::table::{Row, rows};

pub const ROWS: &[Row] = rows! {
    /// Arrangement of the servers: `single`, `sentinel` for a master that sentinels name, or `cluster`.
    "auth.redis.type": OneOf["single", "sentinel", "cluster"] = "single" ships "single";
    /// Address of the server, or a list of sentinels or of nodes of the cluster, separated by commas. The first that answers is
    /// used.
    "auth.redis.server": Text = "127.0.0.1:6379" ships "127.0.0.1:6379";
    /// With `type = sentinel`: the sentinels' name of the master.
    "auth.redis.sentinel": Text;
    "auth.redis.pool": Integer = "8" ships "8" => NoEffect("one connection carries the questions of all clients");
    /// Number of the database. A cluster has only database 0.
    "auth.redis.database": Integer = "0" ships "0";
    /// Name of the node's user in Redis 6 or later. Without it the password is that of the default user.
    "auth.redis.username": Text;
    /// Password of the servers. It is not sent to sentinels.
    "auth.redis.password": Text;
    /// `on`: all connections use TLS, also those to sentinels.
    "auth.redis.ssl": Flag = "off";
    /// Certificates of the authorities that may vouch for the servers. Without a file, those of the system count.
    "auth.redis.ssl.cacertfile": Text;
    /// Certificate of the node, if the servers want one.
    "auth.redis.ssl.certfile": Text;
    /// Private key of this certificate.
    "auth.redis.ssl.keyfile": Text;
    /// `true`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read the hashes.
    "auth.redis.ssl.verify": OneOf["true", "false"] = "false";
    /// Name that the certificates must have, if it is not that of the server's address. `disable`: any name.
    "auth.redis.ssl.server_name_indication": Text;
    /// Older name of `auth.redis.ssl.cacertfile`.
    "auth.redis.cafile": Text;
    /// Older name of `auth.redis.ssl.certfile`.
    "auth.redis.certfile": Text;
    /// Older name of `auth.redis.ssl.keyfile`.
    "auth.redis.keyfile": Text;
    /// Time for an answer. Without a line: 5 seconds.
    "auth.redis.query_timeout": Text;
    /// Time limit for a new connection, with DNS, TLS and the login of the node.
    "auth.redis.connect_timeout": Duration = "5s";
    /// Command that returns the password hash of a client, or a list with the hash and its salt. These placeholders may be anywhere
    /// in a word: `%u` user name, `%c` client id, `%C` common name and `%d` subject of the client's certificate. Without a line, no
    /// client is asked about.
    "auth.redis.auth_cmd": Text ships "HMGET mqtt_user:%u password";
    /// Form of the stored passwords: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`; `salt,` in front or `,salt` behind it if
    /// there is one; or `pbkdf2,MAC,ROUNDS,BYTES`.
    "auth.redis.password_hash": Text ships "plain";
    /// Command that returns `1` for a superuser. A list, as from `HMGET`, makes none.
    "auth.redis.super_cmd": Text ships "HGET mqtt_user:%u is_superuser";
    /// Command that returns the rights of a client: topic filters, each with 1 (subscribe), 2 (publish) or 3 (both).
    "auth.redis.acl_cmd": Text ships "HGETALL mqtt_acl:%u";
};
