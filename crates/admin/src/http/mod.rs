//! The HTTP servers of the REST API.
//!
//! The Unix socket in the data directory serves the owner of the node, who needs no password; `emqx_ctl` uses it. The ports, 8081 for
//! applications and 18083 for the users of the dashboard, authenticate each request. Their answers have the exact form of EMQ X 4.4,
//! because scripts depend on it.

pub mod authentication;
pub mod connections;
pub mod cookie;
pub mod cross_site;
mod guard;
pub mod pages;
pub mod paths;
pub(crate) mod preferences;
mod public_password;
mod rate;
pub mod roles;
pub mod router;
mod selection;
mod single_sign_on;
pub mod socket;
pub mod stray_tenant;
pub mod tenancy;
