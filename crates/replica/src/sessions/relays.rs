//! A subgroup as the source of relayed messages (decisions/replication.md#relay-queues). It has a relay queue for each other subgroup. One more, its *own*
//! relay queue, has the messages of shared groups for which the leader has yet to choose a subgroup.

use consensus::codec::Raw;
use consensus::{JournaledBytes, NodeKey};
use model::ending::NEVER;
use model::routing::groups::{MemberSelector, group_tag};
use model::timing::replica::POSITIONS_PER_MS;
use model::{DropReason, QueueStepKind, SessionGroup, SessionGroups};
use mqtt::message::EncodedMessage;

use super::Sessions;
use super::messages::{MessageAge, delivery_options};
use crate::notice::Notice;
use crate::queues::item::{ArrivingMessage, JournalMessage, QueueItem};
use crate::queues::queue::Queue;
use crate::relays::formats::{
    AppliedMarks, NO_PACKET_ID, OUT_OF_TOUCH, RelayEnds, RelayFence, RelayLimit, RelayRecipients, RelayRequest,
    RelayWaiter, history_of, queue_id,
};
use crate::request::{AttachmentToken, SessionParameters, SessionRules};
use crate::session::DetachReason;

/// Number of items, and bytes, above which a relay queue drops new wills. Nobody can refuse or slow a will.
const WILLS_MAX: u64 = 1 << 20;
const WILL_BYTES_MAX: u64 = 1 << 30;
/// Maximum bytes of queued messages that the leader also has in memory.
const RECENT_BYTES_MAX: usize = 2 << 20;
/// Maximum number of fences, and of waiting shards. Beyond it the oldest is dropped: messages may then lose their order, or a
/// wait times out.
const WAITS_MAX: usize = 16_384;

impl Sessions {
    /// The number of items in all relay queues.
    pub fn relayed_len(&self) -> u64 {
        SessionGroups::SUBGROUPS
            .iter()
            .filter_map(|target| self.relay_queue(target))
            .map(|(_, queue)| queue.len())
            .sum()
    }

    pub(crate) fn relay_ends(&self) -> RelayEnds {
        self.relay_ends_of(SessionGroups::SUBGROUPS)
    }

    /// True if the targets have applied all items before these ends.
    pub(crate) fn has_relayed(&self, ends: &RelayEnds) -> bool {
        are_passed(ends, &self.relay_heads())
    }

    /// The queue for a target, with the slot of its pseudo-session.
    pub(crate) fn relay_queue(&self, target: SessionGroup) -> Option<(u32, std::borrow::Cow<'_, Queue>)> {
        self.table.find(queue_id(target)).map(|slot| (slot, self.table[slot].queue()))
    }

    /// Tells the shards which limits the queue for a target has reached.
    pub(crate) fn publish_relay_limits(&mut self, target: SessionGroup, count: u64, bytes: u64) {
        for limit in [RelayLimit::Long, RelayLimit::Full] {
            let (filter, is_reached) = (limit.filter(target), limit.is_reached(count, bytes));
            if self.refusing.contains_key(filter) != is_reached {
                self.adjust_full_queue_count(filter, if is_reached { 1 } else { -1 });
            }
        }
    }

