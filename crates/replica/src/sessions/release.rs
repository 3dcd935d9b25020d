//! Releases replicated sessions to the memory of their shards when no node wants `quorum` any more. The shard's side is
//! `broker/sessions/quorum/switch_back.rs`.

use std::collections::{BTreeMap, BTreeSet};

use consensus::NodeKey;
use model::routing::groups::group_tag;

use super::Sessions;
use crate::notice::{FlushBarrier, Notice, OF_RUNNING_NODES};
use crate::session::{DetachReason, SessionPresence};

impl Sessions {
    pub(super) fn begin_flush(&mut self, from: NodeKey, shard: u16, round: u64) {
        let (index, shards) = (self.at.index, self.notices.len() as u16);
        if self.at.own.is_some() {
            self.notify_all_shards(|| Notice::Flush { index, shards });
        }
        self.notify_guests(|| Notice::Flush { index, shards });
        if self.hears(from) {
            let flush = FlushBarrier { round, index, awaited: BTreeMap::new(), relay_ends: Default::default() };
            self.flushes.insert((from, shard, round >= OF_RUNNING_NODES), flush);
        }
    }

    pub(super) fn record_shard_flushed(&mut self, from: NodeKey, index: u64, shard: u16, shards: u16) {
        let relay_ends = self.relay_ends();
        for flush in self.flushes.values_mut().filter(|flush| flush.index <= index) {
            flush.relay_ends = relay_ends;
            flush.awaited.entry(from).or_insert_with(|| (0..shards).collect()).remove(&shard);
        }
    }

    /// Ends each flush barrier that all `members` have confirmed, and notifies the shard that waits for it.
    pub(crate) fn end_flushes(
        &mut self,
        members: impl Iterator<Item = NodeKey> + Clone,
        running: impl Iterator<Item = NodeKey> + Clone,
    ) {
        let is_over = |flush: &FlushBarrier| {
            let has_confirmed = |node| flush.awaited.get(&node).is_some_and(BTreeSet::is_empty);
            match flush.round {
                OF_RUNNING_NODES.. => running.clone().all(has_confirmed),
                _ => members.clone().all(has_confirmed) && self.has_relayed(&flush.relay_ends),
            }
        };
        let over: Vec<_> =
            self.flushes.iter().filter(|(_, flush)| is_over(flush)).map(|(by, it)| (*by, it.round)).collect();
        for (key @ (node, shard, _), round) in over {
            self.flushes.remove(&key);
            self.notify_node(node, shard, Notice::Flushed(round, self.work_queues.keys().cloned().collect()));
        }
    }

    /// Removes a session that has moved back into memory, with no will or event. Its groups now serve other members.
    pub(super) fn release_to_memory(&mut self, from: NodeKey, id: &str, attachment: u64, received: u64) {
        let is_released = |slot: &u32| match self.table[*slot].presence {
            _ if self.table[*slot].node != from => false,
            SessionPresence::Attached { attachment: own, .. } => own == attachment,
            SessionPresence::Detached { how, .. } => matches!(how, DetachReason::NodeLost | DetachReason::NodeSilent),
        };
        let Some(slot) = self.table.find(id).filter(is_released) else { return };
        let session = self.remove(slot);
        for item in session.queue().iter_from_position(received).filter(|item| item.group != 0) {
            if let Some(own) = session.subscriptions.iter().find(|s| group_tag(&s.filter) == item.group) {
                self.redispatch_to_group(&own.filter, item.position, &item);
            }
        }
    }
}
