//! A connection gets its replicated session from the Raft log, and hands it back at its end. The shard has the client only
//! in between.
//!
//! The Raft log is asked only when no node has a session of the client in memory. So `handoff.rs` has already ended any
//! older connection on a reachable node. A connection on an unreachable node is fenced by the Raft log.

use std::sync::Arc;

use consensus::codec::{self, Raw};
use mqtt::session::InflightState;
use mqtt::{Epoch, Now, Reason};

use crate::clients::client::{AttachingSession, Client, SessionRequest, State};
use crate::clients::mailbox::ANY_CLIENT;
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::effects::{Effects, Pressure};
use crate::replica::notice::{AttachAnswer, AttachedSession, ReplicaMode};
use crate::replica::request::{
    AttachRequest, ConnAddress, ConnectionFacts, QueueRules, Request, SessionProbe, SessionRules, SessionTerms,
    SessionUpdate,
};
use crate::routing::routes::split_shared_filter;
use crate::routing::subscription::Options;
use crate::sessions::quorum::attachment::{Attachment, UnopenedSession};
use crate::sessions::quorum::wait::{AfterCommit, PendingClaimRelease};
use crate::shard::Shard;

/// Milliseconds for which a CONNECT may retry to take the session from a connection that it did not know of. After that, the
/// other connection is probably the newer one, unless the delay comes only from a slow disk.
const RETRY_MS: u64 = 1_000;

impl Client {
    pub(crate) fn session_terms<'a>(&'a self, buffer: &'a mut Vec<u8>) -> SessionTerms<'a> {
        let (info, zone) = (&self.info, &self.zone);
        let mut facts = ConnectionFacts {
            level: info.version.level(),
            is_bridge: info.is_bridge,
            clean_start: info.clean_start,
            can_be_banned: zone.enable_ban,
            keepalive: info.keepalive,
            connected_at: info.connected_at,
            peer: info.peer.into(),
            listener: &info.listener.id,
            zone: &zone.name,
            username: self.username(),
            mount: self.mountpoint(),
            window: match &self.state {
                State::Attaching(attaching) if zone.mqueue_priorities.is_empty() => attaching.window,
                _ => 0,
            },
            queue_bytes_max: 0,
            refuses_at: None,
            qos0_max: 0,
            restriction: match &self.state {
                State::Attaching(attaching) => attaching.restriction,
                _ => Default::default(),
            },
        };
        let mut rules =
            SessionRules { expiry: self.expiry, queue_max: 0, keeps_qos0: false, upgrades_qos: zone.upgrade_qos };
        QueueRules::from_zone(zone).write_into(&mut rules, &mut facts);
        codec::put(buffer, &facts);
        SessionTerms { id: &self.id, rules, facts: Raw(buffer) }
    }
}

impl Shard {
    /// True if the cluster has replicated sessions, or is about to.
    #[inline]
    pub fn has_raft_log(&self) -> bool {
        self.outbox.mode != ReplicaMode::Off
    }

    /// True if a CONNECT has to ask the Raft log. It is false for a clean session that has no replicated session to end.
    #[inline]
    pub(crate) fn needs_raft_log(&self, pending: &PendingConn, fx: &impl Effects) -> bool {
        pending.expiry_secs() > 0
            || fx.pressure() >= Pressure::Admission
            || self.outbox.may_have_session_or_will(&pending.info.client_id)
    }

