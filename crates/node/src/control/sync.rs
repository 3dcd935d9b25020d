//! Syncs with the peers. This node asks every running peer to answer once it holds the latest changes of this node's tables, and
//! answers the same request of its peers. An answer carries the sequence number of the answering node's own tables.

use std::collections::HashMap;
use std::time::Duration;

use broker::Ticket;
use broker::exclusive::RoundId;
use cluster::{Cause, IncomingRequest, NodeId, RequestId};

use super::Control;
use super::exclusive::AnsweredRound;
use super::wire_ids::REQUEST_SYNC;
use crate::shard::message::ShardMessage;
use crate::shard::message::to_all;

/// Time limit of a sync. A SUBSCRIBE, a CONNECT and a session that has moved wait at most so long for other nodes.
const LIMIT: Duration = Duration::from_secs(3);
/// Most requests of peers that wait at a time.
const REQUESTS_MAX: usize = 10_000;

/// Callers of this node that wait for a sync.
pub(super) enum SyncWaiter {
    /// Shards whose routes or claims all peers have to know.
    Shards(Vec<(usize, Ticket)>),
    /// The same, and messages that peers have sent by earlier routes have to arrive.
    ShardsAfterDelivery(Vec<(usize, Ticket)>),
    /// A round of requests about exclusive filters.
    Exclusive(RoundId),
}

/// Syncs and flushes under way.
#[derive(Default)]
pub(super) struct PendingSyncs {
    /// Shards that have asked for a sync in this turn. One sync serves all of them.
    pub(super) shards: Vec<(usize, Ticket)>,
    /// The same for [`SyncWaiter::ShardsAfterDelivery`].
    pub(super) shards_after_delivery: Vec<(usize, Ticket)>,
    /// Number of the latest sync or flush.
    serial: u64,
    syncs: HashMap<u64, Sync>,
    /// Requests to peers, each with the number of its sync.
    requests: HashMap<RequestId, (u64, NodeId)>,
    /// Syncs that every peer has answered, or failed to answer.
    answered: Vec<Sync>,
    /// Requests of peers.
    incoming: Vec<IncomingSync>,
    /// Flushes, each with the number of shards that have not finished it.
    flushes: HashMap<u64, (usize, FlushWaiter)>,
}

/// A sync of this node with all peers.
struct Sync {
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
    /// True if the messages that this node's shards have sent by earlier routes have to arrive as well.
    after_delivery: bool,
    /// The edition of the routes that contains the changes, once they are here.
    edition: Option<u64>,
}

/// Receiver of the end of a flush: peers have received all frames that the shards had sent on their data lanes.
pub(super) enum FlushWaiter {
    /// The request of a peer.
    Peer(IncomingRequest),
    /// Shards of this node.
    Shards(Vec<(usize, Ticket)>),
}

impl PendingSyncs {
    /// Takes the answer to a request, or the reason why there is none. Returns `false` if the request is not a sync.
    pub(super) fn receive_answer(&mut self, request: RequestId, answer: Result<&[u8], Cause>) -> bool {
        let Some((sync, peer)) = self.requests.remove(&request) else { return false };
        self.note_answer(sync, peer, answer);
        true
    }

    fn note_answer(&mut self, number: u64, peer: NodeId, answer: Result<&[u8], Cause>) {
        let Some(sync) = self.syncs.get_mut(&number) else { return };
        match answer {
            // The first releases answer without a sequence number. They have no exclusive filters, for which it is needed.
            Ok(body) => sync.sequences.push((peer, body.try_into().map_or(0, u64::from_be_bytes))),
            Err(_) => sync.silent.push(peer),
        }
        sync.unanswered -= 1;
        if sync.unanswered == 0 {
            self.answered.extend(self.syncs.remove(&number));
        }
    }

    /// Takes the request of a peer.
    pub(super) fn receive(&mut self, request: IncomingRequest, body: &[u8]) {
        let (sequence, rest) = body.split_first_chunk::<8>().unwrap_or((&[0; 8], &[]));
        // The sender of the oldest request has reached its time limit long ago.
        if self.incoming.len() >= REQUESTS_MAX {
            self.incoming.remove(0);
        }
        let sequence = u64::from_be_bytes(*sequence);
        self.incoming.push(IncomingSync {
            request,
            sequence,
            after_delivery: !rest.is_empty(),
            edition: None,
        });
    }

    /// True if a peer waits for changes that are here and that some shard does not see yet.
    pub(super) fn has_unseen(&self) -> bool {
        self.incoming.iter().any(|incoming| incoming.edition.is_some())
    }

    /// A shard has finished a flush. Returns the waiter if it was the last shard.
    fn note_flushed(&mut self, flush: u64) -> Option<FlushWaiter> {
        let (unfinished, _) = self.flushes.get_mut(&flush)?;
        *unfinished -= 1;
        if *unfinished == 0 { self.flushes.remove(&flush).map(|(_, waiter)| waiter) } else { None }
    }
}

impl Control {
    /// Starts the syncs that shards have asked for in this turn.
    pub(super) fn sync_shards(&mut self) {
        let shards = std::mem::take(&mut self.fx.syncs.shards);
        if !shards.is_empty() {
            self.sync_peers(SyncWaiter::Shards(shards));
        }
        let shards = std::mem::take(&mut self.fx.syncs.shards_after_delivery);
        if !shards.is_empty() {
            self.sync_peers(SyncWaiter::ShardsAfterDelivery(shards));
        }
    }

