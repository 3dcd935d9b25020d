//! The part of the Raft log in the way back to sessions in memory: see `shard/switch_back.rs`.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeKey;

use super::Sessions;
use crate::groups::tag_of;
use crate::replicated::notice::Notice;
use crate::replicated::session::{Parting, Presence};
use crate::replicated::switch_back::Flush;

impl Sessions {
    pub(super) fn begin_flush(&mut self, from: NodeKey, shard: u16, round: u64) {
        let (index, shards) = (self.at.index, self.notices.len() as u16);
        if self.at.own.is_some() {
            self.tell_all(|| Notice::Flush { index, shards });
        }
        if self.at.own == Some(from) {
            self.flushes.insert(shard, Flush { round, index, awaited: BTreeMap::new() });
        }
    }

    pub(super) fn note_flushed(&mut self, from: NodeKey, index: u64, shard: u16, shards: u16) {
        for flush in self.flushes.values_mut().filter(|flush| flush.index <= index) {
            flush.awaited.entry(from).or_insert_with(|| (0..shards).collect()).remove(&shard);
        }
    }

    /// Tells the shards of the flushes that all these nodes have answered.
    pub(in crate::replicated) fn end_flushes(&mut self, members: impl Iterator<Item = NodeKey> + Clone) {
        let is_over = |_: &u16, flush: &mut Flush| {
            members.clone().all(|node| flush.awaited.get(&node).is_some_and(BTreeSet::is_empty))
        };
        for (shard, flush) in self.flushes.extract_if(.., is_over).collect::<Vec<_>>() {
            self.tell(shard, Notice::Flushed(flush.round, self.work_queues.keys().cloned().collect()));
        }
    }

    /// Removes a session without its will and without an event. Later messages of its groups go to other members.
    pub(super) fn release(&mut self, from: NodeKey, id: &str, attachment: u64, received: u64) {
        let is_released = |slot: &u32| match self.table[*slot].presence {
            _ if self.table[*slot].node != from => false,
            Presence::Attached { attachment: own, .. } => own == attachment,
            Presence::Detached { how, .. } => how == Parting::NodeLost,
        };
        let Some(slot) = self.table.find(id).filter(is_released) else { return };
        self.work.has_new_rules = true;
        let session = self.remove(slot);
        for item in session.queue().since(received).filter(|item| item.group != 0) {
            if let Some(own) = session.subscriptions.iter().find(|s| tag_of(&s.filter) == item.group) {
                self.pass_on(&own.filter, item.position, &item);
            }
        }
    }
}
