//! The mailbox of a session queues the messages that do not fit into its inflight window or its connection. A full mailbox
//! drops its oldest message, as in EMQ X 4.4. With priorities, each priority has its own queue with the whole limit. The
//! highest priority sends first; a queue of priority N sends up to 10 × N messages before the next queue is served.

mod queue;
mod wills;

use std::collections::{BTreeSet, VecDeque};

use config::{DefaultPriority, Zone};
use model::Options;
use model::routing::frame::PublicationId;
use mqtt::{Message, gap};
use queue::Queue;
pub(crate) use wills::ANY_CLIENT;
use wills::QueuedWills;

/// Number of messages that a priority queue may send, per unit of its priority, before the next queue is served.
const TURN: u32 = 10;

/// A message that waits for a session, with the options of its subscription.
#[derive(Clone, Debug)]
pub(crate) struct QueuedMessage {
    /// Identifies the message when two sessions of one client have it, see [`crate::sessions::handoff::dedup`]. It is 0 if unknown,
    /// and for a message of a shared group outside a handoff.
    pub(crate) publication: PublicationId,
    pub(crate) message: Message,
    /// The subscription's options, where `qos` is already the QoS of this delivery and
    /// `retain_as_published` its retain flag. See [`Options::pack`].
    pub(crate) options: u32,
    /// The tag of the shared group through which the session got the message; 0 for a non-shared subscription.
    pub(crate) group: u32,
}

/// The pending delivery of retained messages to a new subscription.
#[derive(Clone, Debug)]
pub(crate) struct RetainedReplay {
    pub(crate) filter: Box<str>,
    pub(crate) options: Options,
    /// The last topic that was searched. The search for retained messages continues after it.
    pub(crate) after: Option<Box<str>>,
}

impl QueuedMessage {
    pub(crate) fn new(message: Message, options: Options, group: u32) -> QueuedMessage {
        QueuedMessage { publication: PublicationId::default(), message, options: options.pack(), group }
    }

    /// Clears the publication id of a shared group's message. Otherwise the copy for a non-shared subscription would count
    /// as a duplicate.
    pub(crate) fn clear_id_if_shared(mut self) -> QueuedMessage {
        if self.group != 0 {
            self.publication = PublicationId::default();
        }
        self
    }

    pub(crate) fn options(&self) -> Options {
        Options::unpack(self.options)
    }
}

/// The bounded queue of a session. A mailbox that never had to keep anything takes eight bytes.
#[derive(Debug, Default)]
pub(crate) struct Mailbox(Option<Box<MailboxContents>>);

#[derive(Debug, Default)]
struct MailboxContents {
    /// All messages if the zone has no priorities. Otherwise only retained messages for new subscriptions, which are sent
    /// first.
    plain: Queue<QueuedMessage>,
    ranked: Option<Box<PriorityQueues>>,
    /// QoS 0 messages in all queues.
    qos0: usize,
    /// Bytes of the messages in all queues.
    bytes: usize,
    dropped: u64,
    /// True if the next message that is sent has to tell of dropped ones.
    has_gap: bool,
    /// Number of messages by which a queue may exceed its limit. It is reset once the mailbox has been empty.
    allowance: u16,
    /// Number of queued messages of a replicated session that are only in the Raft log, and not in memory. If `holds_qos0`
    /// is set, new QoS 0 messages must wait for them.
    elsewhere: u32,
    holds_qos0: bool,
    /// True if a direct QoS 0 message may also come from the Raft log.
    has_two_paths: bool,
    /// Pending deliveries of retained messages to new subscriptions.
    replays: VecDeque<RetainedReplay>,
    wills: Option<Box<QueuedWills>>,
}

/// The queues of a zone with priorities.
#[derive(Debug, Default)]
struct PriorityQueues {
    /// One queue for each priority, the highest priority first.
    queues: Vec<(u32, Queue<QueuedMessage>)>,
    /// The priority of the queue that is being served, and the number of messages that this queue may still send.
    turn: Option<(u32, u32)>,
}

