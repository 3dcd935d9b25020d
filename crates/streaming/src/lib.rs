//! The service of streams and declared queues on a node (decisions/streams.md#a-stream-is-a-session-without-a-client). Its thread drives the
//! procedures of the pure crate `streams`: it seals and trims streams, and feeds their readers. The writer for operators is `management::streams`.
#![forbid(unsafe_code)]

mod log;
pub mod records;
mod service;
mod signals;

pub use log::{NodeLog, Overview, await_quorum};
pub use service::start;