    /// Starts a sync with every running peer.
    pub(super) fn sync_peers(&mut self, waiter: SyncWaiter) {
        let now = self.fx.clock.cluster_now();
        // Sends the changes, so that the request arrives after them.
        self.node.expire(now, &mut self.fx);
        let own = self.node.identity().id;
        let peers: Vec<NodeId> =
            self.node.members().filter(|(m, running)| *running && m.id != own).map(|(m, _)| m.id).collect();
        let mut query = self.node.own_sequence().to_be_bytes().to_vec();
        if let SyncWaiter::ShardsAfterDelivery(_) = waiter {
            query.push(1);
        }
        let deadline = now.at + LIMIT.as_millis() as u64;
        let sync =
            Sync { waiter, deadline, unanswered: peers.len(), sequences: Vec::new(), silent: Vec::new() };
        if peers.is_empty() {
            return self.fx.syncs.answered.push(sync);
        }
        self.fx.syncs.serial += 1;
        let number = self.fx.syncs.serial;
        self.fx.syncs.syncs.insert(number, sync);
        for peer in peers {
            match self.node.request(peer, REQUEST_SYNC, &query, LIMIT, now) {
                Ok(request) => drop(self.fx.syncs.requests.insert(request, (number, peer))),
                Err(cause) => self.fx.syncs.note_answer(number, peer, Err(cause)),
            }
        }
    }

    /// Ends the syncs that every peer has answered.
    pub(super) fn finish_syncs(&mut self) {
        for Sync { waiter, deadline, sequences, silent, .. } in std::mem::take(&mut self.fx.syncs.answered) {
            match waiter {
                SyncWaiter::Shards(tickets) => self.answer_shards(tickets),
                SyncWaiter::ShardsAfterDelivery(tickets) => self.flush_lanes(FlushWaiter::Shards(tickets)),
                SyncWaiter::Exclusive(round) => {
                    self.fx.exclusive.answered.push(AnsweredRound { round, sequences, silent, deadline });
                }
            }
        }
    }

    /// Answers the peers whose changes every shard sees.
    pub(super) fn answer_peer_syncs(&mut self) {
        let (latest, seen) = (self.fx.interest.latest(), self.fx.interest.seen());
        let node = &self.node;
        let is_visible = |incoming: &mut IncomingSync| {
            if node.held_sequence(incoming.request.from).is_some_and(|held| held >= incoming.sequence) {
                incoming.edition.get_or_insert(latest);
            }
            incoming.edition.is_some_and(|edition| edition <= seen)
        };
        let visible: Vec<_> = self.fx.syncs.incoming.extract_if(.., is_visible).collect();
        for IncomingSync { request, after_delivery, .. } in visible {
            if after_delivery {
                self.flush_lanes(FlushWaiter::Peer(request));
            } else {
                self.answer_peer(request);
            }
        }
    }

    /// Asks the shards to report when peers have received all frames sent so far.
    fn flush_lanes(&mut self, waiter: FlushWaiter) {
        self.fx.syncs.serial += 1;
        let flush = self.fx.syncs.serial;
        self.fx.syncs.flushes.insert(flush, (self.fx.shards.len(), waiter));
        to_all(&self.fx.shards, || ShardMessage::AwaitFlush(flush));
    }

    /// A shard reports the end of a flush.
    pub(super) fn lanes_flushed(&mut self, flush: u64) {
        match self.fx.syncs.note_flushed(flush) {
            Some(FlushWaiter::Peer(request)) => self.answer_peer(request),
            Some(FlushWaiter::Shards(tickets)) => self.answer_shards(tickets),
            None => {}
        }
    }

    fn answer_peer(&mut self, request: IncomingRequest) {
        let own = self.node.own_sequence().to_be_bytes();
        self.node.respond(request, Ok(&own));
    }

    /// Answers shards once every shard sees the changes that have arrived from the peers.
    fn answer_shards(&mut self, tickets: Vec<(usize, Ticket)>) {
        for (shard, ticket) in tickets {
            self.fx.interest.answer_when_seen(shard, ticket);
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
        let sync = Sync { waiter, deadline: 9, unanswered: 3, sequences: Vec::new(), silent: Vec::new() };
        pending.syncs.insert(7, sync);
        pending.requests.extend([(RequestId(1), (7, a)), (RequestId(2), (7, b))]);
        assert!(pending.receive_answer(RequestId(1), Ok(&5u64.to_be_bytes())));
        assert!(pending.receive_answer(RequestId(2), Ok(&[])));
        assert!(!pending.receive_answer(RequestId(3), Ok(&[])), "not a sync");
        assert!(pending.answered.is_empty());
        // The link to the third peer has no capacity for the request.
        pending.note_answer(7, c, Err(Cause::NoCapacity));
        let sync = &pending.answered[0];
        assert_eq!((sync.sequences.as_slice(), sync.silent.as_slice()), (&[(a, 5), (b, 0)][..], &[c][..]));
        assert!(pending.syncs.is_empty() && pending.requests.is_empty());
    }

    #[test]
    fn the_number_of_waiting_requests_is_limited() {
        let mut pending = PendingSyncs::default();
        let from = NodeId([1; 16]);
        for number in 0..REQUESTS_MAX as u64 + 5 {
            pending.receive(IncomingRequest { from, number }, &number.to_be_bytes());
        }
        assert_eq!((pending.incoming.len(), pending.incoming[0].sequence), (REQUESTS_MAX, 5));
    }
}