/// The result of [`Mailbox::push`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum PushOutcome {
    Kept,
    /// The message that was dropped: the oldest in the queue, or the new message if too many QoS 0 messages are already
    /// waiting for a queued will to be delivered first.
    Displaced(Message),
    /// The zone keeps no QoS 0 messages for clients that are not connected.
    Refused(Message),
}

impl Mailbox {
    /// Queues a message. If `is_connected`, QoS 0 messages are always queued too, as the client is only slow.
    pub(crate) fn push(&mut self, queued: QueuedMessage, zone: &Zone, is_connected: bool) -> PushOutcome {
        if self.is_over_will_queue_limit(&queued) {
            self.count_dropped();
            return PushOutcome::Displaced(queued.message);
        }
        let contents = self.0.get_or_insert_default();
        if queued.options().qos == 0 && !zone.mqueue_store_qos0 && !is_connected {
            contents.dropped += 1;
            return PushOutcome::Refused(queued.message);
        }
        if contents.bytes == 0 {
            contents.allowance = 0;
        }
        contents.account_added(&queued);
        let allowance = contents.allowance();
        let queue = contents.append(queued, zone);
        if zone.max_mqueue_len.is_none_or(|max| queue.len() <= max.saturating_add(allowance)) {
            return PushOutcome::Kept;
        }
        let Some(oldest) = queue.pop_front() else { return PushOutcome::Kept };
        contents.account_removed(&oldest);
        (contents.dropped, contents.has_gap) = (contents.dropped + 1, true);
        PushOutcome::Displaced(oldest.message)
    }

    /// Queues a message that the session had on another node or before a restart. Limits are not checked, as they may have
    /// been higher.
    pub(crate) fn push_restored(&mut self, queued: QueuedMessage, zone: &Zone) {
        let contents = self.0.get_or_insert_default();
        contents.account_added(&queued);
        contents.append(queued, zone);
    }

    /// Fixes the order of the queued messages, so that all later messages follow them. Otherwise a newer message of a topic
    /// could overtake an older one after the topic priorities have changed.
    pub(crate) fn freeze_order(&mut self) {
        if let Some(contents) = &mut self.0 {
            contents.flatten_priority_queues();
        }
    }

    /// Raises the queue limit by one, for a message taken over from a member that has left a shared group. The whole queue
    /// of that member arrives at once, so the usual limit would drop messages even for a fast client.
    pub(crate) fn raise_limit_by_one(&mut self) {
        if let Some(contents) = &mut self.0 {
            contents.allowance = contents.allowance.saturating_add(1);
        }
    }

    /// Adds a message without checking any limit. The caller has to check the capacity.
    pub(crate) fn push_unchecked(&mut self, queued: QueuedMessage) {
        let contents = self.0.get_or_insert_default();
        contents.account_added(&queued);
        contents.plain.push_back(queued);
    }

    /// True if a new message with this topic fits without dropping another message.
    pub(crate) fn has_capacity(&self, topic: &str, zone: &Zone) -> bool {
        let (Some(contents), Some(max)) = (&self.0, zone.max_mqueue_len) else { return true };
        let max = max.saturating_add(contents.allowance());
        if zone.mqueue_priorities.is_empty() {
            return contents.plain.len() < max;
        }
        let priority = topic_priority(topic, zone);
        let own = contents.ranked.iter().flat_map(|ranked| &ranked.queues).find(|(p, _)| *p == priority);
        own.is_none_or(|(_, queue)| queue.len() < max)
    }

    /// The queued message that would be dropped to make space for a new message with this topic.
    pub(crate) fn displaced_by(&self, topic: &str, zone: &Zone) -> Option<&QueuedMessage> {
        let contents = self.0.as_ref().filter(|_| !self.has_capacity(topic, zone))?;
        if zone.mqueue_priorities.is_empty() {
            return contents.plain.front();
        }
        let priority = topic_priority(topic, zone);
        let queues = contents.ranked.as_ref()?.queues.iter();
        queues.filter(|(own, _)| *own == priority).find_map(|(_, queue)| queue.front())
    }

