//! A restricted client claims its client id only after the owner of the session is known (decisions/access.md#session-owners): the claim alone ends the
//! owner's connection. The owner is in this shard, in the shard of a peer, or in the replica of this node.
//!
//! If a node cannot be asked, the owner that it has announced counts. A session that it has begun since is protected when the two
//! sessions merge.

use std::sync::Arc;

use cluster::Stamp;
use config::SessionOwner;
use consensus::codec;
use model::access::{AclAnswer, Verdict};
use model::ownership::{Claimant, OwnerIdentity, TakeoverDecision, TakeoverRestriction};
use model::timing::shard::FETCH_LIMIT_MS;
use model::{Destination, LoginCondition, Settings};
use mqtt::{Now, Reason};
use replica::request::{ConnAddress, ConnectionFacts, SessionProbe};

use crate::clients::client::{Client, LoginAttributes};
use crate::clients::ownership::identity_of_login;
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::sessions::handoff::migration::HandoffMessage;
use crate::sessions::owner_checks::{OwnerCheck, OwnerChecks, OwnerQueryTarget};
use crate::sessions::resumed_rights::LoginChange;
use crate::sessions::state::ShardSessions;
use crate::sessions::transit::SessionRequest;
use crate::{Effects, Handoff, Shard};

/// The CONNACK reason code for a client that wants the session of another owner.
pub(super) const REFUSAL: Reason = Reason::ClientIdNotValid;
/// The ownership timestamp in a request that only asks who owns a session. It is older than any real claim.
const NO_CLAIM: Stamp = Stamp { time: 0, node: 0 };

/// Owner checks on the node that has the new connection.
impl Shard {
    /// True if a login may be refused, or lose its session, because of the owner of its client id.
    #[inline]
    pub fn needs_owner_check(&self, info: &crate::ConnInfo, is_clean_start: bool) -> bool {
        let has_mount =
            || info.zone.mountpoint.is_some() || info.grant.as_ref().is_some_and(|it| it.mountpoint.is_some());
        info.listener.gateway.is_some()
            || self.settings.session_owner == SessionOwner::Username
            || (!is_clean_start && (has_mount() || self.permissions.checks_resumes(&info.zone)))
    }

    /// Takes the client ids that have passed the session owner check since the last call, in zones that detect flapping.
    pub fn take_checked_logins(&mut self) -> Vec<String> {
        std::mem::take(&mut self.sessions.owner_checks.passed)
    }

    #[inline(never)]
    pub(super) fn check_owner(&mut self, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        let claimed = self.sessions.registry.owner(&pending.info.client_id).map(|(_, stamp)| stamp);
        let check = OwnerCheck {
            condition: fx.login_condition(pending.conn),
            waiting: WaitingConn { pending, since: fx.next_stamp().advanced_past(claimed.unwrap_or_default()) },
            give_up_at: now.plus(FETCH_LIMIT_MS),
            admission: TakeoverDecision::Admit,
            asked_claims: Vec::new(),
            has_asked_replica: false,
            is_in_replica: false,
            is_admitted_by_proof: false,
            subscriptions: Vec::new(),
            awaited: None,
        };
        let serial = self.clients.next_serial();
        self.advance_owner_check(serial, check, now, fx);
    }

