//! The decisions about a whole node (decisions/structure.md#one-node-with-two-drivers). This crate joins the machines of `cluster`, `broker` and
//! `consensus`. The program and the simulation both run it, and supply only sockets, disks, threads and time.
//!
//! A part that reacts to inputs is a machine with effects. A sequence of steps is a *procedure*: an `async fn` without a runtime,
//! which waits only in the methods of its driver.

#![forbid(unsafe_code)]
#![allow(async_fn_in_trait, reason = "a procedure stays on one thread, so its future needs no `Send`")]

pub mod delayed;
pub mod lifecycle;
mod machine;
pub mod memory;
mod messages;
pub mod replica;
pub mod shard_task;
mod timer;
pub mod wipe;
pub mod wire_ids;

pub use machine::{
    CatchUpProgress, Control, Driver, Effect, HandoffStatus, PeerHandoffStatus, RouteOwner, RouteVersions, Turn,
};
pub use messages::{ShardInput, ShardNotification, home_shard_index, node_key, route_sync_scope};
pub use timer::{Timer, race};

/// The sender for the answer to a query. Dropping it tells the caller that no answer will come.
pub type Reply<T> = futures_channel::oneshot::Sender<T>;

/// The target of log lines that tell of routine events at the level of a warning. It equals `platform::log::NOTICE`.
pub const NOTICE: &str = "notice";