    /// The next message, without taking it.
    pub(crate) fn peek(&self) -> Option<&QueuedMessage> {
        let contents = self.0.as_ref()?;
        let ranked = || contents.ranked.as_ref().and_then(|ranked| ranked.peek());
        contents.plain.front().or_else(ranked)
    }

    /// Takes the next message.
    pub(crate) fn pop(&mut self) -> Option<QueuedMessage> {
        let contents = self.0.as_mut()?;
        // With priorities the plain queue has only retained messages for new subscriptions.
        let queued = match &mut contents.ranked {
            Some(ranked) => contents.plain.pop_front().or_else(|| ranked.pop()),
            None => contents.plain.pop_front(),
        }?;
        contents.account_removed(&queued);
        Some(queued)
    }

    /// Bytes of all messages.
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |contents| contents.bytes)
    }

    /// Number of messages that were dropped because the mailbox was full, or that were refused.
    pub(crate) fn dropped_count(&self) -> u64 {
        self.0.as_ref().map_or(0, |contents| contents.dropped)
    }

    /// Counts a message that was dropped before it reached the mailbox.
    pub(crate) fn count_dropped(&mut self) {
        self.0.get_or_insert_default().dropped += 1;
    }

    #[inline]
    pub(crate) fn has_gap(&self) -> bool {
        self.0.as_ref().is_some_and(|contents| contents.has_gap)
    }

    pub(crate) fn set_gap(&mut self, has_gap: bool) {
        self.0.get_or_insert_default().has_gap = has_gap;
    }

    /// Call it for a message that the client will not get. If that told of a gap, the next one does.
    #[cold]
    pub(crate) fn pass_gap_on(&mut self, lost: &Message) {
        if gap::is_told_by(lost) {
            self.set_gap(true);
        }
    }

    /// All messages, for a session that leaves this shard. The first one tells of a gap.
    pub(crate) fn copies(&self) -> impl Iterator<Item = QueuedMessage> {
        let mut has_gap = self.has_gap();
        let mut copy =
            move |message| if std::mem::take(&mut has_gap) { gap::added_to(message) } else { message.clone() };
        self.iter().map(move |queued| QueuedMessage { message: copy(&queued.message), ..*queued })
    }

    /// Takes all QoS 2 messages.
    pub(crate) fn take_qos2(&mut self) -> Vec<QueuedMessage> {
        self.extract(|queued| queued.options().qos == 2)
    }

    /// Takes the messages that match.
    pub(crate) fn extract(&mut self, matches: impl Fn(&QueuedMessage) -> bool) -> Vec<QueuedMessage> {
        let Some(contents) = &mut self.0 else { return Vec::new() };
        let ranked = contents.ranked.iter_mut().flat_map(|ranked| ranked.queues.iter_mut().map(|(_, queue)| queue));
        let queues = std::iter::once(&mut contents.plain).chain(ranked);
        let taken: Vec<QueuedMessage> = queues.flat_map(|queue| queue.extract(&matches)).collect();
        taken.iter().for_each(|queued| contents.account_removed(queued));
        taken
    }

    /// True if QoS 0 messages are queued that later QoS 0 messages must not overtake.
    pub(crate) fn has_qos0(&self) -> bool {
        let behind_wills = |contents: &MailboxContents| contents.wills.as_ref().map_or(0, |wills| wills.followers);
        self.0.as_ref().is_some_and(|contents| {
            contents.qos0 > behind_wills(contents) || contents.holds_qos0 || contents.has_two_paths
        })
    }

    /// A quick check: false if a new QoS 0 message certainly need not be queued behind other messages.
    #[inline]
    pub(crate) fn may_need_to_queue_qos0(&self) -> bool {
        self.0.as_ref().is_some_and(|contents| {
            contents.qos0 > 0 || contents.holds_qos0 || contents.has_two_paths || contents.wills.is_some()
        })
    }

    /// True if QoS 0 messages are queued in memory. Messages that are only in the Raft log are not considered.
    pub(crate) fn has_qos0_in_memory(&self) -> bool {
        self.0.as_ref().is_some_and(|contents| contents.qos0 > 0)
    }

    /// True if older messages of QoS 0 may still come from the Raft log.
    pub(crate) fn awaits_qos0_from_log(&self) -> bool {
        self.0.as_ref().is_some_and(|contents| contents.holds_qos0)
    }

    pub(crate) fn set_has_two_paths(&mut self, has_two_paths: bool) {
        self.0.get_or_insert_default().has_two_paths = has_two_paths;
        self.shrink();
    }

    pub(crate) fn set_raft_log_backlog(&mut self, messages: usize, holds_qos0: bool) {
        if self.0.is_some() || messages > 0 {
            let contents = self.0.get_or_insert_default();
            (contents.elsewhere, contents.holds_qos0) = (messages.try_into().unwrap_or(u32::MAX), holds_qos0);
        }
    }

    /// The number of messages that are queued in memory and in the Raft log.
    pub(crate) fn total_queued(&self) -> usize {
        self.len() + self.0.as_ref().map_or(0, |contents| contents.elsewhere as usize)
    }

    /// Drops the oldest message of the lowest priority if the mailbox has more than `max` bytes and more than one message.
    pub(crate) fn drop_oldest_if_above(&mut self, max: u64) -> Option<Message> {
        let is_above = (self.bytes() - self.queued_behind_wills().1) as u64 > max && self.len() > 1;
        let contents = self.0.as_mut().filter(|_| is_above)?;
        let ranked =
            contents.ranked.iter_mut().flat_map(|ranked| ranked.queues.iter_mut().rev().map(|(_, queue)| queue));
        let oldest = ranked.chain([&mut contents.plain]).find_map(Queue::pop_front)?;
        contents.account_removed(&oldest);
        (contents.dropped, contents.has_gap) = (contents.dropped + 1, true);
        Some(oldest.message)
    }

    /// True if the mailbox has no allocated state, and so has no messages and no pending retained messages.
    pub(crate) fn is_unused(&self) -> bool {
        self.0.is_none()
    }

    pub(crate) fn len(&self) -> usize {
        self.0.as_ref().map_or(0, |contents| contents.queues().map(Queue::len).sum())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.as_ref().is_none_or(|contents| contents.queues().all(Queue::is_empty))
    }

    /// All messages, the highest priority first.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &QueuedMessage> {
        self.0.iter().flat_map(|contents| contents.queues().flat_map(Queue::iter))
    }

    /// The queues with their priorities, in the order of [`Mailbox::iter`].
    pub(crate) fn queues(&self) -> impl Iterator<Item = (Option<u32>, &Queue<QueuedMessage>)> {
        self.0.iter().flat_map(|contents| {
            let ranked = contents.ranked.iter().flat_map(|ranked| &ranked.queues);
            std::iter::once((None, &contents.plain)).chain(ranked.map(|(priority, queue)| (Some(*priority), queue)))
        })
    }

    /// The pending deliveries of retained messages to new subscriptions, the oldest first.
    pub(crate) fn replays(&self) -> impl Iterator<Item = &RetainedReplay> {
        self.0.iter().flat_map(|contents| &contents.replays)
    }

    /// The pending deliveries of retained messages, mutably. They do not count as queued messages.
    pub(crate) fn replays_mut(&mut self) -> &mut VecDeque<RetainedReplay> {
        &mut self.0.get_or_insert_default().replays
    }

    /// Records that a new subscription must get the retained messages. If a client subscribes again and again without
    /// reading, only one replay is kept for each filter.
    pub(crate) fn add_replay(&mut self, replay: RetainedReplay, subscriptions: usize) {
        let replays = self.replays_mut();
        replays.push_back(replay);
        if replays.len() > 2 * subscriptions + 64 {
            let mut filters = BTreeSet::new();
            let mut last = VecDeque::new();
            while let Some(replay) = replays.pop_back() {
                if filters.insert(replay.filter.clone()) {
                    last.push_front(replay);
                }
            }
            *replays = last;
        }
    }

    /// Cancels the pending delivery of retained messages for a subscription that has ended.
    pub(crate) fn end_replays(&mut self, filter: &str) {
        if let Some(contents) = &mut self.0 {
            contents.replays.retain(|replay| *replay.filter != *filter);
        }
    }

    /// Frees the memory of an empty mailbox.
    pub(crate) fn shrink(&mut self) {
        if !self.is_empty() || self.replays().next().is_some() {
            return;
        }
        match &mut self.0 {
            Some(contents) if contents.elsewhere > 0 || contents.has_two_paths || contents.has_gap => {}
            Some(contents) if contents.dropped > 0 => {
                **contents = MailboxContents { dropped: contents.dropped, ..MailboxContents::default() }
            }
            contents => *contents = None,
        }
    }
}

