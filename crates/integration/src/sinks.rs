//! The systems that records go to. Each has a type of resource and a type of action, which `catalog.rs` lists.

pub mod data;
pub mod http;
#[cfg(feature = "mongo")]
pub mod mongo;
#[cfg(feature = "rabbit")]
pub mod rabbit;
pub mod redis;
mod servers;
pub mod influx;
#[cfg(test)]
mod mock_server;
pub mod mqtt;
pub mod object;
