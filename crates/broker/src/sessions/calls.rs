//! The boundary towards the MQTT files of `shard/`. No other file of `sessions/` offers them a method of the shard.

pub(super) mod changes;
mod client;
mod connect;
pub(super) mod connection;
mod delayed;
pub(super) mod delivery;
mod packets;
pub(super) mod publish;
mod retained;
mod routes;
mod splits;
mod steps;
mod timers;
mod tracing;
mod wills;
