//! A session of another history becomes one with the session of this history (ADR 0034, 0064). [`Sessions::merge`] has the rule for each
//! field. A session is imported at least twice, and its client may connect in between, so each rule can be repeated.

use consensus::{NodeKey, Position, Written};

use super::Sessions;
use super::adoption::items;
use crate::frame::{HOPS_MAX, Reach};
use crate::groups::Pick;
use crate::replicated::item::{Item, Stored};
use crate::replicated::lazy::Lazy;
use crate::replicated::queue::{Flow, packet_id, position_of};
use crate::replicated::request::{Adopted, Past, Recipient, Subscription, Terms, Will};
use crate::replicated::session::{Parting, Presence, Session};
use crate::replicated::unreleased::Unreleased;
use crate::{Cause, Options};

/// The requests that import one session.
pub(super) struct Imported<'a> {
    pub from: NodeKey,
    pub adopted: Adopted<'a>,
    pub subscribes: bool,
    /// `None` with rules 2.
    pub past: Option<Past>,
}

/// The histories in which the client has had a connection since the fork.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Seen {
    NotThere,
    OnlyThere,
    InBoth,
}

impl Sessions {
    pub(super) fn merge(&mut self, imported: Imported<'_>, proposal: Written<'_>) {
        let (terms, held_ids) = (imported.adopted.terms, items(&imported.adopted, proposal));
        let (known, has_past) = (self.table.find(terms.id), imported.past.is_some());
        let seen = imported.seen(known.map(|slot| &self.table[slot]));
        let Session {
            // Both have the same.
            id: _,
            // These four are those of the session that ends later.
            rules: _,
            facts: _,
            node,
            presence,
            // The time stays. A new session gets the time of the import, by which `import.rs` knows that it lacks all messages.
            created_at: _,
            // The value stays, as it numbers an entry of this history.
            attached_in: _,
            // The filters of both. A filter gets the options that the client has set last, or else those with the higher QoS.
            subscriptions,
            // The will of a connection of the other history, unless the client is connected here.
            will,
            // All become doubtful. They are those of the other history if only that has seen the client.
            awaiting_rel,
            // The higher count, as both have the drops before the fork.
            dropped,
            // The messages of this history, and behind them those that it lacks. They follow in requests of their own.
            queue: _,
        } = imported.into_session(self.at);
        self.work.has_new_rules |= has_past;
        if let Some(slot) = known.filter(|_| seen != Seen::NotThere) {
            if has_past {
                self.prolong(slot, node, terms, presence);
            }
            self.add_subscriptions(slot, &subscriptions, has_past.then_some(seen));
        }
        let slot = self.prepare(node, terms, subscriptions.into());
        self.release_held_ids(slot, &held_ids);
        if has_past {
            self.merge_packet_ids(slot, awaiting_rel, seen);
            self.table[slot].dropped = self.table[slot].dropped.max(dropped);
        }
        let has_will = will.is_some();
        if known.is_none() || (has_will && !self.table[slot].is_attached() && !self.table[slot].is_prepared())
        {
            self.begin_absence(slot, will);
        }
        if known.is_none() && !has_will && has_past && !self.table[slot].is_buffer() {
            self.update(slot, |session| session.presence = presence);
        }
    }

    /// The delay of the will and the expiry begin now, as the client has to find a node again.
    fn begin_absence(&mut self, slot: u32, will: Option<Box<Will>>) {
        self.detach(slot, Parting::NodeLost, u64::MAX, |session| session.will = will);
    }

    /// Ends a connection that has to learn of the merge. Its client has done nothing that calls for its will.
    fn make_reconnect(&mut self, slot: u32) {
        if self.table[slot].is_attached() {
            self.update(slot, |session| session.will = None);
            self.displace(slot, Cause::NoQuorum, Parting::Disconnected);
        }
    }

