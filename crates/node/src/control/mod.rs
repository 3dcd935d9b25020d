//! The control thread. It drives the `cluster::Node` machine, is the only writer of `Interest`, makes the connections between
//! nodes, and executes the commands of operators. It knows clients only by their ids.

mod accept;
mod access;
mod bus;
mod commands;
mod copy_check;
mod data;
mod data_lanes;
mod dial;
mod discoverable;
mod effects;
mod events;
mod exclusive;
mod handoff_queue;
mod handoff_statuses;
mod holders;
mod interest;
mod links;
mod member_alarms;
mod member_links;
pub(crate) mod message;
mod notes;
mod old_nodes;
mod own_entries;
mod peer_tables;
mod peers;
mod probe;
mod recent_events;
mod records;
mod replica_view;
mod shrinking;
mod state_file;
mod sync;
mod sys_filters;
mod upgrade_check;
mod wipe;
pub(crate) mod wire;
pub mod wire_ids;

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use cluster::{Cause, Digest, Node};
use discovery::DiscoveryHandle;
use platform::abort_on_panic::AbortOnPanic;
use platform::inbox::Inbox;
use tokio::sync::{Notify, oneshot};

use crate::alarms::Alarms;
use crate::events::NodeEvent;
use crate::records::{FeatureRecords, RecordStore};
use crate::shard::SharedNodeState;
use crate::shard::message::ShardHandle;

pub use accept::accept_peers;
pub(crate) use access::recheck_acl;
pub use bus::BusSettings;
pub use copy_check::ensure_data_is_not_a_copy;
pub use dial::Dialer;
pub use discoverable::DiscoveryAdapter;
pub use message::{ControlHandle, ControlMessage};
pub use old_nodes::UPGRADE_ADVICE;
pub use state_file::SavedState;
pub use upgrade_check::ensure_no_old_member_runs;

use effects::ClusterEffects;
use member_alarms::MemberAlarms;
use message::ClusterMetrics;
use recent_events::RecentEvents;
use replica_view::ReplicaMembershipView;
use wire_ids::{GROUPS, ROUTES};

/// Everything that the control thread needs.
pub struct ControlParts {
    pub setup: cluster::Setup,
    /// The condition in which the membership state in `setup` was found on disk.
    pub saved: SavedState,
    /// True if sessions of the last run are on disk.
    pub has_stored_sessions: bool,
    pub bus: BusSettings,
    pub shards: Vec<ShardHandle>,
    pub interest:
        platform::double_buffer::DoubleBuffer<broker::routing::routes::Interest, broker::routing::routes::Change>,
    pub shared: Arc<SharedNodeState>,
    pub access: RecordStore,
    pub registrations: crate::registrations::RegistrationStore,
    pub alarms: Alarms,
    /// Timestamps of the records that were loaded from disk.
    pub loaded: Vec<cluster::Stamp>,
    pub data_dir: PathBuf,
    pub discovery: Arc<DiscoveryHandle>,
}

/// Interval of the periodic work, in milliseconds.
const PERIOD_MS: u64 = 500;
/// Maximum sleep time of the loop. The system clock may be adjusted, so it is read again at least this often.
const SLEEP_MAX_MS: u64 = 1_000;
/// Time for the links to send the last messages before the thread ends.
const FAREWELL: Duration = Duration::from_millis(100);

/// The control thread's state.
pub struct Control {
    node: Node,
    fx: ClusterEffects,
    /// Sequence number of the latest command sent to the cluster state machine.
    command_serial: u64,
    started: Instant,
    alarms: Alarms,
    member_alarms: MemberAlarms,
    recent_events: RecentEvents,
    /// Digest of the retained messages at the last expiry sweep, cached so that metrics need not lock the messages.
    retained_digest: Digest,
    /// Handle for starting rounds of cluster discovery.
    discovery: Arc<DiscoveryHandle>,
    /// True if an automatic discovery strategy is configured.
    discovers: bool,
    /// True if the node had no other members at its start.
    has_started_alone: bool,
    /// Time of the latest periodic work.
    periodic_at: u64,
    replica_view: ReplicaMembershipView,
    shared: Arc<SharedNodeState>,
    has_replicated_sessions: Arc<AtomicBool>,
    has_begun_division: Arc<AtomicBool>,
    /// True if the node started with sessions on disk and has not wiped its data since.
    has_stored_sessions: bool,
    /// True while this node refuses clients because it has the name of an absent member: see [`cluster::ReplacedMember`].
    waits_for_join: bool,
    joined_rules: wipe::RuleEngineJoinState,
}

