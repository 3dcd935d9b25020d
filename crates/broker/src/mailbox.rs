//! The mailbox of a session holds the messages for which its window or its connection has no capacity. It is bounded; a full
//! mailbox drops its oldest message, as in EMQ X 4.4. With priorities each priority has a queue with the whole limit. The
//! highest priority sends first; after ten times its priority messages the next queue has its turn.

mod queue;
mod wills;

use std::collections::{BTreeSet, VecDeque};

use config::{DefaultPriority, Zone};
use mqtt::Message;
use queue::Queue;
pub(crate) use wills::ANY_CLIENT;
use wills::Wills;

use crate::frame::Publication;
use crate::subscription::Options;

/// Messages that a queue sends before the next one has its turn, per unit of its priority.
const TURN: u32 = 10;

/// A message that waits for a session, with the options of its subscription.
#[derive(Clone, Debug)]
pub(crate) struct QueuedMessage {
    /// Identifies the message where two sessions of one client have it, see [`crate::publication_marks`]; 0: unknown, or of a
    /// shared group outside a handoff.
    pub(crate) publication: Publication,
    pub(crate) message: Message,
    /// The subscription's options, where `qos` is already the QoS of this delivery and
    /// `retain_as_published` its retain flag. See [`Options::pack`].
    pub(crate) options: u32,
    /// The tag of the shared group whose member got it; 0: a plain subscription.
    pub(crate) group: u32,
}

/// Retained messages that a new subscription is still owed.
#[derive(Clone, Debug)]
pub(crate) struct Replay {
    pub(crate) filter: Box<str>,
    pub(crate) options: Options,
    /// The last topic that was searched.
    pub(crate) after: Option<Box<str>>,
}

impl QueuedMessage {
    pub(crate) fn new(message: Message, options: Options, group: u32) -> QueuedMessage {
        QueuedMessage { publication: Publication::default(), message, options: options.pack(), group }
    }

    /// Forgets the publication of a shared group's message. It would hide the same publication for a plain subscription.
    pub(crate) fn for_mailbox(mut self) -> QueuedMessage {
        if self.group != 0 {
            self.publication = Publication::default();
        }
        self
    }

    pub(crate) fn options(&self) -> Options {
        Options::unpack(self.options)
    }
}

/// The bounded queue of a session. A mailbox that never had to keep anything takes eight bytes.
#[derive(Debug, Default)]
pub(crate) struct Mailbox(Option<Box<Contents>>);

#[derive(Debug, Default)]
struct Contents {
    /// All messages where the zone has no priorities; else retained messages for new subscriptions, which go first.
    plain: Queue<QueuedMessage>,
    ranked: Option<Box<Ranked>>,
    /// QoS 0 messages in all queues.
    qos0: usize,
    /// Bytes of the messages in all queues.
    bytes: usize,
    dropped: u64,
    /// Messages by which a queue may exceed its limit, until the mailbox has been empty.
    allowance: u16,
    /// Messages of a replicated session that are only in the Raft log, and whether new ones of QoS 0 have to wait for them.
    elsewhere: u32,
    holds_qos0: bool,
    /// Retained messages that new subscriptions are still owed.
    replays: VecDeque<Replay>,
    wills: Option<Box<Wills>>,
}

/// The queues of a zone with priorities.
#[derive(Debug, Default)]
struct Ranked {
    /// By priority, the highest first.
    queues: Vec<(u32, Queue<QueuedMessage>)>,
    /// The queue whose turn it is, and how many it may still send.
    turn: Option<(u32, u32)>,
}

/// The result of [`Mailbox::push`].
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Pushed {
    Kept,
    /// This message was dropped: the oldest one, or the new one if too many wait for wills.
    Displaced(Message),
    /// The zone keeps no QoS 0 messages for clients that are not connected.
    Refused(Message),
}

impl Mailbox {
    /// Keeps a message. `is_connected`: QoS 0 messages wait too, as the client is only slow.
    pub(crate) fn push(&mut self, queued: QueuedMessage, zone: &Zone, is_connected: bool) -> Pushed {
        if self.refuses_follower(&queued) {
            self.count_dropped();
            return Pushed::Displaced(queued.message);
        }
        let contents = self.0.get_or_insert_default();
        if queued.options().qos == 0 && !zone.mqueue_store_qos0 && !is_connected {
            contents.dropped += 1;
            return Pushed::Refused(queued.message);
        }
        if contents.bytes == 0 {
            contents.allowance = 0;
        }
        contents.count_in(&queued);
        let allowance = contents.allowance();
        let queue = contents.append(queued, zone);
        if zone.max_mqueue_len.is_none_or(|max| queue.len() <= max.saturating_add(allowance)) {
            return Pushed::Kept;
        }
        let Some(oldest) = queue.pop_front() else { return Pushed::Kept };
        contents.count_out(&oldest);
        contents.dropped += 1;
        Pushed::Displaced(oldest.message)
    }

