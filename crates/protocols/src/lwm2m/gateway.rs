//! Finds the device of each input, and begins and ends registrations.
//!
//! A registration logs in, subscribes to its commands, publishes its uplink and gets 2.01. Each step waits for the one
//! before. The first block starts the login, so the gateway assembles no blocks for an unverified peer.

mod restoration;
mod tenants;

use std::sync::Arc;

use config::gateways::Lwm2m;
use mqtt::packet::{AckKind, RetainHandling, SubscriptionOptions};
use mqtt::{Now, QoS, Reason};

use super::activity::{DeviceActivity, DeviceRequestKind};
use super::devices::{Device, Devices};
use super::logins::PendingLogins;
use super::objects::Objects;
use super::path::segments;
use super::receipts::{PENDING, ReplyTarget};
use super::registration::{Registration, RequestRefusal, endpoint_name};
use super::report::RegisteredDevice;
use super::store::Store;
use super::topics::DeviceTopic;
use super::turn::{ContactLevel, DeviceEnvironment, Endpoint, GatewayTables, RegistrationPhase, tag_from_token};
use super::{identity, saving};
use crate::coap::code;
use crate::coap::duplicates::Key;
use crate::coap::message::{self, CoapOption, Kind, Message, Refusal};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::datagram::{Effects, Machine, Peer};
use crate::seed::Seed;
use crate::session::{EndReason, Event, Login, Request, SessionId};
use crate::timers::Timers;
use restoration::Restorations;

const TIMERS_PER_CALL: usize = 256;

/// An LwM2M server with all its devices.
pub struct Gateway {
    devices: Devices,
    logins: PendingLogins,
    restorations: Restorations,
    timers: Timers,
    shared: GatewayTables,
}

/// The gateway's decision on how to handle a request.
enum RequestRoute {
    Device(SessionId, DeviceRequestKind),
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
            Err(Refusal(Some(answer))) => fx.answer_unverified(&answer),
            Err(Refusal(None)) => {}
        }
    }

    fn handle_handshake(&mut self, peer: &Peer, now: Now, fx: &mut dyn Effects) {
        self.await_first_message(peer, now, fx);
    }

    fn handle(&mut self, session: SessionId, event: Event<'_>, now: Now, fx: &mut dyn Effects) {
        let ack = |kind, packet_id| Request::Ack { kind, packet_id };
        if let Event::Connected { mountpoint, .. } = event {
            self.enter_tenant(session, mqtt::tenant::of(mountpoint), now, fx);
        }
        match event {
            Event::Connected { mountpoint, .. } => self.run_device(session, now, fx, |_, turn| {
                match mountpoint {
                    "" => turn.shared.mounts.remove(&session),
                    _ => turn.shared.mounts.insert(session, mountpoint.into()),
                };
                let (packet_id, mut options) = (turn.new_packet_id(), SubscriptionOptions::default());
                if turn.endpoint.contact == ContactLevel::Restored {
                    // The device has already run the retained commands, at its original registration.
                    options.retain_handling = RetainHandling::Never;
                }
                let filter =
                    turn.shared.topics.render(DeviceTopic::Command, &turn.endpoint.name, turn.endpoint.first_ip);
                turn.fx.request(session, Request::Subscribe { packet_id, filter, options, subscription_id: None });
            }),
            Event::Subscribed { outcome: Ok(_), .. } if self.restorations.contains(session) => {
                self.complete_restored_login(session, now, fx)
            }
            Event::Subscribed { outcome: Ok(_), .. } => self.complete_login(session, now, fx),
            Event::Subscribed { outcome: Err(reason), .. } => {
                self.remove_device(
                    session,
                    (refusal_for_reason(reason).0, "the subscription to commands is refused; see the ACL"),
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
                self.run_device(session, now, fx, |activity, turn| activity.queue.push(&message, turn));
            }
            Event::Ack { kind: AckKind::Pubrel, packet_id, .. } => {
                fx.request(session, ack(AckKind::Pubcomp, packet_id))
            }
            Event::Ack { packet_id, reason, .. } => {
                self.run_device(session, now, fx, |activity, turn| activity.handle_broker_ack(packet_id, reason, turn));
            }
            Event::Ended(reason) => {
                if let Some(heir) = self.activity(session).and_then(|activity| activity.successor) {
                    self.transfer_queued_commands(session, heir, now, fx);
                }
                self.remove_device_with(session, refusal_for_reason(reason), now, fx, |activity, turn| {
                    update_record_on_session_end(reason, activity, turn)
                });
            }
            Event::Unsubscribed { .. } | Event::Pong | Event::Capacity => {}
        }
    }

    fn expire(&mut self, now: Now, fx: &mut dyn Effects) {
        self.shared.duplicates.expire(now);
        self.advance_storage(now, fx);
        for _ in 0..TIMERS_PER_CALL {
            let Some(session) = self.timers.pop(now).map(SessionId) else { return };
            if self.devices.endpoint(session).is_some_and(|it| it.phase == RegistrationPhase::LoggingIn) {
                self.remove_device(session, refusal_for_reason(Reason::ServerBusy), now, fx);
            } else {
                self.run_device(session, now, fx, DeviceActivity::expire);
            }
        }
    }

    fn wake_at(&self) -> Option<Now> {
        let GatewayTables { duplicates, storage, .. } = &self.shared;
        [self.timers.wake_at(), duplicates.wake_at(), storage.wake_at(), self.restorations.wake_at()]
            .into_iter()
            .flatten()
            .min()
    }
}

