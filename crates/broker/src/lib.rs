//! The broker: sessions, routes, shared groups and retained messages. [`Shard`] is the machine of one data thread of a node. Its
//! driver brings packets, frames and time, and carries out its [`Effects`]. The crate is pure: it has no clock, sockets,
//! threads or randomness of its own.
#![forbid(unsafe_code)]

pub mod access;
mod byte_chain;
mod client;
mod client_info;
mod counts;
pub mod delayed;
mod directory;
mod drops;
mod effects;
mod endpoint;
mod event;
pub mod exclusive;
mod frame;
mod group_backlog;
mod groups;
mod held_wills;
pub mod holders;
pub mod linked;
mod lookup;
mod mailbox;
mod migration;
mod owner_checks;
mod ownership;
mod pending;
mod pending_conn;
mod permissions;
mod profile;
mod publication_marks;
mod pushes;
pub mod registry;
pub mod replicated;
pub mod retained;
mod review;
mod rewriting;
pub mod routes;
mod selection;
mod session_log;
pub mod settings;
mod shard;
pub mod shrink;
pub mod slots;
pub mod sorted;
mod split_table;
pub mod stats;
mod subscription;
mod subscriptions;
mod targets;
mod tickets;
mod timers;
mod will;

pub use byte_chain::ByteChain;
pub use client::ConnId;
pub use client_info::{ClientIdentity, ClientInfo, ClientListFields, SubscriptionInfo};
pub use cluster::Stamp;
pub use config::{SessionDurability, Zone};
pub use counts::{MessageCounts, OutgoingDropCounts};
pub use delayed::target_topic as delayed_target;
pub use drops::{DropReason, DropTally, Drops};
pub use effects::{AllowedPackets, Completion, Effects, InterestChange, Pressure, RouteSyncScope, Ticket};
pub use endpoint::{Endpoint, Gateway, Protocol, ProtocolVersion, VersionText};
pub use event::{
    ConnectRequest, ConnectionEndCause, Event, EventKind, Interception, NextHop, Profile, SentPublishFields,
    SessionChange, SubscribeDetails,
};
pub use frame::{
    has_picks as frame_has_picks, is_redispatchable as frame_is_regrouped, message as frame_message,
    message_offset as frame_message_offset,
};
pub use migration::handoff_client_id;
pub use pending_conn::{ConnInfo, fill_mountpoint, validate_connect};
pub use profile::OwnedProfile;
pub use pushes::SessionMoveCounts;
pub use review::{PostponedMessage, ReviewResult};
pub use rewriting::{ClientNames, InvalidRewrite, Rewritable, Rewritten};
pub use selection::{Selection, Selector, SelectorScope};
pub use session_log::{LogEntry, StoredSession, StoredSessions};
pub use settings::Settings;
pub use shard::{
    EvictionOptions, Occupancy, PacketInput, Shard, ShardConfig, assigned_client_id, check_filter,
};
pub use subscription::Options;
pub use tickets::Tickets;
