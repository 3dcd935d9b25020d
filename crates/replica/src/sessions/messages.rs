//! Adds published messages and wills to the queues of their subscribers.

use std::iter::{from_fn, once};
use std::sync::Arc;

use consensus::{JournaledBytes, NodeKey};
use model::routing::frame::{self, FrameRecipients};
use model::routing::groups::{MemberSelector, shared_key};
use model::routing::linked;
use model::routing::routes::split_shared_filter;
use model::routing::subscription::Target;
use model::will_time::{ConnectionEnd, client_hash};
use model::{DropReason, Options, QueueStepKind, SessionGroup};
use mqtt::message::EncodedMessage;
use mqtt::{Epoch, Message, MessageRef, QoS};
use smallvec::SmallVec;

use super::renumbering::Renumbering;
use super::{DueWill, FanOut, Sessions};
use crate::notice::{LoggedWill, Notice, StoredProfile};
use crate::queues::item::{ArrivingMessage, JournalMessage, PRESUMED_WILL, QueueItem, WILL};
use crate::queues::queue::Queue;
use crate::relays::formats::{OUT_OF_TOUCH, RelayRecipients};
use crate::request::{CheckedMessageBytes, Publisher};
use crate::run::RequestReader;
use crate::session::{DetachReason, Session, SessionPresence};

/// Maximum number of consecutive similar messages that are queued together.
const RUN_MAX: usize = 64;
/// Minimum number of target queues at which a fan-out deduplicates their blocks.
const SHARING_TARGETS_MIN: usize = 64;
/// A will that matches more subscriptions than this is delivered in several time slices (from state machine version 3 on).
const WILL_TARGETS_MAX: usize = 1_024;

/// Messages that differ only in their payloads, with the decoded fields of one of them.
#[derive(Clone, Copy)]
struct MessageSeries<'a> {
    messages: &'a [ArrivingMessage<'a>],
    view: &'a MessageRef<'a>,
    age: MessageAge,
    /// See [`frame::FrameHeader::is_ordered`].
    is_ordered: bool,
    /// The `affinity` value for the queue items of these messages.
    affinity: u32,
}

/// The way in which one subscriber gets a [`MessageSeries`].
struct TargetPlan {
    options: Options,
    /// True if the messages belong into the subscriber's queue.
    is_wanted: bool,
}

/// Tells whether a session was already offline when a message was published, so that no shard has delivered the message to it.
#[derive(Clone, Copy)]
pub(super) enum MessageAge {
    /// The index of the last Raft log entry that the publisher's node had seen.
    Seen(u64),
    /// Like `Seen`, for a message that was acknowledged before it has reached this group. It may have [`OUT_OF_TOUCH`].
    Relayed(u64),
    /// A will that another group has published. It has no index in this group, so times are compared.
    RelayedWill,
}

