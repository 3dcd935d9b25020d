//! The types that a shard and a replica both need: access rules, routes, shared groups, retained messages, and the facts of a client.
//! The crate is pure: it has no clock, sockets, threads or randomness of its own.
#![forbid(unsafe_code)]

pub mod abandoned;
pub mod access;
pub mod assignment;
pub mod collections;
pub mod delayed;
pub mod device_records;
pub mod drops;
pub mod ending;
pub mod endpoint;
pub mod info;
pub mod list_index;
pub mod ownership;
pub mod queue_step;
pub mod queue_view;
pub mod retained;
pub mod routing;
pub mod session_group;
pub mod settings;
pub mod stats;
pub mod tenant_limits;
pub mod timing;
pub mod will_time;

pub use collections::byte_chain::ByteChain;
pub use drops::{DropReason, DropTally, Drops};
pub use ending::{ConnectionEndCause, SessionChange};
pub use endpoint::{Endpoint, Gateway, Protocol, ProtocolVersion, VersionText};
pub use info::{
    ClientIdentity, ClientInfo, ClientListFields, ConnId, IncomingDropCounts, MessageCounts, OutgoingDropCounts,
    SubscriptionInfo,
};
pub use queue_step::{QueueStep, QueueStepKind};
pub use routing::routes::Destination;
pub use routing::subscription::Options;
pub use session_group::{SessionGroup, SessionGroups};
pub use settings::Settings;
pub use stats::{Gauges, Stats};
pub use tenant_limits::{CountedSession, LoginCondition, QueueLimitSource, TenantQueueLimits};
pub use timing::shard::{DELIVERY_LIMIT_MS, PING_WAIT_MS};
