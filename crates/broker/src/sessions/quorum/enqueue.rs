//! Messages enter the outboxes of their session groups. A message for which a client waits enters all of them or none.
//!
//! A `mark` is the `staged_count` at the beginning of a PUBLISH. Its answer waits for every group that gets a message or a
//! record after the mark.

use model::DropReason;
use mqtt::{Message, QoS};
use replica::request::Publisher;
use replica::{LogPosition, SessionGroup, SessionGroups, run};

use super::outbox::{RaftOutbox, SlowedUntil};
use super::staged_message::StagedMessage;

/// Uncommitted bytes of one group above which its messages and CONNECTs are refused.
const BYTES_MAX: usize = 32 << 20;
/// While all subgroups together hold more than `SUBGROUPS_BYTES_MAX`, each is limited to `SUBGROUP_BYTES_SURE`. So subgroups
/// without a quorum use a bounded amount of memory, and cannot take the share of the others.
const SUBGROUP_BYTES_SURE: usize = 8 << 20;
const SUBGROUPS_BYTES_MAX: usize = 64 << 20;

/// Admission.
impl RaftOutbox {
    /// True if any of these groups holds so much that its publishers have to wait.
    #[inline]
    pub(crate) fn needs_backpressure(&self, groups: SessionGroups) -> bool {
        self.resolve(groups).iter().any(|group| self[group].needs_backpressure())
    }

    /// True if any of these groups has no space for the staged message.
    #[inline]
    pub(crate) fn is_full(&self, groups: SessionGroups) -> bool {
        self.resolve(groups).iter().any(|group| self.is_group_full(group))
    }

    #[inline]
    fn is_group_full(&self, group: SessionGroup) -> bool {
        let bytes = self[group].held_bytes() + self.staged.bytes();
        let of_subgroups = || self.subgroups.iter().map(|subgroup| subgroup.held_bytes()).sum::<usize>();
        bytes > SUBGROUP_BYTES_SURE && (bytes > BYTES_MAX || of_subgroups() > SUBGROUPS_BYTES_MAX)
    }

    /// Returns the reason why one of these groups now refuses messages to this topic, if one does.
    pub(crate) fn refusal_reason(&self, groups: SessionGroups, topic: &str) -> Option<DropReason> {
        self.resolve(groups).iter().find_map(|group| self.refusal_in(group, topic))
    }

    fn refusal_in(&self, group: SessionGroup, topic: &str) -> Option<DropReason> {
        self[group]
            .refusal_reason(topic)
            .or_else(|| self.hold_reason(group, topic))
            .or_else(|| self.lacks_disk_for(group, topic).then_some(DropReason::NoCapacity))
    }

    /// True if a topic feeds a large backlog, and the uncommitted requests need the room that is left.
    fn lacks_disk_for(&self, group: SessionGroup, topic: &str) -> bool {
        self[group].disk_share.as_ref().is_some_and(|share| share.refuses_topic(topic, || self.bytes_for_disk(group)))
    }

    /// True if the publishers of a group have to wait until the disks have taken the uncommitted requests.
    #[inline]
    pub(crate) fn exceeds_disk_share(&self, group: SessionGroup) -> bool {
        self[group].disk_share.as_ref().is_some_and(|share| self.bytes_for_disk(group) > share.many)
    }

    /// The uncommitted bytes that count for a group. Groups without a leader hold up no group that has one.
    pub(super) fn bytes_for_disk(&self, group: SessionGroup) -> usize {
        let all = self.groups().iter().map(|other| &self[other]);
        all.filter(|other| other.is_ready() || !self[group].is_ready()).map(|other| other.held_bytes()).sum()
    }

    /// True if disk or memory of one of these groups do not allow a message to this topic now.
    pub(crate) fn lacks_capacity_for(&self, groups: SessionGroups, topic: &str) -> bool {
        self.resolve(groups).iter().any(|group| {
            self[group].lacks_capacity_for(topic)
                || self.lacks_disk_for(group, topic)
                || self.hold_reason(group, topic) == Some(DropReason::NoCapacity)
        })
    }

