//! The simulated control thread of a node. It owns the node's tables and the `Interest`, and passes the changes of peers on to
//! the shards. Implements [`cluster::Effects`].

use std::collections::{BTreeMap, BTreeSet};

use broker::Ticket;
use broker::replica::Notices;
use broker::retained::Retained;
use broker::routing::exclusive::{Effect, ExclusiveClaims, RoundId};
use broker::routing::routes::{Change, Destination, GroupCount, Interest, RouteDemand};
use broker::sessions::handoff::holders::Holders;
use broker::sessions::handoff::registry::AbsenceReason;
use cluster::replica::{BucketDigests, HybridClock, Origin};
use cluster::{
    Cause, CommandId, DialId, DownReason, Effects, Event, Incarnation, LinkId, MapId, NodeId, NodeName, Outcome,
    Records, RequestId, Stamp, TableId, VisitEntries, VisitRecords, WipeReason,
};

use crate::shard_io::TracedBytes;

/// Filters that this node subscribes to. See [`Control::route_value`].
pub const ROUTES: TableId = TableId(1);
/// Shared filter → number of members.
pub const GROUPS: TableId = TableId(2);
/// Client id → stamp of its connection.
pub const CLIENTS: TableId = TableId(3);
/// Exclusive filter → the client that claims it.
pub const EXCLUSIVE: TableId = TableId(4);
/// Shared filters with members whose sessions outlive their connections.
pub const LASTING_GROUPS: TableId = TableId(5);
/// See [`broker::sessions::handoff::holders`].
pub const HOLDERS: TableId = TableId(6);
/// All tables.
pub const TABLES: [TableId; 6] = [ROUTES, GROUPS, CLIENTS, EXCLUSIVE, LASTING_GROUPS, HOLDERS];
/// Topic → retained message.
pub const RETAINED: MapId = MapId(1);
/// Kind of a cast: a handoff message between the home shards of a client id.
pub const HANDOFF: u16 = 1;
/// Kind of a cast: a client of a silent node has connected to the sender.
pub const MOVES: u16 = 6;
/// Kind of a request: the answer comes when all earlier changes are in force.
pub const SYNC: u16 = 2;

/// Key, stamp and value of a record on disk.
pub type DiskRecord = (Vec<u8>, Stamp, Option<Vec<u8>>);

/// A position on an outgoing lane: own shard, slot of the peer, number of frames.
pub type LanePosition = (usize, u16, u64);

/// Notices of the replica, of which the trace shows the beginning.
pub struct TracedNotices(pub Notices);

impl std::fmt::Debug for TracedNotices {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{:.400}", format!("{:?}", self.0))
    }
}

/// Messages of control to a shard, in order.
#[derive(Debug)]
pub enum ShardMessage {
    Forward { from: Destination, bytes: TracedBytes },
    RoutesIn(Ticket),
    Exclusive { ticket: Ticket, granted: Vec<bool> },
    ExclusiveEnded { ticket: Ticket, filter: String },
    Stored(Ticket),
    Notices(TracedNotices),
    Handoff { from: Destination, bytes: TracedBytes },
    PeerClaim { peer: Destination, client: String, stamp: Stamp },
    PeerRelease { peer: Destination, client: String },
    PeerMasked(Destination, AbsenceReason),
    PeerInterrupted(Destination),
    PeerUnmasked(Destination, Incarnation),
    PeerForgotten(Destination),
}

/// Effects of the cluster machine and of control that are queued but not yet executed.
pub enum NodeEffect {
    Dial(DialId, NodeName),
    Send(LinkId, Vec<u8>),
    Close(LinkId),
    Wipe(WipeReason),
    ToShard(usize, ShardMessage),
    Respond(cluster::IncomingRequest),
    /// The answer to a sync request: the sequence number of the peer's tables, or `None` if the request failed.
    Answered(RequestId, Option<u64>),
    Reply(CommandId, Outcome),
    Event(Event),
    Persist(Vec<u8>),
}

/// The receiver of the answer to a sync request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Waiter {
    Shard(usize, Ticket),
    Round(RoundId, NodeId),
}

/// Sync requests to all peers for an exclusive subscription, and the answers so far.
#[derive(Debug)]
pub struct Round {
    pub unanswered: usize,
    /// Sequence number of each peer's tables when it answered.
    pub sequences: Vec<(NodeId, u64)>,
    /// Peers whose request failed.
    pub silent: Vec<NodeId>,
    pub deadline: u64,
}

/// The retained messages, and their records that are not yet on disk.
#[derive(Default)]
pub struct RetainedStore {
    pub retained: Retained,
    pub unsynced: Vec<DiskRecord>,
}

