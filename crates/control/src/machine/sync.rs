//! Syncs with the peers. This node asks every running peer to answer once it holds the latest changes of this node's tables, and
//! answers the same request of its peers. An answer carries the sequence number of the answering node's own tables.

use std::collections::BTreeMap;
use std::time::Duration;

use broker::Ticket;
use broker::routing::exclusive::RoundId;
use cluster::{Cause, IncomingRequest, NodeId, RequestId};

use super::exclusive::AnsweredSyncRound;
use super::{Control, Driver};
use crate::messages::ShardInput;
use crate::wire_ids::REQUEST_SYNC;

/// Timeout of a sync with the peers. A SUBSCRIBE or a CONNECT waits at most this long for other nodes.
pub(super) const LIMIT: Duration = Duration::from_secs(3);
const DELIVERY_LIMIT: Duration = Duration::from_millis(broker::DELIVERY_LIMIT_MS);
/// Maximum number of pending sync requests from peers.
const REQUESTS_MAX: usize = 10_000;

/// Callers of this node that wait for a sync.
pub(super) enum SyncWaiter {
    /// Shards that wait until all peers know their routes or client id claims.
    Shards(Vec<(usize, Ticket)>),
    /// Like `Shards`, but the messages that peers have sent using the earlier routes must also have arrived.
    ShardsAfterDelivery(Vec<(usize, Ticket)>),
    /// Like `ShardsAfterDelivery`, with its time limit. After that the sync is repeated, as a request may have been lost.
    Handoffs(Vec<(usize, Ticket)>, Duration),
    /// A synchronization with all peers that decides claims on exclusive filters.
    Exclusive(RoundId),
}

/// Syncs with peers and flushes of data lanes that are in progress.
#[derive(Default)]
pub(super) struct PendingSyncs {
    /// Shards that have requested a sync in this loop iteration. One sync serves all of them.
    pub(super) shards: Vec<(usize, Ticket)>,
    /// Like `shards`, for syncs of the kind [`SyncWaiter::ShardsAfterDelivery`].
    pub(super) shards_after_delivery: Vec<(usize, Ticket)>,
    pub(super) handoffs: Vec<(usize, Ticket)>,
    /// Number of the latest sync or flush.
    serial: u64,
    syncs: BTreeMap<u64, OutgoingSync>,
    /// Requests to peers, each with the number of its sync.
    requests: BTreeMap<RequestId, (u64, NodeId)>,
    /// Syncs that every peer has answered, or failed to answer.
    answered: Vec<OutgoingSync>,
    /// Sync requests from peers that are not answered yet.
    incoming: Vec<IncomingSync>,
    /// Flushes, each with the number of shards that have not finished it.
    flushes: BTreeMap<u64, (usize, FlushWaiter)>,
}

/// A sync of this node with all peers.
struct OutgoingSync {
    waiter: SyncWaiter,
    deadline: u64,
    /// Number of peers without an answer so far.
    unanswered: usize,
    /// Sequence number of each peer's tables when it answered.
    sequences: Vec<(NodeId, u64)>,
    /// Peers whose request has failed.
    silent: Vec<NodeId>,
}

/// A peer's request for a sync.
struct IncomingSync {
    request: IncomingRequest,
    /// The peer's changes up to this sequence number have to be visible to every shard.
    sequence: u64,
    /// True if the answer must also wait until messages that the local shards sent using earlier routes have arrived.
    after_delivery: bool,
    /// The version of the routing table that contains the peer's changes; `None` until the changes have arrived.
    edition: Option<u64>,
}

/// The party that waits for a flush, that is, until peers have received all frames sent so far on the data lanes.
pub(super) enum FlushWaiter {
    /// A peer that waits for the answer to its sync request.
    Peer(IncomingRequest),
    /// Local shards that wait for their tickets to be acknowledged.
    Shards(Vec<(usize, Ticket)>),
}

impl PendingSyncs {
    /// Handles the answer to a request, or its failure. Returns `false` if the request is not a sync request.
    pub(super) fn receive_answer(&mut self, request: RequestId, answer: Result<&[u8], Cause>) -> bool {
        let Some((sync, peer)) = self.requests.remove(&request) else { return false };
        self.record_answer(sync, peer, answer);
        true
    }

