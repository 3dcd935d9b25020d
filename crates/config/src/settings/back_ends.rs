//! Settings of the systems that are asked who may connect and what clients may do.

mod http;
mod jwt;
mod ldap;
mod mongo;
mod redis;
mod sql;

use std::path::PathBuf;

pub use http::{HttpBackEnd, HttpRequest};
pub use jwt::JwtBackEnd;
pub use ldap::{LdapBackEnd, LdapFilter};
pub use mongo::{MongoBackEnd, MongoQuery, MongoSelector, MongoServers};
pub use redis::{RedisBackEnd, RedisCommands, RedisServers};
pub use sql::SqlBackEnd;

pub use crate::read::{BackEndSource, ShippedLine};

/// The sources of logins and rights, by the names of 4.4: `mnesia` stands for the built-in users and rights, `file` for `acl_file`.
pub const SOURCES: &[&str] = &["http", "jwt", "ldap", "mnesia", "mongo", "mysql", "pgsql", "redis", "file"];

/// Other words for sources in the settings, and in the names of old plugins.
const ALIASES: &[(&str, &str)] = &[
    ("mongodb", "mongo"),
    ("postgres", "pgsql"),
    ("internal", "file"),
    ("username", "mnesia"),
    ("clientid", "mnesia"),
];

/// Returns the usual name of a source.
pub fn source_name(word: &str) -> Option<&'static str> {
    let word = ALIASES.iter().find(|(alias, _)| *alias == word).map_or(word, |(_, usual)| usual);
    SOURCES.iter().find(|name| **name == word).copied()
}

/// Splits a list of sources at commas and blanks. `none` stands for an empty list.
pub(crate) fn source_words(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ', '\t']).filter(|word| !word.is_empty() && *word != "none")
}

/// The back ends that are switched on, and the order in which they are asked.
#[derive(Debug, Clone, Default)]
pub struct BackEnds {
    /// In the order of `data/loaded_plugins`.
    pub all: Vec<BackEndSource>,
    /// The order in which the [`SOURCES`] are asked about logins and about rights.
    pub auth_order: Vec<String>,
    pub acl_order: Vec<String>,
    /// After an error of a back end a client is refused, unless another back end lets it in (`auth.on_error`).
    pub refuses_on_error: bool,
}

/// Settings of one back end.
#[derive(Debug, Clone)]
pub enum BackEndSettings {
    Http(Box<HttpBackEnd>),
    Jwt(JwtBackEnd),
    Ldap(LdapBackEnd),
    Mongo(Box<MongoBackEnd>),
    Mysql(Box<SqlBackEnd>),
    Pgsql(Box<SqlBackEnd>),
    Redis(RedisBackEnd),
}

/// Address of a server. Its name is looked up for each connection.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub struct ServerAddress {
    /// A name or an IP address, without brackets.
    pub host: String,
    pub port: u16,
}

impl ServerAddress {
    /// Parses `HOST` or `HOST:PORT`. An IPv6 address with a port needs brackets.
    pub fn parse(text: &str, default_port: u16) -> Option<ServerAddress> {
        let (host, port) = match text.rsplit_once(':') {
            Some((host, port)) if !host.contains(':') || host.ends_with(']') => (host, port.parse().ok()?),
            _ => (text, default_port),
        };
        let host = host.strip_prefix('[').and_then(|host| host.strip_suffix(']')).unwrap_or(host);
        (!host.is_empty() && port != 0).then(|| ServerAddress { host: host.to_owned(), port })
    }
}

impl std::fmt::Display for ServerAddress {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self.host.contains(':') {
            true => write!(f, "[{}]:{}", self.host, self.port),
            false => write!(f, "{}:{}", self.host, self.port),
        }
    }
}

/// TLS to a back end.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct BackEndTls {
    /// Certificates of the authorities that are believed. Without a file those of the system are.
    pub cacertfile: Option<PathBuf>,
    /// Certificate of the node, and its key.
    pub certfile: Option<PathBuf>,
    pub keyfile: Option<PathBuf>,
    /// The server's certificate is checked.
    pub verify: bool,
    /// The name that the certificate must have; `None`: that of the server's address.
    pub server_name_indication: Option<String>,
}