impl MailboxContents {
    /// Number of messages by which a queue may exceed its limit.
    fn allowance(&self) -> usize {
        usize::from(self.allowance) + self.wills.as_ref().map_or(0, |wills| wills.followers)
    }

    /// Appends a message to the queue of its priority, and returns that queue.
    #[inline(always)]
    fn append(&mut self, queued: QueuedMessage, zone: &Zone) -> &mut Queue<QueuedMessage> {
        let queue = if zone.mqueue_priorities.is_empty() {
            // If the client's previous zone had priorities, the messages from its priority queues go first.
            self.flatten_priority_queues();
            &mut self.plain
        } else {
            let priority = topic_priority(queued.message.view().topic, zone);
            self.ranked.get_or_insert_default().queue(priority)
        };
        queue.push_back(queued);
        queue
    }

    #[inline(always)]
    fn flatten_priority_queues(&mut self) {
        let mut ranked = self.ranked.take();
        while let Some(older) = ranked.as_mut().and_then(|ranked| ranked.pop()) {
            self.plain.push_back(older);
        }
    }

    fn queues(&self) -> impl Iterator<Item = &Queue<QueuedMessage>> {
        let ranked = self.ranked.iter().flat_map(|ranked| ranked.queues.iter().map(|(_, queue)| queue));
        std::iter::once(&self.plain).chain(ranked)
    }