    /// Number of further messages to this topic that all these groups accept before publishers get back-pressure.
    pub(crate) fn capacity_for_topic(&self, groups: SessionGroups, topic: &str) -> usize {
        let of_group = |group| self[group].capacity_for(self[group].fan_out_weight(topic));
        self.resolve(groups).iter().map(of_group).min().unwrap_or(usize::MAX)
    }

    /// True if disk or memory is short in any group.
    pub fn is_short_of_space(&self) -> bool {
        self.groups().iter().any(|group| self[group].scarcity.is_active())
    }

    /// Returns the reason why one of its groups now refuses the staged message, if one does.
    #[inline]
    pub(crate) fn refusal_of_staged(&self) -> Option<DropReason> {
        self.staged.groups().iter().find_map(|group| self.refusal_of_staged_in(group))
    }

    #[inline]
    fn refusal_of_staged_in(&self, group: SessionGroup) -> Option<DropReason> {
        self[group].may_refuse().then(|| self.refusal_in(group, self.staged.message()?.topic))?
    }

    pub(crate) fn admits_weight_of_staged(&self) -> bool {
        self.staged.groups().iter().all(|group| self[group].admits_weight(self.weight_of_staged(group)))
    }

    #[inline]
    fn weight_of_staged(&self, group: SessionGroup) -> u64 {
        let weights = self[group].weights.as_ref();
        weights.and_then(|weights| Some(weights.sum_for_topic(self.staged.message()?.topic))).unwrap_or(0)
    }
}

/// Staging.
impl RaftOutbox {
    #[inline]
    pub(crate) fn staged(&self) -> &StagedMessage {
        &self.staged
    }

    /// Stages a message for these groups. No publisher waits for its commit, unless [`RaftOutbox::publish`] follows.
    #[cold]
    pub(crate) fn stage_frame(&mut self, groups: SessionGroups, frame: [&[u8]; 2]) {
        self.flush_staged();
        self.stage_variant(groups, frame);
    }

    /// Stages a frame that consists of `head` and a large message, without copying the payload.
    pub(crate) fn stage_shared(&mut self, groups: SessionGroups, head: &[u8], message: &Message) {
        self.flush_staged();
        self.stage_shared_variant(groups, head, message);
    }

    /// Gives these groups another frame of the staged message.
    #[inline]
    pub(crate) fn stage_variant(&mut self, groups: SessionGroups, frame: [&[u8]; 2]) {
        if let Some(groups) = self.prepare_staging(groups) {
            self.staged.add_frame(groups, frame);
        }
    }

    pub(crate) fn stage_shared_variant(&mut self, groups: SessionGroups, head: &[u8], message: &Message) {
        if let Some(groups) = self.prepare_staging(groups) {
            self.staged.add_shared_frame(groups, head, message);
        }
    }

    /// Counts a new message, and returns the groups that take the frame.
    #[inline]
    fn prepare_staging(&mut self, groups: SessionGroups) -> Option<SessionGroups> {
        let groups = Some(self.resolve(groups)).filter(|groups| !groups.is_empty())?;
        if self.staged.groups().is_empty() {
            self.staged_count += 1;
            self.staged.number = self.staged_count;
        }
        Some(groups)
    }

    pub(crate) fn discard_staged(&mut self) {
        self.staged.clear();
    }

    /// Makes the answer of the current PUBLISH wait for this group too.
    #[inline]
    pub(crate) fn count_awaited(&mut self, group: SessionGroup) {
        self.staged_count += 1;
        self[group].awaited_at = self.staged_count;
    }

    /// The groups that have got a message or a record after the mark, including those of the staged message.
    #[inline]
    pub(crate) fn groups_since(&self, mark: u64) -> SessionGroups {
        let staged = if self.staged.number > mark { self.staged.groups() } else { SessionGroups::NONE };
        staged.union(self.groups().iter().filter(|group| self[*group].awaited_at > mark).collect())
    }

