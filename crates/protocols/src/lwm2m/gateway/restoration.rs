//! Gives stored registrations a session again (ADR 0071): when their device sends a message or completes a handshake, and when the
//! driver asks for it. The device notices nothing, and no uplink is published.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use mqtt::{Now, Reason};

use super::{Gateway, refusal};
use crate::coap::code;
use crate::coap::message::{self, Message, Token};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::datagram::{Effects, Machine, Peer};
use crate::lwm2m::identity;
use crate::lwm2m::registration::Refused;
use crate::lwm2m::snapshot::Snapshot;
use crate::lwm2m::storage::Source;
use crate::lwm2m::store::{Query, key_of, name_in, prefix_of, stable_hash};
use crate::lwm2m::turn::{Contact, Endpoint, Phase, Turn, tag_in};
use crate::session::{Login, SessionId};

/// The datagrams that wait for the login of one device, and the bytes of all.
const DATAGRAMS_MAX: usize = 64;
const BYTES_MAX: usize = 16 << 20;
/// A device that has restarted registers anew right after its handshake, and must get no command before that.
const FIRST_MESSAGE_MS: u64 = 2_000;
const HANDSHAKES_MAX: usize = 65_536;
/// A device that a ban, a back end or the ACL has refused is tried once in this time, unless it sends something.
const RETRY_MS: u64 = 60_000;
/// Devices that one call restores or reviews.
const STEP: usize = 256;
const NOT_RESTORED: &str = "an LwM2M registration is not restored";

/// The work on stored registrations.
#[derive(Default)]
pub struct Restorations {
    logins: BTreeMap<SessionId, Waiting>,
    bytes: usize,
    /// The keys that the driver has asked for.
    asked: VecDeque<String>,
    /// Hashes of the names that were refused, and the time at which they are forgotten.
    refused: BTreeSet<u64>,
    retry_at: Now,
    /// Associations whose first message is awaited until that time.
    handshakes: VecDeque<(Now, Peer)>,
    /// The next device to review, and the other nodes whose gateways serve.
    review: Option<(SessionId, Vec<u64>)>,
}

/// The signs that a device has given during its login.
#[derive(Default)]
struct Waiting {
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

    fn take(&mut self, session: SessionId) -> Waiting {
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
    pub fn restoring(&self) -> usize {
        self.restorations.asked.len() + self.restorations.logins.len()
    }

    /// Ends the sessions of restored devices that this node has not heard, if their record has changed or their home is among `homes`.
    pub fn review(&mut self, homes: Vec<u64>) {
        let next = self.restorations.review.take().map_or(SessionId(0), |(next, _)| next);
        self.restorations.review = Some((next, homes));
    }

    pub(super) fn advance_restorations(&mut self, now: Now, fx: &mut dyn Effects) {
        for _ in 0..STEP {
            if let Some((_, peer)) = self.restorations.handshakes.pop_front_if(|(at, _)| *at <= now) {
                self.follow_handshake(&peer, now, fx);
            } else if let Some(key) = self.restorations.asked.pop_front() {
                self.restore_without_contact(name_in(&key), now, fx);
            } else {
                break;
            }
        }
        let Some((next, homes)) = self.restorations.review.take() else { return };
        let unheard = self.shared.storage.unheard.range(next..).take(STEP);
        let unheard: Vec<(SessionId, Source)> =
            unheard.map(|(session, source)| (*session, *source)).collect();
        for &(session, source) in &unheard {
            let stored = self.devices.endpoint(session).zip(self.shared.storage.store.as_ref());
            let record = stored.and_then(|(it, store)| store.find(Query::Key(&key_of(&it.name))).pop());
            if homes.contains(&source.home) || record.as_ref().map(Source::of) != Some(source) {
                self.end(session, refusal(Reason::ServerMoved), now, fx);
            }
        }
        self.restorations.review = unheard.last().map(|(last, _)| (SessionId(last.0 + 1), homes));
    }

    /// Returns the name of a peer that no device is listed for: that of its credential, or of the record with its address.
    pub(super) fn name_of(&self, peer: &Peer, fx: &mut dyn Effects) -> Option<String> {
        match peer.association {
            Some(_) => fx.proof(peer).map(|proof| proof.name),
            None => self.shared.storage.at(peer).map(|(record, _)| name_in(&record.key).into()),
        }
    }

    /// Returns the device of that name if the peer is that device. A restored one may use another local address than the gateway.
    pub(super) fn unlisted_sender(&self, name: &str, from: &Peer) -> Option<SessionId> {
        let is_same = |it: &Endpoint| from.credential.is_some() || it.peer.address() == from.address();
        self.devices.named(name).filter(|it| self.movable(*it, from).is_some_and(is_same))
    }

    /// Returns the name of the stored device that has an observation with this token.
    pub(super) fn observer(&self, token: Token) -> Option<String> {
        let mut tagged = self.shared.storage.find(Query::Prefix(&prefix_of(tag_in(token)?)));
        tagged.find(|(_, body)| body.observes(token)).map(|(record, _)| name_in(&record.key).into())
    }

    /// Restores a device for its datagram, which waits. Returns false if the peer cannot speak for a stored device of this name.
    pub(super) fn restore_for(
        &mut self,
        name: &str,
        from: &Peer,
        datagram: &[u8],
        now: Now,
        fx: &mut dyn Effects,
    ) -> bool {
        let Some(body) = self.absent(name).filter(|body| body.peer.may_move_to(from)) else { return false };
        match self.log_in_again(name, &body, from, now, fx) {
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
                refusal_of(datagram, code).into_iter().for_each(|answer| fx.answer(&answer));
            }
        }
        true
    }

