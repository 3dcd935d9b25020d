//! Carries out the effects of the cluster machine: links, disk, and the shards' view of the other nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use broker::routing::routes::{Change, Destination, GroupCount, Interest, RouteDemand};
use broker::sessions::handoff::holders::Holders;
use broker::sessions::handoff::registry::AbsenceReason;
use cluster::bus::handshake::HandshakeIdentity;
use cluster::{
    Cause, CommandId, DialId, DownReason, Effects, Event, Identity, Incarnation, IncomingRequest, LinkId, MapId,
    NodeId, NodeName, Outcome, RankFactors, Records, RequestId, TableId, VisitEntries, WipeReason,
};
use net::wire::Wire;
use parking_lot::RwLock;
use platform::Clock;
use platform::double_buffer::DoubleBuffer;
use platform::inbox::Sender;

use super::bus::BusSettings;
use super::data::NodeData;
use super::dial::Dialer;
use super::exclusive::ExclusiveFilters;
use super::handoff_queue::HandoffQueue;
use super::interest::InterestWriter;
use super::links::Links;
use super::message::ControlMessage;
use super::own_entries::OwnEntries;
use super::peers::{PeerState, Peers};
use super::sync::PendingSyncs;
use super::sys_filters::SysFilters;
use super::wire_ids::{
    CAPABILITIES, CAST_CONNECT_LANE, CAST_MOVES, CLIENTS, EXCLUSIVE, GROUPS, HOLDERS, REQUEST_API,
    REQUEST_HANDOFF_STATUS, REQUEST_SYNC, ROUTES,
};
use crate::events::{NodeEvent, NodeEventWatchers};
use crate::shard::SharedNodeState;
use crate::shard::message as shard_message;
use crate::shard::message::{PeerChange, Reply, ShardHandle, ShardMessage, home_shard_index, send_to_all_shards};

/// The state and I/O resources with which the control thread executes the effects of the cluster state machine.
pub struct ClusterEffects {
    pub(super) shards: Vec<ShardHandle>,
    pub(super) clock: Arc<Clock>,
    /// The inbox of the control thread, for tasks that it starts.
    pub(super) control: Sender<ControlMessage>,
    pub(super) dialer: Dialer,
    links: Links,
    pub(super) data: NodeData,
    pub(super) interest: InterestWriter,
    pub(super) own: OwnEntries,
    pub(super) peers: Peers,
    pub(super) holders: Holders,
    pub(super) exclusive: ExclusiveFilters,
    pub(super) sys_filters: SysFilters,
    pub(super) handoffs: HandoffQueue,
    memory: Arc<crate::pressure::MemoryGauge>,
    pub(super) syncs: PendingSyncs,
    /// Callers on this node that wait for the outcome of a command.
    pub(super) commands: HashMap<CommandId, Reply<Outcome>>,
    /// Callers on this node that wait for the answer of another node.
    pub(super) requests: HashMap<RequestId, Reply<Result<Vec<u8>, Cause>>>,
    pub(super) deferred: DeferredEffects,
    /// True while clients are refused because this node must join its cluster or has not received its users and bans yet.
    pub(super) is_closed: Arc<AtomicBool>,
    pub(super) watchers: NodeEventWatchers,
}

/// Effects that the control loop handles at the end of the current iteration.
#[derive(Default)]
pub(super) struct DeferredEffects {
    pub(super) events: Vec<Event>,
    pub(super) wipe: Option<WipeReason>,
    /// Encoded reports, for all peers, that clients of an unreachable node have reconnected to this node.
    pub(super) moves: Vec<u8>,
    pub(super) handoff_status_requests: Vec<IncomingRequest>,
    pub(super) api_requests: Vec<(IncomingRequest, Vec<u8>)>,
}

impl ClusterEffects {
    pub(super) fn new(
        bus: BusSettings,
        shards: Vec<ShardHandle>,
        interest: DoubleBuffer<Interest, Change>,
        shared: &SharedNodeState,
        data: NodeData,
    ) -> ClusterEffects {
        let clock = shared.clock.clone();
        ClusterEffects {
            shards,
            control: shared.control.sender.clone(),
            dialer: Dialer { bus, local: Arc::new(RwLock::new(None)), clock: clock.clone() },
            clock,
            links: Links::default(),
            data,
            interest: InterestWriter::new(interest),
            own: OwnEntries::default(),
            peers: Peers::new(shared.has_peers.clone()),
            holders: Holders::default(),
            exclusive: ExclusiveFilters::default(),
            sys_filters: SysFilters::new(shared.is_sys_wanted.clone()),
            handoffs: HandoffQueue::default(),
            memory: shared.memory.clone(),
            syncs: PendingSyncs::default(),
            commands: HashMap::new(),
            requests: HashMap::new(),
            deferred: DeferredEffects::default(),
            is_closed: shared.is_closed.clone(),
            watchers: shared.watchers.clone(),
        }
    }

