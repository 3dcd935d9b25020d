//! Tests of the real program over real sockets: commands of operators, and clients.

#![allow(
    clippy::unwrap_used,
    clippy::indexing_slicing,
    reason = "a test that meets what it does not expect has to fail there"
)]

mod absent_members;
mod access;
mod alarms;
mod authority;
mod back_end_faults;
mod bridges;
mod built_in;
mod carriers;
mod certificates;
mod chaos;
mod cli;
mod client;
mod client_attributes;
mod cluster_settings;
mod config;
mod conformance;
mod data;
mod delayed;
mod devices;
mod disconnects;
mod disk;
mod draining;
mod drops;
mod durable;
mod edited_exports;
mod emqx5;
mod endurance;
mod exclusive;
mod fleet;
mod following;
mod gateways;
mod hand_over;
mod health;
mod hook_servers;
mod hostile;
mod http_api;
mod http_proxy;
mod import;
mod import_mosquitto;
mod large_messages;
mod limits;
mod listeners;
mod live;
mod load_history;
mod logins_of_4_4;
mod measured;
mod membership;
mod messages;
mod metrics;
mod mistakes;
mod modules;
mod mosquitto_sessions;
mod node;
mod old_devices;
mod openapi;
mod otlp_failures;
mod overload;
mod plain_http;
mod plugins;
mod ports;
#[path = "../../crates/auth/tests/back_ends/process/mod.rs"]
mod process;
mod proxy;
mod quic;
mod quorum;
mod real_client;
mod renewal;
mod rest_api;
mod rest_of_4_4;
mod retained;
mod returning;
mod revocation;
mod rewriting;
mod rule_events;
mod rules;
mod scram;
mod sessions;
mod shipped_rights;
mod sinks;
mod sources;
mod timing;
mod tls_records;
mod traces;
mod upgrade;
mod views;
mod web_hooks;
mod web_logins;
mod wire;
