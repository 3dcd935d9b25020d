//! The broker: sessions, routes, shared groups and retained messages. [`Shard`] is the machine of one data thread of a node. Its
//! driver brings packets, frames and time, and carries out its [`Effects`]. The crate is pure: it has no clock, sockets,
//! threads or randomness of its own.
#![forbid(unsafe_code)]

mod clients;
mod effects;
mod observers;
mod permissions;
pub mod routing;
pub mod sessions;
mod shard;
mod stubs;

pub use ::replica;
pub use clients::directory::Directory;
pub use clients::pending_conn::{ConnInfo, validate_connect};
pub use clients::tickets::Tickets;
pub use cluster::Stamp;
pub use config::{SessionDurability, Zone};
pub use effects::{
    AllowedPackets, Completion, ConnectionEffects, Effects, InterestChange, NodeEffects, ObserverEffects, PeerEffects,
    Pressure, RouteSyncScope, StorageEffects, Ticket,
};
pub use model::access::mountpoint::fill_mountpoint;
pub use model::collections::byte_chain::ByteChain;
pub use model::delayed::target_topic as delayed_target;
pub use model::drops::{DropReason, DropTally, Drops};
pub use model::ending::{ConnectionEndCause, SessionChange};
pub use model::endpoint::{Endpoint, Gateway, Protocol, ProtocolVersion, VersionText};
pub use model::info::{
    ClientIdentity, ClientInfo, ClientListFields, ConnId, IncomingDropCounts, MessageCounts, OutgoingDropCounts,
    SubscriptionInfo,
};
pub use model::queue_step::{QueueStep, QueueStepKind};
pub use model::queue_view;
pub use model::routing::frame::{
    decode_frame_message as frame_message, has_selected_members as frame_has_picks,
    is_redispatchable as frame_is_regrouped, message_offset as frame_message_offset,
};
pub use model::routing::subscription::Options;
pub use model::tenant_limits::{CountedSession, LoginCondition, QueueLimitSource, TenantQueueLimits};
pub use model::{access, collections, counters, delayed, retained, settings, stats};
pub use observers::event::{ConnectRequest, Event, EventKind, NextHop, Profile, SentPublishFields, SubscribeDetails};
pub use observers::profile::OwnedProfile;
pub use observers::review::{PostponedMessage, ReviewResult};
pub use observers::rewriting::{ClientNames, InvalidRewrite, Rewritable, Rewritten};
pub use observers::selection::{Selection, Selector, SelectorScope};

pub use model::settings::Settings;
pub use model::timing::shard::{DELIVERY_LIMIT_MS, PING_WAIT_MS};
pub use sessions::{
    EvictionOptions, ImportedSession, LogEntry, RemainingClientCounts, SessionMoveCounts, StoredSession,
    StoredSessions, handoff_client_id,
};
pub use shard::{PacketInput, Shard, ShardConfig, assigned_client_id, check_filter};
