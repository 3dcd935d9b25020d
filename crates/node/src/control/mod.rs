//! The control thread. It drives the machine [`control::Control`], makes the connections between nodes, keeps the alarms, and
//! executes the commands of operators.

mod accept;
mod access;
mod bus;
mod commands;
mod copy_check;
mod data;
mod dial;
mod discoverable;
mod driver;
mod events;
mod gate;
mod lane_alarms;
mod links;
mod member_alarms;
mod member_links;
pub(crate) mod message;
mod old_nodes;
mod probe;
mod recent_events;
mod records;
mod shrinking;
mod state_file;
mod upgrade_check;
mod wipe;
pub(crate) mod wire;

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use cluster::{Cause, Digest, Machine};
pub use control::{node_key, wire_ids};
use discovery::DiscoveryHandle;
use platform::abort_on_panic::AbortOnPanic;
use platform::inbox::Inbox;
use tokio::sync::{Notify, oneshot};

use crate::alarms::Alarms;
use crate::events::NodeEvent;
use crate::records::{FeatureRecords, RecordStore};
use crate::shard::SharedNodeState;
use crate::shard::message::{IncomingLaneConnection, ShardHandle, ShardMessage};

pub use accept::accept_peers;
pub(crate) use access::recheck_acl;
pub use bus::BusSettings;
pub use copy_check::ensure_data_is_not_a_copy;
pub use dial::Dialer;
pub use discoverable::DiscoveryAdapter;
pub use message::{ControlHandle, ControlMessage};
pub use old_nodes::UPGRADE_ADVICE;
pub use state_file::{STATE_FILE, SavedState, is_of_earlier_release};
pub use upgrade_check::ensure_no_old_member_runs;

use driver::ControlIo;
use member_alarms::MemberAlarms;
use message::ClusterMetrics;
use recent_events::RecentEvents;
use wire_ids::{ACCESS, GROUPS, ROUTES};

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

/// The control thread's state.
pub struct Control {
    machine: control::Control<ControlIo>,
    /// Sequence number of the latest command sent to the cluster state machine.
    command_serial: u64,
    alarms: Alarms,
    member_alarms: MemberAlarms,
    recent_events: RecentEvents,
    /// Digest of the retained messages at the last expiry sweep, cached so that metrics need not lock the messages.
    retained_digest: Digest,
    shared: Arc<SharedNodeState>,
    /// True if the node started with sessions on disk and has not wiped its data since.
    has_stored_sessions: bool,
}

impl Control {
    /// Starts the cluster machine with the data of this node.
    ///
    /// # Errors
    /// Returns the reason why the node cannot start, for operators.
    pub fn new(parts: ControlParts) -> Result<Control, String> {
        let ControlParts { setup, shared, shards, bus, interest, discovery, .. } = parts;
        let (name, count) = (setup.name.clone(), shards.len());
        let member_alarms = MemberAlarms::new(&setup, shared.clock.now().0);
        let data = data::NodeData::new(&shared, parts.access, parts.registrations, parts.data_dir);
        let (local, links, commands, api_requests) = Default::default();
        let gate = gate::Gate { control: shared.control.clone(), discovery: discovery.clone() };
        let (dialer, started) = (Dialer { bus, local, clock: shared.clock.clone(), gate }, Instant::now());
        let io = ControlIo {
            shared: shared.clone(),
            shards,
            dialer,
            links,
            data,
            interest,
            discovery,
            started,
            commands,
            api_requests,
        };
        let mut machine =
            control::Control::new(setup, count, io).map_err(|error| format!("{name} cannot start: {error}"))?;
        parts.loaded.iter().for_each(|stamp| machine.node.observe_stamp(*stamp));
        machine.driver().set_identity(&machine.node);
        let mut control = Control {
            machine,
            command_serial: 0,
            alarms: parts.alarms,
            member_alarms,
            recent_events: RecentEvents::default(),
            retained_digest: Digest::default(),
            shared,
            has_stored_sessions: parts.has_stored_sessions,
        };
        let watchers = control.shared.watchers.clone();
        control.alarms.set_change_callback(Box::new(move |alarm| watchers.notify(NodeEvent::Alarm(&alarm))));
        member_alarms::report_damaged_state_file(&parts.saved, &mut control.alarms);
        control.update_rank();
        control.merge_migrated_data();
        Ok(control)
    }

