//! Shared groups are work queues (decisions/replication.md#shared-groups-are-work-queues). A message waits with its group until a connected member
//! has capacity, and returns there when the connection ends. Before state machine version 2 each message goes to the member that its publisher has picked.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::NodeKey;
use model::routing::frame::{FrameRecipients, HOPS_MAX};
use model::routing::groups::{MemberSelector, PassStep, group_tag};
use model::routing::subscription::Target;
use model::timing::replica::NEW_MEMBER_MS;
use model::{DropReason, QueueStepKind, SessionGroup};
use mqtt::Message;
use streams::log::Failure;

use super::Sessions;
use super::messages::delivery_options;
use super::queues::{QueueEditor, QueueFill};
use super::tracing::unsearched;
use crate::kind::Kind;
use crate::notice::{FetchPurpose, Notice};
use crate::queues::backlog::Backlog;
use crate::queues::item::{ArrivingMessage, Delivery, JournalMessage, QueueItem};
use crate::relays::formats::{RelayLimit, RelayNotice, RelayRecipients};
use crate::session::{Session, connected_at};

/// Maximum number of messages that one request moves from a work queue to members.
pub(super) const SERVED_MAX: usize = 8_192;
/// Maximum number of messages, and of bytes, that members without replicated sessions get in one step.
const YIELD_MAX: usize = 1_000;
const YIELD_BYTES: u64 = 4 << 20;

