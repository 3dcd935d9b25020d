//! The HTTP servers of the REST API.
//!
//! The Unix socket in the data directory serves the owner of the node, who needs no password; `emqx_ctl` uses it. The ports, 8081 for
//! applications and 18083 for the users of the dashboard, authenticate each request. Their answers have the exact form of EMQ X 4.4,
//! because scripts depend on it.

mod authentication;
mod connections;
mod cookie;
mod cross_site;
mod guard;
mod pages;
pub mod paths;
pub mod ports;
mod rate;
pub mod router;
mod selection;
pub mod sessions;
pub mod socket;
