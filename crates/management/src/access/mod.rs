//! Changes of the access data that all nodes replicate.

pub mod accounts;
pub mod acl;
pub mod bans;
mod configured_passwords;
pub mod dashboard_sessions;
pub mod first_password;
pub mod hashing;
pub mod import_jobs;
pub mod latches;
pub mod login_keys;
pub mod majority;
pub mod moved_users;
pub mod people;
pub mod records;
pub mod removed_users;
pub mod shipped_acl;
pub mod tenant_state;
pub mod user_import;
pub mod users;

use auth::Kind;

use crate::{Refusal, Result};

/// Refuses a user name or a client id that cannot be the key of a record.
pub fn check_name(kind: Kind, name: &str) -> Result<()> {
    let refusal = || Refusal::of_field(kind.as_str(), "a name of 1 to 65535 bytes without NUL is needed");
    auth::is_valid_name(name).then_some(()).ok_or_else(refusal)
}