    /// Keeps a message that the session had on another node or before a restart. The limits may have been higher then.
    pub(crate) fn push_restored(&mut self, queued: QueuedMessage, zone: &Zone) {
        let contents = self.0.get_or_insert_default();
        contents.count_in(&queued);
        contents.append(queued, zone);
    }

    /// Lets the queued messages go before all later ones. With other priorities, newer messages of a topic could overtake them.
    pub(crate) fn fix_order(&mut self) {
        if let Some(contents) = &mut self.0 {
            contents.end_ranking();
        }
    }

    /// Raises the limit for a message that another member of a shared group has left. Whole queues come at once then, so the
    /// usual limit would drop messages however fast the client is.
    pub(crate) fn allow_inherited(&mut self) {
        if let Some(contents) = &mut self.0 {
            contents.allowance = contents.allowance.saturating_add(1);
        }
    }

    /// Adds a message that displaces none and is not refused. The caller has to check the capacity.
    pub(crate) fn push_unchecked(&mut self, queued: QueuedMessage) {
        let contents = self.0.get_or_insert_default();
        contents.count_in(&queued);
        contents.plain.push_back(queued);
    }

    /// True if a message of that topic would displace none.
    pub(crate) fn has_capacity(&self, topic: &str, zone: &Zone) -> bool {
        let (Some(contents), Some(max)) = (&self.0, zone.max_mqueue_len) else { return true };
        let max = max.saturating_add(contents.allowance());
        if zone.mqueue_priorities.is_empty() {
            return contents.plain.len() < max;
        }
        let priority = priority(topic, zone);
        let own = contents.ranked.iter().flat_map(|ranked| &ranked.queues).find(|(p, _)| *p == priority);
        own.is_none_or(|(_, queue)| queue.len() < max)
    }

    /// The message that one of that topic would displace.
    pub(crate) fn displaced_by(&self, topic: &str, zone: &Zone) -> Option<&QueuedMessage> {
        let contents = self.0.as_ref().filter(|_| !self.has_capacity(topic, zone))?;
        if zone.mqueue_priorities.is_empty() {
            return contents.plain.front();
        }
        let priority = priority(topic, zone);
        let queues = contents.ranked.as_ref()?.queues.iter();
        queues.filter(|(own, _)| *own == priority).find_map(|(_, queue)| queue.front())
    }

    /// The next message, without taking it.
    pub(crate) fn next(&self) -> Option<&QueuedMessage> {
        let contents = self.0.as_ref()?;
        let ranked = || contents.ranked.as_ref().and_then(|ranked| ranked.next());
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
        contents.count_out(&queued);
        Some(queued)
    }

    /// Bytes of all messages.
    pub(crate) fn bytes(&self) -> usize {
        self.0.as_ref().map_or(0, |contents| contents.bytes)
    }

    /// Messages that were dropped as there was no capacity, or that were not kept.
    pub(crate) fn dropped(&self) -> u64 {
        self.0.as_ref().map_or(0, |contents| contents.dropped)
    }

    /// Counts a message that was dropped before it came here.
    pub(crate) fn count_dropped(&mut self) {
        self.0.get_or_insert_default().dropped += 1;
    }

    /// Takes all QoS 2 messages.
    pub(crate) fn take_qos2(&mut self) -> Vec<QueuedMessage> {
        self.extract(|queued| queued.options().qos == 2)
    }

    /// Takes the messages that match.
    pub(crate) fn extract(&mut self, matches: impl Fn(&QueuedMessage) -> bool) -> Vec<QueuedMessage> {
        let Some(contents) = &mut self.0 else { return Vec::new() };
        let ranked =
            contents.ranked.iter_mut().flat_map(|ranked| ranked.queues.iter_mut().map(|(_, queue)| queue));
        let queues = std::iter::once(&mut contents.plain).chain(ranked);
        let taken: Vec<QueuedMessage> = queues.flat_map(|queue| queue.extract(&matches)).collect();
        taken.iter().for_each(|queued| contents.count_out(queued));
        taken
    }

    /// True if QoS 0 messages wait, which later ones must not overtake.
    pub(crate) fn has_qos0(&self) -> bool {
        let behind_wills = |contents: &Contents| contents.wills.as_ref().map_or(0, |wills| wills.followers);
        self.0.as_ref().is_some_and(|contents| contents.qos0 > behind_wills(contents) || contents.holds_qos0)
    }

