//! The reasons why a login fails.

use std::fmt;

/// A failed login. The texts are for administrators, and contain no code, token or secret.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Failure {
    /// The answer belongs to no login that this browser has begun. The provider was not asked.
    WrongState,
    /// The provider cannot be reached, or its answer cannot be used.
    Provider(String),
    /// The provider has refused the code or the client, with this error of OAuth.
    Refused(String),
    /// The ID token has not passed its checks.
    InvalidToken(String),
    /// The person is known, but the claims give no access.
    NoAccess(String),
}

impl Failure {
    /// The kind of failure. A caller who has not logged in learns only this word.
    pub fn word(&self) -> &'static str {
        match self {
            Failure::WrongState => "sso_wrong_state",
            Failure::Provider(_) => "sso_provider_down",
            Failure::Refused(_) => "sso_refused",
            Failure::InvalidToken(_) => "sso_invalid_token",
            Failure::NoAccess(_) => "sso_no_access",
        }
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::WrongState => f.write_str("the answer belongs to another login"),
            Failure::Provider(why) => write!(f, "the provider cannot be used: {why}"),
            Failure::Refused(error) => write!(f, "the provider has refused the login: {error}"),
            Failure::InvalidToken(why) => write!(f, "the ID token is not valid: {why}"),
            Failure::NoAccess(why) => f.write_str(why),
        }
    }
}

/// Makes a text that quotes the provider fit for a line of the log.
pub(crate) fn shortened(text: &str) -> String {
    const CHARS_MAX: usize = 300;
    text.chars().filter(|it| !it.is_control()).take(CHARS_MAX).collect()
}
