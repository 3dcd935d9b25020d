//! The state and the services of a cluster, and the checks and writes that change them. This crate knows no HTTP.
//!
//! [`Admin`] has the parts with state. The endpoints and commands are in the crate `admin`.

pub mod access;
pub mod audit;
pub mod auth_sources;
pub mod backup;
mod client_scan;
pub mod cluster_files;
pub mod concealing;
mod consent;
pub mod draining;
pub mod exposures;
pub mod load_history;
pub mod losses;
pub mod manifest;
pub mod measurements;
pub mod namespace;
pub mod plugins;
mod policy;
pub mod ports;
pub mod query;
pub mod queue_view;
pub mod refusal;
mod requester;
pub mod requests;
pub mod rule_engine;
pub mod schemas;
pub mod settings;
pub mod silent;
mod state;
pub mod streams;
pub mod tenants;
pub mod traces;
pub mod transfer;
pub mod usage;
pub mod watches;

pub use client_scan::ClientScan;
pub use consent::{Consent, Losses};
pub use namespace::Namespace;
pub use policy::Policy;
pub use query::Scope;
pub use refusal::{Code, Refusal, Result};
pub use requester::Requester;
pub use state::Admin;