    /// False if no new message of QoS 0 has to wait.
    #[inline]
    pub(crate) fn may_hold_qos0(&self) -> bool {
        self.0
            .as_ref()
            .is_some_and(|contents| contents.qos0 > 0 || contents.holds_qos0 || contents.wills.is_some())
    }

    /// The same without those in the Raft log.
    pub(crate) fn has_own_qos0(&self) -> bool {
        self.0.as_ref().is_some_and(|contents| contents.qos0 > 0)
    }

    /// True if older messages of QoS 0 may still come from the Raft log.
    pub(crate) fn holds_qos0(&self) -> bool {
        self.0.as_ref().is_some_and(|contents| contents.holds_qos0)
    }

    pub(crate) fn set_elsewhere(&mut self, messages: usize, holds_qos0: bool) {
        if self.0.is_some() || messages > 0 {
            let contents = self.0.get_or_insert_default();
            (contents.elsewhere, contents.holds_qos0) = (messages.try_into().unwrap_or(u32::MAX), holds_qos0);
        }
    }

    /// The messages that wait here and in the Raft log.
    pub(crate) fn waiting(&self) -> usize {
        self.len() + self.0.as_ref().map_or(0, |contents| contents.elsewhere as usize)
    }

    /// Drops the oldest message of the lowest priority if there are more bytes than `max`, unless it is the only one.
    pub(crate) fn drop_above(&mut self, max: u64) -> Option<Message> {
        let is_above = (self.bytes() - self.followers().1) as u64 > max && self.len() > 1;
        let contents = self.0.as_mut().filter(|_| is_above)?;
        let ranked = contents
            .ranked
            .iter_mut()
            .flat_map(|ranked| ranked.queues.iter_mut().rev().map(|(_, queue)| queue));
        let oldest = ranked.chain([&mut contents.plain]).find_map(Queue::pop_front)?;
        contents.count_out(&oldest);
        contents.dropped += 1;
        Some(oldest.message)
    }

    /// True if neither messages nor replays wait.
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

    /// Retained messages that new subscriptions are still owed, the oldest first.
    pub(crate) fn replays(&self) -> impl Iterator<Item = &Replay> {
        self.0.iter().flat_map(|contents| &contents.replays)
    }

    /// The same, to be changed. Replays do not count as messages.
    pub(crate) fn replays_mut(&mut self) -> &mut VecDeque<Replay> {
        &mut self.0.get_or_insert_default().replays
    }

    /// Notes that a new subscription is owed the retained messages. A client that subscribes again and again without reading
    /// keeps one replay for each filter.
    pub(crate) fn add_replay(&mut self, replay: Replay, subscriptions: usize) {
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

    /// Drops the replays of a subscription that has ended.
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
            Some(contents) if contents.elsewhere > 0 => {}
            Some(contents) if contents.dropped > 0 => {
                **contents = Contents { dropped: contents.dropped, ..Contents::default() }
            }
            contents => *contents = None,
        }
    }
}

impl Contents {
    /// Messages by which a queue may exceed its limit.
    fn allowance(&self) -> usize {
        usize::from(self.allowance) + self.wills.as_ref().map_or(0, |wills| wills.followers)
    }

    /// Appends a message to the queue of its priority, and returns that queue.
    #[inline(always)]
    fn append(&mut self, queued: QueuedMessage, zone: &Zone) -> &mut Queue<QueuedMessage> {
        let queue = if zone.mqueue_priorities.is_empty() {
            // The client's last zone had priorities: messages that have waited since go first.
            self.end_ranking();
            &mut self.plain
        } else {
            let priority = priority(queued.message.view().topic, zone);
            self.ranked.get_or_insert_default().queue(priority)
        };
        queue.push_back(queued);
        queue
    }

    #[inline(always)]
    fn end_ranking(&mut self) {
        let mut ranked = self.ranked.take();
        while let Some(older) = ranked.as_mut().and_then(|ranked| ranked.pop()) {
            self.plain.push_back(older);
        }
    }

    fn queues(&self) -> impl Iterator<Item = &Queue<QueuedMessage>> {
        let ranked = self.ranked.iter().flat_map(|ranked| ranked.queues.iter().map(|(_, queue)| queue));
        std::iter::once(&self.plain).chain(ranked)
    }

    fn count_in(&mut self, queued: &QueuedMessage) {
        self.qos0 += usize::from(queued.options().qos == 0);
        self.bytes += queued.message.as_bytes().len();
        if let Some(wills) = &mut self.wills {
            wills.count_in(queued);
        }
    }

