//! Changes of the access data that all nodes replicate.

pub mod accounts;
pub mod records;
pub mod users;
