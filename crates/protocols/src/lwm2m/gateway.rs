//! Finds the device of each input, and begins and ends registrations.
//!
//! A registration logs in, subscribes to its commands, publishes its uplink and gets 2.01. Each step waits for the one before. The
//! first block starts the login, so the gateway joins no blocks for a stranger.

mod restoration;

use std::sync::Arc;

use config::gateways::Lwm2m;
use mqtt::packet::{AckKind, RetainHandling, SubscriptionOptions};
use mqtt::{Now, QoS, Reason};

use super::activity::{Activity, Operation};
use super::devices::{Device, Devices};
use super::logins::Logins;
use super::objects::Objects;
use super::path::segments;
use super::receipts::{PENDING, Reply};
use super::registration::{Refused, Registration, endpoint_name};
use super::report::Channel;
use super::store::Store;
use super::topics::Topic;
use super::turn::{Contact, Endpoint, Phase, Shared, Turn, tag_in};
use super::{identity, saving};
use crate::coap::code;
use crate::coap::duplicates::Key;
use crate::coap::message::{self, CoapOption, Kind, Message, Refusal};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::datagram::{Effects, Machine, Peer};
use crate::seed::Seed;
use crate::session::{End, Event, Login, Request, SessionId};
use crate::timers::Timers;
use restoration::Restorations;

const TIMERS_PER_CALL: usize = 256;

/// An LwM2M server with all its devices.
pub struct Gateway {
    devices: Devices,
    logins: Logins,
    restorations: Restorations,
    timers: Timers,
    shared: Shared,
}

/// The way on for a request.
enum Route {
    Device(SessionId, Operation),
    Login,
    Answer(u8),
    Reset,
}

impl Machine for Gateway {
    fn receive(&mut self, from: &Peer, datagram: &[u8], now: Now, fx: &mut dyn Effects) {
        match Message::parse_leniently(datagram) {
            Ok(message) if code::is_request(message.header.code) => {
                self.receive_request(from, datagram, &message, now, fx)
            }
            Ok(message) => self.receive_response(from, datagram, &message, now, fx),
            Err(Refusal(Some(answer))) => fx.answer(&answer),
            Err(Refusal(None)) => {}
        }
    }

    fn note_handshake(&mut self, peer: &Peer, now: Now, fx: &mut dyn Effects) {
        self.await_first_message(peer, now, fx);
    }

    fn handle(&mut self, session: SessionId, event: Event<'_>, now: Now, fx: &mut dyn Effects) {
        let ack = |kind, packet_id| Request::Ack { kind, packet_id };
        match event {
            Event::Connected { mountpoint, .. } => self.turn(session, now, fx, |_, turn| {
                match mountpoint {
                    "" => turn.shared.mounts.remove(&session),
                    _ => turn.shared.mounts.insert(session, mountpoint.into()),
                };
                let (packet_id, mut options) = (turn.new_packet_id(), SubscriptionOptions::default());
                if turn.endpoint.contact == Contact::Restored {
                    // The device has run the retained commands when it registered.
                    options.retain_handling = RetainHandling::Never;
                }
                let filter =
                    turn.shared.topics.fill(Topic::Command, &turn.endpoint.name, turn.endpoint.first_ip);
                turn.fx.request(
                    session,
                    Request::Subscribe { packet_id, filter, options, subscription_id: None },
                );
            }),
            Event::Subscribed { outcome: Ok(_), .. } if self.restorations.contains(session) => {
                self.admit_restored(session, now, fx)
            }
            Event::Subscribed { outcome: Ok(_), .. } => self.admit(session, now, fx),
            Event::Subscribed { outcome: Err(reason), .. } => {
                self.end(
                    session,
                    (refusal(reason).0, "the subscription to commands is refused; see the ACL"),
                    now,
                    fx,
                );
            }
            Event::Message(message) => {
                // The subscription has QoS 0, but a zone may upgrade it.
                match message.qos {
                    QoS::AtMostOnce => {}
                    QoS::AtLeastOnce => fx.request(session, ack(AckKind::Puback, message.packet_id)),
                    QoS::ExactlyOnce => fx.request(session, ack(AckKind::Pubrec, message.packet_id)),
                }
                self.turn(session, now, fx, |activity, turn| activity.queue.push(&message, turn));
            }
            Event::Ack { kind: AckKind::Pubrel, packet_id, .. } => {
                fx.request(session, ack(AckKind::Pubcomp, packet_id))
            }
            Event::Ack { packet_id, reason, .. } => {
                self.turn(session, now, fx, |activity, turn| activity.settle(packet_id, reason, turn));
            }
            Event::Ended(reason) => {
                if let Some(heir) = self.activity(session).and_then(|activity| activity.successor) {
                    self.hand_over(session, heir, now, fx);
                }
                self.end_with(session, refusal(reason), now, fx, |turn| note_end(reason, turn));
            }
            Event::Unsubscribed { .. } | Event::Pong | Event::Capacity => {}
        }
    }