impl Gateway {
    /// A gateway without devices.
    pub fn new(settings: Arc<Lwm2m>, objects: Arc<Objects>, seed: Seed, _: Now) -> Gateway {
        let shared = GatewayTables::new(settings, objects, seed);
        Gateway {
            devices: Devices::new(seed),
            logins: PendingLogins::default(),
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
    pub fn registered_devices(&self, first: usize) -> impl Iterator<Item = (usize, RegisteredDevice)> {
        let channel = |Endpoint { name, peer, registration, .. }: &Endpoint| RegisteredDevice {
            endpoint: name.to_string(),
            lifetime: registration.lifetime,
            address: peer.address(),
            version: registration.version(),
            objects: registration.objects().map(Into::into).collect(),
        };
        let registered = self.devices.endpoints(first).filter(|(_, it)| it.phase == RegistrationPhase::Registered);
        registered.map(move |(position, endpoint)| (position, channel(endpoint)))
    }

    /// The uplink message that answered the last command with this type and path, if the gateway still has it.
    pub fn last_answer(&self, endpoint: &str, msg_type: &str, path: &str) -> Option<Vec<u8>> {
        self.shared.last_answers.find((endpoint, msg_type, path)).map(Into::into)
    }

    /// The definitions of all known LwM2M objects.
    pub fn objects(&self) -> &Arc<Objects> {
        &self.shared.objects
    }

    /// Continues restoring stored registrations, and sends the datagrams that waited for completed writes to the store.
    pub(super) fn advance_storage(&mut self, now: Now, fx: &mut dyn Effects) {
        self.advance_restorations(now, fx);
        self.shared.storage.poll(now, fx);
    }

    fn receive_request(&mut self, from: &Peer, datagram: &[u8], request: &Message, now: Now, fx: &mut dyn Effects) {
        let (path, mut sender) = (request_path(request), self.devices.find_by_peer(from));
        if sender.is_none() {
            let name = match (request.header.code, &*path) {
                (code::POST | code::DELETE, ["rd", name]) => Some(self.stored_name(name, from)),
                (code::POST, ["dp"]) => self.endpoint_name_of_peer(from, fx),
                _ => None,
            };
            if name.as_ref().is_some_and(|name| self.restore_for_datagram(name, from, datagram, now, fx)) {
                return;
            }
            sender = name.filter(|_| path == ["dp"]).and_then(|name| self.find_sender_by_name(&name, from));
        }
        let (route, name) = (self.route_request(from, sender, request), endpoint_name(request));
        let mut key = if path.first() == Some(&"rd") {
            self.registration_key(from, datagram)
        } else {
            // The key includes the device name: an LwM2M Send has none, and devices behind one NAT may send equal bytes.
            let sender = sender.and_then(|it| self.devices.endpoint(it)).map_or("", |it| &it.name);
            self.shared.duplicates.key(from, &[datagram, b"\0", sender.as_bytes()].concat())
        };
        if let RequestRoute::Device(session, _) = route {
            key = key.with_message_count(self.devices.endpoint(session).map_or(0, |it| it.messages));
        }
        let reply = ReplyTarget::new(from, request, key);
        let code = match (route, self.shared.duplicates.find(key, now)) {
            (RequestRoute::Login, _) if self.logins.contains(from) => return,
            // A duplicate registration logs in again if its registration has ended. The cached 2.01 response would be wrong.
            (RequestRoute::Login, known)
                if known.is_none() || self.devices.find_by_name(&self.stored_name(name, from)).is_none() =>
            {
                let Err((code, cause)) = self.log_in(from, datagram, request, now, fx) else { return };
                self.shared.log_refusal(cause, name, from, now);
                code
            }
            (_, Some(PENDING)) => return,
            // The registration has ended, so a duplicate update gets the error and not the cached 2.04 response.
            (RequestRoute::Answer(code), Some(code::CHANGED)) => code,
            (_, Some(code)) | (RequestRoute::Answer(code), None) => code,
            (RequestRoute::Device(session, operation), None) => {
                return self.run_device(session, now, fx, |activity, turn| {
                    activity.receive_request(operation, request, reply, turn)
                });
            }
            (_, None) => return fx.answer_unverified(&message::reset(request.header.id)),
        };
        reply.encode(code, name, |datagram| fx.answer_unverified(datagram));
    }

    /// The key for duplicate detection. It includes port and association, as a restarted device may register with the same
    /// bytes.
    fn registration_key(&self, from: &Peer, datagram: &[u8]) -> Key {
        let association = Peer { credential: from.association.map(Into::into), ..*from };
        self.shared.duplicates.key(&association, datagram).bound_to_port()
    }

    /// Decides how to handle a request. Requests that LwM2M does not define get the same response codes as in EMQ X 4.4.
    fn route_request(&self, from: &Peer, sender: Option<SessionId>, request: &Message) -> RequestRoute {
        // If the first message over a new DTLS association is a registration, it begins a new session.
        let has_spoken =
            sender.and_then(|it| self.devices.endpoint(it)).is_some_and(|it| it.contact != ContactLevel::Handshake);
        let is_registered = |session: &SessionId| {
            self.devices.endpoint(*session).is_some_and(|it| it.phase == RegistrationPhase::Registered)
        };
        // A request from the address of one device must not change the registration of another device.
        let own = |name: &str| {
            self.devices.with_own_name(name).map(|(it, _)| it).find(|&it| {
                sender.map_or_else(|| self.endpoint_if_movable_to(it, from).is_some(), |sender| sender == it)
            })
        };
        let unknown = RequestRoute::Answer(if sender.is_some() { code::NOT_FOUND } else { code::FORBIDDEN });
        match (request.header.code, &*request_path(request)) {
            (code::POST, ["rd"]) => {
                let continues = request.block_option(CoapOption::Block1).is_some_and(|block| block.number > 0);
                match own(endpoint_name(request)) {
                    Some(session) if continues || has_spoken => {
                        RequestRoute::Device(session, DeviceRequestKind::Register)
                    }
                    _ if continues => RequestRoute::Answer(code::INCOMPLETE),
                    _ => RequestRoute::Login,
                }
            }
            (method @ (code::POST | code::DELETE), ["rd", name]) => {
                let operation =
                    if method == code::POST { DeviceRequestKind::Update } else { DeviceRequestKind::Deregister };
                own(name).filter(is_registered).map_or(unknown, |session| RequestRoute::Device(session, operation))
            }
            (code::POST | code::DELETE, ["rd", ..]) => unknown,
            (code::GET, ["rd", ..]) if request.option_number(CoapOption::Observe) != Some(0) => {
                RequestRoute::Answer(code::CONTENT)
            }
            (code::PUT, ["rd", ..]) => RequestRoute::Answer(code::BAD_REQUEST),
            (_, ["rd", ..]) => RequestRoute::Answer(code::METHOD_NOT_ALLOWED),
            (code::POST, ["dp"]) => sender
                .filter(is_registered)
                .map_or(RequestRoute::Reset, |it| RequestRoute::Device(it, DeviceRequestKind::Send)),
            _ => sender.map_or(RequestRoute::Reset, |_| unknown),
        }
    }

    fn receive_response(&mut self, from: &Peer, datagram: &[u8], message: &Message, now: Now, fx: &mut dyn Effects) {
        let header = message.header;
        let session = match tag_from_token(header.token) {
            Some(tag) => self.devices.find_by_tag(tag, header.token, from),
            None => self
                .devices
                .find_by_peer(from)
                .or_else(|| self.find_sender_by_name(&self.endpoint_name_of_peer(from, fx)?, from)),
        };
        if session.is_none()
            && matches!(header.kind, Kind::Confirmable | Kind::NonConfirmable)
            && self
                .stored_observer_name(header.token)
                .is_some_and(|name| self.restore_for_datagram(&name, from, datagram, now, fx))
        {
            return;
        }
        let messages =
            session.and_then(|session| self.endpoint_if_movable_to(session, from)).map(|endpoint| endpoint.messages);
        let key = self.shared.duplicates.key(from, datagram).with_message_count(messages.unwrap_or(0));
        let reply = ReplyTarget::new(from, message, key);
        let mut is_known = true;
        match (messages.and(session), self.shared.duplicates.find(key, now)) {
            (Some(session), Some(PENDING)) => {
                self.run_device(session, now, fx, |activity, turn| activity.receipts.handle_retransmission(reply, turn))
            }
            (_, Some(code)) => reply.encode(code, "", |datagram| fx.answer_unverified(datagram)),
            (Some(session), None) => {
                self.run_device(session, now, fx, |activity, turn| {
                    is_known = activity.receive_response(message, reply, turn)
                });
            }
            (None, None) => is_known = false,
        }
        // The Reset ends an observation that the gateway has forgotten (RFC 7641 §3.6). A Reset is never answered, so no
        // loop can arise.
        if !is_known && matches!(header.kind, Kind::Confirmable | Kind::NonConfirmable) {
            fx.answer_unverified(&message::reset(header.id));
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
    ) -> Result<(), RequestRefusal> {
        let is_subgroup = request.block_option(CoapOption::Block1).is_some_and(|block| block.more);
        let (name, body) = (endpoint_name(request), if is_subgroup { &[] } else { request.payload() });
        let version = Registration::default().updated(request, body, &self.shared.settings)?.version();
        if !self.shared.topics.is_valid_endpoint_name(name, from.ip, fx.zone()) {
            return Err((code::BAD_REQUEST, "ep is missing, or is not valid as one topic level"));
        }
        identity::check_name(name, from, fx.dtls_credential(from).as_ref(), &mut self.shared, now)?;
        let current = self.devices.find_by_name(name).and_then(|it| self.devices.endpoint(it)).map(|it| it.peer);
        // The tenant is unknown before the login, which would already end the session of that device.
        let current = from.credential.is_none().then(|| self.secure_holder_in_tenants(name)).flatten().or(current);
        identity::check_without_credential(name, from, current, &self.shared)?;
        if !self.logins.has_capacity(datagram) {
            return Err(refusal_for_reason(Reason::ServerBusy));
        }
        let mut endpoint = Endpoint::new(name, *from, now.plus(EXCHANGE_LIFETIME_MS), &mut self.shared);
        // A device that repeats the registration of an ended session has restarted its message ids. The message count is
        // advanced, so that its next requests are not mistaken for duplicates.
        endpoint.messages = self.shared.duplicates.count_past_duplicates(self.registration_key(from, datagram));
        let session = self.devices.insert(endpoint);
        if let Err(reason) = fx.open(session, from, &Login { client_id: name, version: &version, ..Login::default() }) {
            self.devices.remove(session);
            return Err(refusal_for_reason(reason));
        }
        self.logins.insert(from, datagram);
        if let Some(earlier) =
            self.devices.find_by_name(&self.stored_name(name, from)).and_then(|earlier| self.activity(earlier))
        {
            earlier.successor = Some(session);
        }
        Ok(())
    }

    /// After the login and the subscription, indexes a device by name and address, and continues with its registration
    /// request.
    fn complete_login(&mut self, session: SessionId, now: Now, fx: &mut dyn Effects) {
        let Some((peer, datagram)) = self.take_pending_login(session) else { return };
        if let Some(earlier) = self.devices.endpoint(session).and_then(|it| self.devices.find_by_name(&it.name)) {
            self.transfer_queued_commands(earlier, session, now, fx);
            self.remove_device(earlier, refusal_for_reason(Reason::SessionTakenOver), now, fx);
        }
        self.devices.index_by_name(session);
        self.run_device(session, now, fx, |activity, turn| {
            let mount = turn.shared.mounts.get(&session).map_or("", |mount| mount);
            match activity.inherited_mount.take() {
                Some(earlier) if *earlier != *mount => activity.queue.abandon(turn),
                Some(_) => {}
                None => activity.queue.inherit(saving::stored_commands_for_new_registration(turn)),
            }
            turn.endpoint.phase = RegistrationPhase::Admitted;
            turn.update_address(&peer);
        });
        // The earlier registration may have answered a retransmission meanwhile, but the new one must still handle the
        // request.
        self.shared.duplicates.forget(self.registration_key(&peer, &datagram));
        self.receive(&peer, &datagram, now, fx);
    }

    /// Passes unsent commands to a new registration that has the same name, credential and subscription.
    fn transfer_queued_commands(&mut self, earlier: SessionId, heir: SessionId, now: Now, fx: &mut dyn Effects) {
        let [old, new] = [earlier, heir].map(|session| {
            let Endpoint { name, peer, first_ip, .. } = self.devices.endpoint(session)?;
            let filter = self.shared.topics.render(DeviceTopic::Command, name, *first_ip).to_owned();
            Some((mqtt::tenant::device_name(name), peer.credential, peer.association.is_some(), filter))
        });
        if old == new
            && let Some(queue) = self.activity(earlier).map(|activity| std::mem::take(&mut activity.queue))
        {
            let mount = self.shared.mounts.get(&earlier).cloned().unwrap_or_default();
            self.run_device(heir, now, fx, |activity, _| {
                activity.inherited_mount = Some(mount);
                activity.queue.inherit(queue);
            });
        }
    }

    /// Removes a device. If the device still waits for its login, it gets the refusal as its response.
    fn remove_device(&mut self, session: SessionId, refused: RequestRefusal, now: Now, fx: &mut dyn Effects) {
        self.remove_device_with(session, refused, now, fx, |_, _| {});
    }

    fn remove_device_with(
        &mut self,
        session: SessionId,
        (code, cause): RequestRefusal,
        now: Now,
        fx: &mut dyn Effects,
        last: impl FnOnce(&DeviceActivity, &mut DeviceEnvironment),
    ) {
        if self.restorations.contains(session) {
            self.handle_failed_restoration(session, (code, cause), now, fx);
        } else if let Some((peer, datagram)) = self.take_pending_login(session)
            && let Ok(request) = Message::parse_leniently(&datagram)
        {
            self.shared.log_refusal(cause, endpoint_name(&request), &peer, now);
            fx.send(&peer, &request.header.response(code).encode());
        }
        self.run_device(session, now, fx, |activity, turn| {
            last(activity, turn);
            turn.endpoint.phase = RegistrationPhase::Ended(EndReason::Lost);
        });
    }

    /// Lets a device handle one input, and then brings its timer, its memory and the indexes up to date.
    fn run_device(
        &mut self,
        session: SessionId,
        now: Now,
        fx: &mut dyn Effects,
        act: impl FnOnce(&mut DeviceActivity, &mut DeviceEnvironment),
    ) {
        let Some(Device { endpoint, activity: stored }) = self.devices.get_mut(session) else { return };
        let address = |endpoint: &Endpoint| endpoint.owns_address.then_some(endpoint.peer);
        let (old, activity) = (address(endpoint), stored.get_or_insert_default());
        let turn = &mut DeviceEnvironment { session, endpoint, shared: &mut self.shared, now, fx };
        act(activity, turn);
        if let RegistrationPhase::Ended(end) = turn.endpoint.phase {
            // Do not save the address: a newer registration with the same name may have written the record already.
            turn.endpoint.has_moved = false;
            saving::save_if_changed(activity, turn);
            turn.shared.storage.forget_session(session);
            activity.abandon(turn);
            turn.fx.close(session, end);
            self.timers.cancel(session.0);
            self.devices.change_address(session, old, None);
            return self.devices.remove(session);
        }
        let wake_at = activity.send_due_commands(turn);
        self.timers.schedule_at_latest(
            session.0,
            saving::save_if_changed(activity, turn).map_or(wake_at, |at| at.min(wake_at)),
        );
        let (bytes, new) = (activity.shrink_and_count_bytes(), address(turn.endpoint));
        turn.set_memory_used(bytes);
        if bytes == 0 {
            *stored = None;
        }
        if old != new {
            self.devices.change_address(session, old, new);
        }
    }

    fn take_pending_login(&mut self, session: SessionId) -> Option<(Peer, Box<[u8]>)> {
        let peer = self.devices.endpoint(session).filter(|it| it.phase == RegistrationPhase::LoggingIn)?.peer;
        Some((peer, self.logins.take(&peer)?))
    }

    /// Returns the endpoint of a device if its session may move to the peer `to`.
    fn endpoint_if_movable_to(&self, session: SessionId, to: &Peer) -> Option<&Endpoint> {
        self.devices.endpoint(session).filter(|endpoint| endpoint.peer.may_move_to(to))
    }

    fn activity(&mut self, session: SessionId) -> Option<&mut DeviceActivity> {
        self.devices.get_mut(session)?.activity.as_deref_mut()
    }
}

/// The segments of a request's path. As in EMQ X 4.4, a device may send its location in one option, or with empty segments.
fn request_path(request: &Message) -> Vec<&str> {
    request.option_texts(CoapOption::UriPath).into_iter().flatten().flat_map(segments).collect()
}

/// Updates the stored registration after the broker has ended the session. The record is removed if an operator ended it, or
/// access is denied.
fn update_record_on_session_end(reason: Reason, activity: &DeviceActivity, turn: &mut DeviceEnvironment) {
    if turn.endpoint.phase != RegistrationPhase::Registered {
        return;
    }
    if reason == Reason::AdministrativeAction || refusal_for_reason(reason).0 == code::FORBIDDEN {
        turn.shared.storage.schedule_removal();
    } else if (turn.endpoint.has_moved || activity.queue.has_unstored()) && reason != Reason::SessionTakenOver {
        turn.shared.storage.schedule_write();
    }
}

/// The response code and the log text for a refusal. A device treats 4.03 as final, and tries again after 5.03.
fn refusal_for_reason(reason: Reason) -> RequestRefusal {
    match reason {
        Reason::NotAuthorized | Reason::BadUserNameOrPassword | Reason::Banned | Reason::ClientIdNotValid => {
            (code::FORBIDDEN, "the login is refused")
        }
        _ => (code::UNAVAILABLE, "the node cannot take the device now"),
    }
}