    /// Asks the next peer or the Raft replica who owns the session, or ends the check. The session may move during a wait,
    /// so each step checks all possible locations again.
    fn advance_owner_check(&mut self, serial: u64, mut check: OwnerCheck, now: Now, fx: &mut impl Effects) {
        let WaitingConn { pending, since } = &check.waiting;
        let (id, names) = (pending.info.client_id.as_str(), pending.login_attributes());
        let claimant = claimant_of_login(&self.settings, pending, names.as_ref());
        let local = self.clients.find(id).map(|slot| &self.clients[slot]);
        let here =
            local.map_or(TakeoverDecision::Admit, |client| claimant.decide_takeover(OwnerIdentity::from(client)));
        let admission = check.admission.max(here);
        let is_admitted_by_proof = local.is_some_and(|it| claimant.is_admitted_by_proof(OwnerIdentity::from(it)));
        check.is_admitted_by_proof |= is_admitted_by_proof;
        let claim = self.sessions.registry.newest_claim_except(id, &check.asked_claims);
        // A session on a running node is newer than one on an absent node, and decides alone.
        let refuses = |owner| claimant.decide_takeover(owner) == TakeoverDecision::Refuse;
        let is_reserved = self.sessions.registry.owners_on_absent_peers(id).any(refuses) && !self.is_claimed(id);
        if admission == TakeoverDecision::Refuse || is_reserved {
            let reason = if check.condition == LoginCondition::IsConnected { Reason::QuotaExceeded } else { REFUSAL };
            return self.reporter().refuse_waiting(check.waiting, reason, fx);
        }
        let checks_rights = !pending.clean_start && self.permissions.checks_resumes(&pending.info.zone);
        let is_on_peer = !check.asked_claims.is_empty();
        let meets_condition = match check.condition {
            LoginCondition::None => true,
            LoginCondition::HasSession => local.is_some() || is_on_peer || check.is_in_replica,
            LoginCondition::IsConnected => local.is_some_and(Client::is_connected) || is_on_peer,
        };
        if claimant.is_unrestricted() && !checks_rights && meets_condition {
            return self.admit_after_owner_check(check, admission, now, fx);
        }
        let source = if let Some((peer, claimed)) = claim {
            if claimed > *since {
                return self.reporter().refuse_replaced(Some(check.waiting), fx);
            }
            send_owner_query(peer, (id, serial), &claimant, check.condition, fx);
            check.asked_claims.push((peer, claimed));
            OwnerQueryTarget::Peer(peer)
        } else if !check.has_asked_replica
            && self.sessions.outbox.has_raft_log()
            && !local.is_some_and(|client| client.is_replicated())
            && self.sessions.outbox.may_have_session_or_will(id)
        {
            let address = ConnAddress { shard: self.subscriptions.destination.number(), slot: 0, serial };
            self.sessions.outbox.push_probe(address, id.into(), SessionProbe::Owner);
            check.has_asked_replica = true;
            OwnerQueryTarget::Replica
        } else if !meets_condition {
            return self.reporter().refuse_waiting(check.waiting, Reason::QuotaExceeded, fx);
        } else if admission == TakeoverDecision::Admit
            && let Some((operation, filter)) =
                self.sessions.outbox.kept_denial(&check, &self.clients, &self.subscriptions, &self.permissions, fx)
        {
            fx.report_cut_off(id, operation, &filter);
            self.sessions.hold_session(id);
            return self.reporter().refuse_waiting(check.waiting, Reason::NotAuthorized, fx);
        } else if checks_rights
            && self.permissions.asks_about_subscriptions(&pending.info.zone)
            && admission == TakeoverDecision::Admit
            && self.sessions.outbox.ask_about_resume(
                serial,
                &check,
                &self.clients,
                &self.subscriptions,
                &self.permissions,
                fx,
            )
        {
            OwnerQueryTarget::BackEnds
        } else {
            return self.admit_after_owner_check(check, admission, now, fx);
        };
        fx.pause(pending.conn);
        self.sessions.owner_checks.insert(serial, OwnerCheck { awaited: Some(source), ..check });
    }

