//! The client of a Redis installation: a single server, a master found through sentinels, or a cluster.
//!
//! [`Reader`] sends all commands over one connection for each server, and retries a command after a lost connection. [`Writer`]
//! sends each batch over a connection of its own, and never retries. Both use the same protocol code, login and error classes.

mod connection;
mod errors;
mod masters;
mod pipelining;
mod pool;
mod reader;
mod slots;
mod wire;
mod writer;

pub use connection::Login;
pub use errors::is_denial;
pub use reader::Reader;
pub use wire::Value;
pub use writer::{Writer, WriterOptions};
