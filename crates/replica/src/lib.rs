//! Sessions on a quorum of disks (`docs/dev/replicated-sessions.md`), in one [`SessionGroup`] or in twelve
//! (decisions/replication.md#twelve-session-groups). Shards send [`RequestBatch`]es to the [`Replicas`] of their node, whose [`Replica`] of that
//! group proposes them to its Raft log. Each replica applies the Raft log to its [`Sessions`], and tells the shards by [`Notices`] what concerns their clients.
//!
//! | part | task |
//! |---|---|
//! | `replicas`, `division` | all groups on one node, as the interface of the drivers; the steps from one group to twelve |
//! | `instance`, `remote` | this node in one group: with a replica, or as a guest of another node |
//! | `request`, `run`, `notice` | the messages between shards and replica |
//! | `sessions` | the replicated state machine: the effect of each request |
//! | `session`, `kind`, `table`, `filters`, `queues` | its state: sessions, their subscriptions, and the addresses of their messages |
//! | `image`, `import` | checkpoints and snapshots; the merge of two Raft histories |
//! | `relays` | messages that wait for another session group |
//! | `shortage` | the admission of messages, and the queues on which a shortage falls |
//! | `copies` | the wills of clean sessions and the delayed messages, of which the Raft log has copies |
//! | `records`, `buffers` | the buffers of sinks |
//! | `declared` | streams and declared queues |
//! | `views` | lists and traces for operators |
//!
//! The side of a shard is in `broker::sessions::quorum`. The crate is pure: it has no clock, sockets, threads or randomness of its own.
#![forbid(unsafe_code)]

mod buffer_query;
mod buffers;
mod copies;
mod declared;
pub mod division;
mod filters;
pub mod id_filter;
mod image;
mod import;
mod instance;
mod kind;
mod lazy_list;
pub mod log_position;
mod membership;
pub mod notice;
mod paged;
pub mod queues;
pub mod quorum_timeout;
mod readers;
pub mod records;
pub mod relays;
mod remote;
mod replicas;
pub mod request;
mod route_feed;
pub mod run;
mod session;
mod sessions;
pub mod shortage;
mod table;
pub mod unreleased;
mod views;

pub use buffer_query::{
    BufferAnswer, BufferCursor, BufferOperation, BufferPoll, BufferQuery, BufferReadResult, BufferSelector,
    BufferStatus, DeadLetterQuery,
};
pub use copies::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks};
pub use import::known::{ImportScope, SurvivingQueues};
pub use import::{DivergedState, Import};
pub use instance::{Replica, ReplicaMetrics, ReplicaOutput};
pub use log_position::LogPosition;
pub use membership::member_states;
pub use notice::Notices;
pub use queues::item::BufferRecordId;
pub use queues::sweep::{QueueMetrics, TopQueues};
pub use quorum_timeout::{long_wait_ms, short_wait_ms};
pub use readers::ReadRuleSource;
pub use records::{Buffer, PublishOrigin, RecordTrigger, Records};
pub use replicas::{
    DivisionJob, DivisionRefusal, DivisionStage, LayoutChange, ParticipantTurn, Recoveries, Replicas, ReplicasOutput,
};
pub use request::RequestBatch;
pub use sessions::Sessions;

pub use model::session_group::{SessionGroup, SessionGroups};
pub use model::timing::replica::INHERIT_MS;
pub use views::listing::FilterTest;
