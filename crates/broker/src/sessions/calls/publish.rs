//! Calls for an incoming message: its requests to the Raft log, and the time of its acknowledgement.

use model::routing::frame::{self, FrameHeader};
use model::routing::groups::{GroupTargets, MemberSelector};
use model::{ConnId, Destination};
use mqtt::message::IN_PLACE_BYTES_MIN;
use mqtt::session::{AcceptedPublish, AckTicket, Burst, EncodeCache};
use mqtt::{Message, MessageRef, Now, QoS, Reason};
use replica::relays::trail::RecentPublishes;
use replica::request::{CheckedMessage, Extension};
use replica::unreleased::Fingerprint;
use replica::{PublishOrigin, SessionGroup, SessionGroups};

use crate::clients::client::State;
use crate::routing::targets::{RouteCache, Targets};
use crate::sessions::handoff::holders::HolderChange;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::state::ShardSessions;
use crate::shard::events::PublishSource;
use crate::{Directory, Effects, Shard, Ticket};

/// Maximum bytes of topics and client ids that one burst writes to the Raft log, where each message repeats them.
const LOGGED_NAMES_BYTES_MAX: usize = 64 << 10;

/// Bytes buffered for an unreachable peer are reported in steps of at least this size.
const REPORTED_BYTES: usize = 64 << 10;

