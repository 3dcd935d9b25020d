//! Shared groups are work queues (ADR 0035). A message waits with its group until a connected member has capacity, and returns there when
//! the connection ends. With the rules of format 1 each message goes to the member that its publisher has picked.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::NodeKey;

use super::Sessions;
use super::messages::options_for;
use super::queues::{Editor, Fill};
use crate::DropReason;
use crate::frame::{HOPS_MAX, Reach};
use crate::groups::{Pick, tag_of};
use crate::replicated::backlog::Backlog;
use crate::replicated::item::{Arrival, Delivery, Item};
use crate::replicated::notice::{Errand, Notice};
use crate::replicated::queue::AHEAD;
use crate::replicated::session::Session;
use crate::subscription::Target;

/// A member gets twice the messages that it may have in flight, and more if it is fast. That number counts as no more than this one.
const IN_FLIGHT_MAX: u16 = 256;
/// Messages that one request moves to members, at most.
const SERVED_MAX: usize = 8_192;
/// Messages and bytes that go to members without replicated sessions at a time.
const YIELD_MAX: usize = 1_000;
const YIELD_BYTES: u64 = 4 << 20;

impl Sessions {
    pub(super) fn queue_shared(&mut self, key: &str, pick: Pick, reach: Reach, arrival: &Arrival<'_>) {
        let Some(members) = self.filters.groups.get(key) else {
            let hops = if let Reach::Picks(hops) = reach { hops } else { HOPS_MAX };
            if let Some(hops) = hops.checked_sub(1).filter(|_| self.at.is_author) {
                let item = Item { stored: Some(arrival.stored), ..Item::default() };
                self.send_errand(
                    0,
                    Errand::Orphan { key: key.into(), hops },
                    Delivery { item, message: arrival.message() },
                );
            }
            return;
        };
        let (mut like, mut own) = (Item { group: tag_of(key), ..Item::default() }, None);
        let member = match pick {
            Pick::Index(index) if !self.has_current_rules() => Some(members.nth(index.into())),
            Pick::Sticky(token) if !self.has_current_rules() => Some(members.nth_connected(token)),
            Pick::Sticky(token) => {
                like.affinity = (token % u64::from(u32::MAX)) as u32 + 1;
                own = members.connected_from(like.affinity - 1).next();
                own.filter(|own| !self.work_queues.contains_key(key) && !self.is_full(*own))
            }
            Pick::Index(_) if self.work_queues.contains_key(key) => None,
            Pick::Index(index) => {
                members.connected_from(index).find(|m| arrival.stored.qos == 0 || self.has_capacity(*m))
            }
        };
        let first = members.nth(0);
        let session = &self.table[member.unwrap_or(first).session()];
        like.options = options_for(member.unwrap_or(first), session, &arrival.stored).pack();
        if like.qos() == 0 && !session.is_attached() && !session.rules.keeps_qos0 {
            return;
        }
        if let (Some(_), Reach::Picks(1..), Some(address)) = (member, reach, session.address_at(self.at.own))
        {
            self.tell(address.shard, Notice::Inherits(address));
        }
        let add = |editor: &mut Editor<'_>| match reach {
            Reach::Picks(1..) => editor.push(arrival, like),
            _ => editor.publish(arrival, like),
        };
        match member {
            Some(member) => self.change_queue(member.session(), add),
            None => {
                self.change_work_queue(key, add);
                own.into_iter().for_each(|own| self.serve(key, own));
            }
        }
    }

    fn is_full(&self, member: Target) -> bool {
        Fill::of(&self.table[member.session()].queue()).is_full
    }

    /// A member gets no more than its own limits allow.
    fn has_capacity(&self, member: Target) -> bool {
        let session = &self.table[member.session()];
        let queue = session.queue();
        let limits = if queue.has_limits() { queue.limits } else { session.limits() };
        let in_flight = u64::from(limits.in_flight.wrapping_sub(1).min(IN_FLIGHT_MAX - 1)) + 1;
        let ahead = in_flight.max(queue.pace.recent(self.at.time).min(AHEAD) as u64);
        queue.grouped() < in_flight + ahead.min(limits.count.wrapping_sub(1))
    }

    /// Gives a connected session messages of its groups. Each entry begins with another group.
    pub(super) fn refill(&mut self, slot: u32) {
        if self.work_queues.is_empty() || !self.table[slot].is_attached() {
            return;
        }
        let waiting =
            self.table[slot].subscriptions.iter().filter(|s| self.work_queues.contains_key(&s.filter));
        let mut groups: Vec<_> = waiting.map(|s| (s.filter.clone(), Target::new(slot, s.options))).collect();
        let first = self.at.index as usize % groups.len().max(1);
        groups.rotate_left(first);
        groups.into_iter().for_each(|(key, member)| self.serve(&key, member));
    }

    /// Takes messages from a work queue while a connected member has capacity. Messages with an affinity go to their own member.
    fn serve(&mut self, key: &str, member: Target) {
        for _ in 0..SERVED_MAX {
            let first = self
                .work_queues
                .get(key)
                .filter(|_| self.has_capacity(member))
                .and_then(|queue| queue.backlog.front());
            let Some(item) = first else { return };
            let own = item
                .affinity
                .checked_sub(1)
                .and_then(|n| self.filters.groups.get(key)?.connected_from(n).next());
            if own.is_some_and(|own| self.is_full(own)) {
                return;
            }
            self.change_work_queue(key, |editor| editor.queue.backlog.pop());
            self.assign(own.unwrap_or(member), item);
        }
    }

    fn assign(&mut self, member: Target, item: Item) {
        if let Some(stored) = item.stored {
            let options = options_for(member, &self.table[member.session()], &stored).pack();
            self.change_queue(member.session(), |editor| {
                editor.push(&stored.into(), Item { options, ..item })
            });
        }
    }

    /// The last member of a group keeps its messages when it unsubscribes.
    pub(super) fn leave_group(&mut self, key: &str, member: Target) {
        if !self.filters.groups.contains_key(key) {
            self.take_work_queue(key).iter(0).for_each(|item| self.assign(member, item));
        }
    }

    pub(super) fn take_work_queue(&mut self, key: &str) -> Backlog {
        self.change_work_queue(key, |editor| std::mem::take(&mut editor.queue.backlog))
    }

    /// A shard takes some messages of a group for members without replicated sessions.
    pub(super) fn yield_to(&mut self, node: NodeKey, shard: u16, key: &str) {
        let (key, mut bytes): (Arc<str>, _) = (key.into(), 0);
        let taken: Vec<Item> = self.change_work_queue(&key, |editor| {
            let next = || {
                (bytes < YIELD_BYTES)
                    .then(|| editor.queue.backlog.pop())?
                    .inspect(|item| bytes += item.bytes())
            };
            std::iter::from_fn(next).take(YIELD_MAX).collect()
        });
        if self.at.own == Some(node) {
            taken
                .into_iter()
                .for_each(|item| self.send_errand(shard, Errand::Yielded(key.clone()), item.into()));
        }
    }

    /// Returns the messages of a session without a connection to their groups. It keeps those of a group that it has left, unless that
    /// has members. `with_members`: the key of a group in which a shard has found members without replicated sessions.
    pub(super) fn return_to_groups(&mut self, slot: u32, with_members: Option<&str>) {
        let session = &self.table[slot];
        if session.is_attached() || !self.has_current_rules() || session.queue().grouped() == 0 {
            return;
        }
        let (sent, mut groups) = (session.sent_qos2(self.at.unix), BTreeMap::new());
        for item in session.queue().iter(0).filter(|item| is_owed(item, sent)) {
            let key = || {
                let own = session.subscriptions.iter().map(|s| &*s.filter).chain(with_members);
                own.chain(self.filters.groups.keys().map(|key| &**key)).find(|key| tag_of(key) == item.group)
            };
            groups
                .entry(item.group)
                .or_insert_with(|| (key().map(Arc::<str>::from), Backlog::default()))
                .1
                .push(&item);
        }
        let id: Arc<str> = Arc::from(&*session.id);
        self.change_queue(slot, |editor| {
            editor.queue.retain(|item| !is_owed(item, sent) || groups[&item.group].0.is_none())
        });
        for (key, items) in groups.into_values() {
            let Some(key) = key else {
                if let Some(first) = items.front().filter(|_| self.at.is_author) {
                    self.send_errand(0, Errand::Left(id.clone()), first.into());
                }
                continue;
            };
            self.change_work_queue(&key, |editor| editor.queue.backlog.prepend(items));
            let members = self
                .filters
                .groups
                .get(&key)
                .into_iter()
                .flat_map(|all| all.connected_from(self.at.index as u32));
            members.collect::<Vec<_>>().into_iter().for_each(|member| self.serve(&key, member));
        }
    }

    /// Passes on the messages that a session has kept until its end.
    pub(super) fn give_back(&mut self, session: &Session) {
        let queue = session.queue();
        let sent = if self.has_current_rules() { session.sent_qos2(self.at.unix) } else { queue.handed };
        let items = (queue.grouped() > 0).then(|| queue.iter(0)).into_iter().flatten();
        for item in items.filter(|item| item.group != 0 && item.qos() > 0 && item.stored.is_some()) {
            match session.subscriptions.iter().find(|s| tag_of(&s.filter) == item.group) {
                _ if !is_owed(&item, sent) => {
                    self.drops.add(&session.id, DropReason::InDoubt, self.at.is_author.into())
                }
                Some(own) => self.pass_on(&own.filter, item.position, &item),
                None if self.at.is_author => self.send_errand(0, Errand::Stray, item.into()),
                None => {}
            }
        }
    }

    pub(super) fn pass_on(&mut self, key: &str, token: u64, item: &Item) {
        if let Some(stored) = item.stored {
            self.queue_shared(key, Pick::Sticky(token), Reach::Picks(HOPS_MAX), &stored.into());
        }
    }

    pub(super) fn send_errand(&mut self, shard: u16, errand: Errand, delivery: Delivery) {
        self.loans.add(&delivery.item);
        self.tell(shard, Notice::Errand(Box::new((errand, delivery))));
    }
}

/// QoS 2 messages that may have been sent stay with their client [MQTT-4.8.2-5].
fn is_owed(item: &Item, sent: u64) -> bool {
    item.group != 0 && item.stored.is_some() && (item.qos() < 2 || item.position >= sent)
}
