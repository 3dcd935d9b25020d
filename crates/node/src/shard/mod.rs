//! The shard threads. Each runs an epoll loop over its clients' sockets and its data lanes, and drives one `broker::Shard`.
//! Messages from other threads come through the inbox. Outgoing messages leave in one batch per receiver and turn.

mod authentication;
mod bulk;
mod coalescing;
mod conn;
mod connect_packet;
mod denials;
mod disconnects;
mod effects;
pub mod flapping;
mod frame_batch;
mod handshakes;
pub mod history;
pub mod lanes;
mod latency;
pub mod message;
pub(crate) mod observers;
mod output;
mod partial;
pub(crate) mod pending;
pub mod rate_limit;
mod renewal;
mod retaining;
pub(crate) mod reviews;
mod ring;
mod start;
pub mod traffic;
pub(crate) mod view;
mod wake_timer;
mod worker;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use auth::AccessControl;
use broker::routes::Interest;
use parking_lot::{Mutex, RwLock};
use platform::Clock;
use platform::disk::Disk;
use platform::double_buffer::Reader;

use crate::availability::ServiceState;
use crate::control::message::ControlHandle;
use crate::delayed::Delayed;
use crate::events::Watchers;
use crate::pressure::Gauge;
use crate::retained::RetainedStore;
use crate::session_logs::SessionLogs;

pub use start::{Unstarted, prepare};

/// State that all shards of a node share.
pub struct Shared {
    /// Number of shards.
    pub shards: usize,
    /// `node.coalesce_wakeups`.
    pub coalesces_wakeups: AtomicBool,
    /// `node.io_uring`.
    pub tries_io_uring: bool,
    /// Filters that are subscribed on other shards and nodes.
    pub interest: Reader<Interest>,
    /// Retained messages of the node.
    pub retained: Arc<RwLock<RetainedStore>>,
    /// Delayed messages of the node.
    pub delayed: Arc<Delayed>,
    /// The logs of the sessions on disk.
    pub session_logs: SessionLogs,
    /// Some zone stores its sessions there.
    pub stores_sessions: bool,
    /// The Raft log has sessions.
    pub has_replicated_sessions: Arc<AtomicBool>,
    /// There is a Raft log, and all members know its current rules.
    pub has_current_log: AtomicBool,
    /// Users, ACL rules and bans.
    pub access_control: Arc<AccessControl>,
    /// LwM2M registrations of the cluster.
    pub registrations: Arc<RwLock<crate::registrations::Registrations>>,
    /// The disk thread. Publishers wait if its queue is long.
    pub disk: Disk,
    /// Shortage of memory on the node.
    pub memory: Arc<Gauge>,
    /// Source of time and stamps.
    pub clock: Arc<Clock>,
    /// The control thread.
    pub control: ControlHandle,
    /// The features that hear the events of the control thread.
    pub watchers: Watchers,
    /// Whether other nodes serve in the cluster. Without any, claims and routes need no confirmation.
    pub has_peers: Arc<AtomicBool>,
    /// Whether the node refuses clients because it has joined a cluster and does not have its users and ACL rules yet.
    pub is_closed: Arc<AtomicBool>,
    /// Whether a client in the cluster subscribes to `$SYS` topics about clients.
    pub is_sys_wanted: Arc<AtomicBool>,
    /// The handshakes of gateways, which no shard sees.
    pub gateway_traffic: Mutex<traffic::Traffic>,
    /// Whether the node starts, serves, is drained or stops.
    pub service: RwLock<ServiceState>,
}

impl Shared {
    /// Whether the node takes a session of this size that a peer offers.
    pub(crate) fn takes_offer(&self, bytes: u64) -> bool {
        // The session and the message that brings it are in memory at the same time.
        self.memory.has_capacity_for(bytes.saturating_mul(2))
            && self.service.read().is_serving()
            && !self.is_closed.load(Ordering::Acquire)
            && !(self.stores_sessions && self.disk.is_stuck())
    }
}