impl Records for RetainedStore {
    fn stamp(&self, key: &[u8]) -> Option<Stamp> {
        Records::stamp(&self.retained, key)
    }

    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, origin: Origin) {
        self.retained.apply(key, stamp, value, origin);
        self.unsynced.push((key.to_vec(), stamp, value.map(<[u8]>::to_vec)));
    }

    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>)) {
        self.retained.read(key, visit);
    }

    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>) {
        self.retained.scan(after, visit);
    }

    fn purge(&mut self, key: &[u8]) {
        self.retained.purge(key);
    }

    fn buckets(&self) -> &BucketDigests {
        self.retained.buckets()
    }
}

/// State of the control thread, without the cluster machine.
pub struct Control {
    pub shards: usize,
    /// The tables that this node owns.
    pub own_tables: BTreeMap<TableId, BTreeMap<Vec<u8>, Vec<u8>>>,
    /// Copies of the peers' tables.
    pub peer_tables: BTreeMap<(NodeId, TableId), BTreeMap<Vec<u8>, Vec<u8>>>,
    /// Keys of a copy that the current full transfer has not yet contained. They are removed at its end.
    unconfirmed: BTreeMap<(NodeId, TableId), BTreeSet<Vec<u8>>>,
    pub slots: BTreeMap<NodeId, u16>,
    next_slot: u16,
    /// Peers that serve, and the current run of each.
    pub serving: BTreeMap<NodeId, Incarnation>,
    pub interest: Interest,
    pub holders: Holders,
    pub store: RetainedStore,
    pub clock: HybridClock,
    /// Shards that subscribe to each filter.
    pub filter_shards: BTreeMap<String, BTreeMap<u16, RouteDemand>>,
    /// Shards with subscribers whose sessions outlive their connections, for each plain or shared filter.
    pub lasting_shards: BTreeMap<String, BTreeSet<u16>>,
    /// Members of each shared group, by shard.
    pub members: BTreeMap<String, BTreeMap<u16, GroupCount>>,
    pub waiters: BTreeMap<RequestId, Waiter>,
    pub exclusive: ExclusiveClaims,
    pub exclusive_effects: Vec<Effect>,
    pub rounds: BTreeMap<RoundId, Round>,
    /// Sync requests of peers, each with the positions that the lanes have to reach before the answer.
    pub sync_requests: Vec<(cluster::IncomingRequest, Vec<LanePosition>)>,
    /// Number of table copies that had to be fetched again.
    pub repairs: u64,
    pub effects: Vec<NodeEffect>,
    pub now: cluster::Now,
}

/// Returns the home shard of a client id.
pub fn home_shard(client: &str, shards: usize) -> usize {
    client.bytes().fold(7usize, |sum, byte| sum.wrapping_mul(31).wrapping_add(byte.into())) % shards
}

/// Returns the key that orders a node among the members of shared groups, the same on all nodes.
pub fn node_key(name: &NodeName) -> u64 {
    name.as_str().bytes().fold(11u64, |sum, byte| sum.wrapping_mul(131).wrapping_add(byte.into())) | 1
}

impl Control {
    pub fn new(shards: usize) -> Self {
        Self {
            shards,
            own_tables: TABLES.iter().map(|table| (*table, BTreeMap::new())).collect(),
            peer_tables: BTreeMap::new(),
            unconfirmed: BTreeMap::new(),
            slots: BTreeMap::new(),
            next_slot: 0,
            serving: BTreeMap::new(),
            interest: Interest::new(3),
            holders: Holders::default(),
            store: RetainedStore { retained: Retained::default(), unsynced: Vec::new() },
            clock: HybridClock::default(),
            filter_shards: BTreeMap::new(),
            lasting_shards: BTreeMap::new(),
            members: BTreeMap::new(),
            waiters: BTreeMap::new(),
            exclusive: ExclusiveClaims::default(),
            exclusive_effects: Vec::new(),
            rounds: BTreeMap::new(),
            sync_requests: Vec::new(),
            repairs: 0,
            effects: Vec::new(),
            now: cluster::Now::default(),
        }
    }

    /// Returns the slot of a peer, and gives it one if it has none.
    pub fn slot(&mut self, node: NodeId) -> u16 {
        *self.slots.entry(node).or_insert_with(|| {
            self.next_slot += 1;
            self.next_slot - 1
        })
    }

    /// Returns the peer in a slot.
    pub fn peer_in(&self, slot: u16) -> Option<NodeId> {
        self.slots.iter().find(|(_, known)| **known == slot).map(|(node, _)| *node)
    }

