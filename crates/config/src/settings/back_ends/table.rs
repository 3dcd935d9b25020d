//! The table of back ends. A row gives a back end a plugin, a name for `auth_order` and a section of the reference page.

use super::{http, jwt, ldap, mongo, redis, sql};
use crate::reader::Reader;
use crate::table::Row;

/// The description of one supported back end: its plugin, its name and how its settings are read.
pub struct BackEndRow {
    pub plugin: &'static str,
    pub description: &'static str,
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    /// Returns the setting declarations. They may include keys of other back ends that share the same source file.
    pub(crate) rows: fn() -> Vec<Row>,
    pub(crate) read: fn(&Reader) -> BackEndSettings,
}

macro_rules! back_ends {
    ($($name:literal $variant:ident($settings:ty) = $read:path, $rows:path, $title:literal, $description:literal;)*) => {
        /// Settings of one back end.
        #[derive(Debug, Clone)]
        pub enum BackEndSettings {
            $($variant(Box<$settings>),)*
        }

        /// All back ends.
        pub const BACK_ENDS: &[BackEndRow] = &[$(BackEndRow {
            plugin: concat!("emqx_auth_", $name),
            description: $description,
            name: $name,
            title: concat!("Authentication by ", $title),
            rows: $rows,
            read: |reader| BackEndSettings::$variant($read(reader).into()),
        },)*];
    };
}

back_ends! {
    "http" Http(http::HttpBackEnd) = http::HttpBackEnd::read, http::rows, "HTTP", "Authentication and ACL by a web service";
    "jwt" Jwt(jwt::JwtBackEnd) = jwt::JwtBackEnd::read, jwt::rows, "JWT", "Authentication and ACL by JSON Web Tokens";
    "ldap" Ldap(ldap::LdapBackEnd) = ldap::LdapBackEnd::read, ldap::LdapBackEnd::rows, "LDAP", "Authentication and ACL from LDAP";
    "mongo" Mongo(mongo::MongoBackEnd) = mongo::MongoBackEnd::read, mongo::rows, "MongoDB", "Authentication and ACL from MongoDB";
    "mysql" Mysql(sql::SqlBackEnd) = sql::read_mysql, sql::rows, "MySQL", "Authentication and ACL from MySQL";
    "pgsql" Pgsql(sql::SqlBackEnd) = sql::read_pgsql, sql::rows, "PostgreSQL", "Authentication and ACL from PostgreSQL";
    "redis" Redis(redis::RedisBackEnd) = redis::RedisBackEnd::read, redis::rows, "Redis", "Authentication and ACL from Redis";
}
