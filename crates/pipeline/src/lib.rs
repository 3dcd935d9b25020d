//! The state machine that buffers, batches and retries the records for a sink (decisions/rules.md#rules-run-on-the-shards,
//! decisions/rules.md#buffers-on-disk, decisions/rules.md#bad-records).
//!
//! The caller pushes records, calls [`Pipeline::run_due_work`], sends the batches of the [`Effects`], and returns each batch
//! with its outcomes.
//! A [`Consumer`] does this for the records of a buffer in the Raft log, and is a pure state machine too.

#![forbid(unsafe_code)]

mod blame;
mod consumer;
mod dead_letters;
mod feed;
pub mod format;
mod health;
mod machine;
mod options;
mod overflow;
mod record;
mod send_queues;
mod stall;
mod stats;
#[cfg(test)]
mod tests;
mod turns;

pub use consumer::{Consumer, ConsumerEffect, ConsumerOptions};
pub use dead_letters::DeadLetter;
pub use machine::{BUFFER_FULL, Batch, Effects, Pipeline};
pub use options::{Capacity, KeyOrdering, Options, SinkLimits};
pub use overflow::DeadLetterLimit;
pub use record::{Fate, Outcome, Record, Time, fingerprint, order_key};
pub use stats::{DELAY_BOUNDS_MS, OutcomeTimes, Stats};
pub use turns::{CrossBufferOrder, StampReader};
