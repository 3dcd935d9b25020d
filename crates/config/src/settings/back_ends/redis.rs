//! Settings of login and rights by Redis.

use std::time::Duration;

use super::{BackEndTls, ServerAddress};
use crate::value::Secret;

/// `auth.redis.*`.
#[derive(Debug, Clone)]
pub struct RedisBackEnd {
    pub servers: RedisServers,
    /// At least one: the server, or sentinels or nodes that know the others.
    pub addresses: Vec<ServerAddress>,
    /// `None`: the connections are not encrypted.
    pub tls: Option<BackEndTls>,
    pub database: u32,
    pub username: Option<String>,
    pub password: Option<Secret>,
    /// Time for an answer. After it the connection is given up.
    pub answer_limit: Duration,
    /// Time limit for a new connection.
    pub connect_timeout: Duration,
    pub commands: RedisCommands,
    /// The form of the stored passwords, with the words of 4.4.
    pub password_hash: String,
}

/// Arrangement of the servers (`auth.redis.type`).
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RedisServers {
    Single,
    /// The addresses are those of sentinels; the text is their name of the master.
    Sentinel(String),
    Cluster,
}

/// Commands as words that may have placeholders. `None`: this question is not asked.
#[derive(Debug, Clone)]
pub struct RedisCommands {
    pub auth: Option<Vec<String>>,
    pub superuser: Option<Vec<String>>,
    pub acl: Option<Vec<String>>,
}
