//! The CoAP gateway. It finds the client of each datagram, logs new clients in, and answers unverified peers and duplicates.

mod budget;
mod client;
mod downloads;
mod exchange;
mod flight;
mod observation;
mod observations;
mod peers;
mod resources;
mod responder;
mod turn;
mod uploads;
mod values;

use std::hash::Hash;

use hashbrown::HashTable;
use mqtt::{Epoch, Now};
use siphasher::sip128::{Hasher128, SipHasher13};
use slab::Slab;

use crate::coap::code;
use crate::coap::message::{self, CoapOption, Header, Kind, Message, Refusal};
use crate::datagram::{Effects, Machine, Peer};
use crate::seed::Seed;
use crate::session::{EndReason, Event, Login, SessionId};
use crate::timers::Timers;
use client::{Client, Identity, Input};
use exchange::{Exchange, LINK_FORMAT, Resource};
use turn::{ClientEnvironment, GatewayTables};
pub use values::ValuesSnapshot;

const TIMERS_PER_CALL: usize = 1024;

/// The state machine of the plugin `emqx_coap`.
pub struct Gateway {
    clients: Slab<Client>,
    /// The clients by identity. A different password makes a new client, which replaces the old one only if its login
    /// succeeds.
    index: HashTable<SessionId>,
    timers: Timers,
    shared: GatewayTables,
}

impl Gateway {
    /// A gateway without clients.
    pub fn new(seed: Seed) -> Gateway {
        Gateway {
            clients: Slab::new(),
            index: HashTable::new(),
            timers: Timers::default(),
            shared: GatewayTables::new(seed),
        }
    }

    /// Takes the values of `/ps` that an earlier gateway has saved. Returns false if some cannot be read.
    pub fn load_values(&mut self, saved: &[u8], now: Now, epoch: Epoch) -> bool {
        self.shared.values.load(saved, now, epoch).is_some()
    }

    /// Returns the values of `/ps`, if they have changed since the snapshot with this version. The loaded ones have version 0.
    pub fn values_after(&self, version: u64) -> Option<ValuesSnapshot> {
        self.shared.values.snapshot_after(version)
    }

    /// Passes a request to its client, or returns an immediate response or an error response code.
    fn handle_request(
        &mut self,
        from: &Peer,
        message: Message,
        datagram: &[u8],
        now: Now,
        fx: &mut dyn Effects,
    ) -> Result<Option<Message>, u8> {
        if message.option_values(CoapOption::UriPath).eq([&b".well-known"[..], b"core"]) {
            return discovery_response(&message).map(Some);
        }
        // Simple firmware sends equal bytes from each new socket or DTLS association: no duplicates (§4.5, §9.1.1).
        let endpoint = Peer { credential: from.association.map(Into::into), ..*from };
        let key = self.shared.duplicates.key(&endpoint, datagram).bound_to_port();
        let mut exchange =
            Exchange::new(*from, key, Resource::from_message(&message)?, &message, datagram.len(), self.shared.seed);
        let Some(login) = exchange::parse_login(&message) else {
            // As in EMQ X 4.4, a peer that got the first block may ask for later blocks without the login query.
            let session = *self.shared.peers.last_block_sender_mut(from);
            let client =
                self.clients.get(session.0 as usize).filter(|client| client.has_download(from, &exchange.resource));
            client.filter(|_| exchange.wants_later_block()).ok_or(code::BAD_REQUEST)?;
            self.run_client(session, Input::Request(exchange), now, fx);
            return Ok(None);
        };
        let identity = self.identity(from, &login);
        let is_sender = |client: &Client| {
            client.identity == identity && (login.password.is_some() || client.allows_without_password(from))
        };
        let known = self.index.find(identity.0, |session| is_sender(&self.clients[session.0 as usize])).copied();
        exchange.key = exchange
            .key
            .with_message_count(known.map_or(0, |session| self.clients[session.0 as usize].request_count()));
        if message.header.code == code::GET {
            // An observation ends with its session, so a duplicate of its registration starts a new observation.
            if known.is_none() {
                self.shared.duplicates.forget(exchange.key);
            }
        } else if let Some(code) = self.shared.duplicates.find(exchange.key, now) {
            exchange.payload = message.into_payload();
            return Ok((exchange.header.kind == Kind::Confirmable).then(|| exchange.response(code, fx.zone())));
        }
        let session = known.map_or_else(|| self.log_in(from, identity, &login, now, fx), Ok)?;
        exchange.payload = message.into_payload();
        self.run_client(session, Input::Request(exchange), now, fx);
        Ok(None)
    }

