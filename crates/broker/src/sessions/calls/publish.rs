//! Calls for a message on its way in: its part in the Raft log, and the time of its acknowledgement.

use mqtt::session::{AcceptedPublish, AckTicket, Burst};
use mqtt::{Message, MessageRef, Now, QoS, Reason};

use crate::clients::client::{ConnId, State};
use crate::effects::{Effects, Ticket};
use crate::replica::trail::RecentPublishes;
use crate::replica::unreleased::Fingerprint;
use crate::routing::routes::Destination;
use crate::routing::targets::{RouteCache, Targets};
use crate::sessions::handoff::holders::HolderChange;
use crate::sessions::state::ShardSessions;
use crate::shard::Shard;

/// Maximum bytes of topics and client ids that one burst writes to the Raft log, where each message repeats them.
const LOGGED_NAMES_BYTES_MAX: usize = 64 << 10;

/// Bytes buffered for an unreachable peer are reported in steps of at least this size.
const REPORTED_BYTES: usize = 64 << 10;

/// A point in the sequence of messages that go to the Raft log.
#[derive(Clone, Copy)]
pub(crate) struct PublishMark(u64);

/// The answer to a PUBLISH of QoS 1 or 2.
#[derive(Clone, Copy)]
pub(crate) struct PublishAnswer {
    pub(crate) slot: u32,
    pub(crate) conn: ConnId,
    pub(crate) ack: AckTicket,
    pub(crate) reason: Reason,
    /// The ticket of other waits, such as the write of a retained message.
    pub(crate) ticket: Option<Ticket>,
    /// The mark from before the message was dispatched.
    pub(crate) mark: PublishMark,
}

impl ShardSessions {
    /// Marks the beginning of a PUBLISH. Its answer waits for all messages that go to the Raft log after the mark.
    #[inline(always)]
    pub(crate) fn publish_mark(&self) -> PublishMark {
        PublishMark(self.outbox.staged_count)
    }

    /// The trail of a client that begins to publish. Its messages stay behind the will of its previous connection.
    pub(crate) fn new_trail(&self, id: &str, fx: &impl Effects) -> RecentPublishes {
        match self.outbox.releasing.get(id) {
            Some(release) if !release.asks_log => RecentPublishes::after_will(self.outbox.latest_batch(), fx.epoch()),
            _ => RecentPublishes::default(),
        }
    }

    /// True if a QoS 0 message goes through the Raft log to stay behind earlier messages (ADR 0062). A will has no `trail`.
    #[inline(always)]
    pub(crate) fn must_keep_order(&mut self, message: &MessageRef<'_>, trail: Option<&mut RecentPublishes>) -> bool {
        match trail {
            Some(trail) => self.outbox.needs_log_ordering(message, trail),
            None => self.outbox.can_order_through_log(message),
        }
    }

    /// Takes the frame of a message whose destination is the Raft log.
    #[inline(always)]
    pub(crate) fn stage(&mut self, frame: [&[u8]; 2]) {
        self.outbox.stage_frame(frame);
    }

    /// Like `stage`, for a frame of `head` and a large message.
    pub(crate) fn stage_shared(&mut self, head: &[u8], message: &Message) {
        self.outbox.stage_shared(head, message);
    }

    /// True if the connection with this serial number must not be read, as the Raft log holds it back.
    #[inline]
    pub(crate) fn is_slowed(&self, serial: u64) -> bool {
        self.outbox.is_slowed(serial)
    }

    /// Counts a message that is buffered for an unreachable peer.
    #[cold]
    pub(crate) fn count_buffered_for_peer(
        &mut self,
        destination: Destination,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) {
        let bytes = self.unreported_bytes.entry(destination).or_default();
        *bytes += message.topic.len() + message.properties.raw().len() + message.payload.len();
        *bytes += message.publisher.len() + crate::routing::frame::HEAD_BYTES;
        if *bytes >= REPORTED_BYTES {
            fx.holders_changed(HolderChange::Queued(destination, std::mem::take(bytes)));
        }
    }
}

