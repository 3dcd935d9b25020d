//! One replicated session.

use std::borrow::Cow;

use consensus::{NodeKey, Position, codec};
use mqtt::Epoch;
use serde::{Deserialize, Serialize};

use super::item::Item;
use super::lazy::Lazy;
use super::notice::Backlog;
use super::packed::SessionQueue;
use super::queue::{Limits, Queue};
use super::request::{Address, Facts, QueueRules, Rules, Subscription, Terms, Will};
use super::unreleased::Unreleased;
use crate::client::NEVER;
use crate::will::End;

/// Milliseconds before the will and the end of a session whose node was lost, at least. The subscribers of that node need them to
/// connect again.
const SETTLE_MS: u64 = 2_000;

/// `sessions/merge.rs` has the rule of each field for a merge of two histories.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Session {
    pub id: Box<str>,
    pub rules: Rules,
    pub facts: Box<[u8]>,
    /// Milliseconds since 1970.
    pub created_at: u64,
    /// The node of its latest connection, and the entry that has attached that.
    pub node: NodeKey,
    pub attached_in: u64,
    pub presence: Presence,
    /// Sorted by filter.
    pub subscriptions: Box<[Subscription]>,
    pub will: Option<Box<Will>>,
    pub awaiting_rel: Lazy<Unreleased>,
    /// Messages that the queue had no capacity for.
    pub dropped: u32,
    /// An image has it in records of its own. [`Session::queue`] reads it.
    #[serde(skip)]
    pub queue: SessionQueue,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) enum Presence {
    Attached {
        address: Address,
        attachment: u64,
    },
    /// Since the entry with this index and these times.
    Detached {
        how: Parting,
        index: u64,
        time: u64,
        unix: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Parting {
    Disconnected,
    NodeLost,
    /// The session is still in the memory of a node.
    Prepared,
}

impl Presence {
    pub fn detached(how: Parting, Position { index, time, unix, .. }: Position) -> Presence {
        Presence::Detached { how, index, time, unix }
    }

    pub fn ends_at(self, rules: Rules) -> Option<u64> {
        self.after(rules.expiry).filter(|_| rules.expiry != NEVER)
    }

    fn after(self, seconds: u32) -> Option<u64> {
        let Presence::Detached { how, time, .. } = self else { return None };
        let least = if how == Parting::Disconnected { 0 } else { SETTLE_MS };
        Some(time.saturating_add((u64::from(seconds) * 1_000).max(least)))
    }
}

impl Session {
    pub fn new(node: NodeKey, terms: Terms<'_>, how: Parting, position: Position) -> Session {
        Session {
            id: terms.id.into(),
            rules: terms.rules,
            facts: terms.facts.0.into(),
            created_at: position.unix,
            node,
            attached_in: 0,
            presence: Presence::detached(how, position),
            subscriptions: Box::default(),
            will: None,
            awaiting_rel: Lazy::default(),
            dropped: 0,
            queue: SessionQueue::default(),
        }
    }

    /// True if it has the records or the dead letters of a sink, and no client.
    pub fn is_buffer(&self) -> bool {
        self.id.starts_with('\0')
    }

    pub fn is_attached(&self) -> bool {
        matches!(self.presence, Presence::Attached { .. })
    }

    /// True if it has a client, and that is neither connected nor still in the memory of a node.
    pub fn is_absent(&self) -> bool {
        !self.is_attached() && !self.is_prepared() && !self.is_buffer()
    }

    /// True if a connection may have changed it behind this entry.
    pub fn has_been_attached_since(&self, entry: u64) -> bool {
        let has_left = matches!(self.presence, Presence::Detached { how: Parting::Disconnected, index, .. } if index > entry);
        self.is_attached() || self.attached_in > entry || has_left
    }

    #[inline]
    pub fn queue(&self) -> Cow<'_, Queue> {
        self.queue.read(|| self.limits())
    }

    #[inline]
    pub fn queue_mut(&mut self) -> &mut Queue {
        self.queue.open(|| limits(self.rules, &self.facts))
    }

    /// Frees the memory that the queue of a session without a connection does not need.
    pub fn shrink_queue(&mut self) {
        self.queue_mut().shrink();
        if !self.is_buffer() {
            self.queue.pack();
        }
    }

    pub fn limits(&self) -> Limits {
        limits(self.rules, &self.facts)
    }

    pub fn queue_rules(&self) -> QueueRules {
        let Limits { count, bytes, refuses, qos0, .. } = self.limits();
        QueueRules { count: count as u32, bytes, refuses, qos0, keeps_qos0: self.rules.keeps_qos0 }
    }

    pub fn backlog(&self) -> Backlog {
        let queue = self.queue();
        Backlog { len: queue.backlog.len, end: queue.next, has_qos0: queue.backlog.qos0 > 0 }
    }

    /// Its bytes in an image, roughly and without its subscriptions and its queue.
    pub fn bytes(&self) -> u64 {
        (48 + self.id.len()
            + self.facts.len()
            + self.will.as_ref().map_or(0, |will| will.message.0.as_bytes().len())) as u64
    }

    /// True if its last connection has discarded any earlier session.
    pub fn has_clean_start(&self) -> bool {
        codec::take::<Facts<'_>>(&mut &*self.facts).is_some_and(|facts| facts.clean_start)
    }

    pub fn is_prepared(&self) -> bool {
        matches!(self.presence, Presence::Detached { how: Parting::Prepared, .. })
    }

    /// Its connection, if that is on this node.
    pub fn address_at(&self, own: Option<NodeKey>) -> Option<Address> {
        match self.presence {
            Presence::Attached { address, .. } if Some(self.node) == own => Some(address),
            _ => None,
        }
    }

    /// No QoS 2 message from this position on has been sent. A connection gets more than it may have in flight, but it sends in
    /// order, and the Raft log has the PUBREC of a message before the window has capacity for another one.
    pub fn sent_qos2(&self, unix: u64) -> u64 {
        let window = self.limits().in_flight;
        let beyond = self.handed_qos2(unix).nth(window.into()).filter(|_| window > 0);
        beyond.map_or(self.queue().handed, |item| item.position)
    }

    /// The facts of a new connection, if its window has to be wider to cover the QoS 2 messages that earlier ones may have sent.
    /// Release 0.3 loses the last fields with that, so all nodes do.
    pub fn widened(&self, mut new: &[u8], unix: u64) -> Option<Box<[u8]>> {
        self.handed_qos2(unix).next()?;
        let (facts, end) = (codec::take::<Facts<'_>>(&mut new)?, self.sent_qos2(unix));
        let sent = self.handed_qos2(unix).take_while(|item| item.position < end).count();
        let window = u16::try_from(sent).unwrap_or(u16::MAX);
        (1..window).contains(&facts.window).then(|| {
            let mut bytes = Vec::new();
            codec::put(&mut bytes, &Facts { window, qos0_max: 0, restriction: Default::default(), ..facts });
            bytes.into()
        })
    }

    /// QoS 2 messages that a connection has got, without a PUBREC. An expired one may have been dropped without a slot in the window.
    fn handed_qos2(&self, unix: u64) -> impl Iterator<Item = &Item> {
        let window = if let SessionQueue::Open(queue) = &self.queue { Some(&queue.window) } else { None };
        window
            .into_iter()
            .flatten()
            .filter(move |item| item.qos() == 2 && item.stored.is_some() && item.expires_at() > unix)
    }

    pub fn will_at(&self) -> Option<u64> {
        self.presence.after(self.will.as_ref()?.delay.min(self.rules.expiry))
    }

    /// True if its will is published so long after the loss of its node.
    pub fn has_will_due_after_loss(&self, ms: u64) -> bool {
        let delay = self.will.as_ref().map(|will| u64::from(will.delay.min(self.rules.expiry)) * 1_000);
        delay.is_some_and(|delay| delay.max(SETTLE_MS) <= ms)
    }

    /// Gives its will the end of its connection, which is lost.
    pub fn end_will(&mut self, end: End) {
        self.will.iter_mut().for_each(|will| end.set_in(&mut will.message.0));
    }

    /// A will is still open if release 0.3 has ended its connection, or a merge.
    pub fn take_will(&mut self) -> Option<Box<Will>> {
        if let Presence::Detached { how: Parting::Disconnected, unix, .. } = self.presence {
            self.end_will(End::before(unix));
        }
        self.will.take()
    }

    pub fn ends_at(&self) -> Option<u64> {
        self.presence.ends_at(self.rules)
    }

    pub fn due_at(&self) -> Option<u64> {
        self.will_at().or(self.ends_at())
    }

    /// The client may have released its packet identifiers in another history, and use them for new messages.
    pub fn doubt_packet_ids(&mut self) {
        if !self.awaiting_rel.ids.is_empty() {
            self.awaiting_rel.ids.clear();
        }
    }

    /// Sets the subscription to a filter, or ends it. Returns the former one.
    pub fn set_subscription(&mut self, filter: &str, new: Option<Subscription>) -> Option<Subscription> {
        let mut all = std::mem::take(&mut self.subscriptions).into_vec();
        let found = all.binary_search_by(|subscription| (*subscription.filter).cmp(filter));
        let old = found.ok().map(|at| all.remove(at));
        if let (Some(new), Ok(at) | Err(at)) = (new, found) {
            all.reserve_exact(1);
            all.insert(at, new);
        }
        self.subscriptions = all.into();
        old
    }
}

/// The time of the CONNECT that has these [`Facts`], by the clock of its node.
pub(super) fn connected_at(mut facts: &[u8]) -> Option<Epoch> {
    codec::take::<Facts<'_>>(&mut facts).map(|facts| Epoch(facts.connected_at))
}

fn limits(rules: Rules, mut facts: &[u8]) -> Limits {
    let facts = codec::take::<Facts<'_>>(&mut facts);
    let (in_flight, bytes, refuses_at, qos0) =
        facts.map(|f| (f.window, f.queue_bytes_max, f.refuses_at, f.qos0_max)).unwrap_or_default();
    Limits {
        count: refuses_at.unwrap_or(rules.queue_max).into(),
        bytes,
        refuses: refuses_at.is_some(),
        in_flight,
        qos0,
    }
}
