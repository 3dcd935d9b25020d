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
pub use ::streams;
pub use clients::directory::Directory;
pub use clients::pending_conn::{ConnInfo, validate_connect};
pub use clients::tickets::Tickets;
pub use cluster::Stamp;
pub use config::{SessionDurability, Zone};
pub use effects::{
    AllowedPackets, BackpressureLookup, Completion, ConnectionEffects, Effects, InterestChange, NodeEffects,
    ObserverEffects, PeerEffects, Pressure, RetainedWait, RouteSyncScope, StorageEffects, Ticket,
};
pub use model::access::mountpoint::fill_mountpoint;
pub use model::delayed::target_topic as delayed_target;
pub use model::queue_view;
pub use model::routing::frame::{
    decode_frame_message as frame_message, has_selected_members as frame_has_picks,
    is_redispatchable as frame_is_regrouped, message_offset as frame_message_offset,
};
pub use model::{
    ByteChain, ClientIdentity, ClientInfo, ClientListFields, ConnId, ConnectionEndCause, CountedSession,
    DELIVERY_LIMIT_MS, DropReason, DropTally, Drops, Endpoint, Gateway, IncomingDropCounts, LoginCondition,
    MessageCounts, Options, OutgoingDropCounts, PING_WAIT_MS, Protocol, ProtocolVersion, QueueLimitSource, QueueStep,
    QueueStepKind, SessionChange, Settings, SubscriptionInfo, TenantQueueLimits, VersionText,
};
pub use model::{access, collections, counters, delayed, device_records, list_index, retained, settings, stats};
pub use observers::event::{ConnectRequest, Event, EventKind, NextHop, Profile, SentPublishFields, SubscribeDetails};
pub use observers::profile::OwnedProfile;
pub use observers::review::{PostponedMessage, ReviewResult};
pub use observers::rewriting::{ClientNames, InvalidRewrite, Rewritable, Rewritten};
pub use observers::selection::{Selection, Selector, SelectorScope};

pub use sessions::{
    EvictionOptions, Handoff, ImportedSession, MigrationProgress, Quorum, RemainingClientCounts, SessionMoveCounts,
    StoredSession, StoredSessions, Victim, handoff_client_id,
};
pub use shard::access::AclCheck;
pub use shard::events::Reporter;
pub use shard::{PacketInput, Shard, ShardConfig, assigned_client_id, check_filter};
