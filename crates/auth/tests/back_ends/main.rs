//! Authentication and ACL by real servers. This is one program, as each test program costs a link.
#![allow(clippy::unwrap_used, reason = "a test may panic")]

mod ldap;
#[cfg(feature = "mongo")]
mod mongo;
mod process;
mod redis;
mod requests;
mod sql;
mod tls;
mod web;
