//! A restricted client claims its client id only after the owner of the session is known (ADR 0069): the claim alone ends the
//! owner's connection. The owner is in this shard, in the shard of a peer, or in the replica of this node.
//!
//! A node that cannot be asked does not keep a client out. Its session is defended when the two sessions meet.

use std::sync::Arc;

use cluster::Stamp;
use config::SessionOwner;
use consensus::codec;
use mqtt::{Now, Reason};

use super::Shard;
use super::handoff::FETCH_LIMIT_MS;
use crate::client::{Client, NEVER, Names, SessionRequest, State};
use crate::effects::Effects;
use crate::migration::HandoffMessage;
use crate::owner_checks::{OwnerCheck, Source};
use crate::ownership::{Admission, Claimant, Owner, Restriction};
use crate::pending_conn::{PendingConn, WaitingConn};
use crate::replicated::request::{Address, Facts, Probe};
use crate::routes::Destination;

/// The answer to a client that wants the session of another owner.
pub(super) const REFUSAL: Reason = Reason::ClientIdNotValid;
/// The claim in a request that only asks about the owner. It is older than any other, so earlier releases answer that they have no
/// session to give, and change nothing.
const NO_CLAIM: Stamp = Stamp { time: 0, node: 0 };

/// The node of the new connection.
impl Shard {
    /// True if a login may be refused, or lose its session, because of the owner of its client id.
    #[inline]
    pub fn checks_owner(&self, info: &crate::ConnInfo, is_clean_start: bool) -> bool {
        let has_mount = || {
            info.zone.mountpoint.is_some() || info.grant.as_ref().is_some_and(|it| it.mountpoint.is_some())
        };
        info.listener.gateway.is_some()
            || self.settings.session_owner == SessionOwner::Username
            || (!is_clean_start && has_mount())
    }

    /// The client ids of the logins that have passed that check since the last call, in zones that detect flapping.
    pub fn take_checked_logins(&mut self) -> Vec<String> {
        std::mem::take(&mut self.owner_checks.passed)
    }

    #[inline(never)]
    pub(super) fn check_owner(&mut self, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let claimed = self.registry.owner(&pending.info.client_id).map(|(_, stamp)| stamp);
        let check = OwnerCheck {
            waiting: WaitingConn { pending, since: fx.stamp().after(claimed.unwrap_or_default()) },
            give_up_at: now.plus(FETCH_LIMIT_MS),
            admission: Admission::Admit,
            asked_claim: None,
            has_asked_replica: false,
            awaited: None,
        };
        let serial = self.clients.next_serial();
        self.advance_check(serial, check, now, fx);
    }

    /// Asks the next source, or ends the check. The session may have moved during a wait, so each step looks at all sources.
    fn advance_check(&mut self, serial: u64, mut check: OwnerCheck, now: Now, fx: &mut impl Effects) {
        let WaitingConn { pending, since } = &check.waiting;
        let (id, names) = (pending.info.client_id.as_str(), pending.names());
        let claimant = self.claimant_of_login(pending, names.as_ref());
        let local = self.clients.find(id).map(|slot| &self.clients[slot]);
        let here = local.map_or(Admission::Admit, |client| claimant.admission(Owner::of_client(client)));
        let admission = check.admission.max(here);
        let claim = self.registry.owner(id).filter(|claim| Some(*claim) != check.asked_claim);
        if admission == Admission::Refuse {
            return self.refuse_waiting(check.waiting, REFUSAL, fx);
        }
        if claimant.is_unrestricted() {
            return self.pass_check(check, admission, now, fx);
        }
        let source = if let Some((peer, claimed)) = claim {
            if claimed > *since {
                return self.refuse_replaced(Some(check.waiting), fx);
            }
            ask_peer(peer, (id, serial), &claimant, fx);
            check.asked_claim = claim;
            Source::Peer(peer)
        } else if !check.has_asked_replica
            && self.has_log()
            && !local.is_some_and(|client| client.is_replicated)
            && self.outbox.may_know(id)
        {
            let address = Address { shard: self.subscriptions.destination.number(), slot: 0, serial };
            self.outbox.probe(address, id.into(), Probe::Owner);
            check.has_asked_replica = true;
            Source::Replica
        } else {
            return self.pass_check(check, admission, now, fx);
        };
        fx.pause(pending.conn);
        self.owner_checks.insert(serial, OwnerCheck { awaited: Some(source), ..check });
    }