    fn expire(&mut self, now: Now, fx: &mut dyn Effects) {
        self.shared.duplicates.expire(now);
        self.advance_storage(now, fx);
        for _ in 0..TIMERS_PER_CALL {
            let Some(session) = self.timers.pop(now).map(SessionId) else { return };
            if self.devices.endpoint(session).is_some_and(|it| it.phase == Phase::LoggingIn) {
                self.end(session, refusal(Reason::ServerBusy), now, fx);
            } else {
                self.turn(session, now, fx, Activity::expire);
            }
        }
    }

    fn wake_at(&self) -> Option<Now> {
        let Shared { duplicates, storage, .. } = &self.shared;
        [self.timers.wake_at(), duplicates.wake_at(), storage.wake_at(), self.restorations.wake_at()]
            .into_iter()
            .flatten()
            .min()
    }
}

impl Gateway {
    /// A gateway without devices.
    pub fn new(settings: Arc<Lwm2m>, objects: Arc<Objects>, seed: Seed, _: Now) -> Gateway {
        let shared = Shared::new(settings, objects, seed);
        Gateway {
            devices: Devices::new(seed),
            logins: Logins::default(),
            restorations: Restorations::default(),
            timers: Timers::default(),
            shared,
        }
    }

    /// Keeps the registrations in a store.
    pub fn with_store(mut self, store: Box<dyn Store>) -> Gateway {
        self.shared.storage.store = Some(store);
        self
    }

    /// The registered devices with their positions, from the position `first` on.
    pub fn channels(&self, first: usize) -> impl Iterator<Item = (usize, Channel)> {
        let channel = |Endpoint { name, peer, registration, .. }: &Endpoint| Channel {
            endpoint: name.to_string(),
            lifetime: registration.lifetime,
            address: peer.address(),
            version: registration.version(),
            objects: registration.objects().map(Into::into).collect(),
        };
        let registered = self.devices.endpoints(first).filter(|(_, it)| it.phase == Phase::Registered);
        registered.map(move |(position, endpoint)| (position, channel(endpoint)))
    }

    /// The uplink that has answered the last such command, if the gateway still has it.
    pub fn last_answer(&self, endpoint: &str, msg_type: &str, path: &str) -> Option<Vec<u8>> {
        self.shared.last_answers.find((endpoint, msg_type, path)).map(Into::into)
    }

    /// The definitions of objects.
    pub fn objects(&self) -> &Arc<Objects> {
        &self.shared.objects
    }

    /// Goes on with restorations, and sends the datagrams whose writes have ended.
    pub(super) fn advance_storage(&mut self, now: Now, fx: &mut dyn Effects) {
        self.advance_restorations(now, fx);
        self.shared.storage.poll(now, fx);
    }

    fn receive_request(
        &mut self,
        from: &Peer,
        datagram: &[u8],
        request: &Message,
        now: Now,
        fx: &mut dyn Effects,
    ) {
        let (path, mut sender) = (path(request), self.devices.at(from));
        if sender.is_none() {
            let name = match (request.header.code, &*path) {
                (code::POST | code::DELETE, ["rd", name]) => Some((*name).to_owned()),
                (code::POST, ["dp"]) => self.name_of(from, fx),
                _ => None,
            };
            if name.as_ref().is_some_and(|name| self.restore_for(name, from, datagram, now, fx)) {
                return;
            }
            sender = name.filter(|_| path == ["dp"]).and_then(|name| self.unlisted_sender(&name, from));
        }
        let (route, name) = (self.route(from, sender, request), endpoint_name(request));
        let mut key = if path.first() == Some(&"rd") {
            self.registration_key(from, datagram)
        } else {
            // A Send names no device, and two devices behind one NAT may send the same bytes.
            let sender = sender.and_then(|it| self.devices.endpoint(it)).map_or("", |it| &it.name);
            self.shared.duplicates.key(from, &[datagram, b"\0", sender.as_bytes()].concat())
        };
        if let Route::Device(session, _) = route {
            key = key.after(self.devices.endpoint(session).map_or(0, |it| it.messages));
        }
        let reply = Reply::new(from, request, key);
        let code = match (route, self.shared.duplicates.find(key, now)) {
            (Route::Login, _) if self.logins.contains(from) => return,
            // A repeated 2.01 would be false if the registration has ended since.
            (Route::Login, known) if known.is_none() || self.devices.named(name).is_none() => {
                let Err((code, cause)) = self.log_in(from, datagram, request, now, fx) else { return };
                self.shared.log_refusal(cause, name, from, now);
                code
            }
            (_, Some(PENDING)) => return,
            // A repeated 2.04 would hide the end of the registration.
            (Route::Answer(code), Some(code::CHANGED)) => code,
            (_, Some(code)) | (Route::Answer(code), None) => code,
            (Route::Device(session, operation), None) => {
                return self.turn(session, now, fx, |activity, turn| {
                    activity.receive_request(operation, request, reply, turn)
                });
            }
            (_, None) => return fx.answer(&message::reset(request.header.id)),
        };
        reply.encode(code, name, |datagram| fx.answer(datagram));
    }

