//! The HTTP/1.1 client. It uses no proxy.
//!
//! A [`Pool`] sends requests to one server as they are. A [`Client`] adds URLs, redirects and a time limit.
//! [`pipelined`] is for many requests of which only the status matters.

mod client;
mod framing;
pub mod pipelined;
mod pool;
mod retry_after;
#[cfg(test)]
mod tests;

pub use client::{Client, Request};
pub use pool::{BODY_BYTES_MAX, ConnectError, Connection, Pool, Response, root_cause_text};
pub use retry_after::{RetryAfterPause, parse_retry_after};
