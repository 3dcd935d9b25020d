//! The drops of queues with `mqueue_overflow = auto`, which otherwise hold their publishers back (decisions/memory.md#why-a-full-queue-holds-its-publishers).

use std::sync::Arc;

use model::DropReason;
use model::routing::routes::split_shared_filter;

use super::Sessions;
use crate::queues::walk::QueueOwner;
use crate::request::{AUTO, QueueRules};
use crate::shortage::marks::Mark;

impl Sessions {
    /// See [`crate::request::Extension::Displace`].
    pub(super) fn displace(&mut self, topic: &str, bytes: u64, is_short: bool) {
        let mut targets = Vec::new();
        self.filters.matches(topic, &mut targets);
        let is_fed = |key: &&Arc<str>| split_shared_filter(key).is_some_and(|(_, it)| mqtt::topic::matches(it, topic));
        let groups = self.work_queues.keys().filter(is_fed).cloned().map(QueueOwner::Group);
        let owners = targets.iter().map(|target| QueueOwner::Session(target.session())).chain(groups);
        let holding = Vec::from_iter(owners.filter_map(|owner| {
            let (size, limits) = self.queue_of(&owner).map(|(_, queue)| (queue.backlog.bytes, queue.limits))?;
            limits.holds().then_some((owner, size, limits))
        }));
        self.spend_budget(targets.len() as u64);
        let largest = holding.iter().map(|(_, size, _)| *size).max().unwrap_or(0);
        for (owner, size, limits) in holding {
            let (reason, kept_bytes) = match self.crowded.get(&owner) {
                Some(Some(Mark::Full)) => (DropReason::QueueFull, self.counters.room.resolve(limits.bytes)),
                _ if is_short && 2 * size >= largest => (DropReason::Shortened, 0),
                _ => continue,
            };
            self.cut_queue(&owner, reason, |editor, report| editor.queue.displace(bytes, kept_bytes, report));
        }
    }

    /// See [`crate::request::Extension::GiveWay`]. The queue of a shared group has the limits of its members.
    pub(super) fn give_way(&mut self, name: &str, is_group: bool) {
        if !is_group {
            self.table.find(name).into_iter().for_each(|slot| self.set_holding(slot, false));
        } else if let Some(members) = self.filters.groups.get(name) {
            for member in Vec::from_iter(members.connected_from(0).chain([members.nth(0)])) {
                self.set_holding(member.session(), false);
            }
            self.change_work_queue(name, |_| {});
        }
    }

    /// The consumer in this slot has acknowledged a message, so its queues may hold their publishers for another hour.
    #[cold]
    pub(super) fn restart_hold(&mut self, slot: u32) {
        self.held_since.remove(&QueueOwner::Session(slot));
        for subscription in self.table[slot].subscriptions.iter().filter(|it| it.filter.starts_with('$')) {
            self.held_since.remove(&QueueOwner::Group(subscription.filter.clone()));
        }
        if self.table[slot].has_given_way() {
            self.set_holding(slot, true);
        }
    }

    /// Lets a queue with `auto` hold its publishers, or give way.
    pub(super) fn set_holding(&mut self, slot: u32, refuses: bool) {
        let rules = QueueRules { refuses, ..self.table[slot].queue_rules() };
        if rules.count == AUTO && self.has_version_6() {
            let session = &mut self.table[slot];
            self.session_bytes -= session.snapshot_bytes();
            session.set_queue_rules(rules);
            self.session_bytes += session.snapshot_bytes();
            self.work.needs_new_version = true;
            let limits = session.queue_limits();
            self.absent_limits.set(slot, self.absent_limits.get(slot).map(|_| limits));
            self.change_queue(slot, |editor| editor.queue.limits = limits);
        }
    }
}
