//! The life cycle of replicated sessions: creation, attaching and detaching of connections, and expiry.

use consensus::{NodeKey, codec};
use model::ownership::{Claimant, OwnerIdentity, TakeoverDecision};
use model::routing::routes::split_shared_filter;
use model::will_time::ConnectionEnd;
use model::{ConnectionEndCause, QueueStepKind, SessionChange};
use mqtt::Epoch;
use streams::log::Failure;

use super::Sessions;
use crate::notice::{AttachAnswer, AttachedSession, CountedSessionEvent, LOGS_QOS0, Notice};
use crate::queues::pace::DeliveryRate;
use crate::request::{
    ATTACHES_PER_ENTRY, AttachRequest, AttachmentToken, ConnectionFacts, SessionParameters, SessionRules,
};
use crate::session::{DetachReason, Session, SessionPresence, connected_at};

impl Sessions {
    pub(super) fn attach(&mut self, node: NodeKey, seen: u64, mut attach: AttachRequest<'_>) {
        let (address, admission) = (attach.address, self.decide_takeover(attach.terms));
        if admission == TakeoverDecision::Refuse {
            return self.notify_node(node, address.shard, Notice::Answer(address, AttachAnswer::Foreign));
        }
        attach.clean_start |= admission == TakeoverDecision::BeginAnew;
        self.wills.cancel_on_attach(attach.terms.id, seen);
        if self.supports_extensions() {
            // Derive the attachment number from the Raft log index, so no other session gets it even if an entry is lost.
            self.counters.attachments = (self.counters.attachments + 1).max(self.at.index * ATTACHES_PER_ENTRY);
        }
        // A consumer that only reconnects must not stop its publishers for another hour.
        let has_given_way = self.table.find(attach.terms.id).is_some_and(|it| self.table[it].has_given_way());
        let answer = self.attach_and_answer(node, seen, attach);
        let gives_way = has_given_way && matches!(&answer, AttachAnswer::Attached(attached) if attached.is_present);
        let slot = if let AttachAnswer::Attached(attached) = &answer { Some(attached.handle.slot) } else { None };
        self.notify_node(node, address.shard, Notice::Answer(address, answer));
        if let Some(slot) = slot {
            if gives_way {
                self.set_holding(slot, false);
            }
            let limits = self.table[slot].queue_limits();
            self.change_queue(slot, |editor| editor.queue.limits = limits);
            self.refill_from_work_queues(slot);
        }
    }

    /// Decides whether the client may take over the session. The shard has checked this before, but its replica may then
    /// have lacked the latest Raft log entries.
    fn decide_takeover(&self, terms: SessionParameters<'_>) -> TakeoverDecision {
        let slot = self.table.find(terms.id).filter(|_| self.has_version_3());
        let judge = |slot: u32| {
            let new = codec::take::<ConnectionFacts<'_>>(&mut &*terms.facts.0)?;
            let claimant = Claimant::without_session(OwnerIdentity::from(&new), new.restriction);
            Some(claimant.decide_by_names(OwnerIdentity::from(&codec::take(&mut &*self.table[slot].facts)?)))
        };
        slot.and_then(judge).unwrap_or(TakeoverDecision::Admit)
    }

