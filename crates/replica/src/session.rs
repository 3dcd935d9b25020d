//! One replicated session: its subscriptions, will, limits and queue, and the connection that has it.

use std::borrow::Cow;

use consensus::{EntryInfo, NodeKey, codec};
use model::assignment::markers_in;
use model::ending::NEVER;
use model::timing::replica::NODE_LOSS_SETTLE_MS;
use model::will_time::ConnectionEnd;
use mqtt::Epoch;
use serde::{Deserialize, Serialize};

use crate::declared::Declared;
use crate::kind::Kind;
use crate::lazy_list::LazyList;
use crate::notice::BacklogSummary;
use crate::queues::item::QueueItem;
use crate::queues::limits::QueueLimits;
use crate::queues::packed::SessionQueue;
use crate::queues::queue::Queue;
use crate::request::{
    AUTO, ConnAddress, ConnectionFacts, QueueRules, SessionParameters, SessionRules, Subscription, Will,
};
use crate::unreleased::AwaitingRel;

/// One replicated session. `sessions/merge.rs` says how each field is treated when two Raft histories merge.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Session {
    pub id: Box<str>,
    pub rules: SessionRules,
    pub facts: Box<[u8]>,
    /// The creation time in milliseconds since 1970.
    pub created_at: u64,
    /// The node of the latest connection. `attached_in` is the index of the Raft log entry that attached that connection.
    pub node: NodeKey,
    pub attached_in: u64,
    pub presence: SessionPresence,
    /// The subscriptions, sorted by filter.
    pub subscriptions: Box<[Subscription]>,
    pub will: Option<Box<Will>>,
    pub awaiting_rel: LazyList<AwaitingRel>,
    /// Number of messages that were dropped because the queue was full.
    pub dropped: u32,
    /// The message queue. Snapshots store it in separate records. Read it through [`Session::queue`].
    #[serde(skip)]
    pub queue: SessionQueue,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(crate) enum SessionPresence {
    Attached {
        address: ConnAddress,
        attachment: u64,
    },
    /// The session has had no connection since the Raft log entry with this index and these times.
    Detached {
        how: DetachReason,
        index: u64,
        time: u64,
        unix: u64,
    },
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize)]
pub(crate) enum DetachReason {
    Disconnected,
    NodeLost,
    /// The session is still in the memory of a node.
    Prepared,
    /// The node is lost, but may still serve the connection. The session does not expire, see `sessions/silence.rs`.
    #[serde(skip)]
    NodeSilent,
}

impl Serialize for DetachReason {
    /// Writes `NodeSilent` as `NodeLost`, as the format of the image has no such value. Another record of the image tells them apart.
    fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let stored = if *self == DetachReason::NodeSilent { DetachReason::NodeLost } else { *self };
        serializer.serialize_unit_variant("DetachReason", stored as u32, "")
    }
}

impl SessionPresence {
    pub fn detached(how: DetachReason, EntryInfo { index, time, unix, .. }: EntryInfo) -> SessionPresence {
        SessionPresence::Detached { how, index, time, unix }
    }

    pub fn expires_at(self, rules: SessionRules) -> Option<u64> {
        self.time_after_detach(rules.expiry).filter(|_| rules.expiry != NEVER)
    }

    fn time_after_detach(self, seconds: u32) -> Option<u64> {
        let SessionPresence::Detached { how, time, .. } = self else { return None };
        let least = if how == DetachReason::Disconnected { 0 } else { NODE_LOSS_SETTLE_MS };
        time.checked_add((u64::from(seconds) * 1_000).max(least))
    }
}

impl Session {
    pub fn new(node: NodeKey, terms: SessionParameters<'_>, how: DetachReason, position: EntryInfo) -> Session {
        Session {
            id: terms.id.into(),
            rules: terms.rules,
            facts: terms.facts.0.into(),
            created_at: position.unix,
            node,
            attached_in: 0,
            presence: SessionPresence::detached(how, position),
            subscriptions: Box::default(),
            will: None,
            awaiting_rel: LazyList::default(),
            dropped: 0,
            queue: SessionQueue::default(),
        }
    }

    /// A field would make each session 8 bytes larger, and a page would have one session less.
    #[inline]
    pub fn kind(&self) -> Kind {
        Kind::of(&self.id)
    }

    /// The markers of the subscriptions that operators have assigned.
    pub fn markers(&self) -> &[Subscription] {
        markers_in(&self.subscriptions, |it: &Subscription| &it.filter)
    }

    /// The number of subscriptions without the markers.
    pub fn subscription_count(&self) -> usize {
        self.subscriptions.len() - self.markers().len()
    }

