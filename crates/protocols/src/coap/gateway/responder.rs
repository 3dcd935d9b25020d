//! Sends the responses to a client. To prevent amplification, a long response may wait until the peer has answered a ping.

use mqtt::Now;

use super::exchange::Exchange;
use super::observations::Observations;
use super::turn::ClientEnvironment;
use crate::coap::code;
use crate::coap::message::{self, Message};
use crate::datagram::Peer;

/// The time for which the gateway waits for the answer to a ping, and trusts an address that has answered.
const PROOF_MS: u64 = 20_000;

/// Sends responses to a client, and holds the latest ping that verifies the client's address.
#[derive(Default)]
pub struct Responder(Option<Box<AddressCheck>>);

struct AddressCheck {
    peer: Peer,
    id: u16,
    expires_at: Now,
    /// The response that waits until the peer answers the ping; `None` after that answer.
    withheld: Option<Vec<u8>>,
}

impl Responder {
    /// Sends the response that ends an exchange. An unanswered ping is not retransmitted: the client repeats its request.
    pub fn respond(
        &mut self,
        exchange: &Exchange,
        response: Message,
        observations: &Observations,
        turn: &mut ClientEnvironment<'_>,
    ) {
        let Exchange { peer, key, header, .. } = *exchange;
        if header.code != code::GET || (exchange.observe.is_some() && code::is_success(response.header.code)) {
            turn.shared.duplicates.remember(key, response.header.code, turn.now);
        }
        let datagram = turn.shared.peers.encode_response(&peer, response);
        let excess = datagram.len().saturating_sub(exchange.datagram_bytes);
        if excess == 0
            || peer.association.is_some()
            || observations.is_peer_verified(&peer)
            || self.0.as_ref().is_some_and(|ping| ping.peer == peer && ping.withheld.is_none())
            || turn.shared.allowance.try_spend(peer.ip, excess, turn.now)
        {
            return turn.fx.send(&peer, &datagram);
        }
        self.clear(turn);
        let id = turn.shared.peers.next_id(&peer);
        turn.shared.peers.register_reply_waiter(&peer, id, turn.session);
        turn.fx.send(&peer, &message::ping(id));
        self.0 =
            Some(Box::new(AddressCheck { peer, id, expires_at: turn.now.plus(PROOF_MS), withheld: Some(datagram) }));
    }

    /// Handles an ACK or RST. If it answers the ping, sends the withheld response.
    pub fn handle_reply(&mut self, from: &Peer, id: u16, turn: &mut ClientEnvironment<'_>) {
        if let Some(datagram) =
            self.0.as_mut().filter(|ping| ping.peer == *from && ping.id == id).and_then(|ping| ping.withheld.take())
        {
            turn.fx.send(from, &datagram);
        }
    }

    pub fn clear(&mut self, turn: &mut ClientEnvironment<'_>) {
        if let Some(ping) = self.0.take() {
            turn.shared.peers.take_reply_waiter(&ping.peer, ping.id);
        }
    }

    /// The time for [`Responder::clear`].
    pub fn wake_at(&self) -> Option<Now> {
        self.0.as_ref().map(|ping| ping.expires_at)
    }
}