impl Sessions {
    pub(super) fn publish<'a>(
        &mut self,
        from: NodeKey,
        seen: u64,
        by: Publisher,
        bytes: &'a [u8],
        others: &mut RequestReader<'a>,
    ) {
        if let Publisher::Once(_, handle, id) = by {
            // Skip the message if a newer connection has the session. That connection accepts the message when the client
            // sends it again.
            let Some(slot) = self.attached_slot(from, handle) else { return };
            self.table[slot].awaiting_rel.insert(id);
        }
        let Some(frame) = frame::parse(bytes) else { return };
        let Ok(encoded) = EncodedMessage::check(frame.message) else { return };
        let (proposal, head) = (others.proposal, &bytes[..bytes.len() - encoded.message().payload.len()]);
        let read = |next: &'a [u8]| next.starts_with(head).then(|| &next[bytes.len() - frame.message.len()..]);
        // A shared group gets one message at a time.
        let run = from_fn(|| others.next_frame_in_series(bytes, read)).take(if frame.has_selected_members() {
            0
        } else {
            RUN_MAX - 1
        });
        let mut messages = SmallVec::<_, RUN_MAX>::new();
        messages.extend(
            once(frame.message)
                .chain(run)
                .map(|bytes| ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded)),
        );
        if matches!(frame.head.reach, FrameRecipients::Everyone) {
            let earlier = self.fan_out.take();
            let (view, is_ordered) = (encoded.message(), frame.head.is_ordered && self.has_version_3());
            let affinity = if is_ordered && view.qos > QoS::AtMostOnce { self.will_marker(WILL) } else { 0 };
            self.fan_out = self.fan_out_to_subscribers(
                MessageSeries { messages: &messages, view, age: MessageAge::Seen(seen), is_ordered, affinity },
                earlier,
            );
            if self.fan_out.is_some() {
                return;
            }
        }
        for (name, filter, pick) in frame.selected_members() {
            self.queue_shared(&shared_key(name, filter), pick, frame.head.reach, &messages[0]);
        }
    }

    /// The value that marks a queue item as a will, for a later import. It is 0 unless this node runs without its peer.
    fn will_marker(&self, kind: u32) -> u32 {
        if self.has_version_3() && self.counters.forked_until == u64::MAX { kind } else { 0 }
    }

    /// Removes messages that have reached their client, by their packet identifiers.
    pub(super) fn remove_acknowledged(&mut self, slot: u32, ids: impl Iterator<Item = u16>) {
        let mut renumbering = Renumbering::new(self);
        self.remove_and_refill(slot, |queue| {
            for id in ids {
                if let Some(position) = queue.remove_by_packet_id(id) {
                    renumbering.apply(queue, position);
                }
            }
        });
        self.finish_renumbering(slot, renumbering);
        if !self.held_since.is_empty() || self.table[slot].has_given_way() {
            self.restart_hold(slot);
        }
    }

    /// Removes the QoS 0 messages before position `end`, which the connection has sent.
    pub(super) fn remove_sent_qos0(&mut self, slot: u32, end: u64) {
        let mut renumbering = Renumbering::new(self);
        self.remove_and_refill(slot, |queue| {
            queue.remove_qos0(end);
            renumbering.apply(queue, end.min(queue.handed));
        });
        self.finish_renumbering(slot, renumbering);
    }

    #[inline]
    fn finish_renumbering(&mut self, slot: u32, renumbering: Renumbering) {
        if renumbering.has_moved {
            self.notify_connection(slot, |session, address| Notice::Moved(address, session.queue().handed));
        }
    }

    fn remove_and_refill(&mut self, slot: u32, remove: impl FnOnce(&mut Queue)) {
        let time = self.supports_extensions().then_some(self.at.time);
        self.change_queue(slot, |editor| {
            let before = editor.queue.len();
            remove(editor.queue);
            let taken = before - editor.queue.len();
            time.into_iter().for_each(|time| editor.queue.pace.add(taken, time));
        });
        self.refill_from_work_queues(slot);
    }

    pub(super) fn publish_will(&mut self, will: &Message, node: NodeKey, owner: Option<Box<StoredProfile>>) {
        let message = MessageRef { created: Epoch(self.at.unix), ..will.view() }.to_message();
        let address = self.at.new_blobs + self.new_blobs.len() as u64;
        self.new_blobs.extend_from_slice(message.as_bytes());
        let is_deferred = !self.due_wills.is_empty()
            || (self.has_version_3() && self.filters.count_matches(message.view().topic) > WILL_TARGETS_MAX);
        self.due_wills.push_back(DueWill {
            message,
            end: ConnectionEnd::from_will(will),
            node,
            address,
            owner,
            fan_out: None,
        });
        while !is_deferred && !self.deliver_wills() {}
    }

    /// Adds the pending wills to their subscribers' queues. Runs before each request and timer, so that an interruption does
    /// not change the result. Returns false if the work budget ran out.
    #[inline]
    pub(super) fn deliver_wills(&mut self) -> bool {
        while let Some(mut will) = self.due_wills.pop_front() {
            self.deliver_will(&mut will);
            if will.fan_out.is_some() {
                self.due_wills.push_front(will);
                return false;
            }
        }
        true
    }

    /// Publishes one will. Every node notifies its own non-replicated subscribers, so they get the will once, whichever node
    /// dies.
    fn deliver_will(&mut self, DueWill { message, end, node, address, owner, fan_out }: &mut DueWill) {
        let Ok(encoded) = EncodedMessage::check(message.as_bytes()) else { return };
        let arrival = [ArrivingMessage::new(*address, message.as_bytes(), &encoded)];
        let view = encoded.message();
        let is_presumed = self.has_version_3() && self.delayed.lost.contains_key(node);
        let affinity = self.will_marker(if is_presumed { PRESUMED_WILL } else { WILL });
        let is_ordered = view.qos > QoS::AtMostOnce;
        let publication =
            MessageSeries { messages: &arrival, view, age: MessageAge::Seen(u64::MAX), is_ordered, affinity };
        *fan_out = self.fan_out_to_subscribers(publication, fan_out.take());
        if fan_out.is_some() {
            return;
        }
        if self.group.is_subgroup() {
            self.relay_will(&arrival[0]);
        } else {
            self.queue_shared_will(&arrival[0], view.topic);
        }
        let (message, is_in_charge) = (message.clone(), self.at.is_author);
        self.announce_will(LoggedWill {
            message,
            end: *end,
            node: *node,
            is_presumed,
            is_node_back: false,
            is_in_charge,
            owner: owner.take(),
        });
    }

    /// Gives a will to one member of each matching shared group.
    pub(super) fn queue_shared_will(&mut self, arrival: &ArrivingMessage<'_>, topic: &str) {
        if self.group.is_subgroup() {
            return self.relay(self.group, arrival, RelayRecipients::SharedWill);
        }
        let pick = if self.supports_extensions() {
            MemberSelector::Index(self.at.index as u32)
        } else {
            MemberSelector::Sticky(self.at.index)
        };
        for key in self.shared_groups_matching(topic) {
            self.queue_shared(&key, pick, FrameRecipients::Picks(0), arrival);
        }
    }

    pub(super) fn shared_groups_matching(&self, topic: &str) -> Vec<Arc<str>> {
        let matches =
            |key: &&Arc<str>| split_shared_filter(key).is_some_and(|(_, filter)| mqtt::topic::matches(filter, topic));
        self.filters.groups.keys().filter(matches).cloned().collect()
    }

    /// Begins or continues to queue one message for its plain subscribers. Returns false if the work budget ran out.
    pub(super) fn queue_for_subscribers(
        &mut self,
        arrival: &ArrivingMessage<'_>,
        view: &MessageRef<'_>,
        age: MessageAge,
    ) -> bool {
        let is_ordered = matches!(age, MessageAge::RelayedWill) && view.qos > QoS::AtMostOnce;
        let (messages, earlier) = (std::slice::from_ref(arrival), self.fan_out.take());
        self.fan_out =
            self.fan_out_to_subscribers(MessageSeries { messages, view, age, is_ordered, affinity: 0 }, earlier);
        self.fan_out.is_none()
    }

    /// Queues an imported relay item for the plain subscribers in one subgroup. The subgroup may already have applied the item,
    /// and an import may be repeated. So a subscriber is skipped if it has more than `twins` messages with this checksum. `twins`
    /// is the number of earlier messages with that checksum, in the relay queue and in the former queues of the subscribers.
    pub(super) fn queue_for_subscribers_in(
        &mut self,
        subgroup: SessionGroup,
        twins: usize,
        arrival: &ArrivingMessage<'_>,
        view: &MessageRef<'_>,
    ) {
        let (messages, age, mut targets) = (std::slice::from_ref(arrival), MessageAge::Seen(u64::MAX), Vec::new());
        self.filters.matches(view.topic, &mut targets);
        let is_it = |item: &QueueItem| item.stored.is_some_and(|it| it.blob.sum == arrival.stored.blob.sum);
        targets.retain(|target| {
            let session = &self.table[target.session()];
            SessionGroup::subgroup_for(session.id.as_bytes()) == subgroup
                && session.queue().iter(0).filter(is_it).nth(twins).is_none()
        });
        self.spend_budget(targets.len() as u64);
        for target in &targets {
            let series = MessageSeries { messages, view, age, is_ordered: false, affinity: 0 };
            self.queue_for_target(*target, series, targets.len());
        }
    }

    pub(super) fn queue_retained(
        &mut self,
        slot: u32,
        CheckedMessageBytes(bytes): CheckedMessageBytes<'_>,
        proposal: JournaledBytes<'_>,
        options: u32,
        since: u64,
    ) {
        let Ok(encoded) = EncodedMessage::check(bytes) else { return };
        let arrival = ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded);
        let own = JournalMessage::new(arrival.stored.blob, &MessageRef { retain: true, ..*encoded.message() });
        let is_newer = |other: JournalMessage| other.retained == own.retained && other.blob.sum != own.blob.sum;
        if !self.table[slot].queue().iter_from_position(since).filter_map(|item| item.stored).any(is_newer) {
            self.change_queue(slot, |editor| editor.publish(&arrival, QueueItem { options, ..QueueItem::default() }));
        }
    }

    /// Begins or continues the fan-out to non-shared subscriptions. Returns the unfinished part if the work budget ran out.
    fn fan_out_to_subscribers(&mut self, publication: MessageSeries<'_>, earlier: Option<FanOut>) -> Option<FanOut> {
        debug_assert!(self.targets.is_empty(), "the buffer of targets is empty between requests");
        let mut own = earlier.unwrap_or_else(|| {
            let mut targets = std::mem::take(&mut self.targets);
            let filters = self.filters.matches(publication.view.topic, &mut targets);
            if let MessageAge::Relayed(seen) = publication.age {
                self.add_ended_subscribers(publication.view, seen, &mut targets);
            }
            if self.trace.is_some() {
                self.trace_fan_out(&publication, &targets);
            }
            self.work.effort += (16 * targets.len() * publication.messages.len()) as u64;
            // If several filters match, queue one message at a time: a session must get all its copies before the next
            // message.
            FanOut { targets, chunk_len: if filters > 1 { 1 } else { RUN_MAX }, chunk: 0, target: 0 }
        });
        for messages in publication.messages.chunks(own.chunk_len).skip(own.chunk) {
            while let Some(target) = own.targets.get(own.target) {
                self.queue_for_target(*target, MessageSeries { messages, ..publication }, own.targets.len());
                self.spend_budget(messages.len() as u64);
                own.target += 1;
                if self.budget == 0 && own.target < own.targets.len() {
                    return Some(own);
                }
            }
            (own.chunk, own.target) = (own.chunk + 1, 0);
        }
        own.targets.clear();
        self.targets = own.targets;
        None
    }

    #[cold]
    fn notify_queued_will(&mut self, slot: u32, will: &MessageRef<'_>) {
        self.notify_connection(slot, |session, address| {
            Notice::QueuedWill(address, client_hash(will.publisher), session.queue().next)
        });
    }

    #[cold]
    #[inline(never)]
    fn trace_fan_out(&mut self, series: &MessageSeries<'_>, targets: &[Target]) {
        self.report_fan_out(series.messages, targets, |all, target| {
            let (TargetPlan { options, is_wanted, .. }, session) =
                (all.plan_for(target, *series), &all.table[target.session()]);
            let reader = all.readers.get(&target.session()).filter(|_| all.checks_readers());
            if !is_wanted {
                let is_lost = !session.is_attached() && options.qos == 0 && !session.rules.keeps_qos0;
                is_lost.then_some(QueueStepKind::Dropped(DropReason::Offline))
            } else if reader.is_some_and(|reader| reader.denies(series.view.topic, options.qos)) {
                Some(QueueStepKind::Dropped(DropReason::DeliveryNotAuthorized))
            } else {
                Some(QueueStepKind::Queued)
            }
        });
    }

    #[inline(always)]
    fn plan_for(
        &self,
        target: Target,
        MessageSeries { messages, view, age, is_ordered, .. }: MessageSeries<'_>,
    ) -> TargetPlan {
        let session = &self.table[target.session()];
        let options = delivery_options(target, session, &messages[0].stored);
        let is_logged = options.qos > 0 || (is_ordered && target.options().qos > 0);
        let follows = |(index, unix): (u64, u64)| match age {
            MessageAge::Seen(seen) | MessageAge::Relayed(seen) => index <= seen & !OUT_OF_TOUCH,
            MessageAge::RelayedWill => unix <= view.created.0,
        };
        let has_no_direct_path = || session.qos0_since().is_some_and(follows);
        // Queue the message only if no shard delivers it directly. A shard does that for QoS 0 to a connected client, and
        // may have done it while it still had the session.
        let is_wanted = match session.presence {
            _ if options.no_local && view.publisher == session.id.as_bytes() => false,
            _ if options.no_local && self.supports_extensions() && linked::is_own_message(view, &session.id) => false,
            SessionPresence::Attached { .. } => is_logged || has_no_direct_path(),
            SessionPresence::Detached { .. } if options.qos == 0 && !session.rules.keeps_qos0 => false,
            SessionPresence::Detached { how, index, unix, .. } => {
                follows((index, unix)) || (is_logged && how != DetachReason::Prepared) || has_no_direct_path()
            }
        };
        TargetPlan { options, is_wanted }
    }

    fn queue_for_target(&mut self, target: Target, series: MessageSeries<'_>, targets: usize) {
        let MessageSeries { messages, view, is_ordered, affinity, .. } = series;
        let TargetPlan { options, is_wanted } = self.plan_for(target, series);
        if is_wanted && self.denies_absent_reader(target.session(), view.topic, options.qos) {
            self.denied += u64::from(self.at.is_author) * messages.len() as u64;
        } else if is_wanted {
            if !self.declared.by_slot.is_empty() && self.table[target.session()].kind().is_declared() {
                self.date_next_item(target.session());
            }
            let like = QueueItem { options: options.pack(), affinity, ..QueueItem::default() };
            if self.publish_to_short_queue(target.session(), messages, like) {
                return;
            }
            // A subgroup sees only about a twelfth of the subscribers of a broadcast.
            let is_shared =
                targets * if self.group.is_subgroup() { SessionGroup::SUBGROUPS } else { 1 } >= SHARING_TARGETS_MIN;
            self.change_queue(target.session(), |editor| {
                editor.is_only_reader = targets == 1;
                messages.iter().for_each(|one| editor.publish(one, like));
                if is_shared {
                    editor.dedup_tail_blocks();
                }
            });
            if is_ordered && options.qos > 0 {
                self.notify_queued_will(target.session(), view);
            }
        }
    }

    /// True if the session is absent, and its stored rules deny a message.
    #[inline]
    pub(super) fn denies_absent_reader(&mut self, slot: u32, topic: &str, qos: u8) -> bool {
        self.checks_readers() && self.check_reader(slot, topic, qos)
    }

    #[inline(always)]
    fn checks_readers(&self) -> bool {
        !self.readers.is_empty() && self.has_version_3() && !self.counters.are_readers_suspended
    }

    #[inline(never)]
    fn check_reader(&mut self, slot: u32, topic: &str, qos: u8) -> bool {
        let Some(reader) = self.readers.get(&slot) else { return false };
        let (is_denied, steps) = (reader.denies(topic, qos), reader.cost());
        self.spend_budget(steps);
        is_denied
    }
}

/// Computes the QoS, retain flag and other options with which a subscriber gets a message.
pub(super) fn delivery_options(target: Target, session: &Session, message: &JournalMessage) -> Options {
    let options = target.options();
    let qos = if session.rules.upgrades_qos { options.qos.max(message.qos) } else { options.qos.min(message.qos) };
    Options { qos, retain_as_published: options.retain_as_published && message.retained.is_some(), ..options }
}
