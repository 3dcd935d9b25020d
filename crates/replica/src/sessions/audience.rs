//! Addresses notices to the shards of this node, or to those of its guests. Every replica applies a request, and each tells
//! only the nodes that it serves.

use std::collections::BTreeMap;
use std::sync::Arc;

use consensus::NodeKey;

use super::Sessions;
use crate::notice::{FetchPurpose, LoggedWill, Notice, ResyncedSession};
use crate::queues::item::{Delivery, QueueItem};
use crate::request::{AttachmentToken, ConnAddress};
use crate::session::{Session, SessionPresence};

impl Sessions {
    /// Notifies a shard of this node, even while an upstream feeds it.
    pub(crate) fn notify_shard(&mut self, shard: u16, notice: Notice) {
        if let Some(notices) = self.notices.get_mut(usize::from(shard)) {
            notices.push(notice);
        }
    }

    /// Notifies all shards of this node, even while an upstream feeds them.
    pub(crate) fn notify_all_shards(&mut self, notice: impl Fn() -> Notice) {
        self.notices.iter_mut().for_each(|notices| notices.push(notice()));
    }

    /// Tells the state of the group to all shards that this replica serves, here and on its guests.
    pub(crate) fn notify_everyone(&mut self, notice: impl Fn() -> Notice) {
        if !self.audience.is_served {
            self.notify_all_shards(&notice);
        }
        self.notify_guests(notice);
    }

    pub(crate) fn notify_guests(&mut self, notice: impl Fn() -> Notice) {
        for guest in self.audience.guests.iter_mut().filter(|guest| guest.has_state()) {
            guest.feed.notify_all_shards(&notice());
        }
    }

    /// True if this replica makes the notices for the connections of a node.
    #[inline]
    pub(crate) fn hears(&self, node: NodeKey) -> bool {
        self.at.own == Some(node) || self.audience.open_guest(node).is_some()
    }

    /// Notifies a shard of a node, if this replica serves that node.
    pub(crate) fn notify_node(&mut self, node: NodeKey, shard: u16, notice: Notice) {
        if self.at.own == Some(node) {
            self.notify_shard(shard, notice);
        } else if let Some(feed) = self.audience.feed_of(node) {
            feed.notify_shard(shard, notice);
        }
    }

    /// Notifies the shard of a session's connection, if this replica serves its node.
    pub(crate) fn notify_connection(&mut self, slot: u32, notice: impl FnOnce(&Session, ConnAddress) -> Notice) {
        let session = &self.table[slot];
        if let Some(address) = session.conn_address().filter(|_| self.hears(session.node)) {
            let (node, notice) = (session.node, notice(session, address));
            self.notify_node(node, address.shard, notice);
        }
    }

    /// Gives a will to all shards, for their subscribers without replicated sessions.
    pub(super) fn announce_will(&mut self, will: LoggedWill) {
        if self.group.is_subgroup() {
            self.audience.add_will(&will, self.at);
        }
        match self.at.own {
            Some(own) if self.delayed.lost.contains_key(&own) && !will.is_in_charge => self.missed_wills.all.push(will),
            Some(_) => self.give_will_to_shards(will),
            None if will.message.view().retain => {
                // A node that has gone on alone cannot tell a dead peer from one behind a split.
                let is_node_back = self.counters.forked_until == u64::MAX;
                self.notify_shard(0, Notice::ReplayedWill(Box::new(LoggedWill { is_node_back, ..will })));
            }
            None => {}
        }
    }

    /// Gives a will to the shards of this node. Only shard 0 gets `is_in_charge`, so that the will is reported once.
    pub(crate) fn give_will_to_shards(&mut self, mut will: LoggedWill) {
        will.is_node_back = self.audience.running.contains(&will.node);
        for notices in &mut self.notices {
            let (is_in_charge, owner) = (std::mem::take(&mut will.is_in_charge), will.owner.take());
            notices.push(Notice::Will(Box::new(LoggedWill {
                message: will.message.clone(),
                is_in_charge,
                owner,
                ..will
            })));
        }
    }

    /// Hands messages from a work queue to a shard. All replicas of a subgroup keep them readable, because the shard's node may
    /// change its upstream before it has read them.
    pub(super) fn yield_to_shard(&mut self, node: NodeKey, shard: u16, key: Arc<str>, items: Vec<QueueItem>) {
        if self.at.own == Some(node) {
            self.give_yielded_to_shard(shard, &key, &items);
        }
        if self.group.is_subgroup() && !items.is_empty() {
            items.iter().for_each(|item| self.loans.add(item));
            self.audience.add_yielded((node, shard), key, items, self.at);
        }
    }

    pub(crate) fn give_yielded_to_shard(&mut self, shard: u16, key: &Arc<str>, items: &[QueueItem]) {
        for item in items {
            self.give_read_task(shard, FetchPurpose::Yielded(key.clone()), (*item).into());
        }
    }

    /// Gives a shard of this node a task on a message, which stays readable although it is in no queue.
    pub(super) fn give_read_task(&mut self, shard: u16, task: FetchPurpose, delivery: Delivery) {
        self.loans.add(&delivery.item);
        self.notify_shard(shard, Notice::ReadTask(Box::new((task, delivery))));
    }

    /// Sends the summaries of the backlogs that have changed. `own` is this node, unless an upstream feeds it.
    pub(crate) fn notify_backlogs(&mut self, own: Option<NodeKey>) {
        while let Some(slot) = self.backlogs.pop_first() {
            let Some(session) = self.table.pages.get(slot) else { continue };
            let Some(address) = session.conn_address() else { continue };
            let (node, notice) = (session.node, Notice::Backlog(address, session.backlog_summary()));
            if own == Some(node) {
                self.notify_shard(address.shard, notice);
            } else if let Some(feed) = self.audience.feed_of(node) {
                feed.notify_shard(address.shard, notice);
            }
        }
    }

    /// Lists the sessions that are attached to a node. Their backlogs follow with [`Sessions::notify_backlogs`].
    pub(crate) fn sessions_for_resync(&mut self, node: NodeKey) -> Vec<ResyncedSession> {
        let mut all = Vec::new();
        for &(_, slot) in self.attached.range((node, 0)..=(node, u32::MAX)) {
            let session = &self.table[slot];
            if let SessionPresence::Attached { address, attachment } = session.presence {
                let (handle, items) =
                    (AttachmentToken { slot, attachment }, session.queue().window.iter().copied().collect());
                all.push(ResyncedSession { address, handle, expiry: session.rules.expiry, items });
                self.backlogs.insert(slot);
            }
        }
        all
    }

    /// Tells each shard of this node which of its connections have a session.
    pub(crate) fn resync_shards(&mut self, all: Vec<ResyncedSession>) {
        let mut by_shard: BTreeMap<u16, Vec<ResyncedSession>> = BTreeMap::new();
        all.into_iter().for_each(|session| by_shard.entry(session.address.shard).or_default().push(session));
        for (notices, shard) in self.notices.iter_mut().zip(0..) {
            notices.push(Notice::Resync(by_shard.remove(&shard).unwrap_or_default()));
        }
    }
}