    /// Notes a handshake. Only a credential with the name of the device tells without a message which device has made it.
    pub(super) fn await_first_message(&mut self, peer: &Peer, now: Now, fx: &mut dyn Effects) {
        if self.restorations.handshakes.len() < HANDSHAKES_MAX
            && fx.proof(peer).is_some_and(|proof| self.shared.storage.named(&proof.name).is_some())
        {
            self.restorations.handshakes.push_back((now.plus(FIRST_MESSAGE_MS), *peer));
        }
    }

    /// Gives a device the association over which it has sent nothing, unless it has another one.
    fn follow_handshake(&mut self, peer: &Peer, now: Now, fx: &mut dyn Effects) {
        let is_unused = self.devices.at(peer).is_none() && !self.logins.contains(peer);
        let Some(name) = self.name_of(peer, fx).filter(|_| is_unused) else { return };
        if let Some(session) = self.unlisted_sender(&name, peer) {
            return self.turn(session, now, fx, |_, turn| greet(peer, turn));
        }
        let Some(body) = self.absent(&name).filter(|body| body.peer.may_move_to(peer)) else { return };
        match self.log_in_again(&name, &body, peer, now, fx) {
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
        let Some(body) = self.absent(name).filter(|_| self.devices.logging_in(name).is_none()) else {
            return;
        };
        let outcome =
            (fx.via(&body.peer, body.local).ok_or((code::UNAVAILABLE, "no listener suits the device")))
                .and_then(|via| self.log_in_again(name, &body, &Peer { via, ..body.peer }, now, fx));
        if let Err((_, cause)) = outcome {
            self.shared.warnings.log(NOT_RESTORED, cause, name, body.peer.address(), now);
        }
    }

    /// Returns a stored device that has no session here.
    fn absent(&self, name: &str) -> Option<Snapshot> {
        if self.devices.named(name).is_some() { None } else { Some(self.shared.storage.named(name)?.1) }
    }

    /// Begins the login of a stored device, unless that has begun. The settings may have changed since its registration.
    fn log_in_again(
        &mut self,
        name: &str,
        body: &Snapshot,
        peer: &Peer,
        now: Now,
        fx: &mut dyn Effects,
    ) -> Result<SessionId, Refused> {
        if let Some(session) = self.devices.logging_in(name) {
            // A new registration must not be taken over by the old one.
            return self.restorations.contains(session).then_some(session).ok_or(refusal(Reason::ServerBusy));
        }
        if !self.shared.topics.admit(name, body.first_ip, fx.zone()) {
            return Err((code::FORBIDDEN, "ep is not valid as one topic level"));
        }
        identity::check(name, peer, body.proof.as_ref(), &mut self.shared, now)?;
        let first_peer = Peer { ip: body.first_ip, ..*peer };
        let mut endpoint = Endpoint::new(name, first_peer, now.plus(EXCHANGE_LIFETIME_MS), &mut self.shared);
        (endpoint.peer, endpoint.contact) = (*peer, Contact::Restored);
        let (session, version) = (self.devices.insert(endpoint), body.registration.version());
        let login = Login { client_id: name, version: &version, ..Login::default() };
        if let Err(reason) = fx.reopen(session, peer, body.proof.as_ref(), &login) {
            self.devices.remove(session);
            return Err(refusal(reason));
        }
        self.restorations.logins.insert(session, Waiting::default());
        Ok(session)
    }

    /// Gives a device that has logged in its registration as the store has it now, and handles its datagrams.
    pub(super) fn admit_restored(&mut self, session: SessionId, now: Now, fx: &mut dyn Effects) {
        let Some(Endpoint { name, peer, .. }) = self.devices.endpoint(session) else { return };
        let stored = self.shared.storage.named(name).filter(|(_, body)| {
            body.peer.may_move_to(peer)
                && self.devices.named(name).is_none()
                && self.shared.registrations.has_capacity(&body.registration)
        });
        let Some((record, body)) = stored else {
            return self.end(session, refusal(Reason::ServerBusy), now, fx);
        };
        // Commands must not go to the next user of a port.
        let owns_address = record.address != 0
            && self.devices.at(peer).is_none()
            && self.shared.storage.at(peer).is_some_and(|(latest, _)| latest.key == record.key);
        let Waiting { datagrams, handshake } = self.restorations.take(session);
        self.devices.claim_name(session);
        self.shared.storage.unheard.insert(session, Source::of(&record));
        self.turn(session, now, fx, |activity, turn| {
            let endpoint = &mut *turn.endpoint;
            (endpoint.phase, endpoint.owns_address) = (Phase::Registered, owns_address);
            endpoint.expires_at = now.plus(record.left_ms);
            turn.shared.registrations.replace(&mut endpoint.registration, body.registration);
            activity.inflight.observations.restore(body.observations, turn);
            activity.queue.resume_auto_observe(body.auto_observe, turn);
            if let Some(peer) = handshake {
                greet(&peer, turn);
            }
        });
        for (from, datagram) in datagrams {
            self.receive(&from, &datagram, now, fx);
        }
    }

    /// Answers the datagrams of a device whose login has failed. Its record stays, as another node or a later login may succeed.
    pub(super) fn refuse_restored(
        &mut self,
        session: SessionId,
        (code, cause): Refused,
        now: Now,
        fx: &mut dyn Effects,
    ) {
        if let Some(Endpoint { name, peer, .. }) = self.devices.endpoint(session) {
            self.shared.warnings.log(NOT_RESTORED, cause, name, peer.address(), now);
            self.restorations.refused.extend((code == code::FORBIDDEN).then(|| stable_hash(name.as_bytes())));
        }
        for (from, datagram) in self.restorations.take(session).datagrams {
            refusal_of(&datagram, code).into_iter().for_each(|answer| fx.send(&from, &answer));
        }
    }
}

/// Moves a device to a new association if its own has ended.
fn greet(peer: &Peer, turn: &mut Turn) {
    let is_reachable = turn.endpoint.owns_address && turn.fx.proof(&turn.endpoint.peer).is_some();
    if turn.endpoint.phase == Phase::Registered && !is_reachable {
        turn.follow(peer);
        turn.endpoint.contact = Contact::Handshake;
    }
}

/// A reset ends an observation, so a notification gets one only if the refusal is final.
fn refusal_of(datagram: &[u8], code: u8) -> Option<Vec<u8>> {
    let header = Message::parse_leniently(datagram).ok()?.header;
    if code::is_request(header.code) {
        return Some(header.response(code).encode());
    }
    (code != code::UNAVAILABLE).then(|| message::reset(header.id).to_vec())
}
