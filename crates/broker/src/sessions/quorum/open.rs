//! Opens a connection when the Raft log has answered its request for a session: with the replicated session, with a new one in
//! memory, or not at all.

use model::access::SessionRights;
use model::assignment::{is_marker, parse_marker};
use model::routing::routes::split_shared_filter;
use model::timing::shard::ATTACH_RETRY_MS;
use model::{Options, Settings};
use mqtt::session::InflightState;
use mqtt::{Epoch, Now, Reason};
use replica::SessionGroup;
use replica::notice::{AttachAnswer, AttachedSession, LOGS_QOS0};
use replica::request::{Request, SessionProbe, SessionUpdate, Subscription};
use streams::cursor::Cursor;

use crate::clients::mailbox::ANY_CLIENT;
use crate::clients::pending::PendingAnswers;
use crate::clients::pending_conn::{PendingConn, WaitingConn};
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::sessions::durability::Durability;
use crate::sessions::quorum::attachment::{Attachment, UnopenedSession};
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::step::SessionStep;
use crate::sessions::transit::AttachingSession;
use crate::{Directory, Effects, RouteSyncScope, Shard};

impl Shard {
    /// Gives one connection the session that the Raft log has attached for it. Returns false if no connection waits. One
    /// disk sync may commit thousands of CONNECTs, so the driver decides how many of them it opens in one turn.
    pub fn open_next_session(&mut self, now: Now, fx: &mut impl Effects) -> bool {
        let Some(&serial) = self.sessions.outbox.unopened.keys().next() else { return false };
        self.open_session_by_serial(serial, now, fx);
        true
    }

    pub(super) fn open_session_by_serial(&mut self, serial: u64, now: Now, fx: &mut impl Effects) {
        if let Some(UnopenedSession { group, slot, mut attached, items }) =
            self.sessions.outbox.unopened.remove(&serial)
        {
            // Count the messages from the Raft log as backlog until they are delivered. Otherwise new QoS 0 messages, which
            // bypass the Raft log, would overtake them.
            let backlog = attached.backlog;
            attached.backlog.len += items.len() as u64;
            self.on_attach_answer(group, slot, serial, AttachAnswer::Attached(attached), now, fx);
            self.sessions
                .outbox
                .attachment_mut(slot)
                .into_iter()
                .filter(|own| own.serial == serial)
                .for_each(|own| own.backlog = backlog);
            items.into_iter().for_each(|item| self.deliver_from_raft_log(slot, serial, item, fx));
            self.feed_touched_mailboxes(fx);
        }
    }

    pub(super) fn on_attach_answer(
        &mut self,
        group: SessionGroup,
        slot: u32,
        serial: u64,
        answer: AttachAnswer,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let AttachAnswer::AskAgain { rival_at } = answer {
            let is_fresh = |it: &mut AttachingSession| {
                it.waiting.is_some() && !it.awaits_rival && now.since(it.since) < ATTACH_RETRY_MS
            };
            return match self.clients.attaching_state(slot, serial).is_some_and(is_fresh) {
                true => self.send_attach_request(slot, now, fx),
                false => self.judge_waiting_connect(slot, serial, rival_at, now, fx),
            };
        }
        let mut attaching = self.clients.attaching_state(slot, serial);
        if let (AttachAnswer::NoSession, Some(AttachingSession { probe: SessionProbe::Queue, .. })) =
            (&answer, &attaching)
        {
            return self.give_up_attaching(slot, Reason::ServerBusy, fx);
        }
        if let (AttachAnswer::Foreign, Some(_)) = (&answer, &attaching) {
            return self.give_up_attaching(slot, crate::sessions::ownership::REFUSAL, fx);
        }
        let waiting = attaching.as_mut().and_then(|a| a.waiting.take());
        let Some(WaitingConn { pending, .. }) = waiting else {
            if attaching.is_some() {
                self.give_up_attaching(slot, Reason::ServerUnavailable, fx);
            }
            if let AttachAnswer::Attached(attached) = answer {
                let detach = SessionUpdate::Detach { sent: attached.sent, expiry: attached.expiry, will: None };
                self.sessions.outbox.push_to_heirs(group, &Request::Session(attached.handle, detach));
            }
            return;
        };
        fx.resume(pending.conn);
        let is_present = match answer {
            AttachAnswer::Attached(attached) => self.open_attached(slot, serial, &pending, (group, *attached), now, fx),
            AttachAnswer::NoSession | AttachAnswer::AskAgain { .. } | AttachAnswer::Foreign => {
                self.clients.open_connection(slot, &pending, None, now, fx);
                false
            }
        };
        *if is_present { &mut self.stats.session_resumed } else { &mut self.stats.session_created } += 1;
        self.complete_connect(slot, &pending, is_present, now, fx);
    }

