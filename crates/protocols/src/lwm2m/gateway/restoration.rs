//! Restores the sessions of stored registrations (decisions/gateways.md#lwm2m-registrations): when a device sends a message or completes a handshake, or when
//! the driver requests it. The device notices nothing, and no uplink is published.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mqtt::{Now, Reason};

use super::{Gateway, refusal_for_reason};
use crate::coap::code;
use crate::coap::message::{self, Message, Token};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::datagram::{Effects, Machine, Peer};
use crate::lwm2m::registration::RequestRefusal;
use crate::lwm2m::snapshot::Snapshot;
use crate::lwm2m::storage::RecordVersion;
use crate::lwm2m::store::{Query, key_prefix, name_from_key, record_key, stable_hash};
use crate::lwm2m::turn::{ContactLevel, DeviceEnvironment, Endpoint, RegistrationPhase, tag_from_token};
use crate::lwm2m::{identity, saving};
use crate::session::{Login, SessionId};

/// Maximum number of datagrams that wait for the login of one device, and maximum bytes of such datagrams for all devices.
const DATAGRAMS_MAX: usize = 64;
const BYTES_MAX: usize = 16 << 20;
/// The wait for a first message after a handshake. A restarted device registers at once, and must get no command before
/// that.
const FIRST_MESSAGE_MS: u64 = 2_000;
const HANDSHAKES_MAX: usize = 65_536;
/// The interval between attempts to restore the session of an idle device whose login a ban, back end or ACL refused.
const RETRY_MS: u64 = 60_000;
/// Maximum number of devices that one call restores or rechecks.
const STEP: usize = 256;
const NOT_RESTORED: &str = "an LwM2M registration is not restored";

/// The state of restoring stored registrations: pending logins, requests, retries and handshakes.
#[derive(Default)]
pub struct Restorations {
    logins: BTreeMap<SessionId, InputDuringLogin>,
    bytes: usize,
    /// The keys of the stored registrations that the driver has asked to restore.
    asked: VecDeque<String>,
    /// Hashes of the endpoint names whose restoration was refused. The set is cleared at `retry_at`.
    refused: BTreeSet<u64>,
    retry_at: Now,
    /// New DTLS associations, each with the time until which the gateway waits for its first message.
    handshakes: VecDeque<(Now, Peer)>,
    /// A running recheck of restored devices: the next session to check, and the other nodes with an active gateway.
    review: Option<(SessionId, Vec<u64>)>,
}

/// The datagrams and the handshake that have come from a device during its login.
#[derive(Default)]
struct InputDuringLogin {
    datagrams: Vec<(Peer, Box<[u8]>)>,
    handshake: Option<Peer>,
}

impl Restorations {
    pub fn contains(&self, session: SessionId) -> bool {
        self.logins.contains_key(&session)
    }

    pub fn wake_at(&self) -> Option<Now> {
        let has_work = !self.asked.is_empty() || self.review.is_some();
        has_work.then_some(Now(0)).or(self.handshakes.front().map(|(at, _)| *at))
    }

    fn take_buffered_input(&mut self, session: SessionId) -> InputDuringLogin {
        let waiting = self.logins.remove(&session).unwrap_or_default();
        self.bytes -= waiting.datagrams.iter().map(|(_, datagram)| datagram.len()).sum::<usize>();
        waiting
    }
}

impl Gateway {
    /// Restores the registrations with these keys. The caller has made sure that no node has a session for them.
    pub fn restore(&mut self, keys: Vec<String>) {
        self.restorations.asked.extend(keys);
    }

    /// The number of restorations that have not ended.
    pub fn pending_restorations(&self) -> usize {
        self.restorations.asked.len() + self.restorations.logins.len()
    }

    /// Ends the session of each restored device that has not contacted this node, if its stored registration has changed, or
    /// if the node that it last contacted is in `homes` (serving again).
    pub fn recheck_restored_devices(&mut self, homes: Vec<u64>) {
        let next = self.restorations.review.take().map_or(SessionId(0), |(next, _)| next);
        self.restorations.review = Some((next, homes));
    }