impl Sessions {
    pub(super) fn queue_shared(
        &mut self,
        key: &str,
        pick: MemberSelector,
        reach: FrameRecipients,
        arrival: &ArrivingMessage<'_>,
    ) {
        let Some(members) = self.filters.groups.get(key) else {
            self.trace_step(arrival, (None, Some(key)), QueueStepKind::Yielded);
            // Another subgroup may have members. Use the relay queue, because a shard that forwards the message could crash.
            if self.group.is_subgroup() && self.shared_qos(key, &arrival.stored) > 0 {
                let is_inherited = matches!(reach, FrameRecipients::Picks(1..));
                return self.relay(
                    self.group,
                    arrival,
                    RelayRecipients::Member { tag: group_tag(key), pick, is_inherited },
                );
            }
            let hops = if let FrameRecipients::Picks(hops) = reach { hops } else { HOPS_MAX };
            if let Some(hops) = hops.checked_sub(1).filter(|_| self.at.is_author) {
                let item = QueueItem { stored: Some(arrival.stored), ..QueueItem::default() };
                self.give_read_task(
                    0,
                    FetchPurpose::Orphan { key: key.into(), hops },
                    Delivery { item, message: arrival.message() },
                );
            }
            return;
        };
        if let Some((step, _)) = PassStep::from_selector(pick)
            && let Some(attempt) = step.attempt_of_log().filter(|_| self.has_version_3())
        {
            return self.queue_for_untried_member(key, step, attempt, arrival);
        }
        if self.declared.queue(key).is_some() {
            return self.queue_job(key, pick, reach, arrival);
        }
        let (mut like, mut own) = (QueueItem { group: group_tag(key), ..QueueItem::default() }, None);
        let member = match pick {
            MemberSelector::Index(index) if !self.supports_extensions() => Some(members.nth(index.into())),
            MemberSelector::Sticky(token) if !self.supports_extensions() => Some(members.nth_connected(token)),
            MemberSelector::Sticky(token) => {
                like.affinity = (token % u64::from(u32::MAX)) as u32 + 1;
                own = members.connected_from(like.affinity - 1).next();
                own.filter(|own| !self.work_queues.contains_key(key) && !self.is_member_queue_full(*own))
            }
            MemberSelector::Index(_) if self.work_queues.contains_key(key) => None,
            MemberSelector::Index(index) => {
                members.connected_from(index).find(|m| arrival.stored.qos == 0 || self.member_has_capacity(*m))
            }
        };
        let first = members.nth(0);
        let session = &self.table[member.unwrap_or(first).session()];
        like.options = delivery_options(member.unwrap_or(first), session, &arrival.stored).pack();
        if like.qos() == 0 && !session.is_attached() && !session.rules.keeps_qos0 {
            return self.trace_step(arrival, (None, Some(key)), QueueStepKind::Dropped(DropReason::Offline));
        }
        self.trace_step(arrival, (member.map(|member| member.session()), Some(key)), QueueStepKind::Queued);
        if let (Some(member), FrameRecipients::Picks(1..)) = (member, reach) {
            self.notify_connection(member.session(), |_, address| Notice::Inherits(address));
        }
        let add = |editor: &mut QueueEditor<'_>| match reach {
            FrameRecipients::Picks(1..) => editor.push(arrival, like),
            _ => editor.publish(arrival, like),
        };
        match member {
            Some(member) => self.change_queue(member.session(), add),
            None => {
                self.change_work_queue(key, add);
                own.into_iter().for_each(|own| self.serve_group_member(key, own));
            }
        }
    }

    /// Queues a shared message that the ACL denies to all connected members that the shards know. It goes to an absent member
    /// that may read it, or else to a member that has just connected. If there is neither, a shard tries the next session group.
    #[cold]
    fn queue_for_untried_member(&mut self, key: &str, step: PassStep, attempt: u32, arrival: &ArrivingMessage<'_>) {
        let (message, group) = (arrival.message(), group_tag(key));
        let absent = self.absent_reader(key, &arrival.stored, message.as_ref()).map(|member| (member, 0));
        let new = || Some((self.newly_connected_member(key, attempt)?, step.to_affinity()));
        if let Some((member, affinity)) = absent.or_else(new) {
            let options = self.member_options(key, member, &arrival.stored);
            let like = QueueItem { options, group, affinity, ..QueueItem::default() };
            self.trace_step(arrival, (Some(member.session()), Some(key)), QueueStepKind::Queued);
            self.change_queue(member.session(), |editor| editor.publish(arrival, like));
        } else if let Some((letters, _)) = self.declared.queue(key) {
            let job = QueueItem { stored: Some(arrival.stored), ..QueueItem::default() };
            self.add_dead_letter(letters, job, Failure::NotAuthorized);
        } else if self.at.is_author {
            let item = QueueItem { stored: Some(arrival.stored), group, ..QueueItem::default() };
            let next = PassStep(step.0 - attempt + PassStep::TRIES_MAX);
            self.give_read_task(0, FetchPurpose::Denied(next), Delivery { item, message });
        }
    }

    /// Returns an absent member that has space for a message, and whose stored rules do not deny it.
    fn absent_reader(&mut self, key: &str, stored: &JournalMessage, message: Option<&Message>) -> Option<Target> {
        let mut absent = self.filters.groups.get(key)?.detached.clone();
        let first = self.at.index as usize % absent.len().max(1);
        absent.rotate_left(first);
        self.spend_budget(absent.len() as u64);
        absent.into_iter().find(|member| {
            let session = &self.table[member.session()];
            let qos = delivery_options(*member, session, stored).qos;
            (qos > 0 || session.rules.keeps_qos0)
                && session.kind() == Kind::Client
                && !self.is_member_queue_full(*member)
                && !message.is_some_and(|it| self.denies_absent_reader(member.session(), it.view().topic, qos))
        })
    }

    /// Returns one of the members that have just connected. The newest has the rank 0.
    fn newly_connected_member(&self, key: &str, rank: u32) -> Option<Target> {
        let is_new = |member: &Target| {
            connected_at(&self.table[member.session()].facts)
                .is_some_and(|at| at.0.saturating_add(NEW_MEMBER_MS) > self.at.unix)
        };
        let mut members: Vec<Target> = self.filters.groups.get(key)?.connected_from(0).filter(is_new).collect();
        members.sort_by_key(|member| Reverse(self.table[member.session()].attached_in));
        members.get(rank as usize).copied()
    }

    fn is_member_queue_full(&self, member: Target) -> bool {
        QueueFill::from_queue(&self.table[member.session()].queue(), self.counters.room).is_full
    }

    /// Gives a connected session messages from the work queues of its groups. Each Raft log entry starts with another group,
    /// for fairness.
    pub(super) fn refill_from_work_queues(&mut self, slot: u32) {
        if self.work_queues.is_empty() || !self.table[slot].is_attached() {
            return;
        }
        let waiting = self.table[slot].subscriptions.iter().filter(|s| self.work_queues.contains_key(&s.filter));
        let mut groups: Vec<_> = waiting.map(|s| (s.filter.clone(), Target::new(slot, s.options))).collect();
        let first = self.at.index as usize % groups.len().max(1);
        groups.rotate_left(first);
        groups.into_iter().for_each(|(key, member)| self.serve_group_member(&key, member));
    }

    /// Moves messages from a work queue to a connected member while it has capacity. A message with an affinity goes to its
    /// own member.
    fn serve_group_member(&mut self, key: &str, member: Target) {
        if self.declared.queue(key).is_some() {
            return self.serve_jobs(key, Some(member));
        }
        for _ in 0..SERVED_MAX {
            let first = self
                .work_queues
                .get(key)
                .filter(|_| self.member_has_capacity(member))
                .and_then(|queue| queue.backlog.front());
            let Some(item) = first else { return };
            let own = item.affinity.checked_sub(1).and_then(|n| self.filters.groups.get(key)?.connected_from(n).next());
            if own.is_some_and(|own| self.is_member_queue_full(own)) {
                return;
            }
            self.change_work_queue(key, |editor| editor.queue.backlog.pop());
            self.assign_to_member(key, own.unwrap_or(member), item);
        }
    }

    pub(super) fn assign_to_member(&mut self, key: &str, member: Target, item: QueueItem) {
        if let Some(stored) = item.stored {
            let options = self.member_options(key, member, &stored);
            self.trace_items([item], (Some(member.session()), Some(key)), QueueStepKind::Queued);
            self.change_queue(member.session(), |editor| editor.push(&stored.into(), QueueItem { options, ..item }));
        }
    }

    /// A job has at least QoS 1, as only an acknowledgement settles it.
    fn shared_qos(&mut self, key: &str, stored: &JournalMessage) -> u8 {
        stored.qos.max(u8::from(stored.qos == 0 && self.declared.queue(key).is_some() && self.uses_version_6()))
    }

    pub(super) fn member_options(&mut self, key: &str, member: Target, stored: &JournalMessage) -> u32 {
        let stored = JournalMessage { qos: self.shared_qos(key, stored), ..*stored };
        delivery_options(member, &self.table[member.session()], &stored).pack()
    }

    /// Handles a member that leaves a shared group. The last member keeps the group's queued messages. A subgroup cannot see the
    /// members in other subgroups, so it asks a shard whether this member was the last one.
    pub(super) fn leave_group(&mut self, key: &str, member: Target) {
        if self.filters.groups.contains_key(key) {
            return;
        }
        if !self.group.is_subgroup() {
            self.take_work_queue(key).iter(0).for_each(|item| self.assign_to_member(key, member, item));
        } else if self.at.is_author && self.work_queues.contains_key(key) {
            let (id, options) = (Arc::from(&*self.table[member.session()].id), member.options().pack());
            self.notify_shard(0, Notice::Relay(Box::new(RelayNotice::LastMemberLeft { key: key.into(), id, options })));
        }
    }

    pub(super) fn leave_work_to_last_member(&mut self, key: &str, id: &str, options: u32) {
        let has_none = !self.filters.groups.contains_key(key);
        if let Some(slot) = self.table.find(id).filter(|slot| has_none && self.table[*slot].kind() == Kind::Client) {
            self.take_work_queue(key)
                .iter(0)
                .for_each(|item| self.assign_to_member(key, Target::new(slot, options), item));
        }
    }

    /// Ends the work queue of a shared group without members. In a subgroup, the member that has left last gets the messages.
    /// This covers a crash of the shard that had to decide, and members that have left several subgroups at once.
    pub(super) fn abandon_work_queue(&mut self, key: &str) {
        let work = self.take_work_queue(key);
        if let Some(member) = self.last_member(group_tag(key)) {
            work.iter(0).for_each(|item| self.assign_to_member(key, member, item));
        } else {
            self.trace_items(work.iter(unsearched(work.len)), (None, Some(key)), QueueStepKind::GroupEnded);
        }
    }

    /// Moves the oldest messages of a work queue into the relay queue for another session group. While a member is connected
    /// here, half of the messages stay, and so do those with an affinity.
    pub(super) fn move_work_to_group(&mut self, key: &str, to: SessionGroup) {
        let is_long =
            self.relay_queue(to).is_some_and(|(_, queue)| RelayLimit::Long.is_reached(queue.len(), queue.bytes()));
        if is_long || to == self.group || !to.is_subgroup() {
            return;
        }
        let is_served = self.filters.groups.get(key).is_some_and(|members| members.count().online > 0);
        let mut bytes = 0;
        let moved: Vec<QueueItem> = self.change_work_queue(key, |editor| {
            let backlog = &mut editor.queue.backlog;
            let count = if is_served { backlog.len.div_ceil(2) } else { backlog.len };
            let next = || {
                backlog.front().filter(|first| bytes < YIELD_BYTES && (!is_served || first.affinity == 0))?;
                backlog.pop().inspect(|item| bytes += item.bytes())
            };
            std::iter::from_fn(next).take(SERVED_MAX.min(count as usize)).collect()
        });
        for (item, index) in moved.into_iter().zip(0..) {
            let recipients = RelayRecipients::inherited(group_tag(key), item.affinity, index);
            item.stored.into_iter().for_each(|stored| self.relay(to, &stored.into(), recipients));
        }
    }

    pub(super) fn take_work_queue(&mut self, key: &str) -> Backlog {
        self.change_work_queue(key, |editor| {
            editor.queue.resume(u64::MAX);
            std::mem::take(&mut editor.queue.backlog)
        })
    }

    /// Hands some messages of a group's work queue to a shard, for members without replicated sessions.
    pub(super) fn hand_group_messages_to_shard(&mut self, node: NodeKey, shard: u16, key: &str) {
        if self.declared.queue(key).is_some_and(|(_, terms)| !terms.allows_clean) {
            return;
        }
        let (key, mut bytes): (Arc<str>, _) = (key.into(), 0);
        let taken: Vec<QueueItem> = self.change_work_queue(&key, |editor| {
            let next =
                || (bytes < YIELD_BYTES).then(|| editor.queue.backlog.pop())?.inspect(|item| bytes += item.bytes());
            std::iter::from_fn(next).take(YIELD_MAX).collect()
        });
        self.trace_items(taken.iter().copied(), (None, Some(&*key)), QueueStepKind::Yielded);
        self.yield_to_shard(node, shard, key, taken);
    }

    /// Returns the shared-group messages of an offline session to their groups. The session keeps the messages of a group
    /// that it has left, unless that group has members. `with_members` is the key of a group in which a shard has found
    /// non-replicated members.
    pub(super) fn return_to_groups(&mut self, slot: u32, with_members: Option<&str>) {
        let session = &self.table[slot];
        if session.is_attached() || !self.supports_extensions() || session.queue().shared_group_count() == 0 {
            return;
        }
        let (sent, mut groups) = (session.qos2_sent_until(self.at.unix), BTreeMap::new());
        for item in session.queue().iter(0).filter(|item| may_return_to_group(item, sent)) {
            let key = || {
                let own = session.subscriptions.iter().map(|s| &*s.filter).chain(with_members);
                let others = self.key_of_job(session, &item).into_iter().chain(self.filters.groups.keys());
                own.chain(others.map(|key| &**key)).find(|key| group_tag(key) == item.group)
            };
            groups.entry(item.group).or_insert_with(|| (key().map(Arc::<str>::from), Backlog::default())).1.push(&item);
        }
        let id: Arc<str> = Arc::from(&*session.id);
        self.change_queue(slot, |editor| {
            editor.queue.retain(|item| !may_return_to_group(item, sent) || groups[&item.group].0.is_none())
        });
        for (key, items) in groups.into_values() {
            let Some(key) = key else {
                if let Some(first) = items.front().filter(|_| self.at.is_author) {
                    self.give_read_task(0, FetchPurpose::Left(id.clone()), first.into());
                }
                continue;
            };
            self.trace_items(items.iter(unsearched(items.len)), (None, Some(&*key)), QueueStepKind::Queued);
            self.change_work_queue(&key, |editor| editor.queue.backlog.prepend(items));
            if self.declared.queue(&key).is_some() && self.uses_version_6() {
                self.serve_jobs(&key, None);
                continue;
            }
            let members =
                self.filters.groups.get(&key).into_iter().flat_map(|all| all.connected_from(self.at.index as u32));
            members.collect::<Vec<_>>().into_iter().for_each(|member| self.serve_group_member(&key, member));
        }
    }

    /// Redispatches the shared-group messages that a session still had when it ended.
    pub(super) fn redispatch_session_messages(&mut self, session: &Session) {
        let queue = session.queue();
        let sent = if self.supports_extensions() { session.qos2_sent_until(self.at.unix) } else { queue.handed };
        let items = (queue.shared_group_count() > 0).then(|| queue.iter(0)).into_iter().flatten();
        for item in items.filter(|item| item.group != 0 && item.qos() > 0 && item.stored.is_some()) {
            match session.subscriptions.iter().find(|s| group_tag(&s.filter) == item.group) {
                _ if !may_return_to_group(&item, sent)
                    && let Some((letters, _)) = self.queue_of_job(session, &item) =>
                {
                    self.add_dead_letter(letters, item, Failure::InDoubt)
                }
                own if !may_return_to_group(&item, sent) => {
                    self.trace_items(
                        [item],
                        (None, own.map(|own| &*own.filter)),
                        QueueStepKind::Dropped(DropReason::InDoubt),
                    );
                    self.drops.add(&session.id, DropReason::InDoubt, self.at.is_author.into())
                }
                Some(own) => self.redispatch_to_group(&own.filter, item.position, &item),
                None if self.group.is_subgroup() => {
                    let recipients = RelayRecipients::inherited(item.group, item.affinity, item.position as u32);
                    item.stored.into_iter().for_each(|stored| self.relay(self.group, &stored.into(), recipients));
                }
                None if self.at.is_author => self.give_read_task(0, FetchPurpose::Stray, item.into()),
                None => {}
            }
        }
    }

    pub(super) fn redispatch_to_group(&mut self, key: &str, token: u64, item: &QueueItem) {
        if let Some(stored) = item.stored {
            self.queue_shared(key, MemberSelector::Sticky(token), FrameRecipients::Picks(HOPS_MAX), &stored.into());
        }
    }
}

/// True if the message goes back to its shared group. QoS 2 messages that may have been sent stay with their client
/// [MQTT-4.8.2-5].
fn may_return_to_group(item: &QueueItem, sent: u64) -> bool {
    item.group != 0 && item.stored.is_some() && (item.qos() < 2 || item.position >= sent)
}