impl Control {
    /// Starts the cluster machine with the data of this node.
    ///
    /// # Errors
    /// Returns the reason why the node cannot start, for operators.
    pub fn new(parts: ControlParts) -> Result<Control, String> {
        let now = parts.shared.clock.cluster_now();
        let loaded = parts.loaded;
        let setup = parts.setup;
        let (name, discovers) = (setup.name.clone(), setup.discovers);
        let member_alarms = MemberAlarms::new(&setup, now.at);
        let data = data::NodeData::new(&parts.shared, parts.access, parts.registrations, parts.data_dir);
        let mut fx = ClusterEffects::new(parts.bus, parts.shards, parts.interest, &parts.shared, data);
        let mut node = Node::new(setup, now, &mut fx).map_err(|error| format!("{name} cannot start: {error}"))?;
        for stamp in &loaded {
            node.observe_stamp(*stamp);
        }
        fx.set_identity(&node.identity());
        let has_started_alone = node.members().nth(1).is_none();
        let mut control = Control {
            node,
            fx,
            command_serial: 0,
            started: Instant::now(),
            alarms: parts.alarms,
            member_alarms,
            recent_events: RecentEvents::default(),
            retained_digest: Digest::default(),
            discovery: parts.discovery,
            discovers,
            has_started_alone,
            periodic_at: 0,
            replica_view: ReplicaMembershipView::default(),
            shared: parts.shared.clone(),
            has_replicated_sessions: parts.shared.has_replicated_sessions.clone(),
            has_begun_division: parts.shared.has_begun_division.clone(),
            has_stored_sessions: parts.has_stored_sessions,
            waits_for_join: false,
            joined_rules: wipe::RuleEngineJoinState::Running,
        };
        let watchers = control.fx.watchers.clone();
        control.alarms.set_change_callback(Box::new(move |alarm| watchers.notify(NodeEvent::Alarm(&alarm))));
        member_alarms::report_damaged_state_file(&parts.saved, &mut control.alarms);
        control.update_rank();
        control.update_client_admission();
        control.update_replica_view(true);
        Ok(control)
    }

    /// Runs until `stop` is signalled, and then tells the peers that this node stops.
    pub async fn run(mut self, inbox: Inbox<ControlMessage>, bell: Arc<Notify>, mut stop: oneshot::Receiver<()>) {
        let _abort_on_panic = AbortOnPanic;
        let mut messages = Vec::new();
        let mut is_stopping = false;
        while !is_stopping {
            let sleep = self.time_until_next_work();
            tokio::select! {
                () = bell.notified() => {}
                () = tokio::time::sleep(sleep) => {}
                // Run one last iteration after the stop signal, because the inbox may still contain alarms.
                _ = &mut stop => is_stopping = true,
            }
            inbox.take(&mut messages);
            for message in messages.drain(..) {
                self.handle(message);
            }
            self.finish_turn();
        }
        let now = self.fx.clock.cluster_now();
        self.node.stop(now, &mut self.fx);
        self.fx.data.release_retained_lock();
        tokio::time::sleep(FAREWELL).await;
    }

    /// Returns the time until the loop has work even if no message arrives.
    fn time_until_next_work(&mut self) -> Duration {
        if self.fx.is_waiting_for_shards() {
            return Duration::from_millis(1);
        }
        let now = self.fx.clock.now().0;
        let at = self.node.wake_at().unwrap_or(u64::MAX);
        let at = self.fx.holders.wake_at().map_or(at, |expiry| at.min(expiry.0));
        Duration::from_millis(at.saturating_sub(now).min(SLEEP_MAX_MS))
    }

    fn handle(&mut self, message: ControlMessage) {
        let now = self.fx.clock.cluster_now();
        match message {
            ControlMessage::Notes { shard, notes } => {
                for note in notes {
                    self.handle_shard_notification(shard, note);
                }
            }
            ControlMessage::LinkUp { dial, own, peer, wire, rest } => {
                // Drop the link if this node's identity has changed since the handshake began.
                let link = if own == self.node.identity().id { self.fx.open_link(*wire) } else { None };
                let Some(link) = link else {
                    if let Some(dial) = dial {
                        self.node.dial_failed(dial, Cause::Closed, now, &mut self.fx);
                    }
                    return;
                };
                self.update_rank();
                self.node.link_up(link, dial, &peer, now, &mut self.fx);
                if !rest.is_empty() {
                    self.node.receive(link, &rest, now, &mut self.fx);
                }
            }
            ControlMessage::DialFailed { dial, cause } => {
                self.node.dial_failed(dial, cause, now, &mut self.fx);
            }
            ControlMessage::LinkBytes { link, bytes } => {
                self.node.receive(link, &bytes, now, &mut self.fx);
            }
            ControlMessage::LinkDown { link } => {
                self.fx.remove_link(link);
                self.node.link_down(link, now, &mut self.fx);
            }
            ControlMessage::LaneIn { own, peer, lane, wire, rest } => {
                // Accept a data lane only from a cluster member, and only if this node's identity is unchanged.
                if own == self.node.identity().id && self.node.member(peer.id).is_some() {
                    self.fx.handle_incoming_lane(&peer, lane, *wire, rest);
                }
            }
            ControlMessage::LaneOut { node, shard, made } => {
                let is_running = self.node.member(node).is_some() && self.node.is_running(node);
                self.fx.handle_outgoing_lane(node, shard, made, is_running);
            }
            ControlMessage::PeerLaneDialled { node, lane, made } => self.handle_reverse_lane_dialled(node, lane, made),
            ControlMessage::Shrink(pools) => self.release_spare_memory(pools),
            ControlMessage::Command(command) => self.execute(command),
        }
    }