    pub(super) fn advance_restorations(&mut self, now: Now, fx: &mut dyn Effects) {
        for _ in 0..STEP {
            if let Some((_, peer)) = self.restorations.handshakes.pop_front_if(|(at, _)| *at <= now) {
                self.move_to_unused_association(&peer, now, fx);
            } else if let Some(key) = self.restorations.asked.pop_front() {
                self.restore_without_contact(name_from_key(&key), now, fx);
            } else {
                break;
            }
        }
        let Some((next, homes)) = self.restorations.review.take() else { return };
        let unheard = self.shared.storage.unheard.range(next..).take(STEP);
        let unheard: Vec<(SessionId, RecordVersion)> = unheard.map(|(session, source)| (*session, *source)).collect();
        for &(session, source) in &unheard {
            let stored = self.devices.endpoint(session).zip(self.shared.storage.store.as_ref());
            let record = stored.and_then(|(it, store)| store.find(Query::Key(&record_key(&it.name))).pop());
            if homes.contains(&source.home) || record.as_ref().map(RecordVersion::from_record) != Some(source) {
                self.remove_device(session, refusal_for_reason(Reason::ServerMoved), now, fx);
            }
        }
        self.restorations.review = unheard.last().map(|(last, _)| (SessionId(last.0 + 1), homes));
    }

    /// Returns the endpoint name for a peer that is not in the address index: from its credential, or from the record with
    /// its address.
    pub(super) fn endpoint_name_of_peer(&self, peer: &Peer, fx: &mut dyn Effects) -> Option<String> {
        match peer.association {
            Some(_) => fx.dtls_credential(peer).map(|proof| self.stored_name(&proof.name, peer)),
            None => self.shared.storage.find_by_address(peer).map(|(record, _)| name_from_key(&record.key).into()),
        }
    }

    /// Finds the device with this name, if the peer may act for it. The address index can miss a restored device, which may
    /// send to another local address than the stored one.
    pub(super) fn find_sender_by_name(&self, name: &str, from: &Peer) -> Option<SessionId> {
        let is_same = |it: &Endpoint| from.credential.is_some() || it.peer.address() == from.address();
        self.devices.find_by_name(name).filter(|it| self.endpoint_if_movable_to(*it, from).is_some_and(is_same))
    }

    /// Returns the name of the stored device that has an observation with this token.
    pub(super) fn stored_observer_name(&self, token: Token) -> Option<String> {
        let mut tagged = self.shared.storage.find(Query::Prefix(&key_prefix(tag_from_token(token)?)));
        tagged.find(|(_, body)| body.has_observation(token)).map(|(record, _)| name_from_key(&record.key).into())
    }

    /// Restores a device, and buffers its datagram meanwhile. Returns false if the peer may not act for a stored device of
    /// this name.
    pub(super) fn restore_for_datagram(
        &mut self,
        name: &str,
        from: &Peer,
        datagram: &[u8],
        now: Now,
        fx: &mut dyn Effects,
    ) -> bool {
        let Some(body) = self.find_stored_without_session(name).filter(|body| body.peer.may_move_to(from)) else {
            return false;
        };
        match self.log_in_stored_device(name, &body, from, now, fx) {
            Ok(session) => {
                let Restorations { logins, bytes, .. } = &mut self.restorations;
                let datagrams = &mut logins.entry(session).or_default().datagrams;
                if datagrams.len() < DATAGRAMS_MAX && *bytes + datagram.len() <= BYTES_MAX {
                    *bytes += datagram.len();
                    datagrams.push((*from, datagram.into()));
                } else {
                    self.shared.log_refusal("too many messages wait for logins", name, from, now);
                }
            }
            Err((code, cause)) => {
                self.shared.log_refusal(cause, name, from, now);
                encode_refusal(datagram, code).into_iter().for_each(|answer| fx.answer_unverified(&answer));
            }
        }
        true
    }

