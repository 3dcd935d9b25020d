//! The state that the effects of the cluster machine change: the tables of all nodes, and the shards' view of them.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::Ticket;
use broker::routing::routes::{Change, Destination, GroupCount, RouteDemand};
use broker::sessions::handoff::holders::Holders;
use broker::sessions::handoff::registry::AbsenceReason;
use cluster::{
    Cause, CommandId, DialId, DownReason, Effects, Event, Incarnation, IncomingRequest, LinkId, MapId, NodeId,
    NodeName, Outcome, Records, RequestId, TableId, VisitEntries, WipeReason,
};

use super::driver::{Driver, Effect};
use super::exclusive::ExclusiveFilters;
use super::handoff_queue::HandoffQueue;
use super::own_entries::OwnEntries;
use super::peers::{PeerState, Peers};
use super::receipts::Receipts;
use super::returns::PeerReturns;
use super::sync::PendingSyncs;
use super::sys_filters::SysFilters;
use crate::messages::{ShardInput, home_shard_index};
use crate::wire_ids::{
    CAST_CONNECT_LANE, CAST_HANDOFF_PIECE, CAST_MOVES, CLIENTS, EXCLUSIVE, GROUPS, HOLDERS, OWNERS, REQUEST_API,
    REQUEST_HANDOFF_STATUS, REQUEST_RECEIPT, REQUEST_SYNC, ROUTES,
};

/// The receiver of a peer's answer.
pub type Reply = Box<dyn FnOnce(Result<&[u8], Cause>) + Send>;

/// Implements the effects of the cluster machine.
pub(super) struct Tables<D> {
    pub driver: D,
    pub shards: usize,
    pub own: OwnEntries,
    pub peers: Peers,
    pub holders: Holders,
    pub exclusive: ExclusiveFilters,
    pub sys_filters: SysFilters,
    pub handoffs: HandoffQueue,
    pub syncs: PendingSyncs,
    pub returns: PeerReturns,
    pub receipts: Receipts,
    /// Pending answers as (routing table version, shard, ticket). Each is sent once all shards see that version.
    pub route_waits: Vec<(u64, usize, Ticket)>,
    /// Callers on this node that wait for the answer of another node.
    pub requests: BTreeMap<RequestId, Reply>,
    pub deferred: DeferredEffects,
}

/// Effects that wait for the end of the turn.
#[derive(Default)]
pub(super) struct DeferredEffects {
    pub events: Vec<Event>,
    pub wipe: Option<WipeReason>,
    /// Encoded reports, for all peers, that clients of an unreachable node have reconnected to this node.
    pub moves: Vec<u8>,
    pub handoff_status_requests: Vec<IncomingRequest>,
}

impl<D: Driver> Tables<D> {
    pub(super) fn new(driver: D, shards: usize, seed: u64) -> Self {
        let (own, holders, exclusive, sys_filters, handoffs, syncs, route_waits, requests, deferred) =
            Default::default();
        let peers = Peers::new(seed);
        Tables {
            driver,
            shards,
            own,
            peers,
            holders,
            exclusive,
            sys_filters,
            handoffs,
            syncs,
            returns: PeerReturns::default(),
            receipts: Receipts::default(),
            route_waits,
            requests,
            deferred,
        }
    }

    pub(super) fn now(&self) -> mqtt::Now {
        mqtt::Now(self.driver.now().at)
    }

    pub(super) fn tell_shard(&mut self, shard: usize, input: ShardInput) {
        self.driver.execute(Effect::ToShard(shard, input));
    }

    pub(super) fn tell_shards(&mut self, input: &ShardInput) {
        (0..self.shards).for_each(|shard| self.tell_shard(shard, input.clone()));
    }

    pub(super) fn queue_route(&mut self, change: Change) {
        self.driver.execute(Effect::QueueRoute(change));
    }

    /// Registers a shard's ticket, to be acknowledged once every shard sees all changes queued so far.
    pub(super) fn answer_when_routes_visible(&mut self, shard: usize, ticket: Ticket) {
        self.route_waits.push((self.driver.route_versions().latest, shard, ticket));
    }