    fn record_answer(&mut self, number: u64, peer: NodeId, answer: Result<&[u8], Cause>) {
        let Some(sync) = self.syncs.get_mut(&number) else { return };
        match answer {
            Ok(body) => sync.sequences.push((peer, body.try_into().map_or(0, u64::from_be_bytes))),
            Err(_) => sync.silent.push(peer),
        }
        sync.unanswered -= 1;
        if sync.unanswered == 0 {
            self.answered.extend(self.syncs.remove(&number));
        }
    }

    /// Queues a sync request from a peer.
    pub(super) fn queue_peer_request(&mut self, request: IncomingRequest, body: &[u8]) {
        let (sequence, rest) = body.split_first_chunk::<8>().unwrap_or((&[0; 8], &[]));
        // If the queue is full, drop the oldest request: its sender has timed out long ago.
        if self.incoming.len() >= REQUESTS_MAX {
            self.incoming.remove(0);
        }
        let sequence = u64::from_be_bytes(*sequence);
        self.incoming.push(IncomingSync { request, sequence, after_delivery: !rest.is_empty(), edition: None });
    }

    /// True if a peer's sync request waits for changes that have arrived but that some shard does not see yet.
    pub(super) fn is_waiting_for_shards(&self) -> bool {
        self.incoming.iter().any(|incoming| incoming.edition.is_some())
    }

    /// Records that one shard has finished a flush. Returns the waiter if this was the last shard.
    fn record_shard_flushed(&mut self, flush: u64) -> Option<FlushWaiter> {
        let (unfinished, _) = self.flushes.get_mut(&flush)?;
        *unfinished -= 1;
        if *unfinished == 0 { self.flushes.remove(&flush).map(|(_, waiter)| waiter) } else { None }
    }
}

impl<D: Driver> Control<D> {
    /// Starts the syncs that shards have requested in this loop iteration.
    pub(super) fn start_requested_syncs(&mut self) {
        let shards = std::mem::take(&mut self.fx.syncs.shards);
        if !shards.is_empty() {
            self.sync_peers(SyncWaiter::Shards(shards));
        }
        let shards = std::mem::take(&mut self.fx.syncs.shards_after_delivery);
        if !shards.is_empty() {
            self.sync_peers(SyncWaiter::ShardsAfterDelivery(shards));
        }
        let shards = std::mem::take(&mut self.fx.syncs.handoffs);
        if !shards.is_empty() {
            self.sync_peers(SyncWaiter::Handoffs(shards, DELIVERY_LIMIT));
        }
    }

    /// Starts a sync with every running peer.
    pub(super) fn sync_peers(&mut self, waiter: SyncWaiter) {
        let now = self.fx.driver.now();
        // Send the pending table changes first, so that the sync request arrives after them.
        self.node.expire(now, &mut self.fx);
        let own = self.node.identity().id;
        let peers: Vec<NodeId> =
            self.node.members().filter(|(m, running)| *running && m.id != own).map(|(m, _)| m.id).collect();
        let mut query = self.node.own_table_sequence().to_be_bytes().to_vec();
        let for_delivery = match waiter {
            SyncWaiter::ShardsAfterDelivery(_) => Some(DELIVERY_LIMIT),
            SyncWaiter::Handoffs(_, limit) => Some(limit),
            SyncWaiter::Shards(_) | SyncWaiter::Exclusive(_) => None,
        };
        query.extend(for_delivery.map(|_| 1));
        let limit = for_delivery.unwrap_or(LIMIT);
        let deadline = now.at + limit.as_millis() as u64;
        let sync =
            OutgoingSync { waiter, deadline, unanswered: peers.len(), sequences: Vec::new(), silent: Vec::new() };
        if peers.is_empty() {
            return self.fx.syncs.answered.push(sync);
        }
        self.fx.syncs.serial += 1;
        let number = self.fx.syncs.serial;
        self.fx.syncs.syncs.insert(number, sync);
        for peer in peers {
            match self.node.request_idempotent(peer, REQUEST_SYNC, &query, limit, now) {
                Ok(request) => drop(self.fx.syncs.requests.insert(request, (number, peer))),
                Err(cause) => self.fx.syncs.record_answer(number, peer, Err(cause)),
            }
        }
    }