    /// Sets the identity of this node in handshakes and stamps.
    pub(super) fn set_identity(&mut self, identity: &Identity) {
        self.clock.set_node(identity.id);
        *self.dialer.local.write() = Some(HandshakeIdentity {
            id: identity.id,
            name: identity.name.clone(),
            incarnation: identity.incarnation,
            cluster: identity.cluster,
            cookies: self.dialer.bus.cookies.clone(),
            capabilities: CAPABILITIES,
            standing: RankFactors { is_blank: true, ..RankFactors::default() },
        });
    }

    /// Sets the factors of the cluster's rank that this node presents in handshakes.
    pub(super) fn set_rank_factors(&self, standing: RankFactors) {
        if let Some(local) = self.dialer.local.write().as_mut() {
            local.standing = standing;
        }
    }

    /// Starts a link. `None` if its socket cannot be polled.
    pub(super) fn open_link(&mut self, wire: Wire) -> Option<LinkId> {
        self.links.open(wire, self.control.clone())
    }

    pub(super) fn remove_link(&mut self, link: LinkId) {
        self.links.remove(link);
    }

    /// Tells the other shards about a route of one shard.
    pub(super) fn announce_shard_route(&mut self, shard: usize, filter: Arc<str>, demand: Option<RouteDemand>) {
        if self.shards.len() > 1 {
            self.interest.queue_change(Change::for_route(Destination::shard(shard as u16), filter, demand));
        }
    }

    /// Tells the other shards how many members a shared subscription group has in one shard.
    pub(super) fn announce_group_members(&mut self, shard: usize, key: Arc<str>, count: GroupCount) {
        if self.shards.len() > 1 {
            self.interest.queue_change(Change::Members { destination: Destination::shard(shard as u16), key, count });
        }
    }

    /// True if an answer waits until a busy shard sees the latest routes. Poll this: the shard sends no wake-up.
    pub(super) fn is_waiting_for_shards(&mut self) -> bool {
        self.interest.is_waiting_for_shards() || self.syncs.is_waiting_for_shards()
    }

    /// Returns a peer; see [`Peers::entry`].
    pub(super) fn peer(&mut self, node: NodeId) -> &mut PeerState {
        self.peers.entry(node, &mut self.interest)
    }
}

impl Effects for ClusterEffects {
    fn dial(&mut self, dial: DialId, name: &NodeName) {
        let (dialling, control) = (self.dialer.clone().dial_link(dial, name.clone()), self.control.clone());
        tokio::task::spawn_local(async move { control.send(dialling.await) });
    }

    fn send(&mut self, link: LinkId, bytes: &[u8]) {
        self.links.send(link, bytes);
    }

    fn close(&mut self, link: LinkId) {
        self.links.close(link);
    }

    fn persist(&mut self, state: &[u8]) {
        self.data.persist_cluster_state(state);
    }

    fn wipe(&mut self, why: &WipeReason) {
        self.deferred.wipe = Some(why.clone());
    }

    fn own_entries(&mut self, table: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>) {
        if table == EXCLUSIVE {
            let after = after.map(|key| String::from_utf8_lossy(key).into_owned());
            return self.exclusive.claims.visit_own_entries(after.as_deref(), visit);
        }
        if table == HOLDERS {
            return self.holders.visit_own_entries(after, visit);
        }
        self.own.visit_table(table, after, visit);
    }

    fn table_changed(&mut self, node: NodeId, table: TableId, key: &[u8], value: Option<&[u8]>) {
        if table == HOLDERS {
            let destination = self.peer(node).destination;
            return self.holders.update_peer_entry(destination, key, value, self.clock.now());
        }
        let Ok(key) = std::str::from_utf8(key) else { return };
        let peer = self.peer(node);
        let destination = peer.destination;
        let (key, was_there) = peer.tables.set_key_present(table, key, value.is_some());
        if has_topic_filter_keys(table) {
            self.sys_filters.adjust_count(&key, i64::from(value.is_some()) - i64::from(was_there));
        }
        self.forward_peer_entry(destination, table, key, value);
    }

    fn table_reset(&mut self, node: NodeId, table: TableId) {
        let peer = self.peer(node);
        let destination = peer.destination;
        if table == HOLDERS {
            return self.holders.begin_peer_snapshot(destination);
        }
        peer.tables.begin_snapshot(table);
    }

