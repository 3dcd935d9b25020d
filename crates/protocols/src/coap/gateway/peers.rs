//! Message ids, and tables that find the client of a datagram without a client id. One socket may have many clients.

use std::hash::BuildHasher;

use crate::coap::message::{Header, Kind, Message, Token};
use crate::datagram::Peer;
use crate::seed::{Map, Seed};
use crate::session::SessionId;

const SLOTS: usize = 1 << 14;

/// Per-peer tables. Only `awaited` grows; the others are fixed hash arrays, so the client must verify their entries.
pub struct Peers {
    seed: Seed,
    /// Counters of message ids, by a hash of the peer. Peers that share a counter merely skip some ids.
    counters: Vec<u16>,
    /// The session that waits for the ACK or RST of each confirmable message in flight.
    awaited: Map<(Peer, u16), SessionId>,
    /// Recent non-confirmable notifications, kept so that a Reset can be matched to its observation.
    unconfirmed: Vec<Option<UnconfirmedNotification>>,
    /// By a hash of the peer: the client that most recently began a block-wise download to that peer.
    block_senders: Vec<SessionId>,
}

/// A notification that was sent as NON.
#[derive(Clone, Copy)]
pub struct UnconfirmedNotification {
    pub session: SessionId,
    pub subscription_id: u32,
    pub id: u16,
    pub token: Token,
}

impl Peers {
    pub fn new(seed: Seed) -> Peers {
        Peers {
            seed,
            counters: vec![0; SLOTS],
            awaited: Map::with_hasher(seed),
            unconfirmed: vec![None; SLOTS],
            block_senders: vec![SessionId(0); SLOTS],
        }
    }

    /// Returns the next message id for a peer. The ids start at a secret number, and continue across the peer's sessions.
    pub fn next_id(&mut self, peer: &Peer) -> u16 {
        let hash = self.hash(peer);
        let counter = &mut self.counters[hash as usize % SLOTS];
        *counter = counter.wrapping_add(1);
        counter.wrapping_add((hash >> 48) as u16)
    }

    /// Encodes a response. A non-confirmable response takes its message id from the same sequence as notifications.
    pub fn encode_response(&mut self, to: &Peer, mut response: Message) -> Vec<u8> {
        if let Header { kind: Kind::NonConfirmable, id, .. } = &mut response.header {
            *id = self.next_id(to);
        }
        response.encode()
    }

    pub fn register_reply_waiter(&mut self, from: &Peer, id: u16, session: SessionId) {
        self.awaited.insert((*from, id), session);
    }

    /// Ends the wait for an ACK or RST, and returns the client that waited.
    pub fn take_reply_waiter(&mut self, from: &Peer, id: u16) -> Option<SessionId> {
        if self.awaited.capacity() > 1024 + 8 * self.awaited.len() {
            self.awaited.shrink_to_fit();
        }
        self.awaited.remove(&(*from, id))
    }

    pub fn record_unconfirmed(&mut self, sent: UnconfirmedNotification) {
        self.unconfirmed[usize::from(sent.id) % SLOTS] = Some(sent);
    }

    pub fn find_unconfirmed(&self, id: u16) -> Option<UnconfirmedNotification> {
        self.unconfirmed[usize::from(id) % SLOTS].filter(|sent| sent.id == id)
    }

    pub fn last_block_sender_mut(&mut self, peer: &Peer) -> &mut SessionId {
        let slot = self.hash(peer) as usize % SLOTS;
        &mut self.block_senders[slot]
    }

    #[cfg(test)]
    pub fn awaits_replies(&self) -> bool {
        !self.awaited.is_empty()
    }

    fn hash(&self, peer: &Peer) -> u64 {
        self.seed.hash_one((peer.ip, peer.port))
    }
}
