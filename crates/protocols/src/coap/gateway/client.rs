//! One client: its requests in their order, from the login to the end of its session.
//!
//! A response is always piggybacked. An empty ACK would stop the device's retransmission before the broker has its message.

use std::collections::VecDeque;
use std::hash::BuildHasher;

use mqtt::packet::AckKind;
use mqtt::{Now, Reason};

use super::budget::BudgetLease;
use super::downloads::Downloads;
use super::exchange::{Exchange, Resource, Root};
use super::observation::Observation;
use super::observations::Observations;
use super::peers::UnconfirmedNotification;
use super::resources::{ExchangeProgress, ResourceOperations, StepAfterApproval, login_refusal_code, refusal_code};
use super::responder::Responder;
use super::turn::ClientEnvironment;
use super::uploads::Uploads;
use super::values::ValueOwner;
use crate::coap::code;
use crate::coap::message::{Header, Kind};
use crate::datagram::Peer;
use crate::session::{Event, Request};

/// The session of a client without observations ends this long after its last request.
const IDLE_MS: u64 = 20_000;
const EXCHANGES_MAX: usize = 1024;

/// A keyed hash of client id, user name, password and the DTLS credential.
pub type Identity = (u64, u64);

/// A client of the CoAP gateway. The state that only a busy client needs is in `work`.
pub struct Client {
    pub identity: Identity,
    /// A keyed hash of the client's mount point, set at the login; 0 if there is no mount point.
    scope: u64,
    /// The peer of the latest request.
    peer: Peer,
    is_connected: bool,
    used_at: Now,
    requests: u32,
    packet_id: u16,
    observations: Observations,
    /// `None` while the client is idle. [`Client::run_command`] takes this state out and passes it to the other methods.
    work: Option<Box<BusyState>>,
}

/// The state of a busy client.
#[derive(Default)]
struct BusyState {
    waiting: VecDeque<(Exchange, BudgetLease)>,
    /// Requests that wait for the broker's answer: several publishes under `/mqtt`, or one request of another kind.
    asked: VecDeque<ForwardedRequest>,
    exchange_bytes: usize,
    uploads: Uploads,
    downloads: Downloads,
    responder: Responder,
    ended: Vec<Observation>,
}

struct ForwardedRequest {
    exchange: Exchange,
    lease: BudgetLease,
    packet_id: u16,
    sequel: StepAfterApproval,
}

