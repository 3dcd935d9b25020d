//! The shard threads. Each runs an epoll loop over its clients' sockets and its data lanes, and drives one `broker::Shard`.
//! Messages from other threads come through the inbox. Outgoing messages are sent in one batch per receiver and loop
//! iteration.

mod authentication;
mod bulk;
mod coalescing;
mod commit_rounds;
mod conn;
mod connect_packet;
mod denials;
mod disconnects;
mod effects;
pub(crate) mod flapping;
mod frame_batch;
mod handshakes;
pub(crate) mod history;
pub(crate) mod lanes;
mod latency;
mod login_facts;
pub(crate) mod message;
mod metering;
pub(crate) mod observers;
mod output;
mod partial;
pub(crate) mod pending;
pub(crate) mod rate_limit;
mod renewal;
mod retaining;
pub(crate) mod reviews;
mod ring;
mod start;
pub(crate) mod traffic;
pub(crate) mod view;
mod wake_timer;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use auth::AccessControl;
use broker::routing::routes::Interest;
use control::lifecycle::ServiceState;
use parking_lot::{Mutex, RwLock};
use platform::Clock;
use platform::disk::Disk;
use platform::double_buffer::Reader;

use crate::control::message::ControlHandle;
use crate::delayed::DelayedStore;
use crate::events::NodeEventWatchers;
use crate::pressure::MemoryGauge;
use crate::retained::RetainedStore;

pub use message::ShardHandle;
pub use start::{UnstartedShard, prepare_shard};

/// State that all shards of a node share.
pub struct SharedNodeState {
    /// Number of shards.
    pub shards: usize,
    /// The setting `node.coalesce_wakeups`.
    pub coalesces_wakeups: AtomicBool,
    /// The setting `node.io_uring`.
    pub tries_io_uring: bool,
    /// Filters that are subscribed on other shards and nodes.
    pub interest: Reader<Interest>,
    /// Retained messages of the node.
    pub retained: Arc<RwLock<RetainedStore>>,
    /// Delayed messages of the node.
    pub delayed: Arc<DelayedStore>,
    /// True if the Raft log has sessions.
    pub has_replicated_sessions: Arc<AtomicBool>,
    /// True if a Raft log exists.
    pub has_raft_log: AtomicBool,
    /// The size of the smallest disk of the cluster; `u64::MAX` until the replica knows one.
    pub smallest_disk: AtomicU64,
    /// True if the replicated sessions are in twelve groups.
    pub is_divided: AtomicBool,
    /// Users, ACL rules and bans.
    pub access_control: Arc<AccessControl>,
    pub cut_off: crate::cut_off::CutOffClients,
    /// The usage and the allowance of each tenant.
    pub tenants: crate::tenants::TenantMeters,
    pub deleted_tenants: crate::tenants::Deletions,
    /// The registrations of devices at the gateways of the cluster.
    pub registrations: Arc<RwLock<crate::registrations::Registrations>>,
    /// The disk thread. Publishers wait if its queue is long.
    pub disk: Disk,
    /// The memory use and memory pressure of the node.
    pub memory: Arc<MemoryGauge>,
    /// Source of time and stamps.
    pub clock: Arc<Clock>,
    /// The control thread.
    pub control: ControlHandle,
    /// The callbacks of the features that receive node events from the control thread.
    pub watchers: NodeEventWatchers,
    /// True if any peer is up. Without peers, client id claims and routes need no confirmation.
    pub has_peers: Arc<AtomicBool>,
    /// Whether the node refuses clients because it has joined a cluster and does not have its users and ACL rules yet.
    pub is_closed: Arc<AtomicBool>,
    /// Whether a client in the cluster subscribes to `$SYS` topics about clients.
    pub is_sys_wanted: Arc<AtomicBool>,
    /// Counters for the handshakes of gateways, which do not pass through any shard.
    pub gateway_traffic: Mutex<traffic::Traffic>,
    /// Whether the node starts, serves, is drained or stops.
    pub service: RwLock<ServiceState>,
}

impl SharedNodeState {
    /// Returns whether the node accepts a session of this size that a peer offers.
    pub(crate) fn accepts_offered_session(&self, bytes: u64) -> bool {
        self.memory.budget().accepts_offer(bytes)
            && self.service.read().is_serving()
            && !self.is_closed.load(Ordering::Acquire)
    }
}