    /// Makes a connection wait for its session from the Raft log. Its client is already in the directory, without a session.
    pub(crate) fn request_replicated_session(
        &mut self,
        slot: u32,
        pending: PendingConn,
        now: Now,
        fx: &mut impl Effects,
    ) {
        fx.pause(pending.conn);
        self.clients.bind(pending.conn, slot);
        let client = &mut self.clients[slot];
        (client.info, client.zone) = (pending.latest_connection(fx.epoch()), Arc::clone(&pending.info.zone));
        (client.names, client.expiry) = (pending.login_attributes().map(Box::new), pending.expiry_secs());
        client.will = pending.will(client.mountpoint(), fx.epoch()).map(Box::new);
        let probe = if fx.pressure() >= Pressure::Admission { SessionProbe::Queue } else { SessionProbe::Session };
        let (window, waiting) = (pending.inflight_max(), Some(WaitingConn { pending, since: client.stamp }));
        let restriction = client.restriction(self.settings.session_owner);
        client.state =
            State::Attaching(Box::new(AttachingSession { waiting, serial: 0, since: now, window, probe, restriction }));
        if probe == SessionProbe::Session
            && (self.outbox.should_replicate(client) || self.outbox.has_pending_release(&client.id))
        {
            return self.send_attach_request(slot, now, fx);
        }
        let address = self.new_attach_address(slot);
        self.outbox.push_probe(address, Arc::clone(&self.clients[slot].id), probe);
    }

    fn new_attach_address(&mut self, slot: u32) -> ConnAddress {
        let serial = self.clients.next_serial();
        if let State::Attaching(attaching) = &mut self.clients[slot].state {
            attaching.serial = serial;
        }
        ConnAddress { shard: self.subscriptions.destination.number(), slot, serial }
    }

    pub(crate) fn send_attach_request(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        if self.outbox.is_full() {
            return self.give_up_attaching(slot, Reason::QuotaExceeded, fx);
        }
        let (address, will) = (self.new_attach_address(slot), self.will_for_log(slot, now, fx));
        let (client, mut buffer) = (&self.clients[slot], Vec::new());
        let (clean_start, creates) = (client.info.clean_start, self.outbox.should_replicate(client));
        self.outbox.push_request(&Request::Attach(AttachRequest {
            address,
            terms: client.session_terms(&mut buffer),
            clean_start,
            creates,
            will,
        }));
        self.wait_for_log(slot, address.serial, AfterCommit::Attach, now);
    }

    /// The state of the client in `slot`, if it waits for the Raft log's answer with this serial number.
    pub(crate) fn attaching_state(&mut self, slot: u32, serial: u64) -> Option<&mut AttachingSession> {
        match &mut self.clients.get_mut(slot)?.state {
            State::Attaching(attaching) if attaching.serial == serial => Some(attaching),
            _ => None,
        }
    }

    /// True if connections wait for [`Shard::open_next_session`].
    pub fn has_unopened_sessions(&self) -> bool {
        !self.outbox.unopened.is_empty()
    }

    /// Gives one connection the session that the Raft log has attached for it. Returns false if no connection waits. One
    /// disk sync may commit thousands of CONNECTs, so the driver decides how many of them it opens in one turn.
    pub fn open_next_session(&mut self, now: Now, fx: &mut impl Effects) -> bool {
        let Some(&serial) = self.outbox.unopened.keys().next() else { return false };
        self.open_session_by_serial(serial, now, fx);
        true
    }

    pub(crate) fn open_session_by_serial(&mut self, serial: u64, now: Now, fx: &mut impl Effects) {
        if let Some(UnopenedSession { slot, mut attached, items }) = self.outbox.unopened.remove(&serial) {
            // The items count as backlog until they are delivered. Otherwise new QoS 0 messages, which bypass the Raft log,
            // would overtake them.
            let backlog = attached.backlog;
            attached.backlog.len += items.len() as u64;
            self.on_attach_answer(slot, serial, AttachAnswer::Attached(attached), now, fx);
            self.outbox
                .attachment(slot)
                .into_iter()
                .filter(|own| own.serial == serial)
                .for_each(|own| own.backlog = backlog);
            items.into_iter().for_each(|item| self.deliver_from_raft_log(slot, serial, item, fx));
            self.feed_touched_mailboxes(fx);
        }
    }