    /// Returns the value of a route: 1 if sessions that outlive their connections subscribe to the filter, and 2 if only
    /// replicated sessions do.
    pub fn route_value(&self, filter: &str) -> &'static [u8] {
        let demand = self.filter_shards.get(filter).and_then(|shards| shards.values().max());
        match self.lasting_shards.get(filter) {
            Some(shards) if !shards.is_empty() => &[1],
            _ if demand == Some(&RouteDemand::Qos0) => &[2],
            _ => &[],
        }
    }

    /// Sets or removes an own entry. Returns the former value if it has changed.
    #[allow(clippy::option_option, reason = "the outer one is the change, the inner one the former value")]
    pub fn set_own(&mut self, table: TableId, key: &[u8], value: Option<&[u8]>) -> Option<Option<Vec<u8>>> {
        let entries = self.own_tables.entry(table).or_default();
        let former = match value {
            Some(value) => entries.insert(key.to_vec(), value.to_vec()),
            None => entries.remove(key),
        };
        (former.as_deref() != value).then_some(former)
    }

    /// Forgets all peers. Their slots are not used again.
    pub fn forget_peers(&mut self) {
        for node in self.slots.keys().copied().collect::<Vec<_>>() {
            self.forget(node);
        }
        self.peer_tables.clear();
        self.unconfirmed.clear();
    }

    /// Forgets a peer that is no longer a member.
    pub fn forget(&mut self, node: NodeId) {
        let Some(slot) = self.slots.remove(&node) else { return };
        self.serving.remove(&node);
        self.interest.apply(&Change::Forget { destination: Destination::peer(slot) });
        self.exclusive.remove_peer(Destination::peer(slot));
        self.holders.remove_peer(Destination::peer(slot));
        self.tell_shards(|| ShardMessage::PeerForgotten(Destination::peer(slot)));
        self.peer_tables.retain(|(of, _), _| *of != node);
        self.unconfirmed.retain(|(of, _), _| *of != node);
    }

    fn tell_shards(&mut self, message: impl Fn() -> ShardMessage) {
        for shard in 0..self.shards {
            self.effects.push(NodeEffect::ToShard(shard, message()));
        }
    }

    fn entry_changed(&mut self, node: NodeId, table: TableId, key: &[u8], value: Option<&[u8]>) {
        let destination = Destination::peer(self.slot(node));
        let text = String::from_utf8_lossy(key).into_owned();
        match table {
            ROUTES => {
                let key: std::sync::Arc<str> = text.into();
                let demand = value.map(|value| if value == [2] { RouteDemand::Qos0 } else { RouteDemand::All });
                self.interest.apply(&Change::for_route(destination, key.clone(), demand));
                if value == Some(&[1]) {
                    self.interest.apply(&Change::Persistent { destination, key, on: true });
                }
            }
            LASTING_GROUPS => {
                self.interest.apply(&Change::Persistent { destination, key: text.into(), on: value.is_some() });
            }
            GROUPS => self.interest.apply(&Change::Members {
                destination,
                key: text.into(),
                count: value.map(GroupCount::from_bytes).unwrap_or_default(),
            }),
            HOLDERS => self.holders.update_peer_entry(destination, key, value, mqtt::Now(self.now.at)),
            EXCLUSIVE => {
                self.exclusive.update_peer_claim(destination, &text.into(), value, &mut self.exclusive_effects);
            }
            _ => {
                let shard = home_shard(&text, self.shards);
                let message = match value.and_then(Stamp::decode) {
                    Some(stamp) => {
                        self.clock.observe(stamp, self.now);
                        ShardMessage::PeerClaim { peer: destination, client: text, stamp }
                    }
                    None => ShardMessage::PeerRelease { peer: destination, client: text },
                };
                self.effects.push(NodeEffect::ToShard(shard, message));
            }
        }
    }
}

impl Effects for Control {
    fn dial(&mut self, dial: DialId, name: &NodeName) {
        self.effects.push(NodeEffect::Dial(dial, name.clone()));
    }

    fn send(&mut self, link: LinkId, bytes: &[u8]) {
        if let Some(NodeEffect::Send(last, before)) = self.effects.last_mut()
            && *last == link
        {
            return before.extend_from_slice(bytes);
        }
        self.effects.push(NodeEffect::Send(link, bytes.to_vec()));
    }

    fn close(&mut self, link: LinkId) {
        self.effects.push(NodeEffect::Close(link));
    }

    fn persist(&mut self, state: &[u8]) {
        self.effects.push(NodeEffect::Persist(state.to_vec()));
    }

    fn wipe(&mut self, why: &WipeReason) {
        self.effects.push(NodeEffect::Wipe(why.clone()));
    }

    fn own_entries(&mut self, table: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>) {
        let entries = self.own_tables.get(&table).into_iter().flatten();
        for (key, value) in entries.filter(|(key, _)| after.is_none_or(|after| key.as_slice() > after)) {
            if !visit(key, value) {
                return;
            }
        }
    }

    fn table_changed(&mut self, node: NodeId, table: TableId, key: &[u8], value: Option<&[u8]>) {
        if let Some(keys) = self.unconfirmed.get_mut(&(node, table)) {
            keys.remove(key);
        }
        let copy = self.peer_tables.entry((node, table)).or_default();
        match value {
            Some(value) => copy.insert(key.to_vec(), value.to_vec()),
            None => copy.remove(key),
        };
        self.entry_changed(node, table, key, value);
    }