    /// Makes the queued route changes visible, and answers the shards that wait for a version which every shard now sees.
    pub(super) fn publish_routes(&mut self) {
        if let Some(is_wanted) = self.sys_filters.take_change() {
            self.driver.execute(Effect::WantsSys(is_wanted));
        }
        self.driver.execute(Effect::PublishRoutes);
        let seen = self.driver.route_versions().seen_by_all;
        for (_, shard, ticket) in self.route_waits.extract_if(.., |(version, ..)| *version <= seen) {
            self.driver.execute(Effect::ToShard(shard, ShardInput::RoutesIn(ticket)));
        }
    }

    /// Tells the other shards about a route of one shard.
    pub(super) fn announce_shard_route(&mut self, shard: usize, filter: Arc<str>, demand: Option<RouteDemand>) {
        if self.shards > 1 {
            self.queue_route(Change::for_route(Destination::shard(shard as u16), filter, demand));
        }
    }

    /// Tells the other shards how many members a shared subscription group has in one shard.
    pub(super) fn announce_group_members(&mut self, shard: usize, key: Arc<str>, count: GroupCount) {
        if self.shards > 1 {
            self.queue_route(Change::Members { destination: Destination::shard(shard as u16), key, count });
        }
    }

    /// True if a shard still uses an earlier version of the routing table, or an answer has waited for that.
    pub(super) fn is_waiting_for_shards(&mut self) -> bool {
        let versions = self.driver.route_versions();
        versions.seen_by_all < versions.latest || !self.route_waits.is_empty() || self.syncs.is_waiting_for_shards()
    }

    /// Returns the state of a peer, creating it on first use. A new peer's subscriptions are ignored until the peer is up.
    pub(super) fn peer(&mut self, node: NodeId) -> &mut PeerState {
        self.peers.entry(node, |destination| self.driver.execute(Effect::QueueRoute(Change::Mask { destination })))
    }

    /// Scans a table of this node by ascending key, starting after `after`.
    pub(super) fn visit_own(&self, table: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>) {
        match table {
            EXCLUSIVE => self.exclusive.claims.visit_own_entries(after.map(String::from_utf8_lossy).as_deref(), visit),
            HOLDERS => self.holders.visit_own_entries(after, visit),
            _ => self.own.visit_table(table, after, visit),
        }
    }
}

impl<D: Driver> Effects for Tables<D> {
    fn dial(&mut self, dial: DialId, name: &NodeName) {
        self.driver.execute(Effect::Dial(dial, name.clone()));
    }

    fn send(&mut self, link: LinkId, bytes: &[u8]) {
        self.driver.execute(Effect::Send(link, bytes));
    }

    fn close(&mut self, link: LinkId) {
        self.driver.execute(Effect::Close(link));
    }

    fn persist(&mut self, state: &[u8]) {
        self.driver.execute(Effect::Persist(state));
    }

    fn wipe(&mut self, why: &WipeReason) {
        self.deferred.wipe = Some(why.clone());
    }

    fn own_entries(&mut self, table: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>) {
        self.visit_own(table, after, visit);
    }

    fn table_changed(&mut self, node: NodeId, table: TableId, key: &[u8], value: Option<&[u8]>) {
        if table == HOLDERS {
            let destination = self.peer(node).destination;
            return self.holders.update_peer_entry(destination, key, value, self.now());
        }
        let Ok(key) = std::str::from_utf8(key) else { return };
        let peer = self.peer(node);
        if table == OWNERS {
            let owners = Arc::make_mut(peer.owners.get_or_insert_default());
            match value {
                Some(owner) => owners.insert(key.into(), owner.into()),
                None => owners.remove(key),
            };
            return;
        }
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
        if table == OWNERS
            && let Some(owners) = &mut peer.owners
        {
            *owners = Arc::default();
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
            self.driver.execute(Effect::PeerFailed(name, &clients));
        }
        let destination = self.peer(node).destination;
        let absence = if how == DownReason::Silent { AbsenceReason::OutOfReach } else { AbsenceReason::Ended };
        self.queue_route(match absence {
            AbsenceReason::OutOfReach => Change::OutOfReach { destination },
            AbsenceReason::Ended => Change::Mask { destination },
        });
        if absence == AbsenceReason::OutOfReach {
            self.count_persistent_subscribers(node);
        }
        self.exclusive.claims.mark_unreachable(destination);
        self.handoffs.remove_peer(node);
        if let Some(owners) = self.peer(node).owners.clone() {
            self.tell_shards(&ShardInput::Owners(destination, owners));
        }
        self.tell_shards(&ShardInput::Masked(destination, absence));
    }

