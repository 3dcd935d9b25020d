//! Sessions on a quorum of disks (ADR 0021). Shards send [`Batch`]es of requests to the [`Replica`] of their node, which proposes them
//! to the Raft log. Every node applies the Raft log to its [`Sessions`], and tells its shards by [`Notices`] what concerns their clients.
//!
//! | file | task |
//! |---|---|
//! | `request`, `run`, `notice` | what shards and replica say to each other |
//! | `session`, `queue`, `packed`, `pace`, `backlog`, `item` | one session, and the addresses of its messages |
//! | `trail` | recent messages and wills, which later messages must not overtake |
//! | `table`, `id_filter`, `filters` | all sessions, and the index of their subscriptions |
//! | `sessions`, `sessions/` | the replicated machine: what each request does, also for shared groups |
//! | `walk`, `image`, `import`, `sweep` | walks through all queues: for checkpoints and snapshots, imports, maintenance |
//! | `instance`, `route_feed`, `standing`, `listing` | the machine on one node: towards shards, `Interest`, members and operators |
//! | `admission`, `relief`, `shortage` | the weight of messages, and the queues on which a shortage of disk or memory falls |
//! | `rezoning` | new limits for absent sessions |
//! | `copies`, `paged` | the wills of clean sessions and the delayed messages, of which the Raft log has copies |
//! | `records`, `buffers`, `buffer_query` | the buffers of sinks: the way in, and the way out |
//! | `patience`, `unreleased` | the time that clients wait for a quorum; QoS 2 messages that a client may repeat |
//!
//! The side of a shard is in `sessions/quorum/`.

pub(crate) mod admission;
mod backlog;
mod buffer_query;
mod buffers;
mod copies;
mod filters;
pub(crate) mod id_filter;
mod image;
mod import;
mod instance;
pub(crate) mod item;
mod lazy;
mod listing;
pub(crate) mod notice;
mod pace;
mod packed;
mod paged;
pub(crate) mod patience;
pub(crate) mod queue;
pub(crate) mod records;
mod relief;
pub(crate) mod request;
mod rezoning;
mod route_feed;
pub(crate) mod run;
mod session;
mod sessions;
mod shortage;
mod standing;
mod sweep;
mod table;
pub(crate) mod trail;
pub(crate) mod unreleased;
mod walk;

pub use buffer_query::{
    BufferAnswer, BufferCursor, BufferPoll, BufferQuery, BufferReadResult, BufferStatus, DeadLetterQuery,
};
pub use copies::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS};
pub use import::{DivergedState, Import, SurvivingQueues};
pub use instance::{Replica, ReplicaMetrics, ReplicaOutput};
pub use item::BufferRecordId;
pub use notice::Notices;
pub use patience::{long_wait_ms, short_wait_ms};
pub use records::{Buffer, PublishOrigin, RecordTrigger, Records};
pub use request::RequestBatch;
pub use sessions::Sessions;
pub use standing::member_states;
pub use sweep::{QueueMetrics, TopQueues};
