//! The driving of a node's replicas of the sessions (decisions/replication.md#one-raft-log, decisions/replication.md#twelve-session-groups). Journals
//! and threads belong to the caller.

mod driver;
mod imports;
mod load;
mod message;
mod resources;
mod settings;
mod view;

pub use driver::{ReplicaDriver, ReplicaEffect, Routes};
pub use imports::{ImportDriver, import_journals};
pub use message::{AskReplica, ImportCounts, LeaveProgress, REPLICA_ROUTES, ReplicaMessage};
pub use resources::{JournalState, Resources, disk_capacity};
pub use settings::{ReplicaSettings, is_replication_enabled};
pub use view::{ClusterView, OtherNode};
