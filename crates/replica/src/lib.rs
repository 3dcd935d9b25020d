//! Sessions on a quorum of disks (ADR 0021), in one [`SessionGroup`] or in twelve (ADR 0087). Shards send [`RequestBatch`]es to
//! the [`Replicas`] of their node, whose [`Replica`] of that group proposes them to its Raft log. Each replica applies the
//! Raft log to its [`Sessions`], and tells the shards by [`Notices`] what concerns their clients.
//!
//! | file | task |
//! |---|---|
//! | `replicas`, `replicas/` | all groups on one node: the interface of the drivers |
//! | `division` | the steps from one group to twelve |
//! | `remote`, `remote/` | guests, which have no replica of a group, and their upstreams |
//! | `relay`, `relay_feed` | messages that wait for another session group, and their way to a shard of the leader |
//! | `ended` | subscriptions that have ended while a relayed message may be on its way to them |
//! | `request`, `run`, `notice`, `log_position` | what shards and replica say to each other |
//! | `session`, `queue`, `packed`, `pace`, `backlog`, `item` | one session, and the addresses of its messages |
//! | `trail` | recent messages and wills, which later messages must not overtake |
//! | `table`, `id_filter`, `filters` | all sessions, and the index of their subscriptions |
//! | `sessions`, `sessions/` | the replicated machine: what each request does, also for shared groups |
//! | `walk`, `image`, `import`, `sweep` | walks through all queues: for checkpoints and snapshots, imports, maintenance |
//! | `instance`, `route_feed`, `standing`, `listing`, `queue_view` | the machine on one node: towards shards, `Interest`, members and operators |
//! | `admission`, `census`, `relief`, `shortage` | the weight of messages, and the queues on which a shortage of disk or memory falls |
//! | `rezoning`, `readers` | new limits and read rules for absent sessions |
//! | `copies`, `paged` | the wills of clean sessions and the delayed messages, of which the Raft log has copies |
//! | `records`, `buffers`, `buffer_query` | the buffers of sinks: the way in, and the way out |
//! | `patience`, `unreleased` | the time that clients wait for a quorum; QoS 2 messages that a client may repeat |
//!
//! The side of a shard is in `broker::sessions::quorum`. The crate is pure: it has no clock, sockets, threads or randomness of its own.
#![forbid(unsafe_code)]

pub mod admission;
mod backlog;
mod buffer_query;
mod buffers;
mod census;
mod copies;
pub mod division;
mod ended;
mod filters;
pub mod id_filter;
mod image;
mod import;
mod instance;
pub mod item;
mod lazy;
mod listing;
pub mod log_position;
pub mod notice;
mod pace;
mod packed;
mod paged;
pub mod patience;
pub mod queue;
mod queue_view;
mod readers;
pub mod records;
pub mod relay;
mod relay_feed;
mod relief;
mod remote;
mod replicas;
pub mod request;
mod rezoning;
mod route_feed;
pub mod run;
mod session;
mod sessions;
mod shortage;
mod standing;
mod sweep;
mod table;
mod trace;
pub mod trail;
pub mod unreleased;
mod walk;

pub use buffer_query::{
    BufferAnswer, BufferCursor, BufferOperation, BufferPoll, BufferQuery, BufferReadResult, BufferSelector,
    BufferStatus, DeadLetterQuery,
};
pub use copies::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks};
pub use import::known::{ImportScope, SurvivingQueues};
pub use import::{DivergedState, Import};
pub use instance::{Replica, ReplicaMetrics, ReplicaOutput};
pub use item::BufferRecordId;
pub use log_position::LogPosition;
pub use notice::Notices;
pub use patience::{long_wait_ms, short_wait_ms};
pub use readers::ReadRuleSource;
pub use records::{Buffer, PublishOrigin, RecordTrigger, Records};
pub use replicas::{
    DivisionJob, DivisionRefusal, DivisionStage, LayoutChange, ParticipantTurn, Recoveries, Replicas, ReplicasOutput,
};
pub use request::RequestBatch;
pub use sessions::Sessions;
pub use standing::member_states;
pub use sweep::{QueueMetrics, TopQueues};

pub use model::session_group::{SessionGroup, SessionGroups};
pub use model::timing::replica::INHERIT_MS;