    /// A device that restarts may register with the same bytes as before, and the gateway must learn its new port or association.
    fn registration_key(&self, from: &Peer, datagram: &[u8]) -> Key {
        let association = Peer { credential: from.association.map(Into::into), ..*from };
        self.shared.duplicates.key(&association, datagram).bound_to_port()
    }

    /// The codes for requests that LwM2M does not define are those of 4.4.
    fn route(&self, from: &Peer, sender: Option<SessionId>, request: &Message) -> Route {
        // A registration as the first message over a new association begins a new session.
        let has_spoken = sender
            .and_then(|it| self.devices.endpoint(it))
            .is_some_and(|it| it.contact != Contact::Handshake);
        let is_registered = |session: &SessionId| {
            self.devices.endpoint(*session).is_some_and(|it| it.phase == Phase::Registered)
        };
        // An address that belongs to one device cannot speak for another.
        let own = |name| {
            self.devices
                .named(name)
                .filter(|&it| sender.map_or_else(|| self.movable(it, from).is_some(), |sender| sender == it))
        };
        let unknown = Route::Answer(if sender.is_some() { code::NOT_FOUND } else { code::FORBIDDEN });
        match (request.header.code, &*path(request)) {
            (code::POST, ["rd"]) => {
                let continues = request.block(CoapOption::Block1).is_some_and(|block| block.number > 0);
                match own(endpoint_name(request)) {
                    Some(session) if continues || has_spoken => Route::Device(session, Operation::Register),
                    _ if continues => Route::Answer(code::INCOMPLETE),
                    _ => Route::Login,
                }
            }
            (method @ (code::POST | code::DELETE), ["rd", name]) => {
                let operation = if method == code::POST { Operation::Update } else { Operation::Deregister };
                own(name).filter(is_registered).map_or(unknown, |session| Route::Device(session, operation))
            }
            (code::POST | code::DELETE, ["rd", ..]) => unknown,
            (code::GET, ["rd", ..]) if request.number(CoapOption::Observe) != Some(0) => {
                Route::Answer(code::CONTENT)
            }
            (code::PUT, ["rd", ..]) => Route::Answer(code::BAD_REQUEST),
            (_, ["rd", ..]) => Route::Answer(code::METHOD_NOT_ALLOWED),
            (code::POST, ["dp"]) => {
                sender.filter(is_registered).map_or(Route::Reset, |it| Route::Device(it, Operation::Send))
            }
            _ => sender.map_or(Route::Reset, |_| unknown),
        }
    }

