//! Carries out the effects of the cluster machine: links, disk, and the shards' view of the other nodes.

use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use broker::holders::Holders;
use broker::registry::Absence;
use broker::routes::{Change, Destination, GroupCount, Interest};
use cluster::bus::handshake::Local;
use cluster::{
    Cause, CommandId, DialId, DownReason, Effects, Event, Identity, Incarnation, IncomingRequest, LinkId,
    MapId, NodeId, NodeName, Outcome, Records, RequestId, Standing, TableId, VisitEntries, Wipe,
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
    CAN_REPLICATE, CAN_TAKE_OFFERS, CAST_CONNECT_LANE, CAST_MOVES, CLIENTS, EXCLUSIVE, GROUPS, HOLDERS,
    REQUEST_API, REQUEST_STANCE, REQUEST_SYNC, ROUTES,
};
use crate::events::{NodeEvent, Watchers};
use crate::shard::Shared;
use crate::shard::message as shard_message;
use crate::shard::message::{PeerChange, Reply, ShardHandle, ShardMessage, home, to_all};

/// The driver's side of the cluster machine.
pub struct NodeFx {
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
    memory: Arc<crate::pressure::Gauge>,
    pub(super) syncs: PendingSyncs,
    /// Callers on this node that wait for the outcome of a command.
    pub(super) commands: HashMap<CommandId, Reply<Outcome>>,
    /// Callers on this node that wait for the answer of another node.
    pub(super) requests: HashMap<RequestId, Reply<Result<Vec<u8>, Cause>>>,
    pub(super) deferred: Deferred,
    /// True while no client may connect, because this node has to join its cluster, or does not know its users and bans yet.
    pub(super) is_closed: Arc<AtomicBool>,
    pub(super) watchers: Watchers,
}

/// Effects that the control loop handles at the end of its turn.
#[derive(Default)]
pub(super) struct Deferred {
    pub(super) events: Vec<Event>,
    pub(super) wipe: Option<Wipe>,
    /// Encoded moves for all peers.
    pub(super) moves: Vec<u8>,
    pub(super) stance_requests: Vec<IncomingRequest>,
    pub(super) api_requests: Vec<(IncomingRequest, Vec<u8>)>,
}

impl NodeFx {
    pub(super) fn new(
        bus: BusSettings,
        shards: Vec<ShardHandle>,
        interest: DoubleBuffer<Interest, Change>,
        shared: &Shared,
        data: NodeData,
    ) -> NodeFx {
        let clock = shared.clock.clone();
        NodeFx {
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
            deferred: Deferred::default(),
            is_closed: shared.is_closed.clone(),
            watchers: shared.watchers.clone(),
        }
    }

    /// Sets the identity of this node in handshakes and stamps.
    pub(super) fn set_identity(&mut self, identity: &Identity) {
        self.clock.set_node(identity.id);
        *self.dialer.local.write() = Some(Local {
            id: identity.id,
            name: identity.name.clone(),
            incarnation: identity.incarnation,
            cluster: identity.cluster,
            cookies: self.dialer.bus.cookies.clone(),
            capabilities: CAN_REPLICATE | CAN_TAKE_OFFERS,
            standing: Standing { is_blank: true, ..Standing::default() },
        });
    }

    /// Sets the standing of this node's cluster in handshakes.
    pub(super) fn set_standing(&self, standing: Standing) {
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
    pub(super) fn share_route(&mut self, shard: usize, filter: Arc<str>, on: bool) {
        if self.shards.len() > 1 {
            let destination = Destination::shard(shard as u16);
            self.interest.change(if on {
                Change::Add { destination, filter }
            } else {
                Change::Remove { destination, filter }
            });
        }
    }

    /// Tells the other shards about the members that a group has in one shard.
    pub(super) fn share_members(&mut self, shard: usize, key: Arc<str>, count: GroupCount) {
        if self.shards.len() > 1 {
            self.interest.change(Change::Members {
                destination: Destination::shard(shard as u16),
                key,
                count,
            });
        }
    }

    /// True if a shard in a long turn delays an answer. The end of that turn does not wake this thread.
    pub(super) fn is_behind(&mut self) -> bool {
        self.interest.is_behind() || self.syncs.has_unseen()
    }

    /// Returns a peer; see [`Peers::entry`].
    pub(super) fn peer(&mut self, node: NodeId) -> &mut PeerState {
        self.peers.entry(node, &mut self.interest)
    }
}

impl Effects for NodeFx {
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
        self.data.persist(state);
    }

    fn wipe(&mut self, why: &Wipe) {
        self.deferred.wipe = Some(why.clone());
    }

    fn own_entries(&mut self, table: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>) {
        if table == EXCLUSIVE {
            let after = after.map(|key| String::from_utf8_lossy(key).into_owned());
            return self.exclusive.claims.visit(after.as_deref(), visit);
        }
        if table == HOLDERS {
            return self.holders.visit(after, visit);
        }
        self.own.visit(table, after, visit);
    }

