//! Changes of the access data that all nodes replicate.

pub mod accounts;
pub mod acl;
pub mod bans;
mod configured_passwords;
pub mod dashboard_sessions;
pub mod first_password;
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
pub mod user_owners;
pub mod users;