    fn receive_response(
        &mut self,
        from: &Peer,
        datagram: &[u8],
        message: &Message,
        now: Now,
        fx: &mut dyn Effects,
    ) {
        let header = message.header;
        let session = match tag_in(header.token) {
            Some(tag) => self.devices.tagged(tag, header.token, from),
            None => self.devices.at(from).or_else(|| self.unlisted_sender(&self.name_of(from, fx)?, from)),
        };
        if session.is_none()
            && matches!(header.kind, Kind::Confirmable | Kind::NonConfirmable)
            && self
                .observer(header.token)
                .is_some_and(|name| self.restore_for(&name, from, datagram, now, fx))
        {
            return;
        }
        let messages =
            session.and_then(|session| self.movable(session, from)).map(|endpoint| endpoint.messages);
        let key = self.shared.duplicates.key(from, datagram).after(messages.unwrap_or(0));
        let reply = Reply::new(from, message, key);
        let mut is_known = true;
        match (messages.and(session), self.shared.duplicates.find(key, now)) {
            (Some(session), Some(PENDING)) => {
                self.turn(session, now, fx, |activity, turn| activity.receipts.repeat(reply, turn))
            }
            (_, Some(code)) => reply.encode(code, "", |datagram| fx.answer(datagram)),
            (Some(session), None) => {
                self.turn(session, now, fx, |activity, turn| {
                    is_known = activity.receive_response(message, reply, turn)
                });
            }
            (None, None) => is_known = false,
        }
        // The reset ends a forgotten observation (RFC 7641 §3.6). Nobody answers a reset, so no echo can follow.
        if !is_known && matches!(header.kind, Kind::Confirmable | Kind::NonConfirmable) {
            fx.answer(&message::reset(header.id));
        }
    }

    /// Checks a registration, and begins its login.
    fn log_in(
        &mut self,
        from: &Peer,
        datagram: &[u8],
        request: &Message,
        now: Now,
        fx: &mut dyn Effects,
    ) -> Result<(), Refused> {
        let is_part = request.block(CoapOption::Block1).is_some_and(|block| block.more);
        let (name, body) = (endpoint_name(request), if is_part { &[] } else { request.payload() });
        let version = Registration::default().updated(request, body, &self.shared.settings)?.version();
        if !self.shared.topics.admit(name, from.ip, fx.zone()) {
            return Err((code::BAD_REQUEST, "ep is missing, or is not valid as one topic level"));
        }
        identity::check(name, from, fx.proof(from).as_ref(), &mut self.shared, now)?;
        let current = self.devices.named(name).and_then(|it| self.devices.endpoint(it)).map(|it| it.peer);
        identity::check_unproved(name, from, current, &self.shared)?;
        if !self.logins.has_capacity(datagram) {
            return Err(refusal(Reason::ServerBusy));
        }
        let mut endpoint = Endpoint::new(name, *from, now.plus(EXCHANGE_LIFETIME_MS), &mut self.shared);
        // A device that repeats an ended registration has restarted its message ids, so its next requests are new too.
        endpoint.messages = self.shared.duplicates.count_beyond(self.registration_key(from, datagram));
        let session = self.devices.insert(endpoint);
        if let Err(reason) =
            fx.open(session, from, &Login { client_id: name, version: &version, ..Login::default() })
        {
            self.devices.remove(session);
            return Err(refusal(reason));
        }
        self.logins.insert(from, datagram);
        if let Some(earlier) = self.devices.named(name).and_then(|earlier| self.activity(earlier)) {
            earlier.successor = Some(session);
        }
        Ok(())
    }

    /// Gives a device its name and its address, and goes on with its registration.
    fn admit(&mut self, session: SessionId, now: Now, fx: &mut dyn Effects) {
        let Some((peer, datagram)) = self.take_login(session) else { return };
        if let Some(earlier) = self.devices.endpoint(session).and_then(|it| self.devices.named(&it.name)) {
            self.hand_over(earlier, session, now, fx);
            self.end(earlier, refusal(Reason::SessionTakenOver), now, fx);
        }
        self.devices.claim_name(session);
        self.turn(session, now, fx, |activity, turn| {
            let mount = turn.shared.mounts.get(&session).map_or("", |mount| mount);
            if activity.inherited_mount.take().is_some_and(|earlier| *earlier != *mount) {
                activity.queue.abandon(turn);
            }
            turn.endpoint.phase = Phase::Admitted;
            turn.follow(&peer);
        });
        // The earlier registration may have answered a copy meanwhile. This one has not.
        self.shared.duplicates.forget(self.registration_key(&peer, &datagram));
        self.receive(&peer, &datagram, now, fx);
    }

    /// Passes unsent commands to a new registration that has the same name, credential and subscription.
    fn hand_over(&mut self, earlier: SessionId, heir: SessionId, now: Now, fx: &mut dyn Effects) {
        let [old, new] = [earlier, heir].map(|session| {
            let Endpoint { name, peer, first_ip, .. } = self.devices.endpoint(session)?;
            let filter = self.shared.topics.fill(Topic::Command, name, *first_ip).to_owned();
            Some((name, peer.credential, peer.association.is_some(), filter))
        });
        if old == new
            && let Some(queue) = self.activity(earlier).map(|activity| std::mem::take(&mut activity.queue))
        {
            let mount = self.shared.mounts.get(&earlier).cloned().unwrap_or_default();
            self.turn(heir, now, fx, |activity, _| {
                activity.inherited_mount = Some(mount);
                activity.queue.inherit(queue);
            });
        }
    }