    pub(crate) fn on_attach_answer(
        &mut self,
        slot: u32,
        serial: u64,
        answer: AttachAnswer,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let (&AttachAnswer::AskAgain { rival_at }, Some(&mut AttachingSession { waiting: Some(_), since, .. })) =
            (&answer, self.attaching_state(slot, serial))
            && (now.since(since) < RETRY_MS || self.is_still_newest(slot, since, rival_at, now))
        {
            return self.send_attach_request(slot, now, fx);
        }
        let mut attaching = self.attaching_state(slot, serial);
        if let (AttachAnswer::NoSession, Some(AttachingSession { probe: SessionProbe::Queue, .. })) =
            (&answer, &attaching)
        {
            return self.give_up_attaching(slot, Reason::ServerBusy, fx);
        }
        if let (AttachAnswer::Foreign, Some(_)) = (&answer, &attaching) {
            return self.give_up_attaching(slot, crate::shard::ownership::REFUSAL, fx);
        }
        let waiting =
            attaching.as_mut().and_then(|a| a.waiting.take_if(|_| !matches!(answer, AttachAnswer::AskAgain { .. })));
        let Some(WaitingConn { pending, .. }) = waiting else {
            if attaching.is_some() {
                self.give_up_attaching(slot, Reason::ServerUnavailable, fx);
            }
            if let AttachAnswer::Attached(attached) = answer {
                let detach = SessionUpdate::Detach { sent: attached.sent, expiry: attached.expiry, will: None };
                self.outbox.push_request(&Request::Session(attached.handle, detach));
            }
            return;
        };
        fx.resume(pending.conn);
        let is_present = match answer {
            AttachAnswer::Attached(attached) => self.open_attached(slot, serial, &pending, *attached, now, fx),
            AttachAnswer::NoSession | AttachAnswer::AskAgain { .. } | AttachAnswer::Foreign => {
                self.open_connection(slot, &pending, None, now, fx);
                false
            }
        };
        *if is_present { &mut self.stats.session_resumed } else { &mut self.stats.session_created } += 1;
        self.complete_connect(slot, &pending, is_present, now, fx);
    }

    /// True if a waiting CONNECT is still the newest of its client id. That holds if this node has reached all others since,
    /// as a newer claim would have ended it. It also holds if this node runs alone, as the other node's connections are
    /// lost. Otherwise the clocks decide, as between claims: `rival_at` is the time of the CONNECT that has got the session
    /// meanwhile.
    pub(crate) fn is_still_newest(&self, slot: u32, since: Now, rival_at: Option<Epoch>, now: Now) -> bool {
        let may_wait = self.may_wait_for_log(self.clients[slot].zone.session_quorum_wait, since, now);
        let is_steady = self.outbox.mode == ReplicaMode::Ready && self.outbox.disturbed_at < since;
        let is_in_touch = is_steady && self.settings.registry && !self.registry.has_unreachable_peer();
        let is_later = rival_at.is_some_and(|rival| rival.0 < self.clients[slot].info.connected_at);
        may_wait && (is_in_touch || self.outbox.patience.is_alone() || is_later)
    }