    fn attach_and_answer(&mut self, node: NodeKey, seen: u64, attach: AttachRequest<'_>) -> AttachAnswer {
        let AttachRequest { address, terms, clean_start, creates, will } = attach;
        let known = self.table.find(terms.id);
        // A CONNECT that was delayed by a network split must not take the session from a later CONNECT.
        if let Some(rival) = known.map(|slot| &self.table[slot]).filter(|rival| rival.attached_in > seen) {
            // Another CONNECT to the same node is an earlier one, whatever its clock says: a later one would have ended this one.
            let rival_at = connected_at(&rival.facts);
            let is_earlier = rival.node == node && rival_at != connected_at(terms.facts.0);
            return AttachAnswer::AskAgain { rival_at: if is_earlier { Some(Epoch(0)) } else { rival_at } };
        }
        // The client had left its old connection when it sent this CONNECT, which may have been delayed for a long time.
        if let Some(old) = known.filter(|old| self.table[*old].is_attached() && self.table[*old].will.is_some())
            && let Some(Epoch(sent_at)) = connected_at(terms.facts.0)
        {
            self.table[old].set_will_end_time(ConnectionEnd::silent_before(sent_at.min(self.at.unix)));
        }
        let cause = if clean_start { ConnectionEndCause::Discarded } else { ConnectionEndCause::TakenOver };
        let kept = known.filter(|slot| self.free_for_new_connection(*slot, cause, (node, address.shard)));
        if kept.is_none() && !creates {
            return AttachAnswer::NoSession;
        }
        let slot = kept.unwrap_or_else(|| self.begin_session(node, terms, DetachReason::Disconnected));
        // The two times are equal until the session is resumed, whatever the clocks of the nodes say.
        if kept.is_none()
            && self.has_version_6()
            && let Some(Epoch(at)) = connected_at(terms.facts.0)
        {
            (self.table[slot].created_at, self.work.needs_new_version) = (at, true);
        }
        if self.table[slot].node != node {
            [self.table[slot].node, node]
                .into_iter()
                .for_each(|node| self.count_session_event(node, CountedSessionEvent::TakenOver));
        }
        self.counters.attachments += u64::from(!self.supports_extensions());
        self.slots_after_gap.iter_mut().for_each(|slots| _ = slots.insert(self.counters.attachments, slot));
        let (attachment, index) = (self.counters.attachments, self.at.index);
        let (unix, counts_sent, forked_until) = (self.at.unix, self.supports_extensions(), self.counters.forked_until);
        let qos0_since = self.qos0_since_for_attach(slot, terms.rules);
        self.update_session(slot, |session| {
            // Unpack the queue before its limits change, because its size was accounted under the old limits.
            session.queue_mut();
            let facts = counts_sent.then(|| session.facts_with_wider_window(terms.facts.0, unix)).flatten();
            if (1..forked_until).contains(&session.attached_in) {
                session.forget_awaiting_rel_ids();
            }
            session.presence = SessionPresence::Attached { address, attachment };
            (session.node, session.attached_in) = (node, index);
            (session.rules, session.facts, session.will) =
                (terms.rules, facts.unwrap_or_else(|| terms.facts.0.into()), will.map(Box::new));
            if qos0_since.is_some() {
                session.set_qos0_since(qos0_since);
            }
        });
        if self.has_version_3() {
            // Renumber old inflight messages, as the queue may have used up a whole cycle of packet ids while offline.
            let spares_pubrels = self.renumbers_sparingly();
            self.table[slot].queue_mut().renumber_before(u64::MAX, spares_pubrels);
        }
        let session @ Session { created_at, subscriptions, awaiting_rel, .. } = &self.table[slot];
        let queue = session.queue();
        let late_until = if queue.backlog.qos0 > 0 {
            queue.next
        } else {
            queue.iter(0).next().map_or(0, |first| first.position + 1)
        };
        AttachAnswer::Attached(Box::new(AttachedSession {
            handle: AttachmentToken { slot, attachment },
            is_present: kept.is_some(),
            expiry: terms.rules.expiry,
            created_at: *created_at,
            subscriptions: subscriptions.clone(),
            awaiting_rel: awaiting_rel.ids.clone(),
            doubtful: awaiting_rel.doubtful_fingerprints(),
            sent: queue.handed,
            window: queue.window.iter().copied().collect(),
            backlog: session.backlog_summary(),
            late_until: late_until | qos0_since.map_or(0, |_| LOGS_QOS0),
        }))
    }

    /// The `qos0_since` for a session that is about to be attached with these rules.
    fn qos0_since_for_attach(&self, slot: u32, rules: SessionRules) -> Option<(u64, u64)> {
        let session = &self.table[slot];
        let SessionPresence::Detached { index, unix, .. } = session.presence else { return None };
        let has_plain = session.subscriptions.iter().any(|it| split_shared_filter(&it.filter).is_none());
        (self.has_version_4() && rules.keeps_qos0 && has_plain)
            .then(|| session.qos0_since().unwrap_or((index, unix)).min((index, unix)))
    }

    pub(super) fn forget_qos0_since(&mut self, slot: u32) {
        self.update_session(slot, |session| session.set_qos0_since(None));
    }

