//! A running node: the shard and control threads that drive the state machines, its listeners and its data on disk.

pub mod alarms;
pub mod atomic_file;
pub mod availability;
pub mod control;
pub mod delayed;
pub mod doctor;
pub mod downtime;
pub mod drop_alarms;
mod events;
pub mod expiry;
pub mod hand_over;
mod handle;
pub mod listener;
pub mod listeners;
pub mod pressure;
pub mod ready;
pub mod reclaim;
mod reconfigure;
pub mod registrations;
pub mod replica;
pub mod retained;
pub mod service_manager;
pub mod session_logs;
pub mod settings;
pub mod shard;
pub mod status;

pub use availability::{Availability, LifecyclePhase};
pub use broker::{Occupancy, SessionMoveCounts};
pub use events::NodeEvent;
pub use handle::observe::{ObserverHandle, Subscriber};
pub use handle::{Busy, GatewayClient, Node, PublishReceipt, Publisher, SinkBuffersHandle};
pub use reconfigure::PreparedSettings;
pub use shard::message::Admission;
pub use shard::observers::{AckHold, BackpressureOf, Observer};
pub use shard::reviews::Review;
pub use shard::view::ShardView;