    fn admit_after_owner_check(
        &mut self,
        check: OwnerCheck,
        admission: TakeoverDecision,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let was_reduced = check.subscriptions.iter().any(|last| last.is_reduced && last.has_messages)
            || self.sessions.outbox.is_session_reduced(&check.waiting.pending.info.client_id, &self.clients);
        let mut pending = check.waiting.pending;
        pending.is_admitted_by_proof = check.is_admitted_by_proof;
        // The driver has already counted a login that was checked only because of its condition.
        let is_counted =
            check.condition != LoginCondition::None && !self.needs_owner_check(&pending.info, pending.clean_start);
        if admission == TakeoverDecision::BeginAnew && !std::mem::replace(&mut pending.clean_start, true) {
            fx.log_resume(
                &pending.info.client_id,
                None,
                "the session ends, as this login may not have that of the previous one",
            );
        }
        pending.is_reduced |= !pending.denied_filters.is_empty() || was_reduced;
        if pending.info.zone.enable_flapping_detect && !is_counted {
            self.sessions.owner_checks.passed.push(pending.info.client_id.clone());
        }
        if check.awaited.is_none() {
            return self.take_client_id(pending, now, fx);
        }
        let (conn, is_persistent) = (pending.conn, pending.expiry_secs() > 0);
        fx.resume(conn);
        self.take_client_id(pending, now, fx);
        // Hold back the output until the routes of the session are known. The driver does that right after
        // `Shard::handle_connect`, which was too early for a connection that waited for an owner check.
        if is_persistent && self.clients.slot_of_conn(conn).is_some() {
            fx.hold_until_routed(conn);
        }
    }

    /// Handles the answer of a peer or of the Raft replica to a session owner check.
    pub(super) fn owner_checked(
        &mut self,
        (id, serial): (&str, u64),
        source: OwnerQueryTarget,
        admission: TakeoverDecision,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let is_awaited =
            |check: &OwnerCheck| check.awaited == Some(source) && check.waiting.pending.info.client_id == id;
        if self.sessions.owner_checks.waiting.get(&serial).is_some_and(is_awaited)
            && let Some(check) = self.sessions.owner_checks.take(serial)
        {
            self.advance_owner_check(
                serial,
                OwnerCheck { admission: check.admission.max(admission), ..check },
                now,
                fx,
            );
        }
    }