    /// Frees a session for a new connection, which is on this node and shard. Returns false if the session has ended.
    fn free_for_new_connection(&mut self, slot: u32, cause: ConnectionEndCause, shard: (NodeKey, u16)) -> bool {
        if self.table[slot].is_attached() {
            self.fail_oldest_job(slot, u64::MAX, Failure::Disconnected, self.table[slot].node != shard.0);
            self.evict_connection(slot, cause, DetachReason::Disconnected);
        } else {
            self.expire_session(slot);
        }
        if self.table.pages.get(slot).is_none() {
            return false;
        }
        self.report_change_to(shard, slot, SessionChange::ended_by(cause, None));
        let session = &self.table[slot];
        if cause == ConnectionEndCause::Discarded || session.rules.expiry == 0 {
            self.count_session_event(session.node, CountedSessionEvent::Discarded);
            self.trace_session_end(slot, QueueStepKind::SessionDiscarded);
            self.end_session(slot);
            return false;
        }
        // Only a will with a delay is dropped when the client is back in time. [MQTT-3.1.3-9]
        if session.will.as_ref().is_some_and(|will| will.delay == 0) {
            self.publish_session_will(slot);
        }
        true
    }

    pub(super) fn begin_session(&mut self, node: NodeKey, terms: SessionParameters<'_>, how: DetachReason) -> u32 {
        let slot = self.table.lowest_free_slot();
        self.insert(slot, Session::new(node, terms, how, self.at));
        slot
    }

    /// Detaches a session from its connection, and tells the connection's shard to close it.
    pub(super) fn evict_connection(&mut self, slot: u32, cause: ConnectionEndCause, how: DetachReason) {
        self.notify_connection(slot, |_, address| Notice::Displaced(address, cause));
        // The connection may have opened its direct path without the Raft log.
        if self.has_version_4() && self.table[slot].qos0_since().is_some() {
            self.forget_qos0_since(slot);
        }
        self.detach(slot, how, u64::MAX, |_| {});
    }

    /// Marks a session as offline. No message at or after position `sent` has been sent.
    pub(super) fn detach(&mut self, slot: u32, how: DetachReason, sent: u64, change: impl FnOnce(&mut Session)) {
        let presence = SessionPresence::detached(how, self.at);
        self.parted.extend(self.has_version_3().then_some(slot));
        self.update_session(slot, |session| {
            change(session);
            session.presence = presence;
            session.awaiting_rel.shrink_to_fit();
        });
        self.change_queue(slot, |editor| {
            editor.queue.remove_qos0(sent);
            editor.queue.requeue_unsent(sent);
            editor.queue.pace = DeliveryRate::NONE;
        });
        self.return_to_groups(slot, None);
        self.expire_session(slot);
    }

    pub(super) fn expire_session(&mut self, slot: u32) {
        let session = &self.table[slot];
        if session.expires_at().is_some_and(|at| at <= self.at.time) {
            let end =
                if session.rules.expiry == 0 { QueueStepKind::SessionEnded } else { QueueStepKind::SessionExpired };
            self.trace_session_end(slot, end);
            self.report_change(self.reporting_shard(), slot, SessionChange::EXPIRED);
            self.end_session(slot);
        } else if session.will_due_at().is_some_and(|at| at <= self.at.time) {
            self.publish_session_will(slot);
        }
    }

    fn count_session_event(&mut self, node: NodeKey, counted: CountedSessionEvent) {
        self.notify_node(node, 0, Notice::Count(counted));
    }

    fn publish_session_will(&mut self, slot: u32) {
        if let Some(will) = self.update_session(slot, Session::take_will) {
            self.publish_will(&will.message.0, self.table[slot].node, self.profile_for_will_events(&self.table[slot]));
        }
    }

    pub(super) fn end_session(&mut self, slot: u32) {
        let mut session = self.remove(slot);
        self.count_session_event(session.node, CountedSessionEvent::Terminated);
        if let Some(will) = session.take_will() {
            self.publish_will(&will.message.0, session.node, self.profile_for_will_events(&session));
        }
        self.redispatch_session_messages(&session);
    }
}
