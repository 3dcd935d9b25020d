//! Sessions that come into the Raft log from the memory of a node.

use std::collections::BTreeSet;

use consensus::{NodeKey, Written};

use super::Sessions;
use crate::replicated::item::Item;
use crate::replicated::lazy::Lazy;
use crate::replicated::queue::Flow;
use crate::replicated::request::{Adopted, Subscription, Terms};
use crate::replicated::session::Parting;
use crate::replicated::unreleased::Unreleased;

impl Sessions {
    /// Returns the slot of the session. One that the client has in the Raft log already keeps its subscriptions.
    pub(in crate::replicated) fn prepare(
        &mut self,
        node: NodeKey,
        terms: Terms<'_>,
        subscriptions: Vec<Subscription>,
    ) -> u32 {
        let slot =
            self.table.find(terms.id).unwrap_or_else(|| self.begin_session(node, terms, Parting::Prepared));
        if self.table[slot].is_prepared() {
            subscriptions.into_iter().for_each(|subscription| self.subscribe(slot, subscription));
        }
        slot
    }

    /// Since the session was prepared, it has got messages both in memory and here. The former go first.
    pub(super) fn adopt(&mut self, node: NodeKey, adopted: Adopted<'_>, proposal: Written<'_>) {
        let (items, Adopted { terms, subscriptions, will, awaiting_rel, .. }) =
            (items(&adopted, proposal), adopted);
        let slot = self.prepare(node, terms, subscriptions);
        let is_prepared = self.table[slot].is_prepared();
        self.change_queue(slot, |editor| {
            let (logged, queue) = (std::mem::take(&mut editor.queue.backlog), &mut *editor.queue);
            for &(id, item) in &items {
                if is_prepared && id > 0 {
                    queue.push_sent(id, item);
                } else if item.stored.is_some() {
                    queue.push(item, Flow::Stopped);
                }
            }
            let known: BTreeSet<u64> =
                items.iter().filter_map(|(_, item)| Some(item.stored?.blob.sum)).collect();
            for item in logged
                .iter(0)
                .filter(|item| item.stored.is_some_and(|stored| !known.contains(&stored.blob.sum)))
            {
                queue.push(item, Flow::Stopped);
            }
        });
        if is_prepared {
            self.detach(slot, Parting::Disconnected, u64::MAX, |session| {
                session.will = will.map(Box::new);
                session.awaiting_rel = Lazy::new(Unreleased { ids: awaiting_rel, fingerprints: Vec::new() });
            });
        } else {
            self.return_to_groups(slot, None);
        }
    }
}

pub(super) fn items(adopted: &Adopted<'_>, proposal: Written<'_>) -> Vec<(u16, Item)> {
    let stored = adopted.messages.iter().map(|&(id, body, options, group)| {
        (id, Item { stored: body.and_then(|body| body.stored(proposal)), options, group, ..Item::default() })
    });
    stored.collect()
}
