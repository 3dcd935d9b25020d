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
mod holders;
mod interest;
mod links;
mod member_alarms;
mod member_links;
pub mod message;
mod notes;
mod own_entries;
mod peer_tables;
mod peers;
mod probe;
mod recent_events;
mod records;
mod replica_view;
mod shrinking;
mod stances;
mod state_file;
mod sync;
mod sys_filters;
mod wipe;
pub mod wire;
pub mod wire_ids;

use std::collections::HashSet;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use auth::AccessStore;
use cluster::{Cause, Digest, Node};
use discovery::DiscoveryHandle;
use platform::abort_on_panic::AbortOnPanic;
use platform::inbox::Inbox;
use tokio::sync::{Notify, oneshot};

use crate::alarms::Alarms;
use crate::events::NodeEvent;
use crate::shard::Shared;
use crate::shard::message::ShardHandle;

pub use accept::accept;
pub use access::recheck;
pub use bus::BusSettings;
pub use copy_check::refuse_copy;
pub use dial::Dialer;
pub use discoverable::Discoverable;
pub use state_file::SavedState;

use effects::NodeFx;
use member_alarms::MemberAlarms;
use message::{ClusterMetrics, ControlMessage};
use recent_events::RecentEvents;
use replica_view::ReplicaView;
use wire_ids::{GROUPS, ROUTES};

/// Everything that the control thread needs.
pub struct Parts {
    pub setup: cluster::Setup,
    /// The origin of the state in `setup`.
    pub saved: SavedState,
    /// True if sessions of the last run are on disk.
    pub has_stored_sessions: bool,
    pub bus: BusSettings,
    pub shards: Vec<ShardHandle>,
    pub interest: platform::double_buffer::DoubleBuffer<broker::routes::Interest, broker::routes::Change>,
    pub shared: Arc<Shared>,
    pub access: AccessStore,
    pub registrations: crate::registrations::RegistrationStore,
    pub alarms: Alarms,
    /// The stamps of the records on disk.
    pub loaded: Vec<cluster::Stamp>,
    pub data_dir: PathBuf,
    pub discovery: Arc<DiscoveryHandle>,
}

/// Interval of the periodic work, in milliseconds.
const PERIOD_MS: u64 = 500;
/// Longest sleep of the loop. The clock may be set, so it is read again after that.
const SLEEP_MAX_MS: u64 = 1_000;
/// Time for the links to send the last messages before the thread ends.
const FAREWELL: Duration = Duration::from_millis(100);

/// The control thread's state.
pub struct Control {
    node: Node,
    fx: NodeFx,
    /// Number of the latest command for the cluster machine.
    command_serial: u64,
    started: Instant,
    alarms: Alarms,
    member_alarms: MemberAlarms,
    recent_events: RecentEvents,
    /// Digest of the retained messages when expired ones were deleted last. So the metrics need no lock on the messages.
    retained_digest: Digest,
    /// Starts rounds of discovery.
    discovery: Arc<DiscoveryHandle>,
    /// True if an automatic discovery strategy is configured.
    discovers: bool,
    /// Time of the latest periodic work.
    periodic_at: u64,
    replica_view: ReplicaView,
    /// Nodes whose last link was that of a release without offers.
    outdated: HashSet<cluster::NodeId>,
    shared: Arc<Shared>,
    has_replicated_sessions: Arc<AtomicBool>,
    /// True from a start with sessions on disk until a wipe.
    has_stored_sessions: bool,
    /// True while this node refuses clients because of a [`cluster::Vacancy`].
    waits_for_join: bool,
    joined_rules: wipe::JoinedRules,
}

