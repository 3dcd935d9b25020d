//! Settings of login by a signed token.

use std::path::PathBuf;
use std::time::Duration;

use crate::value::Secret;

/// `auth.jwt.*`.
#[derive(Debug, Clone)]
pub struct JwtBackEnd {
    pub secret: Option<Secret>,
    /// File with a public key.
    pub pubkey: Option<PathBuf>,
    /// URL of a key set, and the time after which it is fetched again.
    pub jwks: Option<(Secret, Duration)>,
    /// Time limit for fetching the key set.
    pub jwks_timeout: Duration,
    /// The token is the user name, not the password.
    pub from_username: bool,
    /// Claims with the texts that they must have, or `%u` or `%c`.
    pub claims: Vec<(String, String)>,
    /// Claim with the rights of the client.
    pub acl_claim_name: String,
}