    /// Records a DTLS handshake. Until its first message, a device can be identified only if the name in its credential is
    /// its endpoint name.
    pub(super) fn await_first_message(&mut self, peer: &Peer, now: Now, fx: &mut dyn Effects) {
        if self.restorations.handshakes.len() < HANDSHAKES_MAX
            && fx
                .dtls_credential(peer)
                .is_some_and(|proof| self.shared.storage.find_by_name(&self.stored_name(&proof.name, peer)).is_some())
        {
            self.restorations.handshakes.push_back((now.plus(FIRST_MESSAGE_MS), *peer));
        }
    }

    /// Moves a device to a new DTLS association on which it has sent nothing, unless the device has another open
    /// association.
    fn move_to_unused_association(&mut self, peer: &Peer, now: Now, fx: &mut dyn Effects) {
        let is_unused = self.devices.find_by_peer(peer).is_none() && !self.logins.contains(peer);
        let Some(name) = self.endpoint_name_of_peer(peer, fx).filter(|_| is_unused) else { return };
        if let Some(session) = self.find_sender_by_name(&name, peer) {
            return self.run_device(session, now, fx, |_, turn| move_to_new_association(peer, turn));
        }
        let Some(body) = self.find_stored_without_session(&name).filter(|body| body.peer.may_move_to(peer)) else {
            return;
        };
        match self.log_in_stored_device(&name, &body, peer, now, fx) {
            Ok(session) => self.restorations.logins.entry(session).or_default().handshake = Some(*peer),
            Err((_, cause)) => self.shared.log_refusal(cause, &name, peer, now),
        }
    }

    fn restore_without_contact(&mut self, name: &str, now: Now, fx: &mut dyn Effects) {
        let Restorations { refused, retry_at, .. } = &mut self.restorations;
        if now >= *retry_at {
            (*refused, *retry_at) = (BTreeSet::new(), now.plus(RETRY_MS));
        } else if refused.contains(&stable_hash(name.as_bytes())) {
            return;
        }
        let Some(body) =
            self.find_stored_without_session(name).filter(|_| self.devices.find_pending_login(name).is_none())
        else {
            return;
        };
        let outcome = (fx
            .best_matching_listener(&body.peer, body.local)
            .ok_or((code::UNAVAILABLE, "no listener suits the device")))
        .and_then(|via| self.log_in_stored_device(name, &body, &Peer { via, ..body.peer }, now, fx));
        if let Err((_, cause)) = outcome {
            self.shared.warnings.log(NOT_RESTORED, cause, name, body.peer.address(), now);
        }
    }

    /// Returns a stored device that has no session here.
    fn find_stored_without_session(&self, name: &str) -> Option<Snapshot> {
        if self.devices.find_by_name(name).is_some() { None } else { Some(self.shared.storage.find_by_name(name)?.1) }
    }

    /// Begins the login of a stored device, unless it has begun already. The checks are repeated, as the settings may have
    /// changed.
    fn log_in_stored_device(
        &mut self,
        name: &str,
        body: &Snapshot,
        peer: &Peer,
        now: Now,
        fx: &mut dyn Effects,
    ) -> Result<SessionId, RequestRefusal> {
        if let Some(session) = self.devices.find_pending_login(name) {
            // Restoring the old registration must not take over a new registration that is logging in.
            let is_same = self.devices.endpoint(session).is_some_and(|it| *it.name == *name);
            return (is_same && self.restorations.contains(session))
                .then_some(session)
                .ok_or(refusal_for_reason(Reason::ServerBusy));
        }
        let own_name = mqtt::tenant::device_name(name);
        if !self.shared.topics.is_valid_endpoint_name(own_name, body.first_ip, fx.zone()) {
            return Err((code::FORBIDDEN, "ep is not valid as one topic level"));
        }
        identity::check_name(own_name, peer, body.proof.as_ref(), &mut self.shared, now)?;
        let first_peer = Peer { ip: body.first_ip, ..*peer };
        let mut endpoint = Endpoint::new(name, first_peer, now.plus(EXCHANGE_LIFETIME_MS), &mut self.shared);
        (endpoint.peer, endpoint.contact) = (*peer, ContactLevel::Restored);
        let (session, version) = (self.devices.insert(endpoint), body.registration.version());
        let login = Login { client_id: own_name, version: &version, ..Login::default() };
        if let Err(reason) = fx.reopen(session, peer, body.proof.as_ref(), &login) {
            self.devices.remove(session);
            return Err(refusal_for_reason(reason));
        }
        self.restorations.logins.insert(session, InputDuringLogin::default());
        Ok(session)
    }