    /// Does the deferred work at the end of a loop iteration, after all received messages were handled.
    fn finish_turn(&mut self) {
        let now = self.fx.clock.cluster_now();
        self.fx.data.release_retained_lock();
        if now.at >= self.periodic_at + PERIOD_MS {
            self.periodic_at = now.at;
            self.fx.data.retry_persist_state();
            self.supervise_lanes();
            self.update_clock_skew_alarm();
            self.fx.dialer.bus.old_nodes.update_alarms(&mut self.alarms);
        }
        if !self.fx.handoffs.is_empty() {
            // Send pending table changes first: a client id claim must precede the handoff messages about that client id.
            self.node.expire(now, &mut self.fx);
            self.fx.handoffs.send(&mut self.node);
        }
        if self.node.wake_at().is_some_and(|at| at <= now.at) {
            self.node.expire(now, &mut self.fx);
        }
        self.flush_client_moves(now);
        let members_may_differ = !self.fx.deferred.events.is_empty() || self.periodic_at == now.at;
        for event in std::mem::take(&mut self.fx.deferred.events) {
            self.handle_event(event);
        }
        if members_may_differ || self.waits_for_join != self.node.replaced_member().is_some() {
            self.update_rank();
            self.member_alarms.update(&self.node, now.at, &mut self.alarms);
        }
        self.fx.apply_access_changes();
        self.update_replica_view(members_may_differ);
        self.update_client_admission();
        if let Some(why) = self.fx.deferred.wipe.take() {
            self.recent_events.record_join_or_leave(&why, &self.node.identity().name, now.unix);
            self.begin_wipe(why);
        }
        self.fx.data.release_retained_lock();
        self.start_requested_syncs();
        self.finish_syncs();
        self.finish_exclusive_rounds(now);
        self.fx.interest.publish(&self.fx.shards);
        self.answer_peer_syncs();
        self.answer_handoff_status_requests();
        for (request, body) in std::mem::take(&mut self.fx.deferred.api_requests) {
            self.fx.watchers.notify(NodeEvent::PeerQuery { request, body: &body });
        }
        // Release the lock, because other tasks of this thread use the retained messages between two loop iterations.
        self.fx.data.release_retained_lock();
        self.fx.data.disk.commit_retained();
    }

    /// True if a join would delete something.
    fn has_data(&mut self) -> bool {
        self.fx.data.release_retained_lock();
        self.has_stored_sessions
            || !self.fx.data.access.has_no_operator_writes()
            || self.has_replicated_sessions.load(Ordering::Relaxed)
            || self.fx.data.retained.read().has_messages_of_clients()
    }

    /// Updates the rank of this node's cluster. When two clusters meet, their ranks decide which joins the other.
    fn update_rank(&mut self) -> cluster::ClusterRank {
        let has_data = self.has_data();
        self.node.set_has_data(has_data);
        let is_divided = self.has_begun_division.load(Ordering::Relaxed);
        self.node.require_capabilities(if is_divided { wire_ids::CAN_DIVIDE } else { 0 });
        self.node
            .set_expects_records(crate::migration::has_recent_takeover(&self.fx.data.access, platform::Clock::epoch()));
        let rank = self.node.cluster_rank(self.fx.clock.cluster_now());
        self.fx.set_rank_factors(rank.standing);
        rank
    }

    /// Returns the metrics of the cluster.
    fn metrics(&self) -> ClusterMetrics {
        let status = self.node.status();
        let digests = self.node.table_digests();
        let of_running =
            digests.iter().filter(|d| status.running.contains(&d.node) && [ROUTES, GROUPS].contains(&d.table));
        ClusterMetrics {
            routes: of_running.map(|d| d.digest.count).sum(),
            nodes_running: status.running.len() as u64,
            nodes_stopped: status.stopped.len() as u64,
            retained: self.retained_digest,
            access: cluster::Records::buckets(&self.fx.data.access).digest(),
            members: self.node.members_digest(),
            alarms: self.alarms.active().count() as u64,
            uptime: self.started.elapsed(),
        }
    }

    pub(crate) fn feature_records(&self) -> Arc<parking_lot::RwLock<FeatureRecords>> {
        self.fx.data.access.feature_records()
    }

    /// Returns a dialer that connects to other nodes with this node's identity.
    pub fn dialer(&self) -> Dialer {
        self.fx.dialer.clone()
    }

    /// The alarms of this node.
    pub fn alarms(&mut self) -> &mut Alarms {
        &mut self.alarms
    }
}

/// Opens the listening socket for other nodes.
pub fn bind_cluster_listener(address: std::net::SocketAddr) -> io::Result<std::net::TcpListener> {
    net::listen::bind_exclusive(address)
}

/// Hashes a node name to a non-zero key that is the same on all nodes, so all order shared group members the same way.
pub fn node_key(name: &str) -> u64 {
    use std::hash::BuildHasher;
    foldhash::fast::FixedState::with_seed(0).hash_one(name).max(1)
}
