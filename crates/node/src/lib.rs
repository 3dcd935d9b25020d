//! A running node: the shard and control threads that drive the state machines, its listeners and its data on disk.

pub mod acl_file;
pub mod alarms;
pub mod control;
mod cut_off;
pub mod delayed;
pub mod doctor;
mod downtime;
mod drop_alarms;
mod events;
mod expiry;
mod handle;
pub mod listener;
pub mod listeners;
pub mod log_migration;
pub mod migration;
pub mod pressure;
pub mod ready;
mod reclaim;
mod reconfigure;
mod records;
pub mod registrations;
pub mod replica;
pub mod retained;
pub mod service_manager;
pub mod set_aside;
pub mod settings;
pub mod shard;
pub mod status;
pub mod tenants;

pub use ::control::lifecycle::{Availability, LifecyclePhase};
pub use ::control::wire_ids::{ACCESS, REGISTRATIONS, RETAINED};
pub use alarms::{AlarmKind, AlarmName};
pub use broker::{RemainingClientCounts, SessionMoveCounts};
pub use control::message::{ClusterMetrics, RouteOwner};
pub use drop_alarms::{DropReasonStats, NodeDrops};
pub use events::NodeEvent;
pub use handle::backup::{BACKUP, RESTORED};
pub use handle::observe::{ObserverHandle, Subscriber};
pub use handle::{
    AlarmHandle, Busy, GatewayClient, Node, NodeMetrics, PublishReceipt, Publisher, Records, SinkBuffersHandle,
};
pub use reconfigure::PreparedSettings;
pub use records::{RecordKind, RecordMap, RecordSnapshot, RecordStore, RecordWrite};
pub use shard::history::{PastEvent, PastEventKind};
pub use shard::lanes::LaneMetrics;
pub use shard::message::{ClientLimitOverride, CongestedClient, FullQueuePolicy, ShardMetrics, TransportDetails};
pub use shard::observers::{AckHold, Observer};
pub use shard::rate_limit::RateLimits;
pub use shard::reviews::MessageReviewStarter;
pub use shard::traffic::Traffic;
pub use shard::view::{ShardView, SiftCursor};