/// A point in the sequence of messages that go to the Raft log.
#[derive(Clone, Copy, PartialEq, Eq)]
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

    /// The ordering state for a client that begins to publish. Its messages must not overtake the will of its previous
    /// connection.
    pub(crate) fn new_trail(&self, id: &str, fx: &impl Effects) -> RecentPublishes {
        match self.outbox.releasing.get(id) {
            Some(release) if !release.asks_log => {
                RecentPublishes::after_will(self.outbox.latest_position(self.outbox.groups()), fx.epoch())
            }
            _ => RecentPublishes::default(),
        }
    }

    /// True if later messages of its client must not overtake a will. With QoS 0 it then goes through the Raft logs of
    /// `groups` (decisions/sessions.md#a-will-has-one-time).
    #[inline(always)]
    pub(crate) fn is_will_ordered(&self, will: &MessageRef<'_>, groups: SessionGroups) -> bool {
        will.qos > QoS::AtMostOnce || (!groups.is_empty() && self.outbox.can_order_through_log(will, groups))
    }

    /// True if a message for a Raft log may miss a shared group, or overtake a message that has missed one.
    #[inline(always)]
    pub(crate) fn may_miss_groups(&self, targets: &Targets) -> bool {
        !targets.logs.unknown.is_empty() || !self.outbox.missed.is_empty()
    }

    /// Returns the earlier messages of the same publisher that shared groups have missed. They must be delivered before `next`.
    pub(crate) fn missed_before(&mut self, next: &MessageRef<'_>, targets: &Targets) -> Vec<(String, Message)> {
        self.outbox.missed.serve_before(next, targets)
    }

    /// Keeps a message that is about to be dispatched, if this node may not know all its shared groups.
    pub(crate) fn keep_for_missed_groups(&mut self, message: &MessageRef<'_>, targets: &Targets) {
        if message.qos > QoS::AtMostOnce {
            self.outbox.keep_for_missed_groups(message, targets);
        }
    }

    /// Moves a staged message for which no PUBLISH waits into its batches, so that the next PUBLISH does not wait for it.
    pub(crate) fn finish_staging(&mut self) {
        self.outbox.flush_staged();
    }

    /// Takes the frame of a message for the Raft logs of these groups.
    #[inline(always)]
    pub(crate) fn stage(&mut self, groups: SessionGroups, frame: [&[u8]; 2]) {
        self.outbox.stage_frame(groups, frame);
    }

    /// Like `stage`, for a message that is large or has members of shared groups. Each session group with such members gets
    /// a frame of its own, which is built in `bytes`.
    pub(crate) fn stage_with_picks<'a>(
        &mut self,
        (message, cache): (&MessageRef<'_>, &mut EncodeCache),
        head: FrameHeader,
        plain: SessionGroups,
        picks: impl Iterator<Item = (SessionGroup, &'a GroupTargets, MemberSelector)> + Clone,
        bytes: &mut Vec<u8>,
    ) {
        // During a division or after a wipe, a route may name a group that takes no requests. Choose another one by the name of
        // the shared group. A subgroup without members relays the message.
        let is_divided = self.outbox.is_divided();
        let picks = picks.map(move |(to, group, pick)| match to.is_subgroup() == is_divided {
            true => (to, group, pick),
            false => (SessionGroup::for_key(group.name.as_bytes(), is_divided), group, pick),
        });
        let with_picks: SessionGroups = picks.clone().map(|(to, ..)| to).collect();
        let others = Some(self.outbox.resolve(plain).without(with_picks)).filter(|others| !others.is_empty());
        for (n, groups) in with_picks.iter().map(SessionGroups::from).chain(others).enumerate() {
            frame::write_header(bytes, head);
            for (_, group, pick) in picks.clone().filter(|(to, ..)| groups.contains(*to)) {
                frame::append_selected_member(bytes, &group.name, &group.filter, pick);
            }
            let is_large = message.payload.len() >= IN_PLACE_BYTES_MIN;
            if !is_large {
                message.encode_head(bytes);
            }
            match (is_large, n) {
                (false, 0) => self.outbox.stage_frame(groups, [bytes, message.payload]),
                (false, _) => self.outbox.stage_variant(groups, [bytes, message.payload]),
                (true, 0) => self.outbox.stage_shared(groups, bytes, cache.shared_message(message)),
                (true, _) => self.outbox.stage_shared_variant(groups, bytes, cache.shared_message(message)),
            }
        }
    }

    /// True if the connection with this serial number must not be read, as the Raft log holds it back.
    #[inline]
    pub(crate) fn is_slowed(&self, serial: u64) -> bool {
        self.outbox.is_slowed(serial) || self.outbox.holds.pauses(serial)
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
        *bytes += message.publisher.len() + frame::HEAD_BYTES;
        if *bytes >= REPORTED_BYTES {
            fx.holders_changed(HolderChange::Queued(destination, std::mem::take(bytes)));
        }
    }

    /// Tracks a client's message for the Raft logs of `groups`. Returns true if it has QoS 0 and must go through them to stay in
    /// order (decisions/sessions.md#a-will-has-one-time). Also returns the groups for which the caller has to call `ShardSessions::hold_behind_relays`.
    #[inline(always)]
    pub(crate) fn track_logged_message(
        &mut self,
        slot: u32,
        message: &MessageRef<'_>,
        groups: SessionGroups,
        trail: &mut RecentPublishes,
    ) -> (bool, SessionGroups) {
        if self.outbox.is_divided() {
            return self.relays.track_divided_message(slot, message, groups, trail, &mut self.outbox);
        }
        (self.outbox.needs_log_ordering(message, SessionGroups::UNDIVIDED, trail), SessionGroups::NONE)
    }

    /// Holds back the message that has just been dispatched, until the groups `behind` have its publisher's relayed messages.
    #[cold]
    pub(crate) fn hold_behind_relays(&mut self, behind: SessionGroups, trail: &mut RecentPublishes) {
        self.relays.hold_staged_message(behind, trail, &mut self.outbox);
    }

    /// Puts the sink records of a QoS 2 message into the same proposal as its packet identifier. Otherwise a crash could keep the
    /// identifier and lose the records, and the repeated message would run no rule. The publisher's group relays each record to
    /// the group of its key. Later records of the connection are relayed too, to stay in order.
    pub(crate) fn keep_records_with_packet_id(&mut self, publisher: Option<u32>, qos: QoS, source: &mut PublishSource) {
        let outbox = &mut self.outbox;
        source.recording.relayed_for = publisher.filter(|slot| {
            outbox.is_divided()
                && outbox
                    .attachment_mut(*slot)
                    .is_some_and(|own| qos == QoS::ExactlyOnce || own.record_targets.is_some())
        });
    }

    /// Sends a follow-up of a QoS 2 message in one proposal with the packet identifier, for the same reason as its records.
    /// Later follow-ups of the connection take the same way. The mark is from before the follow-up was dispatched.
    pub(crate) fn keep_follow_up_with_packet_id(
        &mut self,
        mark: PublishMark,
        clients: &Directory,
        source: &mut PublishSource,
    ) {
        let recording = &source.recording;
        if let (Some(slot), PublishOrigin::Client(qos)) = (recording.relayed_for, recording.root) {
            self.relay_follow_up(slot, qos, mark.0, clients, source);
        }
    }

    /// Sends a retained QoS 2 message in one proposal with its packet identifier. A crash could otherwise keep the identifier and
    /// lose the write to the store, and the repeated message would not be retained.
    #[cold]
    pub(crate) fn keep_retained_with_packet_id(&mut self, slot: u32, message: &Message, stamp: cluster::Stamp) {
        let outbox = &mut self.outbox;
        let group = outbox.attachment_mut(slot).map(|own| own.group);
        if let Some(group) = group.filter(|group| !outbox.is_full((*group).into())) {
            outbox.push_extension(group, &Extension::Retain(stamp.encode(), CheckedMessage(message.clone())));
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
        clients: &Directory,
    ) -> Option<usize> {
        if first.qos > QoS::AtMostOnce {
            let may_overtake = !trail.relayed.is_empty() && trail.may_have_topic(first.topic);
            return Some(self.outbox.raft_burst_capacity(slot, first.topic, targets, clients))
                .filter(|count| *count > 0 && !may_overtake);
        }
        (!targets.destinations.contains(&Destination::LOG) && !trail.may_have_topic(first.topic)).then_some(usize::MAX)
    }
}

impl Shard {
    /// Returns true if a PUBLISH of QoS 1 or 2 now waits for room, or behind one that does. MQTT 5.0 can refuse it, and so waits only
    /// for a moment. A gateway has to answer its own client, and never waits. Of a dropped message only the answer waits.
    #[inline]
    pub(crate) fn hold_publish(
        &mut self,
        slot: u32,
        ack: AckTicket,
        message: Result<&MessageRef<'_>, Reason>,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let (outbox, rules) = (&mut self.sessions.outbox, (&self.settings, &self.subscriptions));
        outbox.holds.may_hold
            && ack.qos() > QoS::AtMostOnce
            && outbox.hold((slot, &mut self.clients[slot]), (ack, self.source.is_dup), message, rules, now, fx)
    }

    /// Refuses a QoS 2 message of a replicated session before its dispatch, if a Raft log would refuse it. Other subscribers would
    /// otherwise get it again with each attempt. Returns true if the message is refused.
    #[inline(never)]
    pub(crate) fn refuse_before_dispatch(
        &mut self,
        (slot, conn): (u32, ConnId),
        ack: AckTicket,
        message: &MessageRef<'_>,
        targets: &mut Targets,
        fx: &mut impl Effects,
    ) -> bool {
        if !self.clients[slot].is_replicated() {
            return false;
        }
        self.targets.look_up_targets(targets, message.topic, &self.subscriptions, fx);
        let Some(reason) = self.sessions.outbox.certain_refusal(slot, targets.logs.plain, message.topic, &self.clients)
        else {
            return false;
        };
        self.subscriptions.trace_refusal(message, reason, fx);
        self.reporter().record_drops(Some(slot), 1, reason, fx);
        self.clients.refuse_publish(slot, conn, ack, fx);
        true
    }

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
            && routes.targets.has_log()
        {
            let (groups, batch) =
                (self.sessions.outbox.resolve(routes.targets.logs.plain), self.sessions.outbox.next_batch());
            routes.trail.record_message(message, groups, batch);
            routes.trail.direct_batch = batch;
            return self.log_burst(slot, ack, (burst, message), groups, now, fx);
        }
        let may_wait = self.sessions.outbox.has_raft_log()
            && (self.sessions.outbox.staged_count != mark.0 || message.qos == QoS::ExactlyOnce);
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

    /// Lets a publisher wait until its QoS 0 messages may bypass the Raft log again, or until its held message has gone.
    #[cold]
    pub(crate) fn end_log_ordering(&mut self, slot: u32, trail: &mut RecentPublishes, now: Now, fx: &mut impl Effects) {
        trail.has_ended = false;
        self.quorum().pause_after_publish(slot, trail.groups, now, fx);
    }
}

impl RaftOutbox {
    /// Maximum number of messages of a QoS 1 burst that [`Shard::log_burst`] accepts now.
    #[inline(never)]
    fn raft_burst_capacity(&self, slot: u32, topic: &str, targets: &Targets, clients: &Directory) -> usize {
        let client = &clients[slot];
        match &client.state {
            State::Connected { session, .. }
                if self.has_raft_log()
                    && self.refusal_reason(targets.logs.plain, topic).is_none()
                    && !self
                        .resolve(targets.logs.plain)
                        .iter()
                        .any(|group| self.lacks_room(group, topic).is_some())
                    && targets.groups.is_empty()
                    && targets.logs.unknown.is_empty() =>
            {
                let names = LOGGED_NAMES_BYTES_MAX / (topic.len() + client.id.len());
                let by_weight = self.capacity_for_topic(targets.logs.plain, topic);
                session.capacity_for_pending_acks().min(AckTicket::MESSAGES_MAX).min(names).min(by_weight)
            }
            _ => 0,
        }
    }
}
