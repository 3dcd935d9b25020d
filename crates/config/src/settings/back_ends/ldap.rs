//! Settings of login and rights by LDAP.

use std::time::Duration;

use super::{BackEndTls, ServerAddress};
use crate::value::Secret;

/// `auth.ldap.*`.
#[derive(Debug, Clone)]
pub struct LdapBackEnd {
    /// At least one. The first that answers is used.
    pub addresses: Vec<ServerAddress>,
    /// `None`: the connections are not encrypted.
    pub tls: Option<BackEndTls>,
    /// Time for an answer.
    pub timeout: Duration,
    /// Time limit for a new connection.
    pub connect_timeout: Duration,
    /// Most connections for `bind_as_user`.
    pub pool: usize,
    /// The account for searches.
    pub bind_dn: String,
    pub bind_password: Secret,
    /// Attribute with the user name.
    pub username_attribute: String,
    /// Attribute with the password hash.
    pub password_attribute: String,
    pub device_dn: String,
    /// Where the search begins, with the placeholders `${username_attr}`, `${user}` and `${device_dn}`.
    pub base_dn: String,
    /// At least one.
    pub filters: Vec<LdapFilter>,
    /// The directory checks the password, by a bind as the client's entry.
    pub bind_as_user: bool,
}

/// A condition for the entry of a client: the attribute `key` has this value. Both may have the placeholders of the base.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LdapFilter {
    pub key: String,
    pub value: String,
    /// The conditions before this one need not hold if this one does.
    pub is_alternative: bool,
}
