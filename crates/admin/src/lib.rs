//! Administration of a node: the REST API, its HTTP servers, and `emqx_ctl`, which is a client of it.
//!
//! `api/` has the endpoints by topic, `rest/` their building blocks, and `state.rs` the data that they share. `v5/` translates the
//! API and the commands of EMQX 5. [`Service`] starts it all.

mod access;
mod api;
mod audit;
mod concealing;
pub mod ctl;
mod declared;
mod draining;
mod exposures;
mod http;
mod load_history;
mod manifest;
mod measurements;
mod plugins;
mod queues;
mod rest;
mod rule_engine;
mod schemas;
mod service;
mod settings;
mod sources;
mod state;
mod tenants;
#[cfg(test)]
mod tests;
mod traces;
mod transfer;
mod usage;
pub mod v5;
mod watches;

pub use access::first_password::read_first_password;
pub use rule_engine::declared::check_definitions;
pub use rule_engine::import::RuleImport;
pub use service::Service;
pub use settings::history::lenient_identity_check;
