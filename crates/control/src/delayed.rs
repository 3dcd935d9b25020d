//! Delayed messages (`$delayed/SECONDS/TOPIC`). `broker` recognises the topics, and the driver stores the messages in the order in
//! which they are due. One procedure publishes them, and another keeps their copies in the Raft log.

mod copies;
mod driver;
mod jumps;
mod scheduler;

pub use copies::{delete, needs_sync, sync_copies};
pub use driver::{DelayedDriver, DueBatch};
pub use scheduler::publish_when_due;
