//! Changes of the access data that all nodes replicate.

pub mod accounts;
pub mod acl;
pub mod bans;
pub mod records;
pub mod user_import;
pub mod users;