    fn pass_check(&mut self, check: OwnerCheck, admission: Admission, now: Now, fx: &mut impl Effects) {
        let mut pending = check.waiting.pending;
        pending.clean_start |= admission == Admission::BeginAnew;
        if pending.info.zone.enable_flapping_detect {
            self.owner_checks.passed.push(pending.info.client_id.clone());
        }
        if check.awaited.is_none() {
            return self.take_client_id(pending, now, fx);
        }
        let (conn, is_persistent, changes) =
            (pending.conn, pending.expiry_secs() > 0, self.awaited_changes());
        fx.resume(conn);
        self.take_client_id(pending, now, fx);
        // The driver sets these holds behind `Shard::connect`, which was too early for this connection.
        if self.clients.at(conn).is_some() {
            if self.awaited_changes() != changes {
                fx.hold_until_stored(conn);
            }
            if is_persistent {
                fx.hold_until_routed(conn);
            }
        }
    }

    fn claimant_of_login<'a>(&self, pending: &'a PendingConn, names: Option<&'a Names>) -> Claimant<'a> {
        let info = &pending.info;
        let restriction = Restriction::of(&info.listener, info.grant.as_deref(), self.settings.session_owner);
        Claimant::without_session(Owner::of_login(&info.listener, names, info.grant.as_deref()), restriction)
    }

    /// Takes the answer of a peer or of the replica.
    pub(super) fn owner_checked(
        &mut self,
        (id, serial): (&str, u64),
        source: Source,
        admission: Admission,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let is_awaited =
            |check: &OwnerCheck| check.awaited == Some(source) && check.waiting.pending.info.client_id == id;
        if self.owner_checks.waiting.get(&serial).is_some_and(is_awaited)
            && let Some(check) = self.owner_checks.take(serial)
        {
            self.advance_check(
                serial,
                OwnerCheck { admission: check.admission.max(admission), ..check },
                now,
                fx,
            );
        }
    }

    /// The replica has the session with these encoded [`Facts`]. They are empty if it has none.
    pub(super) fn owner_in_replica(
        &mut self,
        serial: u64,
        mut facts: &[u8],
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(check) = self.owner_checks.waiting.get(&serial) else { return };
        let (pending, owner) = (&check.waiting.pending, codec::take::<Facts<'_>>(&mut facts));
        let (id, names) = (pending.info.client_id.clone(), pending.names());
        let claimant = self.claimant_of_login(pending, names.as_ref());
        let admission = owner.map_or(Admission::Admit, |facts| claimant.admission(Owner::of_facts(&facts)));
        self.owner_checked((&id, serial), Source::Replica, admission, now, fx);
    }

    /// A peer is lost: its checks go on without it.
    pub(super) fn repeat_owner_checks(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        for serial in self.owner_checks.select(|check| check.awaited == Some(Source::Peer(peer))) {
            if let Some(check) = self.owner_checks.take(serial) {
                self.advance_check(serial, OwnerCheck { asked_claim: None, ..check }, now, fx);
            }
        }
    }

    /// A peer has missed messages.
    pub(super) fn resend_owner_checks(&self, peer: Destination, fx: &mut impl Effects) {
        for (serial, check) in &self.owner_checks.waiting {
            if check.awaited == Some(Source::Peer(peer)) {
                let (pending, names) = (&check.waiting.pending, check.waiting.pending.names());
                let claimant = self.claimant_of_login(pending, names.as_ref());
                ask_peer(peer, (&pending.info.client_id, *serial), &claimant, fx);
            }
        }
    }

    pub(super) fn expire_owner_checks(&mut self, now: Now, fx: &mut impl Effects) {
        while let Some((&serial, first)) = self.owner_checks.waiting.first_key_value()
            && first.give_up_at <= now
            && let Some(check) = self.owner_checks.take(serial)
        {
            self.refuse_waiting(check.waiting, Reason::ServerUnavailable, fx);
        }
    }

    pub(super) fn refuse_owner_checks(
        &mut self,
        is_meant: impl Fn(&WaitingConn) -> bool,
        reason: Reason,
        fx: &mut impl Effects,
    ) {
        for serial in self.owner_checks.select(|check| is_meant(&check.waiting)) {
            if let Some(check) = self.owner_checks.take(serial) {
                self.refuse_waiting(check.waiting, reason, fx);
            }
        }
    }
}

fn ask_peer(peer: Destination, (id, serial): (&str, u64), claimant: &Claimant<'_>, fx: &mut impl Effects) {
    let query = HandoffMessage::AskAs { discard: false, stamp: NO_CLAIM, claimant: &claimant.encode() };
    fx.send_handoff(peer, id, &query.encode(id, serial));
}

impl Client {
    pub(super) fn restriction(&self, setting: SessionOwner) -> Restriction {
        Restriction::of(&self.info.listener, self.subject().grant, setting)
    }