    /// Repeats the attach request of a CONNECT that is still the newest, and refuses any other. If that depends on an unknown
    /// rival, it first asks the replica. A CONNECT that finds its own attach there is refused: a second one would publish its will.
    pub(super) fn judge_waiting_connect(
        &mut self,
        slot: u32,
        serial: u64,
        rival_at: Option<Epoch>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(attaching) = self.clients.attaching_state(slot, serial) else { return };
        let (since, waits) = (attaching.since, attaching.waiting.is_some());
        let has_asked = std::mem::take(&mut attaching.awaits_rival);
        if waits && self.sessions.is_still_newest(slot, since, rival_at, now, &self.clients, &self.settings) {
            self.send_attach_request(slot, now, fx);
        } else if waits && rival_at.is_none() && !has_asked {
            self.clients.attaching_state(slot, serial).into_iter().for_each(|it| it.awaits_rival = true);
            self.sessions.outbox.send_probe(slot, SessionProbe::Rival, &mut self.clients);
        } else {
            self.give_up_attaching(slot, Reason::ServerUnavailable, fx);
        }
    }

    /// Opens the session that the Raft log has attached. Returns true if the session existed before.
    fn open_attached(
        &mut self,
        slot: u32,
        serial: u64,
        pending: &PendingConn,
        (source, attached): (SessionGroup, AttachedSession),
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        debug_assert!(self.sessions.outbox.attachment_mut(slot).is_none(), "a connection has one replicated session");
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
        self.clients.open_connection(slot, pending, Some(inflight), now, fx);
        let group = self.sessions.outbox.group_of(&self.clients[slot].id);
        let checked_until = match is_present && self.clients.needs_resume_check(slot, &self.settings) {
            // The waiting messages of a shared group enter the queue later, at any position.
            true if subscriptions.iter().any(|it| split_shared_filter(&it.filter).is_some()) => u64::MAX,
            true => backlog.end,
            false => 0,
        };
        let (rights, checked_until) = match is_present && pending.is_reduced {
            true => (SessionRights::Reduced, checked_until.max(backlog.end)),
            false => (SessionRights::Kept, checked_until),
        };
        let attachment = Attachment {
            group,
            handle,
            is_slot_outdated: group != source,
            serial,
            received: sent,
            sent,
            awaits_retained: false,
            rights,
            checked_until,
            spared: 0,
            feed: None,
            backlog,
            is_member: false,
            has_qos0: false,
            switch: None,
            doubtful,
            last_published: Default::default(),
            record_targets: None,
        };
        self.sessions.outbox.set_attachment(slot, Some(attachment));
        let (logs_qos0, late_until) = (late_until >= LOGS_QOS0, late_until & !LOGS_QOS0);
        if late_until > 0
            && let Some(feed) = self.sessions.outbox.ensure_delivery_feed(slot)
        {
            // After the loss of a node the whole window counts as sent, although only its first messages can really have
            // been sent.
            feed.tried_until = window.get(usize::from(pending.inflight_max())).map_or(sent, |item| item.position);
            feed.has_pubrels = window.iter().any(|item| item.stored.is_none());
            (feed.repeats_until, feed.late_until) = (sent, late_until);
            feed.unread = window.into_iter().map(Into::into).collect();
        }
        let client = &mut self.clients[slot];
        (client.durability.0, client.info.created_at) = (Durability::Quorum { wants_copies: false }, created_at);
        // Treat the backlog as if it contained a will of any client. If it has many QoS 0 messages from the offline time,
        // new QoS 0 messages must wait for the backlog anyway.
        if backlog.len > 0 && client.zone.mqueue_store_qos0 {
            client.mailbox.record_replicated_will(ANY_CLIENT, sent..backlog.end);
            client.mailbox.set_raft_log_backlog(backlog.len as usize, false);
        }
        let is_announced = self.sessions.outbox.restore_logged_subscriptions(
            slot,
            &subscriptions,
            &mut self.clients,
            &mut self.subscriptions,
            &mut self.pending,
            fx,
        );
        if logs_qos0 {
            self.sessions.outbox.begin_overlap(slot, backlog.end, &mut self.clients);
            self.after_routes_synced(RouteSyncScope::Cluster, SessionStep::Overlap { slot, serial }, now, fx);
        }
        if is_announced {
            // Delay the CONNACK until all nodes know the routes, or the client could miss later QoS 0 messages.
            fx.hold_until_routed(pending.conn);
        }
        is_present
    }
}