    fn identity(&self, from: &Peer, login: &Login<'_>) -> Identity {
        let mut hasher = SipHasher13::new_with_key(&self.shared.seed.0);
        (login.client_id, login.username, login.password, from.association.map(|_| from.credential)).hash(&mut hasher);
        hasher.finish128().as_u64()
    }

    fn log_in(
        &mut self,
        from: &Peer,
        identity: Identity,
        login: &Login<'_>,
        now: Now,
        fx: &mut dyn Effects,
    ) -> Result<SessionId, u8> {
        let session = SessionId(self.clients.vacant_key() as u32);
        fx.open(session, from, login).map_err(resources::login_refusal_code)?;
        self.clients.insert(Client::new(identity, *from, now));
        self.index.insert_unique(identity.0, session, |session| self.clients[session.0 as usize].identity.0);
        Ok(session)
    }

    fn handle_reply(&mut self, from: &Peer, reply: Header, now: Now, fx: &mut dyn Effects) {
        if let Some(session) = self.shared.peers.take_reply_waiter(from, reply.id) {
            self.run_client(session, Input::Reply(from, reply), now, fx);
        } else if let Some(sent) = self.shared.peers.find_unconfirmed(reply.id).filter(|_| reply.kind == Kind::Reset) {
            self.run_client(sent.session, Input::Reset(from, sent), now, fx);
        }
    }

    fn run_client(&mut self, session: SessionId, input: Input<'_>, now: Now, fx: &mut dyn Effects) {
        let Some(client) = self.clients.get_mut(session.0 as usize) else { return };
        let wake_at = client.run(input, &mut ClientEnvironment { session, now, shared: &mut self.shared, fx });
        if client.ends_at().is_some_and(|at| at <= now) {
            self.remove(session);
            fx.close(session, EndReason::TimedOut);
        } else if let Some(at) = wake_at {
            self.timers.schedule_at_latest(session.0, at);
        }
    }

    fn remove(&mut self, session: SessionId) -> Option<Client> {
        let client = self.clients.try_remove(session.0 as usize)?;
        if let Ok(entry) = self.index.find_entry(client.identity.0, |other| *other == session) {
            entry.remove();
        }
        self.timers.cancel(session.0);
        Some(client)
    }
}

impl Machine for Gateway {
    fn receive(&mut self, from: &Peer, datagram: &[u8], now: Now, fx: &mut dyn Effects) {
        let message = match Message::parse_leniently(datagram) {
            Ok(message) => message,
            Err(Refusal(Some(answer))) => return fx.answer_unverified(&answer),
            Err(Refusal(None)) => return,
        };
        let header = message.header;
        match header.kind {
            Kind::Acknowledgement | Kind::Reset => self.handle_reply(from, header, now, fx),
            _ if code::is_request(header.code) => {
                if let Some(response) = self
                    .handle_request(from, message, datagram, now, fx)
                    .unwrap_or_else(|code| Some(header.response(code)))
                {
                    fx.answer_unverified(&self.shared.peers.encode_response(from, response));
                }
            }
            // The gateway sends no requests, so it expects no response.
            Kind::Confirmable => fx.answer_unverified(&message::reset(header.id)),
            Kind::NonConfirmable => {}
        }
    }

    fn handle(&mut self, session: SessionId, event: Event<'_>, now: Now, fx: &mut dyn Effects) {
        let Event::Ended(reason) = event else {
            return self.run_client(session, Input::Broker(event), now, fx);
        };
        if let Some(client) = self.remove(session) {
            client.end(reason, &mut ClientEnvironment { session, now, shared: &mut self.shared, fx });
        }
    }

    fn expire(&mut self, now: Now, fx: &mut dyn Effects) {
        self.shared.duplicates.expire(now);
        for _ in 0..TIMERS_PER_CALL {
            let Some(number) = self.timers.pop(now) else { return };
            self.run_client(SessionId(number), Input::Timer, now, fx);
        }
    }

    fn wake_at(&self) -> Option<Now> {
        self.timers.wake_at().into_iter().chain(self.shared.duplicates.wake_at()).min()
    }
}

/// The response to `/.well-known/core`. It needs no login, so it is one byte shorter than the shortest request, which rules
/// out amplification attacks.
fn discovery_response(request: &Message) -> Result<Message, u8> {
    if request.header.code != code::GET {
        return Err(code::METHOD_NOT_ALLOWED);
    }
    if request.option_number(CoapOption::Accept).is_some_and(|format| format != u32::from(LINK_FORMAT)) {
        return Err(code::NOT_ACCEPTABLE);
    }
    Ok(request
        .header
        .response(code::CONTENT)
        .with_number(CoapOption::ContentFormat, u32::from(LINK_FORMAT))
        .with_payload(b"</mqtt>,</ps>"))
}

#[cfg(test)]
mod tests;