    /// Applies a request. One that leaves `fan_out` set is applied again in the next time slice.
    pub(super) fn apply_relay_request(
        &mut self,
        from: NodeKey,
        request: RelayRequest<'_>,
        proposal: JournaledBytes<'_>,
    ) {
        match request {
            _ if !self.group.is_subgroup() => {}
            RelayRequest::Seen(seen) => self.relays.seen = (self.at.index, seen),
            RelayRequest::Publish { token: (slot, attachment), packet_id, groups, picks, message: Raw(bytes) } => {
                // A newer connection that has the session accepts the message when the client sends it again.
                if let Some(slot) = self.attached_slot(from, AttachmentToken { slot, attachment }) {
                    if packet_id != NO_PACKET_ID {
                        self.table[slot].awaiting_rel.insert(packet_id);
                    }
                    self.publish_to_groups(groups, &picks, bytes, proposal);
                }
            }
            RelayRequest::Deliver { source, history, items, message: Raw(bytes) } => {
                self.deliver_relayed(source, history, &items, bytes, proposal)
            }
            RelayRequest::Remove { target, history, end } => {
                self.pop_relayed(target, |item| history_of(item) == history && item.position < end, drop)
            }
            RelayRequest::Assign { history, position, picks } => self.assign_to_groups(history, position, &picks),
            RelayRequest::Return { history, position } => self.return_to_last_member(history, position, None),
            RelayRequest::ReturnOrRelay { .. } if !self.has_version_4() => {}
            RelayRequest::ReturnOrRelay { history, position, target } => {
                self.return_to_last_member(history, position, Some(target));
            }
            RelayRequest::Record { target, message: Raw(bytes) } => {
                if let Ok(encoded) = EncodedMessage::check(bytes) {
                    let arrival = ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded);
                    self.relay(target, &arrival, RelayRecipients::Buffer);
                }
            }
            RelayRequest::Move { key, to } => self.move_work_to_group(key, to),
            RelayRequest::Keep { key, id, options } => self.leave_work_to_last_member(key, id, options),
            RelayRequest::Fence { target, shard, batch } => {
                let position = self.relay_queue(target).map_or(0, |(_, queue)| queue.next);
                let fences = &mut self.relays.fences;
                fences.drain(..fences.len().saturating_sub(WAITS_MAX));
                fences.push_back(RelayFence { target, position, owner: (from, shard), batch, until: None });
            }
            RelayRequest::Lift { target, shard, batch } => {
                self.relays.fences.retain(|it| (it.target, it.owner) != (target, (from, shard)) || it.batch > batch)
            }
            RelayRequest::Await { targets, shard, number } => {
                let ends = self.relay_ends_of(targets);
                if self.has_relayed(&ends) {
                    self.notify_node(from, shard, Notice::RelaysDrained(number));
                } else if self.hears(from) {
                    let waiters = &mut self.relays.waiters;
                    waiters.drain(..waiters.len().saturating_sub(WAITS_MAX));
                    waiters.push_back(RelayWaiter { owner: (from, shard), number, ends });
                }
            }
        }
    }

    fn publish_to_groups(
        &mut self,
        groups: SessionGroups,
        picks: &[(SessionGroup, String, MemberSelector)],
        bytes: &[u8],
        proposal: JournaledBytes<'_>,
    ) {
        let Ok(encoded) = EncodedMessage::check(bytes) else { return };
        let arrival = ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded);
        let seen = if self.relays.seen.0 == self.at.index { self.relays.seen.1 } else { Default::default() };
        let age = MessageAge::Seen(seen[self.group.index()] & !OUT_OF_TOUCH);
        if groups.contains(self.group) && !self.queue_for_subscribers(&arrival, encoded.message(), age) {
            return;
        }
        for target in groups.without(self.group.into()).iter() {
            self.trace_step(&arrival, (None, None), QueueStepKind::Relayed(target));
            self.relay(target, &arrival, RelayRecipients::Subscribers { seen: seen[target.index()] });
        }
        for (target, key, pick) in picks {
            self.pass_to_member(*target, key, *pick, false, &arrival);
        }
    }

    /// Queues a will for all other groups. Only the leader knows from its routes which of them want the will.
    pub(super) fn relay_will(&mut self, arrival: &ArrivingMessage<'_>) {
        for target in SessionGroups::SUBGROUPS.iter() {
            let is_full = |queue: &Queue| queue.len() >= WILLS_MAX || queue.bytes() >= WILL_BYTES_MAX;
            if self.relay_queue(target).is_some_and(|(_, queue)| is_full(&queue)) {
                self.drops.add(&queue_id(target)[1..], DropReason::QueueFull, self.at.is_author.into());
            } else if target == self.group {
                self.relay(target, arrival, RelayRecipients::SharedWill);
            } else {
                self.relay(target, arrival, RelayRecipients::Will);
            }
        }
    }

    pub(super) fn relay(&mut self, target: SessionGroup, arrival: &ArrivingMessage<'_>, recipients: RelayRecipients) {
        if !target.is_subgroup() {
            return;
        }
        let (slot, like) = (self.ensure_relay_session(target), recipients.to_item(self.at.history));
        let earliest = self.at.unix.saturating_mul(POSITIONS_PER_MS).min(u64::MAX / 2);
        self.change_queue(slot, |editor| {
            editor.queue.next = editor.queue.next.max(earliest);
            editor.push(arrival, like);
        });
        self.spend_budget(1);
        let (relays, blob) = (&mut self.relays, arrival.stored.blob);
        relays.idle.remove(target);
        if self.at.is_author
            && relays.recent_bytes + blob.len as usize <= RECENT_BYTES_MAX
            && let Some(message) = arrival.message()
            && relays.recent.insert(blob.address, message).is_none()
        {
            relays.recent_bytes += blob.len as usize;
        }
    }

    /// Returns the slot of the pseudo-session for another group, and creates it if necessary. It stores the relay queue towards
    /// that group, and the [`AppliedMarks`] of the items from that group.
    pub(super) fn ensure_relay_session(&mut self, other: SessionGroup) -> u32 {
        self.table.find(queue_id(other)).unwrap_or_else(|| {
            let rules = SessionRules { expiry: NEVER, queue_max: 0, keeps_qos0: false, upgrades_qos: false };
            let facts = AppliedMarks::default().encode();
            let terms = SessionParameters { id: queue_id(other), rules, facts: Raw(&facts) };
            self.begin_session(NodeKey::from_uuid([0; 16]), terms, DetachReason::Prepared)
        })
    }

    /// Removes the first item of the own relay queue, if it is the named one. An earlier leader may have assigned that already.
    fn take_unassigned(&mut self, history: u32, position: u64) -> Option<(QueueItem, JournalMessage)> {
        let mut first = None;
        self.pop_relayed(self.group, |it| (history_of(it), it.position) == (history, position), |it| first = Some(it));
        first.and_then(|item| Some((item, item.stored?)))
    }

    fn return_to_last_member(&mut self, history: u32, position: u64, otherwise: Option<SessionGroup>) {
        if let Some((item, stored)) = self.take_unassigned(history, position)
            && let RelayRecipients::Member { tag, pick, .. } = RelayRecipients::from_item(&item)
        {
            // A new member may have subscribed after the shard has looked at its routes.
            if let Some(key) = self.filters.groups.keys().find(|key| group_tag(key) == tag).cloned() {
                self.queue_relayed_shared(&key, pick, true, &stored.into());
            } else if let Some(member) = self.last_member(tag) {
                let options = delivery_options(member, &self.table[member.session()], &stored).pack();
                let like = QueueItem { options, group: tag, ..QueueItem::default() };
                self.trace_items([item], (Some(member.session()), None), QueueStepKind::Queued);
                self.change_queue(member.session(), |editor| editor.push(&stored.into(), like));
            } else if let Some(target) = otherwise {
                self.relay(target, &stored.into(), RelayRecipients::from_item(&item));
            } else {
                self.trace_items([item], (None, None), QueueStepKind::GroupEnded);
            }
        }
    }

    fn assign_to_groups(&mut self, history: u32, position: u64, picks: &[(SessionGroup, String)]) {
        let Some((item, stored)) = self.take_unassigned(history, position) else { return };
        let (pick, is_inherited) = match RelayRecipients::from_item(&item) {
            RelayRecipients::Member { pick, is_inherited, .. } => (pick, is_inherited),
            _ => (MemberSelector::Index(position as u32), false),
        };
        for (target, key) in picks {
            self.pass_to_member(*target, key, pick, is_inherited, &stored.into());
        }
    }

    fn pass_to_member(
        &mut self,
        target: SessionGroup,
        key: &str,
        pick: MemberSelector,
        is_inherited: bool,
        arrival: &ArrivingMessage<'_>,
    ) {
        if target == self.group {
            self.queue_relayed_shared(key, pick, is_inherited, arrival);
        } else {
            self.trace_step(arrival, (None, None), QueueStepKind::Relayed(target));
            self.relay(target, arrival, RelayRecipients::Member { tag: group_tag(key), pick, is_inherited });
        }
    }

    /// Removes the first items of a queue while `goes` accepts them, and ends the waits for them.
    fn pop_relayed(
        &mut self,
        target: SessionGroup,
        goes: impl Fn(&QueueItem) -> bool,
        mut take: impl FnMut(QueueItem),
    ) {
        let Some(slot) = self.table.find(queue_id(target)) else { return };
        self.change_queue(slot, |editor| {
            while editor.queue.backlog.front().is_some_and(|first| goes(&first)) {
                editor.queue.backlog.pop().into_iter().for_each(&mut take);
            }
        });
        if self.relays.waiters.is_empty() || target == self.group {
            return;
        }
        let heads = self.relay_heads();
        for waiter in std::mem::take(&mut self.relays.waiters) {
            if are_passed(&waiter.ends, &heads) {
                self.notify_node(waiter.owner.0, waiter.owner.1, Notice::RelaysDrained(waiter.number));
            } else {
                self.relays.waiters.push_back(waiter);
            }
        }
    }

    fn relay_ends_of(&self, targets: SessionGroups) -> RelayEnds {
        let mut ends = RelayEnds::default();
        for target in targets.iter() {
            ends.0[target.index()] = self.relay_queue(target).map_or(0, |(_, queue)| queue.next);
        }
        ends
    }

    /// The position of the first item of each queue.
    fn relay_heads(&self) -> RelayEnds {
        let mut heads = RelayEnds::default();
        for target in SessionGroups::SUBGROUPS.iter() {
            let first = self.relay_queue(target).and_then(|(_, queue)| queue.backlog.front());
            heads.0[target.index()] = first.map_or(u64::MAX, |first| first.position);
        }
        heads
    }
}

fn are_passed(ends: &RelayEnds, heads: &RelayEnds) -> bool {
    ends.0.iter().zip(&heads.0).all(|(end, head)| end <= head)
}