    /// Opens the session that the Raft log has attached. Returns true if the session existed before.
    fn open_attached(
        &mut self,
        slot: u32,
        serial: u64,
        pending: &PendingConn,
        attached: AttachedSession,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let AttachedSession {
            handle,
            is_present,
            created_at,
            subscriptions,
            awaiting_rel,
            doubtful,
            sent,
            window,
            backlog,
            late_until,
            ..
        } = attached;
        let inflight = InflightState::from_parts(Default::default(), awaiting_rel);
        self.open_connection(slot, pending, Some(inflight), now, fx);
        let attachment = Attachment {
            handle,
            serial,
            received: sent,
            sent,
            awaits_retained: false,
            has_lost_permission: false,
            spared: 0,
            feed: None,
            backlog,
            is_member: false,
            has_qos0: false,
            switch: None,
            doubtful,
            last_published: Default::default(),
        };
        self.outbox.set_attachment(slot, Some(attachment));
        if late_until > 0
            && let Some(feed) = self.outbox.open_feed(slot)
        {
            // After the loss of a node the whole window counts as sent, although only its first messages can really have
            // been sent.
            feed.tried_until = window.get(usize::from(pending.inflight_max())).map_or(sent, |item| item.position);
            feed.has_pubrels = window.iter().any(|item| item.stored.is_none());
            (feed.repeats_until, feed.late_until) = (sent, late_until);
            feed.unread = window.into_iter().map(Into::into).collect();
        }
        let client = &mut self.clients[slot];
        (client.is_replicated, client.info.created_at) = (true, created_at);
        // Any backlog message may be a will. The backlog also has the offline QoS 0 messages, so if those are many, new ones
        // wait for it anyway.
        if backlog.len > 0 && client.zone.mqueue_store_qos0 {
            client.mailbox.record_replicated_will(ANY_CLIENT, sent..backlog.end);
            client.mailbox.set_raft_log_backlog(backlog.len as usize, false);
        }
        let mut is_announced = false;
        for s in &subscriptions {
            let (group, filter) =
                split_shared_filter(&s.filter).map_or((None, &*s.filter), |(group, filter)| (Some(group), filter));
            is_announced |=
                self.subscriptions.add(slot, client, group, filter, Options::unpack(s.options), fx).is_announced;
        }
        self.reclaim_exclusive_filters(
            slot,
            subscriptions.into_iter().filter(|s| s.is_exclusive).map(|s| s.filter).collect(),
            fx,
        );
        if is_announced {
            // Messages of QoS 0 that are published after the CONNACK need the routes.
            fx.hold_until_routed(pending.conn);
        }
        is_present
    }

    /// Refuses the connection that waits for the Raft log, and forgets its client.
    pub(crate) fn give_up_attaching(&mut self, slot: u32, reason: Reason, fx: &mut impl Effects) {
        let mut client = self.remove_client(slot, fx);
        self.claim(&client.id, None, fx);
        if let Some(waiting) = client.waiting_conn_mut().and_then(Option::take) {
            self.refuse_waiting(waiting, reason, fx);
        }
    }

    /// Hands the session of a client whose connection has ended back to the Raft log.
    pub(crate) fn detach_replicated_session(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let (will, expiry) = (self.will_for_log(slot, now, fx), self.clients[slot].expiry);
        if let Some(Attachment { handle, sent, .. }) = self.outbox.set_attachment(slot, None) {
            self.outbox.push_request(&Request::Session(handle, SessionUpdate::Detach { sent, expiry, will }));
        }
        self.remove_replicated_client(slot, now, fx);
    }

    /// Forgets a client whose session is in the Raft log. Its id stays claimed until the Raft log has all requests so far:
    /// otherwise a CONNECT on another node could overtake its acknowledgements and its DISCONNECT.
    pub(crate) fn remove_replicated_client(&mut self, slot: u32, now: Now, fx: &mut impl Effects) -> Client {
        let (id, serial) = (Arc::clone(&self.clients[slot].id), self.clients.next_serial());
        let release = self.outbox.releasing.entry(Arc::clone(&id)).or_default();
        (release.serial, release.asks_log) = (serial, true);
        self.wait_for_log(slot, serial, AfterCommit::Release(id), now);
        self.remove_client(slot, fx)
    }

    /// Tells a node that there is no session in memory here, once the Raft log has committed this shard's requests for the
    /// session.
    pub(crate) fn refuse_session(&mut self, client: &str, request: SessionRequest, fx: &mut impl Effects) {
        // Waiting for the commit costs nothing during an election, as the new connection has to wait for its end anyway.
        let expects_commit = self.outbox.is_ready() || self.outbox.patience.reaches_quorum();
        match self.outbox.releasing.get_mut(client) {
            Some(release) if expects_commit => release.requests.push(request),
            _ => request.refuse(client, fx),
        }
    }

    pub(crate) fn release_claim(&mut self, id: &Arc<str>, serial: u64, fx: &mut impl Effects) {
        let Some(PendingClaimRelease { serial: last, requests, .. }) = self.outbox.releasing.get_mut(id) else {
            return;
        };
        requests.drain(..).for_each(|request| request.refuse(id, fx));
        if *last == serial && self.outbox.releasing.remove(id).is_some() && self.clients.find(id).is_none() {
            self.claim(id, None, fx);
        }
    }
}