    /// The position with all messages after the mark; `None` if no message went to the Raft log.
    pub(crate) fn position_since(&mut self, mark: u64) -> Option<LogPosition> {
        // The caller must learn now whether a group has no space for the last message.
        self.flush_staged();
        let position = self.next_position(self.groups_since(mark));
        let batch = if self.dropped_at > mark && self.is_divided() { LogPosition::DROPPED } else { position.batch };
        (self.staged_count != mark).then_some(LogPosition { batch, ..position })
    }
}

/// Moving the staged message into the batches.
impl RaftOutbox {
    /// Adds the staged message to the batches of its groups. Returns false, and adds it to none, if a group that the PUBLISH
    /// has used is full.
    pub(crate) fn publish(&mut self, by: Publisher, mark: u64) -> bool {
        let has_capacity = self.dropped_at <= mark && !self.is_full(self.groups_since(mark));
        if has_capacity {
            self.saturated = self.write_staged(self.staged.groups(), by);
            self.staged.clear();
        }
        has_capacity
    }

    /// Like [`RaftOutbox::publish`], but only `group` gets a request, which `write` encodes. That group relays the message
    /// to the others. The request is also made if no message is staged.
    pub(crate) fn publish_in(
        &mut self,
        group: SessionGroup,
        mark: u64,
        write: impl FnOnce(&mut Vec<u8>, &StagedMessage),
    ) -> bool {
        let has_relays = !self.staged.groups().without(group.into()).is_empty();
        let is_closed = !self.groups().contains(group);
        if is_closed || self.dropped_at > mark || self.is_full(self.groups_since(mark).union(group.into())) {
            return false;
        }
        let weight = if self.staged.groups().contains(group) { self.weight_of_staged(group) } else { 0 };
        self.count_awaited(group);
        self.paths.record_relays(group, self.staged.groups());
        let is_saturated = self.begin_messages(group, weight, 1);
        self.saturated = if is_saturated { group.into() } else { SessionGroups::NONE };
        let (outbox, staged) = self.outbox_and_staged(group);
        outbox.batch.has_relays |= has_relays;
        write(&mut outbox.batch.requests, staged);
        self.staged.groups().iter().for_each(|target| self.make_room_for_staged(target, Publisher::Any));
        self.staged.clear();
        true
    }

    /// Adds `count` messages whose frames share `head` and differ in their ends. Returns false, and adds none, if one of the
    /// groups is full.
    pub(crate) fn publish_all<'a>(
        &mut self,
        groups: SessionGroups,
        by: Publisher,
        topic: &str,
        count: usize,
        head: &[u8],
        ends: impl Iterator<Item = &'a [u8]>,
    ) -> bool {
        self.flush_staged();
        let groups = self.resolve(groups);
        if self.is_full(groups) {
            return false;
        }
        self.saturated = SessionGroups::NONE;
        for group in groups.iter() {
            self.count_awaited(group);
            if self.begin_messages(group, self[group].fan_out_weight(topic), count as u64) {
                self.saturated.insert(group);
            }
        }
        let mut groups = groups.iter();
        let Some(first) = groups.next() else { return true };
        let mut requests = std::mem::take(&mut self[first].batch.requests);
        let start = requests.len();
        run::encode_publish_series(&mut requests, by, head, ends);
        groups.for_each(|other| self[other].batch.requests.extend_from_slice(&requests[start..]));
        self[first].batch.requests = requests;
        true
    }

    /// Adds the staged message, for which no publisher waits, to the batches of those of its groups that take it.
    #[inline]
    pub(crate) fn flush_staged(&mut self) {
        if !self.staged.groups().is_empty() {
            self.publish_unawaited();
        }
    }

    #[inline(never)]
    fn publish_unawaited(&mut self) {
        // Only QoS 0 messages are refused early. The others are wills, or messages that were already acknowledged.
        let is_qos0 = || self.staged.message().is_some_and(|message| message.qos == QoS::AtMostOnce);
        let (mut takers, mut refusal) = (self.staged.groups(), None);
        for group in self.staged.groups().iter() {
            let is_crowded = self[group].needs_backpressure().then_some(DropReason::NoCapacity);
            let early = self.refusal_of_staged_in(group).or(is_crowded).filter(|_| is_qos0());
            if let Some(reason) = early.or(self.is_group_full(group).then_some(DropReason::NoCapacity)) {
                takers.remove(group);
                refusal = Some(reason);
            }
        }
        if let Some(reason) = refusal {
            if !is_qos0() {
                self.dropped_at = self.staged.number;
            }
            let publisher = self.staged.message().map_or(&[][..], |message| message.publisher);
            self.drops.add(&String::from_utf8_lossy(publisher), reason, 1);
            self.dropped += 1;
        }
        self.write_staged(takers, Publisher::Any);
        self.staged.clear();
    }

    /// Encodes the staged message for these groups. Returns those in which no further message of its weight fits.
    #[inline]
    fn write_staged(&mut self, groups: SessionGroups, by: Publisher) -> SessionGroups {
        let mut saturated = SessionGroups::NONE;
        for group in groups.iter() {
            if self.begin_messages(group, self.weight_of_staged(group), 1) {
                saturated.insert(group);
            }
            let (outbox, staged) = self.outbox_and_staged(group);
            outbox.awaited_at = outbox.awaited_at.max(staged.number);
            if let Some((_, frame)) = staged.frames().find(|(groups, _)| groups.contains(group)) {
                staged.encode_publish(frame, by, &mut outbox.batch.requests);
            }
            self.make_room_for_staged(group, by);
        }
        saturated
    }

    /// Accounts for messages of this weight that are about to enter a batch. Returns true if no further one fits.
    #[inline]
    fn begin_messages(&mut self, group: SessionGroup, weight: u64, count: u64) -> bool {
        let Some(outbox) = self.open_batch(group) else { return false };
        outbox.is_urgent = true;
        outbox.add_weight(weight * count);
        outbox.capacity_for(weight) == 0
    }
}