    fn account_added(&mut self, queued: &QueuedMessage) {
        self.qos0 += usize::from(queued.options().qos == 0);
        self.bytes += queued.message.as_bytes().len();
        if let Some(wills) = &mut self.wills {
            wills.account_added(queued);
        }
    }

    fn account_removed(&mut self, queued: &QueuedMessage) {
        self.qos0 -= usize::from(queued.options().qos == 0);
        self.bytes -= queued.message.as_bytes().len();
        if let Some(wills) = &mut self.wills {
            wills.account_removed(queued);
        }
    }
}

impl PriorityQueues {
    fn queue(&mut self, priority: u32) -> &mut Queue<QueuedMessage> {
        let at = match self.queues.binary_search_by(|(p, _)| priority.cmp(p)) {
            Ok(at) => at,
            Err(at) => {
                self.queues.insert(at, (priority, Queue::default()));
                at
            }
        };
        &mut self.queues[at].1
    }

    fn peek(&self) -> Option<&QueuedMessage> {
        self.next_queue().and_then(|(at, _)| self.queues[at].1.front())
    }

    fn pop(&mut self) -> Option<QueuedMessage> {
        let (at, left) = self.next_queue()?;
        self.turn = Some((self.queues[at].0, left - 1));
        self.queues[at].1.pop_front()
    }

