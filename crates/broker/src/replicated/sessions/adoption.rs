//! Sessions that come into the Raft log: from the memory of a node, or from another history.

use std::collections::BTreeSet;

use consensus::{NodeKey, Written};

use super::Sessions;
use crate::Cause;
use crate::frame::{HOPS_MAX, Reach};
use crate::groups::Pick;
use crate::replicated::item::{Item, Stored};
use crate::replicated::lazy::Lazy;
use crate::replicated::queue::{Flow, packet_id, position_of};
use crate::replicated::request::{Adopted, Recipient, Subscription, Terms};
use crate::replicated::session::Parting;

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
                (session.will, session.awaiting_rel) = (will.map(Box::new), Lazy::new(awaiting_rel));
            });
        } else {
            self.return_to_groups(slot, None);
        }
    }

    /// Gives a session the subscriptions that it has only in another history. Its connection learns them by connecting again.
    pub(super) fn add_subscriptions(&mut self, adopted: &Adopted<'_>) {
        let Some(slot) = self.table.find(adopted.terms.id).filter(|slot| self.table[*slot].rules.expiry > 0)
        else {
            return;
        };
        let own = &self.table[slot].subscriptions;
        let is_new = |other: &&Subscription| own.binary_search_by(|s| s.filter.cmp(&other.filter)).is_err();
        let new: Vec<Subscription> = adopted.subscriptions.iter().filter(is_new).cloned().collect();
        if !new.is_empty() && self.table[slot].is_attached() {
            self.update(slot, |session| session.will = None);
            self.displace(slot, Cause::NoQuorum, Parting::Disconnected);
        }
        new.into_iter().for_each(|subscription| self.subscribe(slot, subscription));
    }

    /// An item without a message makes the client release its packet identifier.
    pub(super) fn append_imported(&mut self, node: NodeKey, adopted: Adopted<'_>, proposal: Written<'_>) {
        let (items, is_new) = (items(&adopted, proposal), self.table.find(adopted.terms.id).is_none());
        let slot = self.prepare(node, adopted.terms, adopted.subscriptions);
        self.change_queue(slot, |editor| {
            let (own_id, queue) = (packet_id(editor.queue.next), &mut *editor.queue);
            for (id, item) in items.iter().filter(|(_, item)| item.stored.is_none()) {
                queue.next = position_of(*id, queue.next);
                queue.push(*item, Flow::Stopped);
            }
            // The client may hold further identifiers of the other history, so messages go on with those of this one.
            queue.next = position_of(own_id, queue.next);
            for (_, item) in items.iter().filter(|(_, item)| item.stored.is_some()) {
                queue.push(*item, Flow::Stopped);
            }
        });
        let session = &self.table[slot];
        if is_new || (adopted.will.is_some() && !session.is_attached() && !session.is_prepared()) {
            self.detach(slot, Parting::NodeLost, u64::MAX, |session| {
                session.will = adopted.will.map(Box::new)
            });
        }
    }

    pub(super) fn queue_imported(&mut self, stored: Stored, recipient: &Recipient<'_>) {
        match *recipient {
            Recipient::Session { id, options, group } => {
                let like = Item { options, group, ..Item::default() };
                if let Some(slot) = self.table.find(id) {
                    self.change_queue(slot, |editor| editor.push(&stored.into(), like));
                }
            }
            Recipient::Group { key, affinity } => {
                let pick = affinity.checked_sub(1).map_or(Pick::Index(0), |token| Pick::Sticky(token.into()));
                self.queue_shared(key, pick, Reach::Picks(HOPS_MAX), &stored.into());
            }
        }
    }
}

fn items(adopted: &Adopted<'_>, proposal: Written<'_>) -> Vec<(u16, Item)> {
    let stored = adopted.messages.iter().map(|&(id, body, options, group)| {
        (id, Item { stored: body.and_then(|body| body.stored(proposal)), options, group, ..Item::default() })
    });
    stored.collect()
}
