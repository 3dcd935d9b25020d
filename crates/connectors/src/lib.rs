//! Clients of databases, directories, MQTT brokers and web services: connections, pools, time limits, failover and the classes of errors.
//!
//! A client connects at its first request, on the runtime of its caller. This crate does not know the purpose of a request.
#![cfg_attr(not(test), forbid(unsafe_code))]

mod circuit_breaker;
mod failover;
mod fault;
pub mod http;
#[cfg(feature = "kafka")]
pub mod kafka;
pub mod ldap;
#[cfg(feature = "mongo")]
pub mod mongo;
pub mod mqtt;
mod multiplexed;
pub mod mysql;
pub mod pgsql;
#[cfg(feature = "rabbit")]
pub mod rabbit;
pub mod redis;
mod server;
pub mod sql;

#[cfg(test)]
#[path = "../../mqtt/tests/fuzz/harness.rs"]
mod harness;
#[cfg(test)]
#[path = "../../net/tests/fuzz/readers.rs"]
mod readers;

pub use circuit_breaker::CircuitBreaker;
pub use fault::{Fault, ItemWriteResult};
pub use server::{Server, TimeLimits};