    /// The index of the queue that sends next, and the number of messages that it may still send in this round.
    fn next_queue(&self) -> Option<(usize, u32)> {
        let filled = |at: &usize| !self.queues[*at].1.is_empty();
        let first = (0..self.queues.len()).find(filled)?;
        let current = self.turn.and_then(|(p, left)| {
            let at = self.queues.iter().position(|(q, _)| *q == p)?;
            (filled(&at)).then_some((at, left))
        });
        Some(match current {
            Some((at, left)) if left > 0 => (at, left),
            // The current queue has used its share. Take the next queue that is not empty, wrapping around after the last.
            Some((at, _)) => {
                let next = (at + 1..self.queues.len()).find(filled).unwrap_or(first);
                (next, self.queues[next].0.saturating_mul(TURN).max(1))
            }
            None => (first, self.queues[first].0.saturating_mul(TURN).max(1)),
        })
    }
}

fn topic_priority(topic: &str, zone: &Zone) -> u32 {
    let topic = mqtt::tenant::device_name(topic);
    let own = zone.mqueue_priorities.iter().find(|(t, _)| t == topic).map(|(_, p)| u32::from(*p));
    own.unwrap_or(match zone.mqueue_default_priority {
        DefaultPriority::Highest => u32::MAX,
        DefaultPriority::Lowest => 0,
    })
}

#[cfg(test)]
mod tests {
    use mqtt::{Epoch, MessageRef, Properties, QoS};

    use super::*;

    fn queued(topic: &str, payload: &str, qos: u8) -> QueuedMessage {
        let message = MessageRef {
            topic,
            payload: payload.as_bytes(),
            properties: Properties::NONE,
            qos: QoS::ExactlyOnce,
            retain: false,
            created: Epoch(0),
            expiry: None,
            publisher: b"",
        };
        QueuedMessage::new(message.to_message(), Options { qos, ..Options::default() }, 0)
    }

    fn all(mailbox: &mut Mailbox) -> Vec<String> {
        let next = |l: QueuedMessage| String::from_utf8_lossy(l.message.payload()).into_owned();
        std::iter::from_fn(|| mailbox.pop().map(next)).collect()
    }

    #[test]
    fn a_full_mailbox_drops_its_oldest_message() {
        let zone = Zone { max_mqueue_len: Some(2), ..Zone::default() };
        let mut mailbox = Mailbox::default();
        assert_eq!(mailbox.push(queued("t", "1", 0), &zone, false), PushOutcome::Kept);
        assert_eq!(mailbox.push(queued("t", "2", 1), &zone, false), PushOutcome::Kept);
        assert!(mailbox.has_qos0());
        assert_eq!(
            mailbox.push(queued("t", "3", 1), &zone, false),
            PushOutcome::Displaced(queued("t", "1", 0).message)
        );
        assert!(!mailbox.has_qos0());
        assert_eq!(mailbox.peek().map(|l| l.message.payload().to_vec()), Some(b"2".to_vec()));
        assert_eq!((mailbox.len(), all(&mut mailbox)), (2, vec!["2".into(), "3".into()]));
        assert!(mailbox.is_empty() && mailbox.dropped_count() == 1);
    }

    #[test]
    fn qos_0_messages_wait_only_where_the_zone_says_so_and_a_limit_of_zero_is_none() {
        let zone = Zone { max_mqueue_len: None, mqueue_store_qos0: false, ..Zone::default() };
        let mut mailbox = Mailbox::default();
        assert_eq!(mailbox.push(queued("t", "0", 0), &zone, false), PushOutcome::Refused(queued("t", "0", 0).message));
        for n in 0..5000 {
            assert_eq!(mailbox.push(queued("t", &n.to_string(), 1), &zone, false), PushOutcome::Kept);
        }
        assert_eq!(mailbox.len(), 5000);
    }