    fn count_out(&mut self, queued: &QueuedMessage) {
        self.qos0 -= usize::from(queued.options().qos == 0);
        self.bytes -= queued.message.as_bytes().len();
        if let Some(wills) = &mut self.wills {
            wills.count_out(queued);
        }
    }
}

impl Ranked {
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

    fn next(&self) -> Option<&QueuedMessage> {
        self.next_at().and_then(|(at, _)| self.queues[at].1.front())
    }

    fn pop(&mut self) -> Option<QueuedMessage> {
        let (at, left) = self.next_at()?;
        self.turn = Some((self.queues[at].0, left - 1));
        self.queues[at].1.pop_front()
    }

    /// The queue that sends next, and how many messages it may send in this turn.
    fn next_at(&self) -> Option<(usize, u32)> {
        let filled = |at: &usize| !self.queues[*at].1.is_empty();
        let first = (0..self.queues.len()).find(filled)?;
        let current = self.turn.and_then(|(p, left)| {
            let at = self.queues.iter().position(|(q, _)| *q == p)?;
            (filled(&at)).then_some((at, left))
        });
        Some(match current {
            Some((at, left)) if left > 0 => (at, left),
            // Its turn is over: the next queue that is not empty, after the last one the first again.
            Some((at, _)) => {
                let next = (at + 1..self.queues.len()).find(filled).unwrap_or(first);
                (next, self.queues[next].0.saturating_mul(TURN).max(1))
            }
            None => (first, self.queues[first].0.saturating_mul(TURN).max(1)),
        })
    }
}

fn priority(topic: &str, zone: &Zone) -> u32 {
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
        assert_eq!(mailbox.push(queued("t", "1", 0), &zone, false), Pushed::Kept);
        assert_eq!(mailbox.push(queued("t", "2", 1), &zone, false), Pushed::Kept);
        assert!(mailbox.has_qos0());
        assert_eq!(
            mailbox.push(queued("t", "3", 1), &zone, false),
            Pushed::Displaced(queued("t", "1", 0).message)
        );
        assert!(!mailbox.has_qos0());
        assert_eq!(mailbox.next().map(|l| l.message.payload().to_vec()), Some(b"2".to_vec()));
        assert_eq!((mailbox.len(), all(&mut mailbox)), (2, vec!["2".into(), "3".into()]));
        assert!(mailbox.is_empty() && mailbox.dropped() == 1);
    }

    #[test]
    fn qos_0_messages_wait_only_where_the_zone_says_so_and_a_limit_of_zero_is_none() {
        let zone = Zone { max_mqueue_len: None, mqueue_store_qos0: false, ..Zone::default() };
        let mut mailbox = Mailbox::default();
        assert_eq!(
            mailbox.push(queued("t", "0", 0), &zone, false),
            Pushed::Refused(queued("t", "0", 0).message)
        );
        for n in 0..5000 {
            assert_eq!(mailbox.push(queued("t", &n.to_string(), 1), &zone, false), Pushed::Kept);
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
        assert_eq!((mailbox.dropped(), mailbox.iter().count()), (1, 54), "each priority has the whole limit");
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
        assert_eq!(
            (mailbox.has_capacity("high", &zone), mailbox.has_capacity("other", &zone)),
            (false, true)
        );
        assert!(mailbox.has_capacity("high", &Zone { max_mqueue_len: None, ..zone }));
    }

    #[test]
    fn looking_at_the_next_message_changes_neither_turns_nor_limits() {
        let priorities = vec![("high".to_owned(), 2), ("low".to_owned(), 1)];
        let zone = Zone { max_mqueue_len: Some(1), mqueue_priorities: priorities, ..Zone::default() };
        let mut mailbox = Mailbox::default();
        for n in 0..20 {
            mailbox.push(queued("low", &n.to_string(), 1), &zone, false);
            assert_eq!((mailbox.next().is_some(), mailbox.len()), (true, 1));
        }
        mailbox.push(queued("high", "h", 1), &zone, false);
        assert_eq!(mailbox.next().map(|l| l.message.payload().to_vec()), Some(b"h".to_vec()));
        assert_eq!(all(&mut mailbox), ["h", "19"]);
    }

    #[test]
    fn a_client_that_subscribes_again_and_again_keeps_one_replay_for_each_filter() {
        let mut mailbox = Mailbox::default();
        for n in 0..1000 {
            let options = Options { identifier: n, ..Options::default() };
            let filter = if n % 2 == 0 { "a" } else { "b" };
            mailbox.add_replay(Replay { filter: filter.into(), options, after: None }, 2);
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
