//! Settings of login and rights by an SQL database.

use std::time::Duration;

use super::{BackEndTls, ServerAddress};
use crate::value::Secret;

/// `auth.mysql.*` or `auth.pgsql.*`.
#[derive(Debug, Clone)]
pub struct SqlBackEnd {
    /// At least one. The first that answers is used.
    pub addresses: Vec<ServerAddress>,
    /// `None`: the connections are not encrypted.
    pub tls: Option<BackEndTls>,
    /// Most connections.
    pub pool: usize,
    /// Empty: the database with the name of the user.
    pub database: String,
    pub username: String,
    pub password: Option<Secret>,
    /// Time limit for an answer.
    pub query_timeout: Duration,
    /// Time limit for a new connection.
    pub connect_timeout: Duration,
    /// Queries with placeholders in quotes, such as `'%u'`. `None`: this question is not asked.
    pub auth_query: Option<String>,
    pub super_query: Option<String>,
    pub acl_query: Option<String>,
    /// The form of the stored passwords, with the words of 4.4.
    pub password_hash: String,
}