    /// Handles the replica's answer to an owner check: the encoded `ConnectionFacts` of the session, or no bytes if there is
    /// no session.
    pub(super) fn receive_owner_from_replica(
        &mut self,
        serial: u64,
        mut facts: &[u8],
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(check) = self.sessions.owner_checks.waiting.get_mut(&serial) else { return };
        check.is_in_replica = !facts.is_empty();
        let (pending, owner) = (&check.waiting.pending, codec::take::<ConnectionFacts<'_>>(&mut facts));
        let (id, names) = (pending.info.client_id.clone(), pending.login_attributes());
        let claimant = claimant_of_login(&self.settings, pending, names.as_ref());
        let owner = owner.as_ref().map(OwnerIdentity::from);
        let admission = owner.map_or(TakeoverDecision::Admit, |owner| claimant.decide_takeover(owner));
        check.is_admitted_by_proof |= owner.is_some_and(|owner| claimant.is_admitted_by_proof(owner));
        self.sessions.owner_checks.add_subscriptions(serial, facts);
        self.owner_checked((&id, serial), OwnerQueryTarget::Replica, admission, now, fx);
    }

    /// Ends the wait for the answers to `RaftOutbox::ask_about_resume`. There are no answers if it has taken too long.
    pub(super) fn judge_resume(
        &mut self,
        serial: u64,
        mut check: OwnerCheck,
        answers: &[AclAnswer],
        now: Now,
        fx: &mut impl Effects,
    ) {
        let denied = || answers.iter().filter(|answer| answer.verdict == Verdict::Deny);
        let change = self.sessions.outbox.login_change(&check, &self.clients, &self.subscriptions);
        let has_failed = answers.is_empty() || denied().any(|answer| answer.failure.is_some());
        check.waiting.pending.is_reduced = has_failed && check.subscriptions.iter().any(|last| last.is_reduced);
        if change >= LoginChange::Anonymous && has_failed {
            return self.reporter().refuse_waiting(check.waiting, Reason::ServerUnavailable, fx);
        } else if change < LoginChange::Tenant
            && self.sessions.outbox.lacks_markers(&check, &self.clients, &self.subscriptions)
        {
            let is_allowed =
                |filter: &String| answers.iter().any(|it| it.topic == *filter && it.verdict != Verdict::Deny);
            let asked = self
                .sessions
                .outbox
                .filters_for_back_ends(&check, &self.clients, &self.subscriptions, &self.permissions, fx)
                .1
                .into_iter()
                .map(|(_, filter)| filter);
            check.waiting.pending.assigned_filters = asked.filter(|filter| !is_allowed(filter)).collect();
        } else if let Some(answer) = denied().find(|answer| answer.failure.is_none())
            && check.keeps_denied_subscriptions(&self.clients)
        {
            fx.report_cut_off(&check.waiting.pending.info.client_id, answer.operation, &answer.topic);
            self.sessions.hold_session(&check.waiting.pending.info.client_id);
            return self.reporter().refuse_waiting(check.waiting, Reason::NotAuthorized, fx);
        } else if change < LoginChange::Tenant {
            let certain = denied().filter(|answer| answer.failure.is_none());
            check.waiting.pending.denied_filters = certain.map(|answer| answer.topic.clone()).collect();
        } else if denied().next().is_some() {
            // A CONNECT that ends early already makes its login the owner, which is not checked again. So the whole session ends.
            check.admission = TakeoverDecision::BeginAnew;
        }
        self.advance_owner_check(serial, check, now, fx);
    }

    /// Continues the owner checks that were waiting for a lost peer, without that peer.
    pub(super) fn repeat_owner_checks(&mut self, peer: Destination, now: Now, fx: &mut impl Effects) {
        for serial in
            self.sessions.owner_checks.matching_serials(|check| check.awaited == Some(OwnerQueryTarget::Peer(peer)))
        {
            if let Some(check) = self.sessions.owner_checks.take(serial) {
                self.advance_owner_check(serial, OwnerCheck { asked_claims: Vec::new(), ..check }, now, fx);
            }
        }
    }

    pub(super) fn expire_owner_checks(&mut self, now: Now, fx: &mut impl Effects) {
        while let Some((&serial, first)) = self.sessions.owner_checks.waiting.first_key_value()
            && first.give_up_at <= now
            && let Some(check) = self.sessions.owner_checks.take(serial)
        {
            match check.awaited {
                Some(OwnerQueryTarget::BackEnds) => self.judge_resume(serial, check, &[], now, fx),
                _ => self.reporter().refuse_waiting(check.waiting, Reason::ServerUnavailable, fx),
            }
        }
    }

    pub(super) fn refuse_owner_checks(
        &mut self,
        is_meant: impl Fn(&WaitingConn) -> bool,
        reason: Reason,
        fx: &mut impl Effects,
    ) {
        for serial in self.sessions.owner_checks.matching_serials(|check| is_meant(&check.waiting)) {
            if let Some(check) = self.sessions.owner_checks.take(serial) {
                self.reporter().refuse_waiting(check.waiting, reason, fx);
            }
        }
    }
}

impl Handoff<'_> {
    /// Keeps the local session, which began first, and tells the peer to end its session with the same client id.
    fn keep_session_against_peer(&mut self, slot: u32, request: SessionRequest, now: Now, fx: &mut impl Effects) {
        self.clients[slot].stamp = request.stamp;
        self.registry.renew_claim(slot, self.clients, self.settings, fx);
        self.clients.restore_expiry(slot, now, fx);
        let client = &self.clients[slot];
        let (id, stamp) = (Arc::clone(&client.id), client.stamp);
        let end = HandoffMessage::Ask { discard: true, stamp, claimant: &[] };
        end.send(request.from, &id, self.rng.next_u64(), fx);
        self.clients.arm_timer(slot);
    }
}

