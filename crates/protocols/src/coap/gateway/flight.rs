//! A CON to an observer that has no answer yet.
//!
//! Silence does not prove that the observer is gone: NAT may have changed its port, and libcoap 4.3.1 does not acknowledge a duplicate.
//! So late copies also go to the client's latest port, and a ping follows each.

use mqtt::Now;

use super::turn::Turn;
use crate::allowance::HEADER_BYTES;
use crate::coap::message::{self, Header, Kind};
use crate::coap::retransmission::{Retransmission, Step};
use crate::datagram::Peer;

/// The first copy that also goes to another port.
const SEARCH_COPY: u8 = 3;
/// The first copy that a ping follows, unless the peer is known to ignore duplicates.
pub const PING_COPY: u8 = 4;
/// A peer that answers this many pings, but none of the copies before them, ignores duplicates.
const PONGS_MAX: u8 = 5;
/// libcoap answers four pings a second.
const PING_PAUSE_MS: u64 = 300;

/// The copies of one CON.
pub struct Flight {
    peer: Peer,
    retransmission: Retransmission,
    copies: u8,
    /// Another port that has got a copy.
    alternate: Option<Peer>,
    ping_id: Option<u16>,
    pongs: u8,
    /// The time of an extra copy, after an answered ping.
    retry_at: Option<Now>,
}

/// The meaning of a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Outcome {
    Open,
    Acknowledged,
    Reset,
    /// The peer is alive, and will not answer this CON.
    Ignored,
}

impl Flight {
    /// The caller has sent the first copy.
    pub fn new(peer: Peer, datagram: Vec<u8>, turn: &mut Turn<'_>) -> Flight {
        let retransmission = Retransmission::new(datagram, turn.now, &mut turn.shared.random);
        turn.shared.peers.await_reply(&peer, retransmission.id(), turn.session);
        Flight { peer, retransmission, copies: 1, alternate: None, ping_id: None, pongs: 0, retry_at: None }
    }

    /// Returns whether a reply belongs to this flight. An RST from another port only says that another program is there.
    pub fn awaits(&self, from: &Peer, reply: Header) -> bool {
        let is_for_copy = self.retransmission.id() == reply.id;
        if self.peer == *from {
            is_for_copy || self.ping_id == Some(reply.id)
        } else {
            is_for_copy && self.alternate == Some(*from) && reply.kind != Kind::Reset
        }
    }

    /// Handles a reply that belongs to this flight.
    pub fn settle(&mut self, reply: Header, turn: &mut Turn<'_>) -> Outcome {
        if self.ping_id.take_if(|id| *id == reply.id).is_none() {
            return if reply.kind == Kind::Reset { Outcome::Reset } else { Outcome::Acknowledged };
        }
        self.pongs += 1;
        self.retry_at = Some(turn.now.plus(PING_PAUSE_MS));
        self.retransmission =
            Retransmission::new(self.retransmission.datagram().into(), turn.now, &mut turn.shared.random);
        if self.pongs < PONGS_MAX { Outcome::Open } else { Outcome::Ignored }
    }

    /// Sends a copy if one is due, and returns the step that it has taken. `latest` is the peer of the client's latest request.
    pub fn retransmit(&mut self, latest: &Peer, ping_copy: u8, turn: &mut Turn<'_>) -> Step {
        let step = self
            .retry_at
            .take_if(|at| *at <= turn.now)
            .map_or_else(|| self.retransmission.poll(turn.now), |_| Step::Send);
        if step != Step::Send {
            return step;
        }
        self.copies += 1;
        let (id, datagram) = (self.retransmission.id(), self.retransmission.datagram());
        turn.fx.send(&self.peer, datagram);
        if self.copies >= SEARCH_COPY
            && self.peer != *latest
            && self.peer.may_move_to(latest)
            && (latest.association.is_some()
                || turn.shared.allowance.spend(latest.ip, HEADER_BYTES + datagram.len(), turn.now))
        {
            if let Some(earlier) = self.alternate.replace(*latest) {
                turn.shared.peers.take_awaited(&earlier, id);
            }
            turn.shared.peers.await_reply(latest, id, turn.session);
            turn.fx.send(latest, datagram);
        }
        if self.copies >= ping_copy && datagram != message::ping(id) {
            let ping_id = *self.ping_id.get_or_insert_with(|| turn.shared.peers.next_id(&self.peer));
            turn.shared.peers.await_reply(&self.peer, ping_id, turn.session);
            turn.fx.send(&self.peer, &message::ping(ping_id));
        }
        step
    }

    pub fn due(&self) -> Now {
        self.retry_at.unwrap_or(self.retransmission.due())
    }

    /// Stops waiting for replies.
    pub fn end(&self, turn: &mut Turn<'_>) {
        for peer in self.alternate.iter().chain([&self.peer]) {
            turn.shared.peers.take_awaited(peer, self.retransmission.id());
        }
        if let Some(id) = self.ping_id {
            turn.shared.peers.take_awaited(&self.peer, id);
        }
    }
}