    fn table_changed(&mut self, node: NodeId, table: TableId, key: &[u8], value: Option<&[u8]>) {
        if table == HOLDERS {
            let destination = self.peer(node).destination;
            return self.holders.peer_entry(destination, key, value, self.clock.now());
        }
        let Ok(key) = std::str::from_utf8(key) else { return };
        let peer = self.peer(node);
        let destination = peer.destination;
        let (key, was_there) = peer.tables.set(table, key, value.is_some());
        if has_filters(table) {
            self.sys_filters.add(&key, i64::from(value.is_some()) - i64::from(was_there));
        }
        self.share_peer_entry(destination, table, key, value);
    }

    fn table_reset(&mut self, node: NodeId, table: TableId) {
        let peer = self.peer(node);
        let destination = peer.destination;
        if table == HOLDERS {
            return self.holders.peer_reset(destination);
        }
        peer.tables.begin_snapshot(table);
    }

    fn table_complete(&mut self, node: NodeId, table: TableId) {
        let peer = self.peer(node);
        let destination = peer.destination;
        if table == HOLDERS {
            return self.holders.peer_complete(destination);
        }
        for key in peer.tables.end_snapshot(table) {
            if has_filters(table) {
                self.sys_filters.add(&key, -1);
            }
            self.share_peer_entry(destination, table, key, None);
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
        let absence = if how == DownReason::Silent { Absence::OutOfReach } else { Absence::Ended };
        self.interest.change(match absence {
            Absence::OutOfReach => Change::OutOfReach { destination },
            Absence::Ended => Change::Mask { destination },
        });
        if absence == Absence::OutOfReach {
            self.count_holders(node);
        }
        self.exclusive.claims.mask(destination);
        self.handoffs.forget(node);
        to_all(&self.shards, || ShardMessage::Peer(PeerChange::Masked(destination, absence)));
    }

    fn node_ended(&mut self, node: NodeId) {
        let destination = self.peer(node).destination;
        self.interest.change(Change::Mask { destination });
        self.holders.end_absence(destination);
        to_all(&self.shards, || ShardMessage::Peer(PeerChange::Masked(destination, Absence::Ended)));
    }

    fn casts_lost(&mut self, node: NodeId) {
        self.handoffs.restart(node);
        let destination = self.peer(node).destination;
        to_all(&self.shards, || ShardMessage::Peer(PeerChange::Interrupted(destination)));
    }

    fn node_up(&mut self, node: NodeId, incarnation: Incarnation) {
        let destination = self.peer(node).destination;
        self.interest.change(Change::Unmask { destination });
        self.holders.end_absence(destination);
        let ExclusiveFilters { claims, effects, .. } = &mut self.exclusive;
        claims.unmask(destination, effects);
        to_all(&self.shards, || ShardMessage::Peer(PeerChange::Unmasked(destination, incarnation)));
    }

    fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        self.data.records(map)
    }

    fn cast(&mut self, from: NodeId, kind: u16, body: &[u8]) {
        if kind == CAST_CONNECT_LANE {
            return self.connect_peer_lane(from, body);
        }
        if kind == CAST_MOVES {
            return self.holders.peer_moves(body);
        }
        if kind == super::wire_ids::CAST_HANDOFF_PIECE {
            self.memory.note_arrival();
        }
        if let Some(bytes) = self.handoffs.receive(from, kind, body)
            && let Some(client) = broker::handoff_client_id(&bytes)
        {
            let shard = home(client, self.shards.len());
            let from = self.peer(from).destination;
            self.shards[shard].sender.send(ShardMessage::Handoff { from, bytes });
        }
    }

    fn request(&mut self, asked: IncomingRequest, kind: u16, body: &[u8]) {
        match kind {
            REQUEST_SYNC => self.syncs.receive(asked, body),
            REQUEST_STANCE => self.deferred.stance_requests.push(asked),
            REQUEST_API => self.deferred.api_requests.push((asked, body.to_vec())),
            // A request of a later version. The sender reaches its time limit, and treats that as an answer.
            _ => {}
        }
    }

    fn response(&mut self, request: RequestId, answer: Result<&[u8], Cause>) {
        if !self.syncs.receive_answer(request, answer)
            && let Some(reply) = self.requests.remove(&request)
        {
            shard_message::answer(reply, answer.map(<[u8]>::to_vec));
        }
    }

    fn reply(&mut self, command: CommandId, outcome: Outcome) {
        if let Some(reply) = self.commands.remove(&command) {
            shard_message::answer(reply, outcome);
        }
    }

    fn event(&mut self, event: Event) {
        self.deferred.events.push(event);
    }
}

/// True if the keys of a table are filters that messages are matched against.
fn has_filters(table: TableId) -> bool {
    table == ROUTES || table == GROUPS
}
