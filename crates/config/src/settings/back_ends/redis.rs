//! `etc/plugins/emqx_auth_redis.conf`: authentication and ACL by Redis.

use std::time::Duration;

use super::server::{BackEndTls, ServerAddress, addresses, time_limit};
use crate::reader::{Setting, flag, nonempty_secret, number, optional, string};
use crate::table::{Row, rows, settings};
use crate::value::Secret;

settings! {
    /// `auth.redis.*`.
    #[derive(Debug, Clone)]
    pub struct RedisBackEnd(reader) @ AtOnce {
        servers: RedisServers = read_topology, {
            /// Arrangement of the servers: `single`, `sentinel` for a master that sentinels name, or `cluster`.
            "auth.redis.type": OneOf["single", "sentinel", "cluster"] = "single";
            /// With `type = sentinel`: the sentinels' name of the master.
            "auth.redis.sentinel": Text;
        };
        /// Address of the server, or a list of sentinels or of nodes of the cluster, separated by commas. The first that answers is
        /// used.
        addresses: Vec<ServerAddress> = |it| addresses(it, 6379), ["auth.redis.server": Text = "127.0.0.1:6379"];
        /// Number of the database. A cluster has only database 0.
        database: u32 = number, ["auth.redis.database": Integer = "0"];
        /// Name of the node's user in Redis 6 or later. Without it the password is that of the default user.
        username: Option<String> = optional(string), ["auth.redis.username": Text];
        /// Password of the servers. It is not sent to sentinels.
        password: Option<Secret> = nonempty_secret, ["auth.redis.password": Text];
        /// `None`: the connections are not encrypted.
        tls: Option<BackEndTls> = read_tls, {
            /// `on`: all connections use TLS, also those to sentinels.
            "auth.redis.ssl": Flag = "off";
            /// Certificates of the authorities that may vouch for the servers. Without a file, those of the system count.
            "auth.redis.ssl.cacertfile": Text;
            /// Certificate of the node, if the servers want one.
            "auth.redis.ssl.certfile": Text;
            /// Private key of this certificate.
            "auth.redis.ssl.keyfile": Text;
            /// `true`: the certificates of the servers are checked. Otherwise anybody between the node and the server can read the hashes.
            "auth.redis.ssl.verify": Boolean = "true";
            /// Name that the certificates must have, if it is not that of the server's address. `disable`: any name.
            "auth.redis.ssl.server_name_indication": Text;
            /// Older name of `auth.redis.ssl.cacertfile`.
            "auth.redis.cafile": Text;
            /// Older name of `auth.redis.ssl.certfile`.
            "auth.redis.certfile": Text;
            /// Older name of `auth.redis.ssl.keyfile`.
            "auth.redis.keyfile": Text;
        };
        /// Time for an answer. Without a line: 5 seconds.
        answer_limit: Duration = time_limit, ["auth.redis.query_timeout": Text];
        /// Time limit for a new connection, with DNS, TLS and the authentication of the node.
        connect_timeout: Duration = time_limit, ["auth.redis.connect_timeout": Duration = "5s"];
        /// Form of the stored passwords: `plain`, `md5`, `sha`, `sha256`, `sha512` or `bcrypt`; `salt,` in front or `,salt` behind it if
        /// there is one; or `pbkdf2,MAC,ROUNDS,BYTES`.
        password_hash: String = string, ["auth.redis.password_hash": Text = "plain"];
        commands: RedisCommands = RedisCommands::read(reader);
    }

    /// Commands as words that may have placeholders. `None`: no such command is sent.
    #[derive(Debug, Clone)]
    pub struct RedisCommands(reader) @ AtOnce {
        /// Command that returns the password hash of a client, or a list with the hash and its salt. These placeholders may be anywhere
        /// in a word: `%u` user name, `%c` client id, `%C` common name and `%d` subject of the client's certificate. The three default
        /// commands count only if the file has none of them.
        auth: Option<Vec<String>> = read_command_words, ["auth.redis.auth_cmd": Text = "HMGET mqtt_user:%u password"];
        /// Command that returns `1` for a superuser. A list, as from `HMGET`, makes none.
        superuser: Option<Vec<String>> = read_command_words, ["auth.redis.super_cmd": Text = "HGET mqtt_user:%u is_superuser"];
        /// Command that returns the ACL of a client: topic filters, each with 1 (subscribe), 2 (publish) or 3 (both).
        acl: Option<Vec<String>> = read_command_words, ["auth.redis.acl_cmd": Text = "HGETALL mqtt_acl:%u"];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [RedisBackEnd::rows(), RedisCommands::rows(), IGNORED.to_vec()].concat()
}

/// The topology of the Redis servers (`auth.redis.type`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RedisServers {
    Single,
    /// The addresses belong to Redis sentinels. The string is the master's name as the sentinels know it.
    Sentinel(String),
    Cluster,
}

fn read_topology([kind, master]: &[Setting; 2]) -> RedisServers {
    match kind.text() {
        Some("sentinel") => {
            master.require(master.written.is_some(), "must be the sentinels' name of the master");
            RedisServers::Sentinel(string(master))
        }
        Some("cluster") => RedisServers::Cluster,
        _ => RedisServers::Single,
    }
}

fn read_tls([on, ca, cert, key, verify, name, old_ca, old_cert, old_key]: &[Setting; 9]) -> Option<BackEndTls> {
    flag(on).then_some(BackEndTls::read([
        ca.or_legacy(old_ca),
        cert.or_legacy(old_cert),
        key.or_legacy(old_key),
        verify,
        name,
    ]))
}

/// Splits a command into words. Placeholders are filled in later, so a space in a client's name cannot add a word.
fn read_command_words(setting: &Setting) -> Option<Vec<String>> {
    Some(setting.written?.split_whitespace().map(str::to_owned).collect())
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "auth.redis.pool": Integer = "8" => NoEffect("one connection carries the commands of all clients");
};
