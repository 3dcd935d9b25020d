//! The endpoints of the REST API, one file for each topic.
//!
//! An endpoint is a row in the table of its file, and a function. The row names the types of its body and answer for the OpenAPI
//! document, and `tests/it/openapi.rs` has an example of it. An endpoint that needs other nodes sends them a query, which is a row in
//! the same file. Handlers may run at any time, also concurrently.

pub mod absent;
mod accounts;
pub mod acl;
mod acl_file;
mod acl_lists;
pub mod alarms;
pub mod audit;
pub(crate) mod back_ends;
pub mod bans;
mod bridges;
pub(crate) mod buffers;
pub mod certificates;
pub mod clients;
pub mod cluster;
pub mod cluster_traces;
pub mod coordinator;
pub mod dashboard_sessions;
pub mod data;
mod dead_letters;
pub mod delayed;
mod doctor;
pub mod draining;
mod drops;
pub mod durable;
pub mod explain;
mod health;
mod history;
mod hook_servers;
mod limits;
mod links;
pub mod listeners;
pub mod log;
pub mod login_keys;
mod lwm2m;
mod measured;
pub mod message_trace;
pub mod metrics;
pub mod modules;
pub mod monitor;
pub mod nodes;
mod openapi;
pub mod publish;
pub(crate) mod resources;
pub mod retained;
mod routes;
mod rule_types;
pub(crate) mod rules;
pub(crate) mod security;
pub mod settings;
mod shared;
mod sources;
pub mod subscriptions;
mod telemetry;
pub mod tenant_usage;
pub mod tenants;
pub mod topics;
pub mod traces;
pub mod user_import;
pub mod users;
mod web_hook;
