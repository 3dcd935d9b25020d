//! Sessions that come into the Raft log from the memory of a node.

use std::collections::BTreeSet;

use consensus::{JournaledBytes, NodeKey};

use super::Sessions;
use crate::lazy_list::LazyList;
use crate::queues::item::QueueItem;
use crate::queues::queue::FlowControl;
use crate::request::{AdoptedSession, SessionParameters, Subscription};
use crate::session::DetachReason;
use crate::unreleased::AwaitingRel;

impl Sessions {
    /// Prepares the move of a session into the Raft log, and returns its slot. An existing replicated session keeps its
    /// subscriptions.
    pub(crate) fn prepare_adoption(
        &mut self,
        node: NodeKey,
        terms: SessionParameters<'_>,
        subscriptions: Vec<Subscription>,
    ) -> u32 {
        let slot = self.table.find(terms.id).unwrap_or_else(|| self.begin_session(node, terms, DetachReason::Prepared));
        if self.table[slot].is_still_in_node_memory() {
            subscriptions.into_iter().for_each(|subscription| self.subscribe(slot, subscription));
        }
        slot
    }

    /// Completes the move of a session into the Raft log. Messages that it got in memory go before those queued here since
    /// it was prepared.
    pub(super) fn adopt(&mut self, node: NodeKey, adopted: AdoptedSession<'_>, proposal: JournaledBytes<'_>) {
        let (items, AdoptedSession { terms, subscriptions, will, awaiting_rel, .. }) =
            (adopted_items(&adopted, proposal), adopted);
        let slot = self.prepare_adoption(node, terms, subscriptions);
        let is_prepared = self.table[slot].is_still_in_node_memory();
        self.change_queue(slot, |editor| {
            let (logged, queue) = (std::mem::take(&mut editor.queue.backlog), &mut *editor.queue);
            for &(id, item) in &items {
                if is_prepared && id > 0 {
                    queue.push_sent(id, item);
                } else if item.stored.is_some() {
                    queue.push(item, FlowControl::Stopped);
                }
            }
            let known: BTreeSet<u64> = items.iter().filter_map(|(_, item)| Some(item.stored?.blob.sum)).collect();
            for item in
                logged.iter(0).filter(|item| item.stored.is_some_and(|stored| !known.contains(&stored.blob.sum)))
            {
                queue.push(item, FlowControl::Stopped);
            }
        });
        if is_prepared {
            self.detach(slot, DetachReason::Disconnected, u64::MAX, |session| {
                session.will = will.map(Box::new);
                session.awaiting_rel = LazyList::new(AwaitingRel { ids: awaiting_rel, fingerprints: Vec::new() });
            });
        } else {
            self.return_to_groups(slot, None);
        }
    }
}

pub(super) fn adopted_items(adopted: &AdoptedSession<'_>, proposal: JournaledBytes<'_>) -> Vec<(u16, QueueItem)> {
    let stored = adopted.messages.iter().map(|&(id, body, options, group)| {
        (
            id,
            QueueItem {
                stored: body.and_then(|body| body.to_journal_message(proposal)),
                options,
                group,
                ..QueueItem::default()
            },
        )
    });
    stored.collect()
}
