//! Data that leaves the broker: rules, web hooks, bridges and hook servers (decisions/rules.md#rules-run-on-the-shards).

mod not_utf8;
pub mod origin;
pub mod record_id;
pub mod rewriting;

pub mod bridge;
pub mod catalog;
pub mod component;
pub mod control_topics;
pub mod defaults;
pub mod definition;
pub mod delivery;
pub mod engine;
pub mod environment;
pub mod error_state;
pub mod events;
pub mod exhook;
pub mod fault_kind;
pub mod form;
pub mod former;
pub mod link;
mod message_fields;
mod mqtt_sources;
mod peers;
pub mod record_kinds;
pub mod schemas;
mod service;
pub mod sharing;
pub mod sinks;
pub mod source;
pub mod warnings;
pub mod web_hook;

pub use service::Integration;