/// Back-pressure on single connections.
impl RaftOutbox {
    /// Applies back-pressure to the publisher of the last message, in each group that has no capacity for another such message.
    /// Returns the groups among them that have a lagging voter.
    #[inline]
    pub(crate) fn slow_down(&mut self, serial: u64) -> SessionGroups {
        let mut lagging = SessionGroups::NONE;
        for group in std::mem::take(&mut self.saturated).iter() {
            self.slow_down_in(serial, group);
            if self[group].has_lagging_voter {
                lagging.insert(group);
            }
        }
        lagging
    }

    /// Keeps a connection under back-pressure until the group has committed the current batch.
    pub(super) fn slow_down_in(&mut self, serial: u64, group: SessionGroup) {
        let next = SlowedUntil::Commit(self.next_batch());
        let awaited = self.slowed.entry((serial, group)).or_insert(next);
        *awaited = next.max(*awaited);
    }

    #[inline]
    pub(crate) fn is_slowed(&self, serial: u64) -> bool {
        let first = || self.slowed.range((serial, SessionGroup::UNDIVIDED)..).next();
        !self.slowed.is_empty() && first().is_some_and(|((of, _), _)| *of == serial)
    }

    /// Keeps a connection under back-pressure until the wait with this number ends. It replaces an earlier wait in the group.
    pub(crate) fn pause(&mut self, serial: u64, group: SessionGroup, wait: u64) {
        self.slowed.insert((serial, group), SlowedUntil::EndOfWait(wait));
    }

    pub(crate) fn resume(&mut self, serial: u64, group: SessionGroup, wait: u64) {
        if self.slowed.get(&(serial, group)) == Some(&SlowedUntil::EndOfWait(wait)) {
            self.slowed.remove(&(serial, group));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn of_two_pauses_that_overlap_only_the_later_one_lets_the_client_read() {
        let (mut outbox, client, group) = (RaftOutbox::default(), 7, SessionGroup::UNDIVIDED);
        outbox.pause(client, group, 8);
        outbox.pause(client, group, 9);
        outbox.slow_down_in(client, group);
        outbox.mark_confirmed(group, outbox.next_batch());
        outbox.resume(client, group, 8);
        assert!(outbox.is_slowed(client));
        outbox.resume(client, group, 9);
        assert!(!outbox.is_slowed(client));
    }
}
