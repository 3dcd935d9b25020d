//! One client: its requests in their order, from the login to the end of its session.
//!
//! A response is always piggybacked. An empty ACK would stop the device's retransmission before the broker has its message.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use mqtt::packet::AckKind;
use mqtt::{Now, Reason};

use super::budget::Lease;
use super::downloads::Downloads;
use super::exchange::{Exchange, Resource, Root};
use super::observation::Observation;
use super::observations::Observations;
use super::peers::Unconfirmed;
use super::resources::{Progress, Resources, Sequel, login_refusal, refusal};
use super::responder::Responder;
use super::turn::Turn;
use super::uploads::Uploads;
use super::values::Owner;
use crate::coap::code;
use crate::coap::message::{Header, Kind};
use crate::datagram::Peer;
use crate::session::{Event, Request};

/// A client without observations ends this long after its last request.
const IDLE_MS: u64 = 20_000;
const EXCHANGES_MAX: usize = 1024;

/// A keyed hash of client id, user name, password and the DTLS credential.
pub type Identity = (u64, u64);

/// The state that an idle client needs.
pub struct Client {
    pub identity: Identity,
    /// A keyed hash of its mount point, from the login on; 0 without one.
    scope: u64,
    /// The peer of the latest request.
    peer: Peer,
    is_connected: bool,
    used_at: Now,
    requests: u32,
    packet_id: u16,
    observations: Observations,
    /// During an input, [`Client::run`] lends this to the other methods.
    work: Option<Box<Work>>,
}

/// The state of a busy client.
#[derive(Default)]
struct Work {
    waiting: VecDeque<(Exchange, Lease)>,
    /// Publishes under `/mqtt`, or one exchange of another kind.
    asked: VecDeque<Asked>,
    exchange_bytes: usize,
    uploads: Uploads,
    downloads: Downloads,
    responder: Responder,
    ended: Vec<Observation>,
}

struct Asked {
    exchange: Exchange,
    lease: Lease,
    packet_id: u16,
    sequel: Sequel,
}

