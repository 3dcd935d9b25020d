//! The queue of one client.

use super::message::Delivery;
use crate::op::Rules;

#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Queue {
    /// In the order of arrival.
    deliveries: Vec<(Rank, Delivery)>,
    /// The rank whose turn it is, and the messages that it may still send.
    turn: Option<(Rank, u32)>,
    /// Messages by which the queue may exceed its limit, until it has been empty.
    pub(super) allowance: usize,
}

/// The order of messages: the greatest rank first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Rank {
    Priority(u32),
    /// Retained messages for a new subscription, in a zone with priorities. They are only fetched while nothing else waits.
    Owed,
}

impl Rank {
    fn of(topic: &str, rules: &Rules) -> Rank {
        let own = rules.priorities.iter().find(|(t, _)| *t == topic);
        Rank::Priority(match own {
            _ if rules.priorities.is_empty() => 0,
            Some((_, priority)) => u32::from(*priority),
            None if rules.others_first => u32::MAX,
            None => 0,
        })
    }

    /// Messages in one turn: ten times the priority.
    fn turn(self) -> u32 {
        if let Rank::Priority(n) = self { n.saturating_mul(10).max(1) } else { u32::MAX }
    }
}

impl Queue {
    pub(super) fn len(&self) -> usize {
        self.deliveries.len()
    }

    pub(super) fn holds_qos0_of(&self, publisher: &str) -> bool {
        self.has_will_of(publisher) || self.deliveries.iter().any(|(_, it)| it.qos == 0 && !it.is_ordered)
    }

    /// Messages of QoS 0 that wait for a will do not count.
    fn limit(&self, rules: &Rules) -> usize {
        rules.queue_max + self.allowance + self.deliveries.iter().filter(|(_, it)| it.qos == 0 && it.is_ordered).count()
    }

    fn has_will_of(&self, publisher: &str) -> bool {
        self.deliveries.iter().any(|(_, it)| it.is_ordered && it.message.publisher == publisher)
    }

    fn add(&mut self, rank: Rank, mut delivery: Delivery) {
        if delivery.qos == 0 {
            delivery.is_ordered = self.has_will_of(delivery.message.publisher);
        }
        self.deliveries.push((rank, delivery));
    }

    pub(super) fn has_capacity(&self, topic: &str, rules: &Rules) -> bool {
        let rank = Rank::of(topic, rules);
        rules.queue_max == 0 || self.deliveries.iter().filter(|(of, _)| *of == rank).count() < self.limit(rules)
    }

    /// Adds a message. If there is no capacity, the oldest one of the same priority is dropped.
    pub(super) fn push(&mut self, delivery: Delivery, rules: &Rules) {
        if self.deliveries.is_empty() {
            self.allowance = 0;
        }
        let rank = Rank::of(&delivery.message.topic, rules);
        self.add(rank, delivery);
        let same = |(of, _): &(Rank, Delivery)| *of == rank;
        if rules.queue_max > 0 && self.deliveries.iter().filter(|l| same(l)).count() > self.limit(rules) {
            let oldest = self.deliveries.iter().position(same).expect("the new message has this priority");
            self.deliveries.remove(oldest);
        }
    }

    pub(super) fn push_owed(&mut self, delivery: Delivery, rules: &Rules) {
        let rank = if rules.priorities.is_empty() { Rank::Priority(0) } else { Rank::Owed };
        self.add(rank, delivery);
    }

    /// The position of the next message, and the turn in which it is sent.
    fn next(&self) -> Option<(usize, (Rank, u32))> {
        let ranks = || self.deliveries.iter().map(|(rank, _)| *rank);
        let first = ranks().max()?;
        let turn = self.turn.filter(|(rank, _)| ranks().any(|r| r == *rank));
        let (rank, left) = match turn {
            _ if first == Rank::Owed => (first, first.turn()),
            Some((rank, left)) if left > 0 => (rank, left),
            Some((rank, _)) => {
                let next = ranks().filter(|r| *r < rank).max().unwrap_or(first);
                (next, next.turn())
            }
            None => (first, first.turn()),
        };
        ranks().position(|r| r == rank).map(|at| (at, (rank, left)))
    }

    pub(super) fn front(&self) -> Option<&Delivery> {
        self.next().map(|(at, _)| &self.deliveries[at].1)
    }

    pub(super) fn pop_front(&mut self) -> Option<Delivery> {
        let (at, (rank, left)) = self.next()?;
        if rank != Rank::Owed {
            self.turn = Some((rank, left - 1));
        }
        Some(self.deliveries.remove(at).1)
    }

    pub(super) fn remove(&mut self, matches: impl Fn(&Delivery) -> bool) {
        self.deliveries.retain(|(_, delivery)| !matches(delivery));
    }

    /// The queue is empty: the next message begins a new turn.
    pub(super) fn rest(&mut self) {
        (self.turn, self.allowance) = (None, 0);
    }

    /// All messages, the highest priority first.
    pub(super) fn all(&self) -> Vec<&Delivery> {
        let mut all: Vec<_> = self.deliveries.iter().collect();
        all.sort_by_key(|(rank, _)| std::cmp::Reverse(*rank));
        all.into_iter().map(|(_, delivery)| delivery).collect()
    }
}