    #[test]
    fn the_highest_priority_sends_first_and_others_after_its_turn() {
        let priorities = vec![("high".to_owned(), 2), ("low".to_owned(), 1)];
        let zone = Zone {
            max_mqueue_len: Some(30),
            mqueue_priorities: priorities,
            mqueue_default_priority: DefaultPriority::Lowest,
            ..Zone::default()
        };
        let mut mailbox = Mailbox::default();
        for _ in 0..12 {
            mailbox.push(queued("other", "o", 1), &zone, false);
            mailbox.push(queued("low", "l", 1), &zone, false);
        }
        for _ in 0..31 {
            mailbox.push(queued("high", "h", 1), &zone, false);
        }
        assert_eq!((mailbox.dropped_count(), mailbox.iter().count()), (1, 54), "each priority has the whole limit");
        let order = all(&mut mailbox).concat();
        let expected = format!("{}{}o{}{}o", "h".repeat(20), "l".repeat(10), "h".repeat(10), "l".repeat(2));
        assert!(order.starts_with(&expected), "{order}");
    }

    #[test]
    fn messages_queued_by_priority_go_first_after_a_change_to_a_zone_without_priorities() {
        let zone = Zone {
            mqueue_priorities: vec![("high".to_owned(), 2)],
            mqueue_default_priority: DefaultPriority::Lowest,
            ..Zone::default()
        };
        let mut mailbox = Mailbox::default();
        mailbox.push(queued("other", "2", 1), &zone, false);
        mailbox.push(queued("high", "1", 1), &zone, false);
        mailbox.push(queued("high", "3", 1), &Zone::default(), false);
        assert_eq!((mailbox.len(), all(&mut mailbox)), (3, vec!["1".into(), "2".into(), "3".into()]));
    }

    #[test]
    fn each_priority_has_the_whole_limit() {
        let priorities = vec![("high".to_owned(), 2)];
        let zone = Zone { max_mqueue_len: Some(1), mqueue_priorities: priorities, ..Zone::default() };
        let mut mailbox = Mailbox::default();
        assert!(mailbox.has_capacity("high", &zone));
        mailbox.push(queued("high", "h", 1), &zone, false);
        assert_eq!((mailbox.has_capacity("high", &zone), mailbox.has_capacity("other", &zone)), (false, true));
        assert!(mailbox.has_capacity("high", &Zone { max_mqueue_len: None, ..zone }));
    }

    #[test]
    fn looking_at_the_next_message_changes_neither_turns_nor_limits() {
        let priorities = vec![("high".to_owned(), 2), ("low".to_owned(), 1)];
        let zone = Zone { max_mqueue_len: Some(1), mqueue_priorities: priorities, ..Zone::default() };
        let mut mailbox = Mailbox::default();
        for n in 0..20 {
            mailbox.push(queued("low", &n.to_string(), 1), &zone, false);
            assert_eq!((mailbox.peek().is_some(), mailbox.len()), (true, 1));
        }
        mailbox.push(queued("high", "h", 1), &zone, false);
        assert_eq!(mailbox.peek().map(|l| l.message.payload().to_vec()), Some(b"h".to_vec()));
        assert_eq!(all(&mut mailbox), ["h", "19"]);
    }

    #[test]
    fn a_client_that_subscribes_again_and_again_keeps_one_replay_for_each_filter() {
        let mut mailbox = Mailbox::default();
        for n in 0..1000 {
            let options = Options { identifier: n, ..Options::default() };
            let filter = if n % 2 == 0 { "a" } else { "b" };
            mailbox.add_replay(RetainedReplay { filter: filter.into(), options, after: None }, 2);
        }
        let owed: Vec<u32> = mailbox.replays().map(|replay| replay.options.identifier).collect();
        assert!(owed.len() <= 68 && owed.ends_with(&[998, 999]), "{owed:?}");
    }

    #[test]
    fn topics_without_a_priority_go_first_where_the_default_is_the_highest() {
        let priorities = vec![("high".to_owned(), 255)];
        let zone = Zone { mqueue_priorities: priorities, ..Zone::default() };
        let mut mailbox = Mailbox::default();
        mailbox.push(queued("high", "h", 1), &zone, false);
        mailbox.push(queued("other", "o", 1), &zone, false);
        assert_eq!(all(&mut mailbox), ["o", "h"]);
    }
}
