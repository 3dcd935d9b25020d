//! Merges a session from another Raft history into the session of this history (ADR 0034, 0064). [`Sessions::merge`] has the
//! rule for each field. A session is imported at least twice, and its client may connect in between, so each rule is
//! idempotent.

use consensus::{EntryInfo, JournaledBytes, NodeKey};

use super::Sessions;
use super::adoption::adopted_items;
use crate::replica::item::{JournalMessage, QueueItem};
use crate::replica::lazy::LazyList;
use crate::replica::queue::{FlowControl, packet_id, position_of};
use crate::replica::request::{AdoptedSession, ImportedSessionState, Recipient, SessionTerms, Subscription, Will};
use crate::replica::session::{DetachReason, Presence, Session};
use crate::replica::unreleased::AwaitingRel;
use crate::routing::frame::{FrameRecipients, HOPS_MAX};
use crate::routing::groups::MemberSelector;
use crate::{ConnectionEndCause, Options};

/// The requests that import one session.
pub(super) struct SessionImport<'a> {
    pub from: NodeKey,
    pub adopted: AdoptedSession<'a>,
    pub subscribes: bool,
    /// Further state of the imported session; `None` with version 2 of the rules.
    pub past: Option<ImportedSessionState>,
}

/// Says in which Raft histories the client has had a connection since the fork. "There" is the imported history.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ClientActivity {
    NotThere,
    OnlyThere,
    InBoth,
}

impl Sessions {
    pub(super) fn merge(&mut self, imported: SessionImport<'_>, proposal: JournaledBytes<'_>) {
        let (terms, held_ids) = (imported.adopted.terms, adopted_items(&imported.adopted, proposal));
        let (known, has_past) = (self.table.find(terms.id), imported.past.is_some());
        let seen = imported.client_activity(known.map(|slot| &self.table[slot]));
        let Session {
            // The client id is the same in both sessions.
            id: _,
            // These four fields come from the session that expires later.
            rules: _,
            facts: _,
            node,
            presence,
            // The creation time stays. A new session gets the time of the import, which tells `import.rs` that it lacks all
            // messages.
            created_at: _,
            // The value stays, as it is the index of an entry in this Raft history.
            attached_in: _,
            // The filters of both sessions. A filter gets the options that the client has set last, or else the options with
            // the higher QoS.
            subscriptions,
            // The will of a connection of the other history, unless the client is connected here.
            will,
            // All ids that await PUBREL become uncertain. They come from the other history if the client has connected only
            // there.
            awaiting_rel,
            // The higher of the two counts, as both include the drops before the fork.
            dropped,
            // The messages of this history, followed by the messages that it lacks. These arrive later, in separate
            // requests.
            queue: _,
        } = imported.into_session(self.at);
        self.work.has_new_rules |= has_past;
        if let Some(slot) = known.filter(|_| seen != ClientActivity::NotThere) {
            if has_past {
                self.extend_expiry_from_import(slot, node, terms, presence);
            }
            self.add_subscriptions(slot, &subscriptions, has_past.then_some(seen));
        }
        let slot = self.prepare_adoption(node, terms, subscriptions.into());
        self.release_held_ids(slot, &held_ids);
        if has_past {
            self.merge_packet_ids(slot, awaiting_rel, seen);
            self.table[slot].dropped = self.table[slot].dropped.max(dropped);
        }
        let has_will = will.is_some();
        if known.is_none() || (has_will && !self.table[slot].is_attached() && !self.table[slot].is_prepared()) {
            self.detach_merged_session(slot, will);
        }
        if known.is_none() && !has_will && has_past && !self.table[slot].is_buffer() {
            self.update_session(slot, |session| session.presence = presence);
        }
    }

    /// Detaches a merged session. The will delay and the expiry begin now, as the client has to find a node again.
    fn detach_merged_session(&mut self, slot: u32, will: Option<Box<Will>>) {
        self.detach(slot, DetachReason::NodeLost, u64::MAX, |session| session.will = will);
    }

    /// Ends a connection so that it reconnects to the merged session. The will is dropped, as the client did nothing to
    /// trigger it.
    fn force_reconnect(&mut self, slot: u32) {
        if self.table[slot].is_attached() {
            self.update_session(slot, |session| session.will = None);
            self.evict_connection(slot, ConnectionEndCause::NoQuorum, DetachReason::Disconnected);
        }
    }

    /// Takes the settings and the presence of the imported session if it expires later. The client may have left a
    /// connection in this history long ago, and the end of that connection would start a shorter expiry.
    fn extend_expiry_from_import(&mut self, slot: u32, node: NodeKey, terms: SessionTerms<'_>, mut presence: Presence) {
        let (own, unix) = (&self.table[slot], self.at.unix);
        if let Presence::Detached { how, .. } = &mut presence
            && own.is_prepared()
        {
            *how = DetachReason::Prepared;
        }
        let ends_later = match own.is_attached() {
            true => terms.rules.expiry > own.rules.expiry,
            false => own.ends_at().is_some_and(|own| presence.ends_at(terms.rules).is_none_or(|it| it > own)),
        };
        if !ends_later || own.is_buffer() {
            return;
        }
        let limits = self.update_session(slot, |session| {
            // Unpack the queue before the limits change, as it must get the old limits by which it was accounted.
            session.queue_mut();
            session.facts =
                session.facts_with_wider_window(terms.facts.0, unix).unwrap_or_else(|| terms.facts.0.into());
            session.rules = terms.rules;
            if !session.is_attached() {
                (session.node, session.presence) = (node, presence);
            }
            session.limits()
        });
        self.change_queue(slot, |editor| editor.queue.limits = limits);
        self.force_reconnect(slot);
    }