    fn node_ended(&mut self, node: NodeId) {
        let destination = self.peer(node).destination;
        self.queue_route(Change::Mask { destination });
        self.holders.end_absence(destination);
        self.tell_shards(&ShardInput::Masked(destination, AbsenceReason::Ended));
    }

    fn one_way_messages_lost(&mut self, node: NodeId) {
        self.handoffs.restart_transfers(node);
        let destination = self.peer(node).destination;
        self.returns.begin(node);
        self.tell_shards(&ShardInput::Interrupted(destination));
    }

    fn node_up(&mut self, node: NodeId, incarnation: Incarnation) {
        self.returns.begin(node);
        let destination = self.peer(node).destination;
        self.queue_route(Change::Unmask { destination });
        self.holders.end_absence(destination);
        let ExclusiveFilters { claims, effects, .. } = &mut self.exclusive;
        claims.mark_reachable(destination, effects);
        self.tell_shards(&ShardInput::Unmasked(destination, incarnation));
    }

    fn records(&mut self, map: MapId) -> Option<&mut dyn Records> {
        self.driver.records(map)
    }

    fn receive_one_way_message(&mut self, from: NodeId, kind: u16, body: &[u8]) {
        if kind == CAST_CONNECT_LANE {
            return self.dial_reverse_lane(from, body);
        }
        if kind == CAST_MOVES {
            return self.holders.apply_peer_moves(body);
        }
        if kind == CAST_HANDOFF_PIECE {
            self.driver.execute(Effect::SessionArrives);
        }
        if let Some(bytes) = self.handoffs.receive(from, kind, body)
            && let Some(client) = broker::handoff_client_id(&bytes)
        {
            let shard = home_shard_index(client, self.shards);
            let from = self.peer(from).destination;
            self.tell_shard(shard, ShardInput::Handoff { from, bytes });
        }
    }

    fn receive_request(&mut self, asked: IncomingRequest, kind: u16, body: &[u8]) {
        match kind {
            REQUEST_SYNC => self.syncs.queue_peer_request(asked, body),
            REQUEST_HANDOFF_STATUS => self.deferred.handoff_status_requests.push(asked),
            REQUEST_RECEIPT => self.receipts.arrived.push((asked, body.to_vec())),
            REQUEST_API => self.driver.execute(Effect::ApiRequest(asked, body)),
            // Ignore unknown requests from a newer version. The sender times out and treats the timeout as the answer.
            _ => {}
        }
    }

    fn receive_response(&mut self, request: RequestId, answer: Result<&[u8], Cause>) {
        self.returns.receive_answer(request, answer.as_deref().ok());
        self.receipts.receive_answer(request, answer.is_ok());
        if !self.syncs.receive_answer(request, answer)
            && let Some(reply) = self.requests.remove(&request)
        {
            reply(answer);
        }
    }

    fn report_command_outcome(&mut self, command: CommandId, outcome: Outcome) {
        self.driver.execute(Effect::Outcome(command, outcome));
    }

    fn report_event(&mut self, event: Event) {
        self.deferred.events.push(event);
    }
}

/// True if the keys of a table are topic filters that messages are matched against.
fn has_topic_filter_keys(table: TableId) -> bool {
    table == ROUTES || table == GROUPS
}