    fn table_complete(&mut self, node: NodeId, table: TableId) {
        let peer = self.peer(node);
        let destination = peer.destination;
        if table == HOLDERS {
            return self.holders.finish_peer_snapshot(destination);
        }
        for key in peer.tables.end_snapshot(table) {
            if has_topic_filter_keys(table) {
                self.sys_filters.adjust_count(&key, -1);
            }
            self.forward_peer_entry(destination, table, key, None);
        }
    }

    fn node_down(&mut self, node: NodeId, how: DownReason) {
        if !matches!(how, DownReason::Stopped | DownReason::Left)
            && let Some(PeerState { name: Some(name), tables, .. }) = self.peers.get_mut(node)
        {
            let clients: Vec<_> = tables.keys(CLIENTS).cloned().collect();
            self.watchers.notify(NodeEvent::PeerFailed { name: name.as_str(), clients: &clients });
        }
        let destination = self.peer(node).destination;
        let absence = if how == DownReason::Silent { AbsenceReason::OutOfReach } else { AbsenceReason::Ended };
        self.interest.queue_change(match absence {
            AbsenceReason::OutOfReach => Change::OutOfReach { destination },
            AbsenceReason::Ended => Change::Mask { destination },
        });
        if absence == AbsenceReason::OutOfReach {
            self.count_persistent_subscribers(node);
        }
        self.exclusive.claims.mark_unreachable(destination);
        self.handoffs.remove_peer(node);
        send_to_all_shards(&self.shards, || ShardMessage::Peer(PeerChange::Masked(destination, absence)));
    }

    fn node_ended(&mut self, node: NodeId) {
        let destination = self.peer(node).destination;
        self.interest.queue_change(Change::Mask { destination });
        self.holders.end_absence(destination);
        send_to_all_shards(&self.shards, || ShardMessage::Peer(PeerChange::Masked(destination, AbsenceReason::Ended)));
    }

    fn one_way_messages_lost(&mut self, node: NodeId) {
        self.handoffs.restart_transfers(node);
        let destination = self.peer(node).destination;
        send_to_all_shards(&self.shards, || ShardMessage::Peer(PeerChange::Interrupted(destination)));
    }

    fn node_up(&mut self, node: NodeId, incarnation: Incarnation) {
        let destination = self.peer(node).destination;
        self.interest.queue_change(Change::Unmask { destination });
        self.holders.end_absence(destination);
        let ExclusiveFilters { claims, effects, .. } = &mut self.exclusive;
        claims.mark_reachable(destination, effects);
        send_to_all_shards(&self.shards, || ShardMessage::Peer(PeerChange::Unmasked(destination, incarnation)));
    }

    fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        self.data.records(map)
    }

    fn receive_one_way_message(&mut self, from: NodeId, kind: u16, body: &[u8]) {
        if kind == CAST_CONNECT_LANE {
            return self.dial_reverse_lane(from, body);
        }
        if kind == CAST_MOVES {
            return self.holders.apply_peer_moves(body);
        }
        if kind == super::wire_ids::CAST_HANDOFF_PIECE {
            self.memory.record_session_arrival();
        }
        if let Some(bytes) = self.handoffs.receive(from, kind, body)
            && let Some(client) = broker::handoff_client_id(&bytes)
        {
            let shard = home_shard_index(client, self.shards.len());
            let from = self.peer(from).destination;
            self.shards[shard].sender.send(ShardMessage::Handoff { from, bytes });
        }
    }

    fn receive_request(&mut self, asked: IncomingRequest, kind: u16, body: &[u8]) {
        match kind {
            REQUEST_SYNC => self.syncs.queue_peer_request(asked, body),
            REQUEST_HANDOFF_STATUS => self.deferred.handoff_status_requests.push(asked),
            REQUEST_API => self.deferred.api_requests.push((asked, body.to_vec())),
            // Ignore unknown requests from a newer version. The sender times out and treats the timeout as the answer.
            _ => {}
        }
    }

    fn receive_response(&mut self, request: RequestId, answer: Result<&[u8], Cause>) {
        if !self.syncs.receive_answer(request, answer)
            && let Some(reply) = self.requests.remove(&request)
        {
            shard_message::send_reply(reply, answer.map(<[u8]>::to_vec));
        }
    }

    fn report_command_outcome(&mut self, command: CommandId, outcome: Outcome) {
        if let Some(reply) = self.commands.remove(&command) {
            shard_message::send_reply(reply, outcome);
        }
    }

    fn report_event(&mut self, event: Event) {
        self.deferred.events.push(event);
    }
}

/// True if the keys of a table are topic filters that messages are matched against.
fn has_topic_filter_keys(table: TableId) -> bool {
    table == ROUTES || table == GROUPS
}