impl RaftOutbox {
    /// True if connections wait for [`Shard::open_next_session`].
    pub fn has_unopened_sessions(&self) -> bool {
        !self.unopened.is_empty()
    }

    /// Gives a client its subscriptions from the Raft log. Returns true if a route was announced.
    fn restore_logged_subscriptions(
        &mut self,
        slot: u32,
        subscriptions: &[Subscription],
        clients: &mut Directory,
        index: &mut Subscriptions,
        answers: &mut PendingAnswers,
        fx: &mut impl Effects,
    ) -> bool {
        let client = &mut clients[slot];
        let mut is_announced = false;
        for s in subscriptions.iter().filter(|s| !is_marker(&s.filter)) {
            let (group, filter) =
                split_shared_filter(&s.filter).map_or((None, &*s.filter), |(group, filter)| (Some(group), filter));
            is_announced |= index.add(slot, client, group, filter, Options::unpack(s.options), fx).is_announced;
        }
        for marker in subscriptions.iter().map(|s| &*s.filter).filter(|text| is_marker(text)) {
            if let Some(cursor) = Cursor::from_marker(marker) {
                client.mailbox.restore_reader(&cursor);
                continue;
            }
            let is_own = parse_marker(marker).is_some_and(|(login, _)| login == client.login_digest());
            if !(is_own && index.restore_marker(slot, client, marker)) {
                self.push_session_change(slot, SessionUpdate::Unsubscribe(marker));
            }
        }
        answers.reclaim_exclusive_filters(
            slot,
            subscriptions.iter().filter(|s| s.is_exclusive).map(|s| s.filter.clone()).collect(),
            clients,
            index,
            fx,
        );
        is_announced
    }
}

impl ShardSessions {
    /// True if a waiting CONNECT is still the newest of its client id. That is certain if all nodes have been reachable since it
    /// arrived, as a newer claim would have ended it. It is also certain if this node runs alone. Otherwise the CONNECT must be
    /// later than `rival_at`, the time of the CONNECT that has got the session meanwhile.
    fn is_still_newest(
        &self,
        slot: u32,
        since: Now,
        rival_at: Option<Epoch>,
        now: Now,
        clients: &Directory,
        settings: &Settings,
    ) -> bool {
        let group = self.outbox.group_of(&clients[slot].id);
        let outbox = &self.outbox[group];
        let may_wait =
            self.outbox.may_wait_for_groups(group.into(), clients[slot].zone.session_quorum_wait, since, now);
        // `disturbed_at` misses a network split that ended before the subgroup had its first leader, so ask the registry.
        let had_split = outbox.opened_at >= since && self.registry.has_reunited_since(clients[slot].stamp);
        let is_steady = outbox.is_ready() && outbox.disturbed_at < since && !had_split;
        let is_in_touch = is_steady && settings.registry && !self.registry.has_unreachable_peer();
        let is_later = rival_at.is_some_and(|rival| rival.0 < clients[slot].info.connected_at);
        may_wait && (is_in_touch || outbox.quorum_timeout.is_alone() || is_later)
    }
}