    /// The client as the encoded [`Claimant`] of an older session on another node.
    #[cold]
    pub(super) fn claimant(&self, setting: SessionOwner) -> Vec<u8> {
        let (restriction, created_at) = (self.restriction(setting), self.info.created_at);
        Claimant { names: Owner::of_client(self), restriction, created_at }.encode()
    }
}

/// The node of the session.
impl Shard {
    /// A peer asks about the owner of a session. Or it has a second session of the client id, and asks for this one.
    pub(super) fn session_requested_by(
        &mut self,
        id: &str,
        mut request: SessionRequest,
        mut claimant: &[u8],
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(claimant) = codec::take::<Claimant<'_>>(&mut claimant) else {
            self.stats.frames_bad += 1;
            return;
        };
        let slot = self.clients.find(id);
        let admission =
            slot.map_or(Admission::Admit, |slot| claimant.admission(Owner::of_client(&self.clients[slot])));
        if request.stamp == NO_CLAIM {
            return request.answer(id, &HandoffMessage::Admission(admission), fx);
        }
        let has_earlier_right = |slot: &u32| {
            let client = &self.clients[*slot];
            client.is_here() && client.stamp < request.stamp && client.info.created_at <= claimant.created_at
        };
        if let Some(slot) = slot.filter(|_| admission == Admission::Refuse).filter(has_earlier_right) {
            self.defend(slot, request, now, fx);
        }
        request.discard |= admission != Admission::Admit;
        self.session_requested(id, request, now, fx);
    }

    /// Keeps a session that has begun before that of the peer, and ends the peer's.
    fn defend(&mut self, slot: u32, request: SessionRequest, now: Now, fx: &mut impl Effects) {
        self.clients[slot].stamp = request.stamp;
        self.renew_claim(slot, fx);
        let client = &mut self.clients[slot];
        if let State::Disconnected(kept) = &mut client.state {
            // The claim of the peer has shortened the life of the session.
            let since = client.info.disconnected_at;
            let absent_ms = if since == 0 { 0 } else { fx.epoch().0.saturating_sub(since) };
            let left_ms = (u64::from(client.expiry) * 1_000).saturating_sub(absent_ms);
            kept.ends_at = (client.expiry != NEVER).then(|| now.plus(left_ms));
        }
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        let end = HandoffMessage::Ask { discard: true, stamp };
        fx.send_handoff(request.from, &id, &end.encode(&id, self.rng.next()));
        self.session_log.renew_header(slot);
        self.clients.note_change(slot);
        self.clients.arm(slot);
    }
}
