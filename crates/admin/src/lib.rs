//! The ways into `management`: the REST API, its HTTP servers, and the commands, which are a client of it.
//!
//! `api/` has the endpoints by topic, and `rest/` their building blocks. `v5/` translates the API and the commands of EMQX 5.
//! [`Service`] starts it all.

mod api;
pub mod ctl;
mod http;
mod rest;
mod service;
#[cfg(test)]
mod tests;
pub mod v5;

pub use service::Service;