impl Shard {
    /// Answers a message or a burst that has been dispatched, at once or when a quorum has it.
    #[inline(always)]
    pub(crate) fn answer_dispatched(
        &mut self,
        answer: PublishAnswer,
        message: &MessageRef<'_>,
        burst: Option<&Burst<'_>>,
        routes: &mut RouteCache,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let PublishAnswer { slot, conn, ack, reason, ticket, mark } = answer;
        if let Some(burst) = burst
            && message.qos > QoS::AtMostOnce
            && routes.targets.has_log
        {
            routes.trail.record_message(message, self.sessions.outbox.next_batch());
            return self.log_burst(slot, ack, burst, message, now, fx);
        }
        let may_wait =
            self.has_raft_log() && (self.sessions.outbox.staged_count != mark.0 || message.qos == QoS::ExactlyOnce);
        if !may_wait || !self.log_publish(slot, ack, reason, ticket, mark.0, now, fx) {
            self.answer_publish(slot, conn, ack, reason, ticket, fx);
        }
        if let Some(burst) = burst
            && let State::Connected { session, .. } = &self.clients[slot].state
        {
            session.acknowledge_burst(burst, reason, fx.out(conn));
        }
    }

    /// Answers a PUBLISH that was delayed, reviewed or observed, at once or when a quorum has all that it has caused.
    pub(crate) fn answer_when_kept(&mut self, answer: PublishAnswer, now: Now, fx: &mut impl Effects) {
        let PublishAnswer { slot, conn, ack, reason, ticket, mark } = answer;
        if !self.log_publish(slot, ack, reason, ticket, mark.0, now, fx) {
            self.answer_publish(slot, conn, ack, reason, ticket, fx);
        }
    }

    /// Maximum number of messages of a burst whose topic the Raft log wants. `None` if they have to go one by one.
    #[inline]
    pub(crate) fn burst_capacity(
        &self,
        slot: u32,
        first: &MessageRef<'_>,
        targets: &Targets,
        trail: &RecentPublishes,
    ) -> Option<usize> {
        if first.qos > QoS::AtMostOnce {
            return Some(self.raft_burst_capacity(slot, first.topic, targets)).filter(|count| *count > 0);
        }
        (!targets.destinations.contains(&Destination::LOG) && !trail.may_have_topic(first.topic)).then_some(usize::MAX)
    }

    /// Maximum number of messages of a QoS 1 burst that [`Shard::log_burst`] accepts now.
    #[inline(never)]
    fn raft_burst_capacity(&self, slot: u32, topic: &str, targets: &Targets) -> usize {
        let client = &self.clients[slot];
        match &client.state {
            State::Connected { session, .. }
                if self.has_raft_log()
                    && self.sessions.outbox.refusal_reason(topic).is_none()
                    && targets.groups.is_empty() =>
            {
                let names = LOGGED_NAMES_BYTES_MAX / (topic.len() + client.id.len());
                let by_weight = self.sessions.outbox.capacity_for(self.sessions.outbox.fan_out_weight(topic));
                session.capacity_for_pending_acks().min(AckTicket::MESSAGES_MAX).min(names).min(by_weight)
            }
            _ => 0,
        }
    }

    /// Computes the fingerprint of a QoS 2 message. If the message is a retransmission of one that the Raft log already has,
    /// acknowledges it and returns true.
    #[inline(always)]
    pub(crate) fn answer_if_qos2_duplicate(
        &mut self,
        slot: u32,
        published: &AcceptedPublish<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        self.sessions.outbox.attachment_mut(slot).is_some() && self.answer_if_in_raft_log(slot, published, now, fx)
    }

    #[inline(never)]
    fn answer_if_in_raft_log(
        &mut self,
        slot: u32,
        published: &AcceptedPublish<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let (ack, staged) = (published.ticket, self.sessions.outbox.staged_count);
        let Some((id, own)) = ack.qos2_packet_id().zip(self.sessions.outbox.attachment_mut(slot)) else { return false };
        own.last_published = Fingerprint::new(id, published);
        let is_repeated = published.dup && own.doubtful.contains(&own.last_published);
        if own.doubtful.iter().any(|old| old.id == id) {
            own.doubtful = own.doubtful.iter().filter(|old| old.id != id).copied().collect();
        }
        // Write only the packet identifier to the Raft log, without the message. It then awaits PUBREL again.
        is_repeated && self.log_publish(slot, ack, Reason::Success, None, staged, now, fx)
    }

    /// Lets a publisher wait until its QoS 0 messages may bypass the Raft log again.
    #[cold]
    pub(crate) fn end_log_ordering(&mut self, slot: u32, trail: &mut RecentPublishes, now: Now, fx: &mut impl Effects) {
        trail.has_ended = false;
        self.pause_until_applied(slot, now, fx);
    }
}
