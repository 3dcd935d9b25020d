//! The external systems to which records are sent. Each has a resource type and an action type, listed in `catalog.rs`.

pub mod data;
pub mod http;
pub mod influx;
#[cfg(feature = "kafka")]
pub mod kafka;
#[cfg(test)]
mod mock_server;
#[cfg(feature = "mongo")]
pub mod mongo;
pub mod mqtt;
pub mod object;
#[cfg(feature = "rabbit")]
pub mod rabbit;
pub mod redis;
mod servers;
pub mod sql;
mod witness;