impl Control {
    /// Starts the cluster machine with the data of this node.
    ///
    /// # Errors
    /// The reason why the node cannot start, for operators.
    pub fn new(parts: Parts) -> Result<Control, String> {
        let now = parts.shared.clock.cluster_now();
        let loaded = parts.loaded;
        let setup = parts.setup;
        let (name, discovers) = (setup.name.clone(), setup.discovers);
        let member_alarms = MemberAlarms::new(&setup, now.at);
        let data = data::NodeData::new(&parts.shared, parts.access, parts.registrations, parts.data_dir);
        let mut fx = NodeFx::new(parts.bus, parts.shards, parts.interest, &parts.shared, data);
        let mut node =
            Node::new(setup, now, &mut fx).map_err(|error| format!("{name} cannot start: {error}"))?;
        for stamp in &loaded {
            node.loaded(*stamp);
        }
        fx.set_identity(&node.identity());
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
            periodic_at: 0,
            replica_view: ReplicaView::default(),
            outdated: HashSet::new(),
            shared: parts.shared.clone(),
            has_replicated_sessions: parts.shared.has_replicated_sessions.clone(),
            has_stored_sessions: parts.has_stored_sessions,
            waits_for_join: false,
            joined_rules: wipe::JoinedRules::Running,
        };
        let watchers = control.fx.watchers.clone();
        control.alarms.on_change(Box::new(move |alarm| watchers.notify(NodeEvent::Alarm(&alarm))));
        member_alarms::report_saved_state(&parts.saved, &mut control.alarms);
        control.update_rank();
        control.open_or_close();
        control.update_replica_view(true);
        Ok(control)
    }

    /// Runs until `stop` is signalled, and then tells the peers.
    pub async fn run(
        mut self,
        inbox: Inbox<ControlMessage>,
        bell: Arc<Notify>,
        mut stop: oneshot::Receiver<()>,
    ) {
        let _abort_on_panic = AbortOnPanic;
        let mut messages = Vec::new();
        let mut is_stopping = false;
        while !is_stopping {
            let sleep = self.sleep_time();
            tokio::select! {
                () = bell.notified() => {}
                () = tokio::time::sleep(sleep) => {}
                // The inbox may have the last alarms.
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
        self.fx.data.release_lock();
        tokio::time::sleep(FAREWELL).await;
    }

    /// Returns the time until the loop has work even if no message arrives.
    fn sleep_time(&mut self) -> Duration {
        if self.fx.is_behind() {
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
                    self.handle_note(shard, note);
                }
            }
            ControlMessage::LinkUp { dial, own, peer, wire, rest } => {
                // This node may have another identity since the handshake began: the link is void then.
                let link = if own == self.node.identity().id { self.fx.open_link(*wire) } else { None };
                let Some(link) = link else {
                    if let Some(dial) = dial {
                        self.node.dial_failed(dial, Cause::Closed, now, &mut self.fx);
                    }
                    return;
                };
                self.replica_view.note_link(&peer);
                self.note_release(&peer);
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
                // Only members may send messages.
                if own == self.node.identity().id && self.node.member(peer.id).is_some() {
                    self.fx.lane_in(&peer, lane, *wire, rest);
                }
            }
            ControlMessage::LaneOut { node, shard, made } => {
                let is_running = self.node.member(node).is_some() && self.node.is_running(node);
                self.fx.lane_out(node, shard, made, is_running);
            }
            ControlMessage::PeerLaneDialled { node, lane, made } => self.peer_lane_dialled(node, lane, made),
            ControlMessage::Shrink(pools) => self.shrink(pools),
            ControlMessage::Command(command) => self.execute(command),
        }
    }

    /// Does the work that the messages of a turn have caused.
    fn finish_turn(&mut self) {
        let now = self.fx.clock.cluster_now();
        self.fx.data.release_lock();
        if now.at >= self.periodic_at + PERIOD_MS {
            self.periodic_at = now.at;
            self.fx.data.retry_persist();
            self.supervise_lanes();
            self.compare_clocks();
        }
        if !self.fx.handoffs.is_empty() {
            // A claim has to arrive before the handoff messages about its client id.
            self.node.expire(now, &mut self.fx);
            self.fx.handoffs.send(&mut self.node);
        }
        if self.node.wake_at().is_some_and(|at| at <= now.at) {
            self.node.expire(now, &mut self.fx);
        }
        self.finish_holders(now);
        let members_may_differ = !self.fx.deferred.events.is_empty() || self.periodic_at == now.at;
        for event in std::mem::take(&mut self.fx.deferred.events) {
            self.handle_event(event);
        }
        if members_may_differ || self.waits_for_join != self.node.vacancy().is_some() {
            self.update_rank();
            self.member_alarms.update(&self.node, now.at, &mut self.alarms);
        }
        self.fx.apply_access_changes();
        self.update_replica_view(members_may_differ);
        self.open_or_close();
        if let Some(why) = self.fx.deferred.wipe.take() {
            self.recent_events.note_wipe(&why, &self.node.identity().name, now.unix);
            self.begin_wipe(why);
        }
        self.fx.data.release_lock();
        self.sync_shards();
        self.finish_syncs();
        self.finish_exclusive_rounds(now);
        self.fx.interest.publish(&self.fx.shards);
        self.answer_peer_syncs();
        self.answer_stance_requests();
        for (request, body) in std::mem::take(&mut self.fx.deferred.api_requests) {
            self.fx.watchers.notify(NodeEvent::PeerQuery { request, body: &body });
        }
        // Other tasks of this thread use the retained messages between two turns.
        self.fx.data.release_lock();
        self.fx.data.disk.commit_retained();
    }

    /// Brings the rank of this node's cluster up to date, which decides about the direction of a join.
    fn update_rank(&mut self) -> cluster::Rank {
        self.fx.data.release_lock();
        let has_data = self.has_stored_sessions
            || !self.fx.data.access.is_blank()
            || self.has_replicated_sessions.load(Ordering::Relaxed)
            || self.fx.data.retained.read().has_messages_of_clients();
        self.node.set_has_data(has_data);
        let rank = self.node.rank(self.fx.clock.cluster_now());
        self.fx.set_standing(rank.standing);
        rank
    }

    /// Returns the metrics of the cluster.
    fn metrics(&self) -> ClusterMetrics {
        let status = self.node.status();
        let digests = self.node.table_digests();
        let of_running = digests
            .iter()
            .filter(|d| status.running.contains(&d.node) && [ROUTES, GROUPS].contains(&d.table));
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

    /// Connects to other nodes as this node.
    pub fn dialer(&self) -> Dialer {
        self.fx.dialer.clone()
    }

    /// The alarms of this node.
    pub fn alarms(&mut self) -> &mut Alarms {
        &mut self.alarms
    }
}

/// Opens the listening socket for other nodes.
pub fn listen(address: std::net::SocketAddr) -> io::Result<std::net::TcpListener> {
    net::listen::bind_exclusive(address)
}

/// Returns a number for a node name, not 0, that is the same on all nodes. It gives the members of shared groups one order.
pub fn node_key(name: &str) -> u64 {
    use std::hash::BuildHasher;
    foldhash::fast::FixedState::with_seed(0).hash_one(name).max(1)
}