    pub fn is_attached(&self) -> bool {
        matches!(self.presence, SessionPresence::Attached { .. })
    }

    /// True if the session belongs to an offline client: it is not attached, and not still in a node's memory.
    pub fn is_offline_client(&self) -> bool {
        !self.is_attached() && !self.is_still_in_node_memory() && self.kind() == Kind::Client
    }

    /// True if a connection may have changed the session after the Raft log entry with this index.
    pub fn has_been_attached_since(&self, entry: u64) -> bool {
        let has_left = matches!(self.presence, SessionPresence::Detached { how: DetachReason::Disconnected, index, .. } if index > entry);
        self.is_attached() || self.attached_in > entry || has_left
    }

    #[inline]
    pub fn queue(&self) -> Cow<'_, Queue> {
        self.queue.view(|| self.queue_limits())
    }

    #[inline]
    pub fn queue_mut(&mut self) -> &mut Queue {
        self.queue.unpacked_mut(|| limits(self.rules, &self.facts))
    }

    /// Frees the memory that the queue of a session without a connection does not need.
    pub fn shrink_queue(&mut self) {
        self.queue_mut().shrink();
        if self.kind() == Kind::Client {
            self.queue.pack();
        }
    }

    pub fn queue_limits(&self) -> QueueLimits {
        limits(self.rules, &self.facts)
    }

    pub fn queue_rules(&self) -> QueueRules {
        let QueueLimits { count, bytes, refuses, qos0, .. } = self.queue_limits();
        QueueRules { count: count as u32, bytes, refuses, qos0, keeps_qos0: self.rules.keeps_qos0 }
    }

    /// Returns false if the session has no client, and so keeps its rules. The caller gives the queue its new limits.
    pub fn set_queue_rules(&mut self, rules: QueueRules) -> bool {
        // Unpack the queue before its limits change, because its size was accounted under the old limits.
        self.queue_mut();
        let Some(mut facts) = codec::take::<ConnectionFacts<'_>>(&mut &*self.facts) else { return false };
        rules.write_into(&mut self.rules, &mut facts);
        let mut bytes = Vec::new();
        codec::put(&mut bytes, &facts);
        self.facts = bytes.into();
        true
    }

    /// True if the queue has `auto`, and has stopped holding its publishers back.
    pub fn has_given_way(&self) -> bool {
        self.rules.queue_max == AUTO
    }

    pub fn backlog_summary(&self) -> BacklogSummary {
        let queue = self.queue();
        BacklogSummary { len: queue.backlog.len, end: queue.next, has_qos0: queue.backlog.qos0 > 0 }
    }

    /// The approximate size of the session in a snapshot, without its subscriptions and its queue.
    pub fn snapshot_bytes(&self) -> u64 {
        (48 + self.id.len() + self.facts.len() + self.will.as_ref().map_or(0, |will| will.message.0.as_bytes().len()))
            as u64
    }

    /// True if the session's last connection had a clean start, and so has discarded any earlier session.
    pub fn has_clean_start(&self) -> bool {
        codec::take::<ConnectionFacts<'_>>(&mut &*self.facts).is_some_and(|facts| facts.clean_start)
    }

    /// See [`ConnectionFacts::qos0_since`].
    pub fn qos0_since(&self) -> Option<(u64, u64)> {
        codec::take::<ConnectionFacts<'_>>(&mut &*self.facts)?.qos0_since
    }

    pub fn set_qos0_since(&mut self, qos0_since: Option<(u64, u64)>) {
        if let Some(facts) = codec::take(&mut &*self.facts) {
            let mut bytes = Vec::new();
            codec::put(&mut bytes, &ConnectionFacts { qos0_since, ..facts });
            self.facts = bytes.into();
        }
    }

    pub fn is_still_in_node_memory(&self) -> bool {
        matches!(self.presence, SessionPresence::Detached { how: DetachReason::Prepared, .. })
    }

    /// The address of the session's connection on its node.
    #[inline]
    pub fn conn_address(&self) -> Option<ConnAddress> {
        match self.presence {
            SessionPresence::Attached { address, .. } => Some(address),
            SessionPresence::Detached { .. } => None,
        }
    }

    /// Returns the queue position from which no QoS 2 message can have been sent. A connection prefetches more messages than
    /// fit into its inflight window. But it sends in order, and reuses an inflight slot only after the Raft log has the
    /// PUBREC.
    pub fn qos2_sent_until(&self, unix: u64) -> u64 {
        let window = self.queue_limits().in_flight;
        let beyond = self.qos2_awaiting_pubrec(unix).nth(window.into()).filter(|_| window > 0);
        beyond.map_or(self.queue().handed, |item| item.position)
    }

    /// Returns the encoded [`ConnectionFacts`] of a new connection with a larger inflight window, if the QoS 2 messages that
    /// earlier connections may have sent need one. The last fields are cleared, as on each replica that has applied a stored entry.
    pub fn facts_with_wider_window(&self, mut new: &[u8], unix: u64) -> Option<Box<[u8]>> {
        self.qos2_awaiting_pubrec(unix).next()?;
        let (facts, end) = (codec::take::<ConnectionFacts<'_>>(&mut new)?, self.qos2_sent_until(unix));
        let sent = self.qos2_awaiting_pubrec(unix).take_while(|item| item.position < end).count();
        let window = u16::try_from(sent).unwrap_or(u16::MAX);
        (1..window).contains(&facts.window).then(|| {
            let mut bytes = Vec::new();
            let (qos0_max, restriction, read_rules) = Default::default();
            codec::put(&mut bytes, &ConnectionFacts { window, qos0_max, restriction, read_rules, ..facts });
            bytes.into()
        })
    }

    /// Unexpired QoS 2 messages that a connection has got, without a PUBREC. An expired message may never have used an
    /// inflight slot.
    fn qos2_awaiting_pubrec(&self, unix: u64) -> impl Iterator<Item = &QueueItem> {
        let window = if let SessionQueue::Open(queue) = &self.queue { Some(&queue.window) } else { None };
        window
            .into_iter()
            .flatten()
            .filter(move |item| item.qos() == 2 && item.stored.is_some() && item.expires_at() > unix)
    }

    pub fn will_due_at(&self) -> Option<u64> {
        self.presence.time_after_detach(self.will.as_ref()?.delay.min(self.rules.expiry))
    }

    /// True if the session's will is due within `ms` milliseconds after the loss of its node.
    pub fn has_will_due_after_loss(&self, ms: u64) -> bool {
        let delay = self.will.as_ref().map(|will| u64::from(will.delay.min(self.rules.expiry)) * 1_000);
        delay.is_some_and(|delay| delay.max(NODE_LOSS_SETTLE_MS) <= ms)
    }

    /// Records in the session's will when its connection was lost.
    pub fn set_will_end_time(&mut self, end: ConnectionEnd) {
        self.will.iter_mut().for_each(|will| end.store_in_will(&mut will.message.0));
    }

    /// Takes the will, and sets its connection end time if an early entry or a merge of Raft histories has left it unset.
    pub fn take_will(&mut self) -> Option<Box<Will>> {
        if let SessionPresence::Detached { how: DetachReason::Disconnected, unix, .. } = self.presence {
            self.set_will_end_time(ConnectionEnd::silent_before(unix));
        }
        self.will.take()
    }

    /// The index of the entry that has detached the session, as long as its node may still serve the connection.
    pub fn silent_since(&self) -> Option<u64> {
        match self.presence {
            SessionPresence::Detached { how: DetachReason::NodeSilent, index, .. } => Some(index),
            _ => None,
        }
    }

    pub fn expires_at(&self) -> Option<u64> {
        self.presence.expires_at(self.rules).filter(|_| self.silent_since().is_none())
    }

    pub fn next_timer_at(&self) -> Option<u64> {
        self.will_due_at().or(self.expires_at())
    }

    /// Forgets the ids that await PUBREL: the client may have released them in another Raft history, and reuse them for new
    /// messages.
    pub fn forget_awaiting_rel_ids(&mut self) {
        if !self.awaiting_rel.ids.is_empty() {
            self.awaiting_rel.ids.clear();
        }
    }

    /// Sets the subscription to a filter, or ends it. Returns the previous subscription.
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

/// The time of the CONNECT in these encoded [`ConnectionFacts`], by the clock of its node.
pub(crate) fn connected_at(mut facts: &[u8]) -> Option<Epoch> {
    codec::take::<ConnectionFacts<'_>>(&mut facts).map(|facts| Epoch(facts.connected_at))
}

fn limits(rules: SessionRules, facts: &[u8]) -> QueueLimits {
    codec::take::<ConnectionFacts<'_>>(&mut &*facts).map(|facts| client_limits(rules, &facts)).unwrap_or_else(|| {
        let plain = QueueLimits { count: rules.queue_max.into(), ..QueueLimits::default() };
        Declared::decode(facts).map_or(plain, |declared| declared.limits())
    })
}

pub(crate) fn client_limits(rules: SessionRules, facts: &ConnectionFacts<'_>) -> QueueLimits {
    QueueLimits {
        count: facts.refuses_at.unwrap_or(rules.queue_max).into(),
        bytes: facts.queue_bytes_max,
        refuses: facts.refuses_at.is_some(),
        in_flight: facts.window,
        qos0: facts.qos0_max,
    }
}
