//! The hot path without sockets, and its instruction counts. It needs only the pure crates, so `make bench-guard` builds no
//! node. `emqx_bench guard` adds the cases of a whole node.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

pub mod hot;
pub mod instructions;
pub mod wire;

/// The result of a run. The error is a text for users.
pub type Fallible<T> = Result<T, Box<dyn std::error::Error>>;