    /// Removes a device. If it still waits for its login, it gets the refusal.
    fn end(&mut self, session: SessionId, refused: Refused, now: Now, fx: &mut dyn Effects) {
        self.end_with(session, refused, now, fx, |_| {});
    }

    fn end_with(
        &mut self,
        session: SessionId,
        (code, cause): Refused,
        now: Now,
        fx: &mut dyn Effects,
        last: impl FnOnce(&mut Turn),
    ) {
        if self.restorations.contains(session) {
            self.refuse_restored(session, (code, cause), now, fx);
        } else if let Some((peer, datagram)) = self.take_login(session)
            && let Ok(request) = Message::parse_leniently(&datagram)
        {
            self.shared.log_refusal(cause, endpoint_name(&request), &peer, now);
            fx.send(&peer, &request.header.response(code).encode());
        }
        self.turn(session, now, fx, |_, turn| {
            last(turn);
            turn.endpoint.phase = Phase::Ended(End::Lost);
        });
    }

    /// Lets a device handle one input, and then brings its timer, its memory and the indexes up to date.
    fn turn(
        &mut self,
        session: SessionId,
        now: Now,
        fx: &mut dyn Effects,
        act: impl FnOnce(&mut Activity, &mut Turn),
    ) {
        let Some(Device { endpoint, activity: stored }) = self.devices.get_mut(session) else { return };
        let address = |endpoint: &Endpoint| endpoint.owns_address.then_some(endpoint.peer);
        let (old, activity) = (address(endpoint), stored.get_or_insert_default());
        let turn = &mut Turn { session, endpoint, shared: &mut self.shared, now, fx };
        act(activity, turn);
        if let Phase::Ended(end) = turn.endpoint.phase {
            // A successor may have written the record already.
            turn.endpoint.has_moved = false;
            saving::save(activity, turn);
            turn.shared.storage.release(session);
            activity.abandon(turn);
            turn.fx.close(session, end);
            self.timers.cancel(session.0);
            self.devices.readdress(session, old, None);
            return self.devices.remove(session);
        }
        let wake_at = activity.advance(turn);
        self.timers.wake_by(session.0, saving::save(activity, turn).map_or(wake_at, |at| at.min(wake_at)));
        let (bytes, new) = (activity.trim(), address(turn.endpoint));
        turn.hold(bytes);
        if bytes == 0 {
            *stored = None;
        }
        if old != new {
            self.devices.readdress(session, old, new);
        }
    }

    fn take_login(&mut self, session: SessionId) -> Option<(Peer, Box<[u8]>)> {
        let peer = self.devices.endpoint(session).filter(|it| it.phase == Phase::LoggingIn)?.peer;
        Some((peer, self.logins.take(&peer)?))
    }

    /// Returns a device if this peer may speak for it.
    fn movable(&self, session: SessionId, to: &Peer) -> Option<&Endpoint> {
        self.devices.endpoint(session).filter(|endpoint| endpoint.peer.may_move_to(to))
    }

    fn activity(&mut self, session: SessionId) -> Option<&mut Activity> {
        self.devices.get_mut(session)?.activity.as_deref_mut()
    }
}

/// As in 4.4, a device may send its location in one option, or with empty segments.
fn path(request: &Message) -> Vec<&str> {
    request.texts(CoapOption::UriPath).into_iter().flatten().flat_map(segments).collect()
}

/// Decides about the record of a device whose session the broker has ended. It stays unless an operator has ended the session.
fn note_end(reason: Reason, turn: &mut Turn) {
    if turn.endpoint.phase != Phase::Registered {
        return;
    }
    if reason == Reason::AdministrativeAction || refusal(reason).0 == code::FORBIDDEN {
        turn.shared.storage.note_removal();
    } else if turn.endpoint.has_moved && reason != Reason::SessionTakenOver {
        turn.shared.storage.note_change();
    }
}

/// A device takes 4.03 as final, and tries again after 5.03.
fn refusal(reason: Reason) -> Refused {
    match reason {
        Reason::NotAuthorized | Reason::BadUserNameOrPassword | Reason::Banned | Reason::ClientIdNotValid => {
            (code::FORBIDDEN, "the login is refused")
        }
        _ => (code::UNAVAILABLE, "the node cannot take the device now"),
    }
}