    /// Adds the imported subscriptions. With version 2 of the rules `seen` is `None`, and an existing filter keeps its
    /// options.
    fn add_subscriptions(&mut self, slot: u32, others: &[Subscription], seen: Option<ClientActivity>) {
        let (session, qos) = (&self.table[slot], |of: &Subscription| Options::unpack(of.options).qos);
        let is_taken = |other: &&Subscription| {
            let found = session.subscriptions.binary_search_by(|own| own.filter.cmp(&other.filter));
            match (found.map(|at| &session.subscriptions[at]), seen) {
                (Err(_), _) => true,
                (Ok(own), Some(ClientActivity::OnlyThere)) => own.options != other.options,
                (Ok(own), Some(_)) => qos(own) < qos(other),
                (Ok(_), None) => false,
            }
        };
        let new: Vec<Subscription> = others.iter().filter(is_taken).cloned().collect();
        if !new.is_empty() && session.rules.expiry > 0 {
            self.force_reconnect(slot);
            new.into_iter().for_each(|subscription| self.subscribe(slot, subscription));
        }
    }

    fn merge_packet_ids(&mut self, slot: u32, other: LazyList<AwaitingRel>, seen: ClientActivity) {
        let session = &mut self.table[slot];
        match seen {
            ClientActivity::OnlyThere => session.awaiting_rel = other,
            ClientActivity::InBoth if !session.is_attached() => session.forget_awaiting_rel_ids(),
            ClientActivity::InBoth | ClientActivity::NotThere => {}
        }
    }

    /// Queues the imported items. An item without a message causes a PUBREL, so that the client releases its packet
    /// identifier.
    fn release_held_ids(&mut self, slot: u32, items: &[(u16, QueueItem)]) {
        self.change_queue(slot, |editor| {
            let (own_id, queue) = (packet_id(editor.queue.next), &mut *editor.queue);
            for (id, item) in items.iter().filter(|(_, item)| item.stored.is_none()) {
                queue.next = position_of(*id, queue.next);
                queue.push(*item, FlowControl::Stopped);
            }
            // The client may hold further packet identifiers of the other history, so new messages continue with the
            // identifiers of this history.
            queue.next = position_of(own_id, queue.next);
            for (_, item) in items.iter().filter(|(_, item)| item.stored.is_some()) {
                queue.push(*item, FlowControl::Stopped);
            }
        });
    }

    pub(super) fn queue_imported(&mut self, stored: JournalMessage, recipient: &Recipient<'_>) {
        match *recipient {
            Recipient::Session { id, options, group } => {
                let like = QueueItem { options, group, ..QueueItem::default() };
                if let Some(slot) = self.table.find(id) {
                    self.change_queue(slot, |editor| editor.push(&stored.into(), like));
                }
            }
            Recipient::Group { key, affinity } => {
                let pick = affinity
                    .checked_sub(1)
                    .map_or(MemberSelector::Index(0), |token| MemberSelector::Sticky(token.into()));
                self.queue_shared(key, pick, FrameRecipients::Picks(HOPS_MAX), &stored.into());
            }
        }
    }
}

impl SessionImport<'_> {
    fn client_activity(&self, own: Option<&Session>) -> ClientActivity {
        let is_only_there = |past: &ImportedSessionState| own.is_none_or(|own| !own.has_been_attached_since(past.fork));
        // A restart of the other node has ended the connections that it had since before the fork.
        let has_lost_connection = |past: &ImportedSessionState| past.used_on == Some(self.from);
        if !self.subscribes && !self.past.as_ref().is_some_and(has_lost_connection) {
            ClientActivity::NotThere
        } else if self.past.as_ref().is_some_and(is_only_there) {
            ClientActivity::OnlyThere
        } else {
            ClientActivity::InBoth
        }
    }

    /// Builds the imported session without its queue, with its times converted to the clock of this history.
    fn into_session(self, at: EntryInfo) -> Session {
        let SessionImport { from, adopted: AdoptedSession { terms, subscriptions, will, .. }, past, .. } = self;
        let mut session = Session::new(from, terms, DetachReason::NodeLost, at);
        (session.subscriptions, session.will) = (subscriptions.into(), will.map(Box::new));
        if let Some(ImportedSessionState { is_disconnected, absent_ms, fingerprints, dropped, .. }) = past {
            let how = if is_disconnected { DetachReason::Disconnected } else { DetachReason::NodeLost };
            let [time, unix] = [at.time, at.unix].map(|now| now.saturating_sub(absent_ms));
            session.presence = Presence::detached(how, EntryInfo { time, unix, ..at });
            (session.awaiting_rel, session.dropped) =
                (LazyList::new(AwaitingRel { ids: Vec::new(), fingerprints }), dropped);
        }
        session
    }
}