    fn table_reset(&mut self, node: NodeId, table: TableId) {
        let keys = self.peer_tables.entry((node, table)).or_default().keys().cloned().collect();
        self.unconfirmed.insert((node, table), keys);
        if table == HOLDERS {
            let destination = Destination::peer(self.slot(node));
            self.holders.begin_peer_snapshot(destination);
        }
    }

    fn table_complete(&mut self, node: NodeId, table: TableId) {
        for key in self.unconfirmed.remove(&(node, table)).unwrap_or_default() {
            self.peer_tables.entry((node, table)).or_default().remove(&key);
            self.entry_changed(node, table, &key, None);
        }
        if table == HOLDERS {
            let destination = Destination::peer(self.slot(node));
            self.holders.finish_peer_snapshot(destination);
        }
    }

    fn node_down(&mut self, node: NodeId, how: DownReason) {
        let absence = if how == DownReason::Silent { AbsenceReason::OutOfReach } else { AbsenceReason::Ended };
        assert!(self.serving.remove(&node).is_some(), "only a node that serves is masked");
        let destination = Destination::peer(self.slot(node));
        self.interest.apply(&match absence {
            AbsenceReason::OutOfReach => Change::OutOfReach { destination },
            AbsenceReason::Ended => Change::Mask { destination },
        });
        if absence == AbsenceReason::OutOfReach {
            let tables = [ROUTES, LASTING_GROUPS].into_iter().filter_map(|table| self.peer_tables.get(&(node, table)));
            let filters: Vec<_> = tables.flatten().map(|(key, _)| String::from_utf8_lossy(key).into()).collect();
            self.holders.begin_absence(destination, filters.iter(), mqtt::Now(self.now.at));
        }
        self.exclusive.mark_unreachable(destination);
        self.tell_shards(|| ShardMessage::PeerMasked(destination, absence));
    }

    fn node_ended(&mut self, node: NodeId) {
        let destination = Destination::peer(self.slot(node));
        self.interest.apply(&Change::Mask { destination });
        self.holders.end_absence(destination);
        self.tell_shards(|| ShardMessage::PeerMasked(destination, AbsenceReason::Ended));
    }

    fn one_way_messages_lost(&mut self, node: NodeId) {
        let destination = Destination::peer(self.slot(node));
        self.tell_shards(|| ShardMessage::PeerInterrupted(destination));
    }

    fn node_up(&mut self, node: NodeId, incarnation: Incarnation) {
        assert!(self.serving.insert(node, incarnation).is_none(), "only a node that does not serve is unmasked");
        let destination = Destination::peer(self.slot(node));
        self.interest.apply(&Change::Unmask { destination });
        self.holders.end_absence(destination);
        self.exclusive.mark_reachable(destination, &mut self.exclusive_effects);
        self.tell_shards(|| ShardMessage::PeerUnmasked(destination, incarnation));
    }

    fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        (map == RETAINED).then_some(&mut self.store)
    }

    fn receive_one_way_message(&mut self, from: NodeId, kind: u16, body: &[u8]) {
        let from = Destination::peer(self.slot(from));
        if kind == MOVES {
            self.holders.apply_peer_moves(body);
        } else if kind == HANDOFF
            && let Some(client) = broker::handoff_client_id(body)
        {
            let message = ShardMessage::Handoff { from, bytes: TracedBytes(body.to_vec()) };
            self.effects.push(NodeEffect::ToShard(home_shard(client, self.shards), message));
        }
    }

    fn receive_request(&mut self, asked: cluster::IncomingRequest, kind: u16, _: &[u8]) {
        assert_eq!(kind, SYNC, "there is no other kind of request");
        self.effects.push(NodeEffect::Respond(asked));
    }

    fn receive_response(&mut self, request: RequestId, answer: Result<&[u8], Cause>) {
        let sequence = answer.ok().and_then(|body| body.try_into().ok()).map(u64::from_be_bytes);
        self.effects.push(NodeEffect::Answered(request, sequence));
    }

    fn report_command_outcome(&mut self, command: CommandId, outcome: Outcome) {
        self.effects.push(NodeEffect::Reply(command, outcome));
    }

    fn report_event(&mut self, event: Event) {
        match &event {
            Event::Up { id, name, .. } => {
                let destination = Destination::peer(self.slot(*id));
                self.interest.apply(&Change::NodeKey { destination, key: node_key(name) });
                self.holders.set_node_key(destination, node_key(name));
            }
            Event::Left { id, .. } => self.forget(*id),
            Event::Repair { .. } => self.repairs += 1,
            _ => {}
        }
        self.effects.push(NodeEffect::Event(event));
    }
}