impl ShardSessions {
    /// Postpones the expiry of a replicated session whose client is refused: it would be connected otherwise.
    pub(crate) fn hold_session(&mut self, id: &str) {
        if self.outbox.has_raft_log() && self.outbox.may_have_session_or_will(id) {
            self.outbox.push_probe(ConnAddress { shard: 0, slot: 0, serial: 0 }, id.into(), SessionProbe::Refused);
        }
    }
}

impl OwnerChecks {
    /// Sends the open owner queries again to a peer that has missed messages.
    pub(super) fn resend_owner_checks(&self, peer: Destination, settings: &Settings, fx: &mut impl Effects) {
        for (serial, check) in &self.waiting {
            if check.awaited == Some(OwnerQueryTarget::Peer(peer)) {
                let (pending, names) = (&check.waiting.pending, check.waiting.pending.login_attributes());
                let claimant = claimant_of_login(settings, pending, names.as_ref());
                send_owner_query(peer, (&pending.info.client_id, *serial), &claimant, check.condition, fx);
            }
        }
    }
}

fn claimant_of_login<'a>(
    settings: &Settings,
    pending: &'a PendingConn,
    names: Option<&'a LoginAttributes>,
) -> Claimant<'a> {
    let info = &pending.info;
    let restriction = TakeoverRestriction::for_login(&info.listener, info.grant.as_deref(), settings.session_owner);
    Claimant::without_session(identity_of_login(&info.listener, names, info.grant.as_deref()), restriction)
}

fn send_owner_query(
    peer: Destination,
    (id, serial): (&str, u64),
    claimant: &Claimant<'_>,
    condition: LoginCondition,
    fx: &mut impl Effects,
) {
    // In a query, `discard` asks for a refusal unless the client is connected.
    let discard = condition == LoginCondition::IsConnected;
    let query = HandoffMessage::Ask { discard, stamp: NO_CLAIM, claimant: &claimant.encode() };
    query.send(peer, id, serial, fx);
}

impl Client {
    pub(crate) fn takeover_restriction(&self, setting: SessionOwner) -> TakeoverRestriction {
        TakeoverRestriction::for_login(&self.info.listener, self.acl_subject().grant, setting)
    }

    /// Encodes this client as a [`Claimant`], for the request for its older session on another node.
    #[cold]
    pub(super) fn encode_claimant(&self, setting: SessionOwner) -> Vec<u8> {
        let (restriction, created_at) = (self.takeover_restriction(setting), self.info.created_at);
        Claimant { created_at, ..Claimant::without_session(OwnerIdentity::from(self), restriction) }.encode()
    }
}

/// Owner checks on the node that has the session.
impl Shard {
    /// Handles a peer's query for the owner of a session. Also handles its request for the session itself, if the peer has a
    /// second session with that client id.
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
        let admission = slot
            .map_or(TakeoverDecision::Admit, |slot| claimant.decide_takeover(OwnerIdentity::from(&self.clients[slot])));
        if request.stamp == NO_CLAIM {
            let lacks_connection = request.discard && !slot.is_some_and(|slot| self.clients[slot].is_connected());
            let admission = if lacks_connection { TakeoverDecision::Refuse } else { admission };
            let mut subscriptions = Vec::new();
            self.sessions
                .outbox
                .owned_subscriptions(id, &self.clients, &self.subscriptions)
                .iter()
                .for_each(|owned| codec::put(&mut subscriptions, owned));
            return request.answer(id, &HandoffMessage::Admission(admission, &subscriptions), fx);
        }
        let has_earlier_right = |slot: &u32| {
            let client = &self.clients[*slot];
            client.is_here() && client.stamp < request.stamp && client.info.created_at <= claimant.created_at
        };
        if let Some(slot) = slot.filter(|_| admission == TakeoverDecision::Refuse).filter(has_earlier_right) {
            self.handoff().keep_session_against_peer(slot, request, now, fx);
        }
        request.discard |= admission != TakeoverDecision::Admit;
        self.session_requested(id, request, now, fx);
    }
}
