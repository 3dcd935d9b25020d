//! Sessions on a quorum of disks (ADR 0021). Shards send [`Batch`]es of requests to the [`Replica`] of their node, which proposes them
//! to the log. Every node applies the log to its [`Sessions`], and tells its shards by [`Notices`] what concerns their clients.
//!
//! | file | task |
//! |---|---|
//! | `request`, `run`, `notice` | what shards and replica say to each other |
//! | `session`, `queue` | one session, and its messages |
//! | `table`, `filters` | all sessions, and the index of their subscriptions |
//! | `sessions`, `sessions/` | the replicated machine: what each request does, also for shared groups |
//! | `image` | checkpoints and snapshots |
//! | `replica`, `route_feed`, `listing` | the machine on one node: towards shards, `Interest` and operators |
//! | `outbox` | the side of a shard, whose inputs are in `shard/attach.rs`, `shard/replicate.rs` and `shard/adopt.rs` |

mod filters;
mod image;
mod lazy;
mod listing;
pub(crate) mod notice;
pub(crate) mod outbox;
pub(crate) mod queue;
mod replica;
pub(crate) mod request;
mod route_feed;
mod run;
mod session;
mod sessions;
mod table;

pub use notice::Notices;
pub use replica::{Figures, Output, Replica};
pub use request::Batch;
pub use sessions::Sessions;