/// A reason for a client to act.
pub enum Input<'a> {
    Request(Exchange),
    /// The ACK or RST of a CON.
    Reply(&'a Peer, Header),
    /// The RST of a NON.
    Reset(&'a Peer, Unconfirmed),
    Broker(Event<'a>),
    Timer,
}

impl Client {
    pub fn new(identity: Identity, peer: Peer, now: Now) -> Client {
        let observations = Observations::default();
        Client {
            identity,
            scope: 0,
            peer,
            is_connected: false,
            used_at: now,
            requests: 0,
            packet_id: 0,
            observations,
            work: None,
        }
    }

    /// Handles an input, and returns the time for the next [`Input::Timer`].
    pub fn run(&mut self, input: Input<'_>, turn: &mut Turn<'_>) -> Option<Now> {
        let mut work = self.work.take().unwrap_or_default();
        match input {
            Input::Request(exchange) => self.accept(exchange, &mut work, turn),
            Input::Reply(from, reply) => {
                work.responder.settle(from, reply.id, turn);
                work.ended.extend(self.observations.settle(from, reply, &mut work.downloads, turn));
            }
            Input::Reset(from, sent) => {
                work.ended.extend(self.observations.reset(from, sent, &mut work.downloads, turn))
            }
            Input::Broker(event) => self.handle(event, &mut work, turn),
            Input::Timer => self.expire(&mut work, turn),
        }
        if self.is_connected {
            self.advance(&mut work, turn);
        }
        let transfers_at = [work.uploads.wake_at(), work.downloads.wake_at(), work.responder.wake_at()]
            .into_iter()
            .flatten()
            .min();
        let observations_at = self.observations.wake_at(&work.downloads, turn.now);
        let is_busy = transfers_at.is_some()
            || !work.waiting.is_empty()
            || !work.asked.is_empty()
            || !work.ended.is_empty();
        self.work = is_busy.then_some(work);
        [transfers_at, observations_at, self.ends_at()].into_iter().flatten().min()
    }

    /// The time at which the session ends, unless something keeps it open.
    pub fn ends_at(&self) -> Option<Now> {
        (self.is_connected && self.work.is_none() && self.observations.is_empty())
            .then(|| self.used_at.plus(IDLE_MS))
    }

    /// Returns whether a request without a password may use this session. A back end may have chosen the mount point by the address.
    pub fn is_open_to(&self, peer: &Peer) -> bool {
        (self.is_connected && self.scope == 0) || self.peer.may_move_to(peer)
    }

    pub fn requests(&self) -> u32 {
        self.requests
    }

    pub fn has_download(&self, peer: &Peer, resource: &Resource) -> bool {
        self.work.as_ref().is_some_and(|work| work.downloads.has(peer, resource))
    }

    /// Refuses the open requests after the broker has ended the session.
    pub fn end(self, reason: Reason, turn: &mut Turn<'_>) {
        let mut work = self.work.unwrap_or_default();
        let code = if self.is_connected { refusal(reason) } else { login_refusal(reason) };
        for Asked { exchange, .. } in &work.asked {
            // The message may have been published, so its duplicate must not be.
            work.responder.respond(exchange, exchange.header.response(code), &self.observations, turn);
        }
        for (exchange, _) in &work.waiting {
            refuse(exchange, if self.is_connected { code::UNAVAILABLE } else { code }, turn);
        }
        work.responder.clear(turn);
        self.observations.end(reason, &mut work.downloads, turn);
    }

    fn accept(&mut self, exchange: Exchange, work: &mut Work, turn: &mut Turn<'_>) {
        self.used_at = turn.now;
        let waiting = work.waiting.iter().map(|(exchange, _)| exchange);
        if waiting.chain(work.asked.iter().map(|asked| &asked.exchange)).any(|open| open.key == exchange.key)
        {
            return;
        }
        let shared = &*turn.shared;
        let budget = if self.is_connected {
            &shared.incoming
        } else {
            &shared.strangers[shared.seed.hash_one(exchange.peer.ip) as usize % shared.strangers.len()]
        };
        match budget.lend(size_of::<Asked>() + exchange.datagram_bytes, work.exchange_bytes) {
            Some(lease) if work.waiting.len() + work.asked.len() < EXCHANGES_MAX => {
                self.requests = self.requests.wrapping_add(1);
                work.exchange_bytes += lease.bytes();
                push(&mut work.waiting, (exchange, lease));
            }
            // The device repeats a CON, which makes this back-pressure.
            _ if exchange.header.kind == Kind::Confirmable => {}
            _ => refuse(&exchange, code::UNAVAILABLE, turn),
        }
    }

    fn handle(&mut self, event: Event<'_>, work: &mut Work, turn: &mut Turn<'_>) {
        match event {
            Event::Connected { mountpoint, .. } => {
                self.is_connected = true;
                self.scope =
                    if mountpoint.is_empty() { 0 } else { turn.shared.seed.hash_one(mountpoint) | 1 };
            }
            Event::Message(message) => {
                let owner = self.owner();
                self.observations.deliver(&message, owner, turn);
                work.ended.extend(self.observations.end_outdated(
                    message.topic,
                    owner,
                    &mut work.downloads,
                    turn,
                ));
            }
            Event::Ack { kind: AckKind::Puback, packet_id, reason } => {
                self.resume(packet_id, reason, work, turn)
            }
            Event::Ack { kind: AckKind::Pubrel, packet_id, .. } => {
                turn.ask(Request::Ack { kind: AckKind::Pubcomp, packet_id })
            }
            Event::Subscribed { packet_id, outcome } => {
                self.resume(packet_id, outcome.err().unwrap_or(Reason::Success), work, turn)
            }
            _ => {}
        }
    }

    fn expire(&mut self, work: &mut Work, turn: &mut Turn<'_>) {
        while let Some(gone) = self.observations.retransmit(&self.peer, &mut work.downloads, turn) {
            work.ended.push(gone);
        }
        work.uploads.expire(turn.now);
        work.downloads.expire(turn);
        if work.responder.wake_at().is_some_and(|at| at <= turn.now) {
            work.responder.clear(turn);
        }
    }

    /// Begins the requests whose turn has come, and sends notifications.
    fn advance(&mut self, work: &mut Work, turn: &mut Turn<'_>) {
        while (!work.ended.is_empty() || work.may_begin()) && turn.fx.has_capacity(turn.session) {
            if let Some(ended) = work.ended.pop() {
                turn.ask(Request::Unsubscribe {
                    packet_id: self.next_packet_id(),
                    filter: &ended.resource.topic,
                });
            } else if let Some((mut exchange, lease)) = work.waiting.pop_front() {
                if self.peer != exchange.peer {
                    self.peer = exchange.peer;
                    turn.fx.follow(turn.session, &self.peer);
                }
                let progress = self.resources(work).begin(&mut exchange, turn).unwrap_or_else(Progress::Code);
                self.proceed(exchange, lease, progress, work, turn);
            }
        }
        // No notification may overtake the response to its registration.
        if !matches!(work.asked.front(), Some(Asked { sequel: Sequel::Observe, .. })) {
            self.observations.send(&mut work.downloads, turn);
        }
    }

    fn resume(&mut self, packet_id: u16, verdict: Reason, work: &mut Work, turn: &mut Turn<'_>) {
        let index = work.asked.iter().position(|asked| asked.packet_id == packet_id);
        if let Some(Asked { exchange, lease, sequel, .. }) = index.and_then(|index| work.asked.remove(index))
        {
            let progress = self.resources(work).resume(&exchange, sequel, verdict, turn);
            self.proceed(exchange, lease, progress, work, turn);
        }
    }

    fn proceed(
        &self,
        exchange: Exchange,
        lease: Lease,
        progress: Progress,
        work: &mut Work,
        turn: &mut Turn<'_>,
    ) {
        let response = match progress {
            Progress::Asked(sequel) => {
                return push(&mut work.asked, Asked { exchange, lease, packet_id: self.packet_id, sequel });
            }
            Progress::Code(code) => exchange.response(code, turn.fx.zone()),
            Progress::Response(response) => response,
        };
        work.exchange_bytes -= lease.bytes();
        work.responder.respond(&exchange, response, &self.observations, turn);
    }

    fn resources<'a>(&'a mut self, work: &'a mut Work) -> Resources<'a> {
        let Work { uploads, downloads, ended, asked, .. } = work;
        // Refused requests use up ids too, so the count can come round to a publish that still waits.
        let mut packet_id = self.next_packet_id();
        while asked.iter().any(|asked| asked.packet_id == packet_id) {
            packet_id = self.next_packet_id();
        }
        Resources {
            owner: self.owner(),
            packet_id,
            observations: &mut self.observations,
            uploads,
            downloads,
            ended,
        }
    }

    fn next_packet_id(&mut self) -> u16 {
        self.packet_id = self.packet_id % u16::MAX + 1;
        self.packet_id
    }

    fn owner(&self) -> Owner {
        Owner { id: self.identity.0, scope: self.scope }
    }
}

impl Work {
    fn may_begin(&self) -> bool {
        let is_publish =
            |exchange: &Exchange| exchange.header.code == code::PUT && exchange.resource.root == Root::Mqtt;
        self.waiting.front().is_some_and(|(next, _)| {
            self.asked.back().is_none_or(|last| is_publish(&last.exchange) && is_publish(next))
        })
    }
}

/// Most clients have one request at a time, and a queue would start with space for four.
fn push<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.is_empty() {
        queue.reserve_exact(1);
    }
    queue.push_back(item);
}

/// Answers a request that has had no effect, so that its duplicate may try again.
fn refuse(exchange: &Exchange, code: u8, turn: &mut Turn<'_>) {
    turn.fx.send(&exchange.peer, &turn.shared.peers.encode(&exchange.peer, exchange.header.response(code)));
}