    /// Takes the terms and the presence of the other session, if it ends later. A connection here may be one that its client has left
    /// long ago, and its end would begin a shorter expiry.
    fn prolong(&mut self, slot: u32, node: NodeKey, terms: Terms<'_>, mut presence: Presence) {
        let (own, unix) = (&self.table[slot], self.at.unix);
        if let Presence::Detached { how, .. } = &mut presence
            && own.is_prepared()
        {
            *how = Parting::Prepared;
        }
        let ends_later = match own.is_attached() {
            true => terms.rules.expiry > own.rules.expiry,
            false => own.ends_at().is_some_and(|own| presence.ends_at(terms.rules).is_none_or(|it| it > own)),
        };
        if !ends_later || own.is_buffer() {
            return;
        }
        let limits = self.update(slot, |session| {
            // A packed queue has to get the limits by which it was counted.
            session.queue_mut();
            session.facts = session.widened(terms.facts.0, unix).unwrap_or_else(|| terms.facts.0.into());
            session.rules = terms.rules;
            if !session.is_attached() {
                (session.node, session.presence) = (node, presence);
            }
            session.limits()
        });
        self.change_queue(slot, |editor| editor.queue.limits = limits);
        self.make_reconnect(slot);
    }

    /// With rules 2 there is no `seen`, and a filter keeps its options.
    fn add_subscriptions(&mut self, slot: u32, others: &[Subscription], seen: Option<Seen>) {
        let (session, qos) = (&self.table[slot], |of: &Subscription| Options::unpack(of.options).qos);
        let is_taken = |other: &&Subscription| {
            let found = session.subscriptions.binary_search_by(|own| own.filter.cmp(&other.filter));
            match (found.map(|at| &session.subscriptions[at]), seen) {
                (Err(_), _) => true,
                (Ok(own), Some(Seen::OnlyThere)) => own.options != other.options,
                (Ok(own), Some(_)) => qos(own) < qos(other),
                (Ok(_), None) => false,
            }
        };
        let new: Vec<Subscription> = others.iter().filter(is_taken).cloned().collect();
        if !new.is_empty() && session.rules.expiry > 0 {
            self.make_reconnect(slot);
            new.into_iter().for_each(|subscription| self.subscribe(slot, subscription));
        }
    }

    fn merge_packet_ids(&mut self, slot: u32, other: Lazy<Unreleased>, seen: Seen) {
        let session = &mut self.table[slot];
        match seen {
            Seen::OnlyThere => session.awaiting_rel = other,
            Seen::InBoth if !session.is_attached() => session.doubt_packet_ids(),
            Seen::InBoth | Seen::NotThere => {}
        }
    }

    /// An item without a message makes the client release its packet identifier.
    fn release_held_ids(&mut self, slot: u32, items: &[(u16, Item)]) {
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

impl Imported<'_> {
    fn seen(&self, own: Option<&Session>) -> Seen {
        let is_only_there = |past: &Past| own.is_none_or(|own| !own.has_been_attached_since(past.fork));
        // A restart of the other node has ended the connections that it had since before the fork.
        let has_lost_connection = |past: &Past| past.used_on == Some(self.from);
        if !self.subscribes && !self.past.as_ref().is_some_and(has_lost_connection) {
            Seen::NotThere
        } else if self.past.as_ref().is_some_and(is_only_there) {
            Seen::OnlyThere
        } else {
            Seen::InBoth
        }
    }

    /// The other session by the clock of this history, without its queue.
    fn into_session(self, at: Position) -> Session {
        let Imported { from, adopted: Adopted { terms, subscriptions, will, .. }, past, .. } = self;
        let mut session = Session::new(from, terms, Parting::NodeLost, at);
        (session.subscriptions, session.will) = (subscriptions.into(), will.map(Box::new));
        if let Some(Past { is_disconnected, absent_ms, fingerprints, dropped, .. }) = past {
            let how = if is_disconnected { Parting::Disconnected } else { Parting::NodeLost };
            let [time, unix] = [at.time, at.unix].map(|now| now.saturating_sub(absent_ms));
            session.presence = Presence::detached(how, Position { time, unix, ..at });
            (session.awaiting_rel, session.dropped) =
                (Lazy::new(Unreleased { ids: Vec::new(), fingerprints }), dropped);
        }
        session
    }
}
