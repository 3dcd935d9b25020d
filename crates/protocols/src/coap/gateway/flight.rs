//! A confirmable message (CON) that was sent to an observer and has no answer yet.
//!
//! Silence does not prove that the observer is gone: NAT may have changed its port, and libcoap 4.3.1 does not acknowledge a duplicate.
//! So late retransmissions also go to the client's latest port, and a ping follows each of them.

use mqtt::Now;

use super::turn::ClientEnvironment;
use crate::allowance::HEADER_BYTES;
use crate::coap::message::{self, Header, Kind};
use crate::coap::retransmission::{Retransmission, RetransmitAction};
use crate::datagram::Peer;

/// From this transmission number on, a confirmable message is also sent to the port of the client's latest request.
const SEARCH_COPY: u8 = 3;
/// From this transmission number on, a ping follows each retransmission; earlier if the peer ignores duplicates.
pub const PING_COPY: u8 = 4;
/// A peer that answers this many pings, but none of the retransmissions before them, is taken to ignore duplicates.
const PONGS_MAX: u8 = 5;
/// The pause after an answered ping: libcoap answers only four pings a second.
const PING_PAUSE_MS: u64 = 300;

/// The retransmission state of one confirmable message.
pub struct InflightConfirmable {
    peer: Peer,
    retransmission: Retransmission,
    copies: u8,
    /// Another port of the client to which the message was also retransmitted.
    alternate: Option<Peer>,
    ping_id: Option<u16>,
    pongs: u8,
    /// The time of an extra retransmission, which follows an answered ping.
    retry_at: Option<Now>,
}

/// The meaning of a reply.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum ReplyOutcome {
    Open,
    Acknowledged,
    Reset,
    /// The peer answers pings, but ignores the retransmissions of this confirmable message.
    Ignored,
}

impl InflightConfirmable {
    /// Starts to track a confirmable message that the caller has just sent for the first time.
    pub fn new(peer: Peer, datagram: Vec<u8>, turn: &mut ClientEnvironment<'_>) -> InflightConfirmable {
        let retransmission = Retransmission::new(datagram, turn.now, &mut turn.shared.random);
        turn.shared.peers.register_reply_waiter(&peer, retransmission.id(), turn.session);
        InflightConfirmable {
            peer,
            retransmission,
            copies: 1,
            alternate: None,
            ping_id: None,
            pongs: 0,
            retry_at: None,
        }
    }

    /// Returns whether an ACK or Reset answers this message. A Reset from another port is not accepted, because another
    /// program may be using that port.
    pub fn matches_reply(&self, from: &Peer, reply: Header) -> bool {
        let is_for_copy = self.retransmission.id() == reply.id;
        if self.peer == *from {
            is_for_copy || self.ping_id == Some(reply.id)
        } else {
            is_for_copy && self.alternate == Some(*from) && reply.kind != Kind::Reset
        }
    }

    /// Handles an ACK or RST for this message or for its ping.
    pub fn handle_reply(&mut self, reply: Header, turn: &mut ClientEnvironment<'_>) -> ReplyOutcome {
        if self.ping_id.take_if(|id| *id == reply.id).is_none() {
            return if reply.kind == Kind::Reset { ReplyOutcome::Reset } else { ReplyOutcome::Acknowledged };
        }
        self.pongs += 1;
        self.retry_at = Some(turn.now.plus(PING_PAUSE_MS));
        self.retransmission =
            Retransmission::new(self.retransmission.datagram().into(), turn.now, &mut turn.shared.random);
        if self.pongs < PONGS_MAX { ReplyOutcome::Open } else { ReplyOutcome::Ignored }
    }

    /// Retransmits the message if that is due, and returns the step taken. `latest` is the peer of the client's latest
    /// request.
    pub fn retransmit(&mut self, latest: &Peer, ping_copy: u8, turn: &mut ClientEnvironment<'_>) -> RetransmitAction {
        let step = self
            .retry_at
            .take_if(|at| *at <= turn.now)
            .map_or_else(|| self.retransmission.poll(turn.now), |_| RetransmitAction::Send);
        if step != RetransmitAction::Send {
            return step;
        }
        self.copies += 1;
        let (id, datagram) = (self.retransmission.id(), self.retransmission.datagram());
        turn.fx.send(&self.peer, datagram);
        if self.copies >= SEARCH_COPY
            && self.peer != *latest
            && self.peer.may_move_to(latest)
            && (latest.association.is_some()
                || turn.shared.allowance.try_spend(latest.ip, HEADER_BYTES + datagram.len(), turn.now))
        {
            if let Some(earlier) = self.alternate.replace(*latest) {
                turn.shared.peers.take_reply_waiter(&earlier, id);
            }
            turn.shared.peers.register_reply_waiter(latest, id, turn.session);
            turn.fx.send(latest, datagram);
        }
        if self.copies >= ping_copy && datagram != message::ping(id) {
            let ping_id = *self.ping_id.get_or_insert_with(|| turn.shared.peers.next_id(&self.peer));
            turn.shared.peers.register_reply_waiter(&self.peer, ping_id, turn.session);
            turn.fx.send(&self.peer, &message::ping(ping_id));
        }
        step
    }

    pub fn retransmit_at(&self) -> Now {
        self.retry_at.unwrap_or(self.retransmission.due_at())
    }

    /// Stops waiting for replies.
    pub fn stop_awaiting_replies(&self, turn: &mut ClientEnvironment<'_>) {
        for peer in self.alternate.iter().chain([&self.peer]) {
            turn.shared.peers.take_reply_waiter(peer, self.retransmission.id());
        }
        if let Some(id) = self.ping_id {
            turn.shared.peers.take_reply_waiter(&self.peer, id);
        }
    }
}