/// An input of a client: a request, a reply, an event from the broker, or a timer.
pub enum Input<'a> {
    Request(Exchange),
    /// An ACK or Reset that answers a confirmable message.
    Reply(&'a Peer, Header),
    /// A Reset that answers a non-confirmable notification.
    Reset(&'a Peer, UnconfirmedNotification),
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
    pub fn run(&mut self, input: Input<'_>, turn: &mut ClientEnvironment<'_>) -> Option<Now> {
        let mut work = self.work.take().unwrap_or_default();
        match input {
            Input::Request(exchange) => self.enqueue_request(exchange, &mut work, turn),
            Input::Reply(from, reply) => {
                work.responder.handle_reply(from, reply.id, turn);
                work.ended.extend(self.observations.handle_reply(from, reply, &mut work.downloads, turn));
            }
            Input::Reset(from, sent) => {
                work.ended.extend(self.observations.handle_reset(from, sent, &mut work.downloads, turn))
            }
            Input::Broker(event) => self.handle_broker_event(event, &mut work, turn),
            Input::Timer => self.expire(&mut work, turn),
        }
        if self.is_connected {
            self.process_queues(&mut work, turn);
        }
        let transfers_at =
            [work.uploads.wake_at(), work.downloads.wake_at(), work.responder.wake_at()].into_iter().flatten().min();
        let observations_at = self.observations.wake_at(&work.downloads, turn.now);
        let is_busy =
            transfers_at.is_some() || !work.waiting.is_empty() || !work.asked.is_empty() || !work.ended.is_empty();
        self.work = is_busy.then_some(work);
        [transfers_at, observations_at, self.ends_at()].into_iter().flatten().min()
    }

    /// The time at which the idle session ends. `None` before the login, or while a request or an observation is open.
    pub fn ends_at(&self) -> Option<Now> {
        (self.is_connected && self.work.is_none() && self.observations.is_empty()).then(|| self.used_at.plus(IDLE_MS))
    }

    /// Whether a request without a password may use this session. A mount point may depend on the client's address.
    pub fn allows_without_password(&self, peer: &Peer) -> bool {
        (self.is_connected && self.scope == 0) || self.peer.may_move_to(peer)
    }

    pub fn request_count(&self) -> u32 {
        self.requests
    }

    pub fn has_download(&self, peer: &Peer, resource: &Resource) -> bool {
        self.work.as_ref().is_some_and(|work| work.downloads.contains(peer, resource))
    }

    /// Refuses the open requests after the broker has ended the session.
    pub fn end(self, reason: Reason, turn: &mut ClientEnvironment<'_>) {
        let mut work = self.work.unwrap_or_default();
        let code = if self.is_connected { refusal_code(reason) } else { login_refusal_code(reason) };
        for ForwardedRequest { exchange, .. } in &work.asked {
            // The message may be published already. The response is cached, so a retransmission is not published.
            work.responder.respond(exchange, exchange.header.response(code), &self.observations, turn);
        }
        for (exchange, _) in &work.waiting {
            refuse(exchange, if self.is_connected { code::UNAVAILABLE } else { code }, turn);
        }
        work.responder.clear(turn);
        self.observations.end(reason, &mut work.downloads, turn);
    }

    fn enqueue_request(&mut self, exchange: Exchange, work: &mut BusyState, turn: &mut ClientEnvironment<'_>) {
        self.used_at = turn.now;
        let waiting = work.waiting.iter().map(|(exchange, _)| exchange);
        if waiting.chain(work.asked.iter().map(|asked| &asked.exchange)).any(|open| open.key == exchange.key) {
            return;
        }
        let shared = &*turn.shared;
        let budget = if self.is_connected {
            &shared.incoming
        } else {
            &shared.unverified[shared.seed.hash_one(exchange.peer.ip) as usize % shared.unverified.len()]
        };
        match budget.try_reserve(size_of::<ForwardedRequest>() + exchange.datagram_bytes, work.exchange_bytes) {
            Some(lease) if work.waiting.len() + work.asked.len() < EXCHANGES_MAX => {
                self.requests = self.requests.wrapping_add(1);
                work.exchange_bytes += lease.bytes();
                push_back_compact(&mut work.waiting, (exchange, lease));
            }
            // Dropping a confirmable request acts as back-pressure, because the device retransmits it.
            _ if exchange.header.kind == Kind::Confirmable => {}
            _ => refuse(&exchange, code::UNAVAILABLE, turn),
        }
    }

    fn handle_broker_event(&mut self, event: Event<'_>, work: &mut BusyState, turn: &mut ClientEnvironment<'_>) {
        match event {
            Event::Connected { mountpoint, .. } => {
                self.is_connected = true;
                let since = mqtt::tenant::of(mountpoint).and_then(|tenant| turn.fx.tenant_created_at(tenant));
                self.scope = turn.shared.values.scope_of(mountpoint, since);
            }
            Event::Message(message) => {
                let owner = self.value_owner();
                self.observations.deliver(&message, owner, turn);
                work.ended.extend(self.observations.end_on_format_change(
                    message.topic,
                    owner,
                    &mut work.downloads,
                    turn,
                ));
            }
            Event::Ack { kind: AckKind::Puback, packet_id, reason } => {
                self.handle_broker_answer(packet_id, reason, work, turn)
            }
            Event::Ack { kind: AckKind::Pubrel, packet_id, .. } => {
                turn.send_to_broker(Request::Ack { kind: AckKind::Pubcomp, packet_id })
            }
            Event::Subscribed { packet_id, outcome } => {
                self.handle_broker_answer(packet_id, outcome.err().unwrap_or(Reason::Success), work, turn)
            }
            _ => {}
        }
    }

    fn expire(&mut self, work: &mut BusyState, turn: &mut ClientEnvironment<'_>) {
        while let Some(gone) = self.observations.retransmit(&self.peer, &mut work.downloads, turn) {
            work.ended.push(gone);
        }
        work.uploads.expire(turn.now);
        work.downloads.expire(turn);
        if work.responder.wake_at().is_some_and(|at| at <= turn.now) {
            work.responder.clear(turn);
        }
    }

    /// Starts the queued requests that may start now, and sends notifications.
    fn process_queues(&mut self, work: &mut BusyState, turn: &mut ClientEnvironment<'_>) {
        while (!work.ended.is_empty() || work.may_start_next_request()) && turn.fx.has_capacity(turn.session) {
            if let Some(ended) = work.ended.pop() {
                turn.send_to_broker(Request::Unsubscribe {
                    packet_id: self.next_packet_id(),
                    filter: &ended.resource.topic,
                });
            } else if let Some((mut exchange, lease)) = work.waiting.pop_front() {
                if self.peer != exchange.peer {
                    self.peer = exchange.peer;
                    turn.fx.move_session(turn.session, &self.peer);
                }
                let progress =
                    self.resource_operations(work).begin(&mut exchange, turn).unwrap_or_else(ExchangeProgress::Code);
                self.respond_or_wait(exchange, lease, progress, work, turn);
            }
        }
        // Notifications wait while an Observe request is unanswered, so that none overtakes the response to that request.
        if !matches!(work.asked.front(), Some(ForwardedRequest { sequel: StepAfterApproval::Observe, .. })) {
            self.observations.send(&mut work.downloads, turn);
        }
    }

    fn handle_broker_answer(
        &mut self,
        packet_id: u16,
        verdict: Reason,
        work: &mut BusyState,
        turn: &mut ClientEnvironment<'_>,
    ) {
        let index = work.asked.iter().position(|asked| asked.packet_id == packet_id);
        if let Some(ForwardedRequest { exchange, lease, sequel, .. }) = index.and_then(|index| work.asked.remove(index))
        {
            let progress = self.resource_operations(work).resume(&exchange, sequel, verdict, turn);
            self.respond_or_wait(exchange, lease, progress, work, turn);
        }
    }

    fn respond_or_wait(
        &self,
        exchange: Exchange,
        lease: BudgetLease,
        progress: ExchangeProgress,
        work: &mut BusyState,
        turn: &mut ClientEnvironment<'_>,
    ) {
        let response = match progress {
            ExchangeProgress::Asked(sequel) => {
                return push_back_compact(
                    &mut work.asked,
                    ForwardedRequest { exchange, lease, packet_id: self.packet_id, sequel },
                );
            }
            ExchangeProgress::Code(code) => exchange.response(code, turn.fx.zone()),
            ExchangeProgress::Response(response) => response,
        };
        work.exchange_bytes -= lease.bytes();
        work.responder.respond(&exchange, response, &self.observations, turn);
    }

    fn resource_operations<'a>(&'a mut self, work: &'a mut BusyState) -> ResourceOperations<'a> {
        let BusyState { uploads, downloads, ended, asked, .. } = work;
        // Refused requests use up packet ids too, so the counter can wrap to the id of a publish that is still pending.
        let mut packet_id = self.next_packet_id();
        while asked.iter().any(|asked| asked.packet_id == packet_id) {
            packet_id = self.next_packet_id();
        }
        ResourceOperations {
            owner: self.value_owner(),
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

    fn value_owner(&self) -> ValueOwner {
        ValueOwner { id: self.identity.0, scope: self.scope }
    }
}

impl BusyState {
    fn may_start_next_request(&self) -> bool {
        let is_publish =
            |exchange: &Exchange| exchange.header.code == code::PUT && exchange.resource.root == Root::Mqtt;
        self.waiting.front().is_some_and(|(next, _)| {
            self.asked.back().is_none_or(|last| is_publish(&last.exchange) && is_publish(next))
        })
    }
}

/// Appends without spare capacity: most clients have one request at a time, and a new queue would allocate four slots.
fn push_back_compact<T>(queue: &mut VecDeque<T>, item: T) {
    if queue.is_empty() {
        queue.reserve_exact(1);
    }
    queue.push_back(item);
}

/// Refuses a request that has had no effect. The response is not remembered, so a retransmission is tried again.
fn refuse(exchange: &Exchange, code: u8, turn: &mut ClientEnvironment<'_>) {
    turn.fx.send(&exchange.peer, &turn.shared.peers.encode_response(&exchange.peer, exchange.header.response(code)));
}