    /// After the login of a restored device, loads its current registration from the store, and handles its buffered
    /// datagrams.
    pub(super) fn complete_restored_login(&mut self, session: SessionId, now: Now, fx: &mut dyn Effects) {
        let Some(Endpoint { name, peer, .. }) = self.devices.endpoint(session) else { return };
        let stored = self.shared.storage.find_by_name(name).filter(|(_, body)| {
            body.peer.may_move_to(peer)
                && self.devices.find_by_name(name).is_none()
                && self.shared.registrations.has_capacity(&body.registration)
        });
        let Some((record, mut body)) = stored else {
            return self.remove_device(session, refusal_for_reason(Reason::ServerBusy), now, fx);
        };
        // Commands must not go to another device that has got the same address and port since.
        let owns_address = record.address != 0
            && self.devices.find_by_peer(peer).is_none()
            && self.shared.storage.find_by_address(peer).is_some_and(|(latest, _)| latest.key == record.key);
        let InputDuringLogin { datagrams, handshake } = self.restorations.take_buffered_input(session);
        self.devices.index_by_name(session);
        self.shared.storage.unheard.insert(session, RecordVersion::from_record(&record));
        self.run_device(session, now, fx, |activity, turn| {
            let commands = saving::take_commands(&record, &mut body, turn);
            let endpoint = &mut *turn.endpoint;
            (endpoint.phase, endpoint.owns_address) = (RegistrationPhase::Registered, owns_address);
            endpoint.expires_at = now.plus(record.left_ms);
            turn.shared.registrations.replace(&mut endpoint.registration, body.registration);
            activity.inflight.observations.restore(body.observations, turn);
            activity.queue.restore(commands, turn);
            activity.queue.resume_auto_observe(body.auto_observe, turn);
            if let Some(peer) = handshake {
                move_to_new_association(&peer, turn);
            }
        });
        for (from, datagram) in datagrams {
            self.receive(&from, &datagram, now, fx);
        }
    }

    /// Answers the datagrams of a device whose login has failed. Its record stays, as another node or a later login may succeed.
    pub(super) fn handle_failed_restoration(
        &mut self,
        session: SessionId,
        (code, cause): RequestRefusal,
        now: Now,
        fx: &mut dyn Effects,
    ) {
        if let Some(Endpoint { name, peer, .. }) = self.devices.endpoint(session) {
            self.shared.warnings.log(NOT_RESTORED, cause, name, peer.address(), now);
            self.restorations.refused.extend((code == code::FORBIDDEN).then(|| stable_hash(name.as_bytes())));
        }
        for (from, datagram) in self.restorations.take_buffered_input(session).datagrams {
            encode_refusal(&datagram, code).into_iter().for_each(|answer| fx.send(&from, &answer));
        }
    }
}

/// Moves a device to a new DTLS association if its previous association has ended.
fn move_to_new_association(peer: &Peer, turn: &mut DeviceEnvironment) {
    let is_reachable = turn.endpoint.owns_address && turn.fx.dtls_credential(&turn.endpoint.peer).is_some();
    if turn.endpoint.phase == RegistrationPhase::Registered && !is_reachable {
        turn.update_address(peer);
        turn.endpoint.contact = ContactLevel::Handshake;
    }
}

/// Encodes the refusal of a datagram. A Reset ends an observation, so a notification gets one only if the refusal is final.
fn encode_refusal(datagram: &[u8], code: u8) -> Option<Vec<u8>> {
    let header = Message::parse_leniently(datagram).ok()?.header;
    if code::is_request(header.code) {
        return Some(header.response(code).encode());
    }
    (code != code::UNAVAILABLE).then(|| message::reset(header.id).to_vec())
}