    fn io(&self) -> &ControlIo {
        self.machine.driver()
    }

    fn data(&mut self) -> &mut data::NodeData {
        &mut self.machine.driver_mut().data
    }

    /// Runs until `stop` is signalled, and then tells the peers that this node stops.
    pub async fn run(mut self, inbox: Inbox<ControlMessage>, bell: Arc<Notify>, mut stop: oneshot::Receiver<()>) {
        let _abort_on_panic = AbortOnPanic;
        let mut messages = Vec::new();
        let mut is_stopping = false;
        while !is_stopping {
            let sleep = Duration::from_millis(self.machine.wake_at().saturating_sub(self.shared.clock.now().0));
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
        self.machine.input(Machine::stop);
        self.data().release_retained_lock();
        tokio::time::sleep(control::lifecycle::FAREWELL).await;
    }

    fn handle(&mut self, message: ControlMessage) {
        let machine = &mut self.machine;
        match message {
            ControlMessage::Notes { shard, notes } => {
                notes.into_iter().for_each(|note| machine.handle_shard_notification(shard, note))
            }
            ControlMessage::LinkUp { dial, own, peer, wire, rest } => {
                // Drop the link if this node's identity has changed since the handshake began.
                let inbox = (own == machine.node.identity().id).then(|| self.shared.control.sender.clone());
                let Some(link) = inbox.and_then(|inbox| machine.driver_mut().links.open(*wire, inbox)) else {
                    return dial
                        .map_or((), |dial| self.handle(ControlMessage::DialFailed { dial, cause: Cause::Closed }));
                };
                self.update_rank();
                self.machine.input(|node, now, fx| node.link_up(link, dial, &peer, now, fx));
                if !rest.is_empty() {
                    self.handle(ControlMessage::LinkBytes { link, bytes: rest });
                }
            }
            ControlMessage::DialFailed { dial, cause } => {
                machine.input(|node, now, fx| node.dial_failed(dial, cause, now, fx))
            }
            ControlMessage::LinkBytes { link, bytes } => {
                let is_closed = self.shared.access_control.lists().latches.is_closed(auth::Latch::Joins);
                machine.input(|node, now, fx| {
                    node.set_closed(is_closed, fx);
                    node.receive(link, &bytes, now, fx);
                })
            }
            ControlMessage::LinkDown { link } => {
                machine.driver_mut().links.remove(link);
                machine.input(|node, now, fx| node.link_down(link, now, fx));
            }
            ControlMessage::LaneIn { own, peer, lane, wire, rest } => {
                let (node, incarnation) = (peer.id, peer.incarnation);
                if own == machine.node.identity().id
                    && let Some((shard, peer)) = machine.accept_lane(node, lane)
                {
                    let lane = IncomingLaneConnection { peer, node, incarnation, lane, wire: *wire, rest };
                    self.io().shards[shard].tell(ShardMessage::LaneIn(Box::new(lane)));
                }
            }
            ControlMessage::LaneOut { node, shard, made: None } => machine.lane_failed(node, shard),
            ControlMessage::LaneOut { node, shard, made: Some(made) } => {
                if let Some(peer) = machine.lane_connected(node, shard) {
                    self.io().shards[shard].tell(ShardMessage::LaneOut { peer, made });
                }
            }
            ControlMessage::PeerLaneDialled { node, lane, made } => {
                machine.reverse_lane_dialled(node, lane);
                made.into_iter().for_each(|message| self.handle(*message));
            }
            ControlMessage::RecordsSynced => machine.on_records_synced(),
            ControlMessage::Shrink(pools) => self.release_spare_memory(pools),
            ControlMessage::Command(command) => self.execute(command),
        }
    }

    /// Does the deferred work at the end of a loop iteration, after all received messages were handled.
    fn finish_turn(&mut self) {
        self.data().release_retained_lock();
        let (turn, now) = (self.machine.expire(), self.shared.clock.cluster_now());
        self.data().release_retained_lock();
        turn.events.iter().for_each(|event| self.handle_event(event));
        if turn.is_periodic {
            self.data().retry_persist_state();
            self.update_lane_alarm();
            self.update_clock_skew_alarm();
            self.machine.driver().dialer.bus.old_nodes.update_alarms(&mut self.alarms);
        }
        if turn.members_may_differ {
            self.update_rank();
            self.member_alarms.update(&self.machine.node, now.at, &mut self.alarms);
        }
        self.machine.driver_mut().apply_access_changes();
        self.merge_migrated_data();
        if let Some(why) = self.machine.finish_turn(&turn) {
            self.recent_events.record_join_or_leave(&why, &self.machine.node.identity().name, now.unix);
            self.begin_wipe(why);
        }
        for (request, body) in std::mem::take(&mut self.machine.driver_mut().api_requests) {
            self.shared.watchers.notify(NodeEvent::PeerQuery { request, body: &body });
        }
        // Release the lock, because other tasks of this thread use the retained messages between two loop iterations.
        self.data().release_retained_lock();
        self.shared.disk.commit_retained();
    }

    fn merge_migrated_data(&mut self) {
        if !self.machine.node.awaits_map(ACCESS) {
            self.data().merge_migrated_data();
        }
    }

    /// True if a join would delete something.
    fn has_data(&mut self) -> bool {
        self.data().release_retained_lock();
        self.has_stored_sessions
            || !self.io().data.access.has_no_operator_writes()
            || self.shared.has_replicated_sessions.load(Ordering::Relaxed)
            || self.shared.retained.read().has_messages_of_clients()
    }

    /// Updates the rank of this node's cluster. When two clusters meet, their ranks decide which joins the other.
    fn update_rank(&mut self) -> cluster::ClusterRank {
        let has_data = self.has_data();
        self.machine.node.set_has_data(has_data);
        let expects_records = crate::migration::has_recent_takeover(&self.io().data.access, platform::Clock::epoch());
        self.machine.node.set_expects_records(expects_records);
        let rank = self.machine.node.cluster_rank(self.shared.clock.cluster_now());
        self.io().set_rank_factors(rank.standing);
        rank
    }

    /// Returns the metrics of the cluster.
    fn metrics(&self) -> ClusterMetrics {
        let status = self.machine.node.status();
        let digests = self.machine.node.table_digests();
        let of_running =
            digests.iter().filter(|d| status.running.contains(&d.node) && [ROUTES, GROUPS].contains(&d.table));
        ClusterMetrics {
            routes: of_running.map(|d| d.digest.count).sum(),
            nodes_running: status.running.len() as u64,
            nodes_stopped: status.stopped.len() as u64,
            retained: self.retained_digest,
            access: cluster::Records::buckets(&self.io().data.access).digest(),
            members: self.machine.node.members_digest(),
            alarms: self.alarms.active().count() as u64,
            uptime: self.io().started.elapsed(),
        }
    }

    pub(crate) fn feature_records(&self) -> Arc<parking_lot::RwLock<FeatureRecords>> {
        self.io().data.access.feature_records()
    }

    /// Returns a dialer that connects to other nodes with this node's identity.
    pub fn dialer(&self) -> Dialer {
        self.io().dialer.clone()
    }

    /// The alarms of this node.
    pub fn alarms(&mut self) -> &mut Alarms {
        &mut self.alarms
    }
}