    /// Ends the syncs that every peer has answered.
    pub(super) fn finish_syncs(&mut self) {
        for OutgoingSync { waiter, deadline, sequences, silent, .. } in std::mem::take(&mut self.fx.syncs.answered) {
            match waiter {
                SyncWaiter::Shards(tickets) => self.answer_shard_syncs(tickets),
                // The limit grows, so that even a lane that is always slow finishes one flush.
                SyncWaiter::Handoffs(tickets, limit)
                    if deadline <= self.fx.driver.now().at && silent.iter().any(|peer| self.node.is_running(*peer)) =>
                {
                    self.sync_peers(SyncWaiter::Handoffs(tickets, 2 * limit));
                }
                SyncWaiter::ShardsAfterDelivery(tickets) | SyncWaiter::Handoffs(tickets, _) => {
                    self.flush_lanes(FlushWaiter::Shards(tickets))
                }
                SyncWaiter::Exclusive(round) => {
                    self.fx.exclusive.answered.push(AnsweredSyncRound { round, sequences, silent, deadline });
                }
            }
        }
    }

    /// Answers the sync requests of peers whose changes are now visible to every shard.
    pub(super) fn answer_peer_syncs(&mut self) {
        let super::RouteVersions { latest, seen_by_all: seen } = self.fx.driver.route_versions();
        let node = &self.node;
        let is_visible = |incoming: &mut IncomingSync| {
            if node.copied_table_sequence(incoming.request.from).is_some_and(|held| held >= incoming.sequence) {
                incoming.edition.get_or_insert(latest);
            }
            incoming.edition.is_some_and(|edition| edition <= seen)
        };
        let visible: Vec<_> = self.fx.syncs.incoming.extract_if(.., is_visible).collect();
        for IncomingSync { request, after_delivery, .. } in visible {
            if after_delivery {
                self.flush_lanes(FlushWaiter::Peer(request));
            } else {
                self.answer_peer_sync(request);
            }
        }
    }

    /// Asks the shards to report when peers have received all frames sent so far.
    fn flush_lanes(&mut self, waiter: FlushWaiter) {
        self.fx.syncs.serial += 1;
        let flush = self.fx.syncs.serial;
        self.fx.syncs.flushes.insert(flush, (self.fx.shards, waiter));
        self.fx.tell_shards(&ShardInput::AwaitFlush(flush));
    }

    /// Handles a shard's report that it has finished a flush.
    pub(super) fn handle_lanes_flushed(&mut self, flush: u64) {
        match self.fx.syncs.record_shard_flushed(flush) {
            Some(FlushWaiter::Peer(request)) => self.answer_peer_sync(request),
            Some(FlushWaiter::Shards(tickets)) => self.answer_shard_syncs(tickets),
            None => {}
        }
    }

    fn answer_peer_sync(&mut self, request: IncomingRequest) {
        let own = self.node.own_table_sequence().to_be_bytes();
        self.node.respond(request, Ok(&own));
    }

    /// Answers shards once every shard sees the changes that have arrived from the peers.
    fn answer_shard_syncs(&mut self, tickets: Vec<(usize, Ticket)>) {
        for (shard, ticket) in tickets {
            self.fx.answer_when_routes_visible(shard, ticket);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_ends_when_every_peer_has_answered_or_failed_to() {
        let [a, b, c] = [1, 2, 3].map(|n| NodeId([n; 16]));
        let mut pending = PendingSyncs::default();
        let waiter = SyncWaiter::Exclusive(RoundId(1));
        let sync = OutgoingSync { waiter, deadline: 9, unanswered: 3, sequences: Vec::new(), silent: Vec::new() };
        pending.syncs.insert(7, sync);
        pending.requests.extend([(RequestId(1), (7, a)), (RequestId(2), (7, b))]);
        assert!(pending.receive_answer(RequestId(1), Ok(&5u64.to_be_bytes())));
        assert!(pending.receive_answer(RequestId(2), Ok(&[])));
        assert!(!pending.receive_answer(RequestId(3), Ok(&[])), "not a sync");
        assert!(pending.answered.is_empty());
        // The link to the third peer has no capacity for the request.
        pending.record_answer(7, c, Err(Cause::NoCapacity));
        let sync = &pending.answered[0];
        assert_eq!((sync.sequences.as_slice(), sync.silent.as_slice()), (&[(a, 5), (b, 0)][..], &[c][..]));
        assert!(pending.syncs.is_empty() && pending.requests.is_empty());
    }

    #[test]
    fn the_number_of_waiting_requests_is_limited() {
        let mut pending = PendingSyncs::default();
        let from = NodeId([1; 16]);
        for number in 0..REQUESTS_MAX as u64 + 5 {
            pending.queue_peer_request(IncomingRequest { from, number }, &number.to_be_bytes());
        }
        assert_eq!((pending.incoming.len(), pending.incoming[0].sequence), (REQUESTS_MAX, 5));
    }
}
