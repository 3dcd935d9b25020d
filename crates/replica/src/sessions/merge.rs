//! Merges a session from another Raft history into the session of this history (decisions/replication.md#a-replaced-history-is-imported).
//! [`Sessions::merge`] has the rule for each field. A session is imported at least twice, and its client may connect in between, so each rule is
//! idempotent.

use consensus::{EntryInfo, JournaledBytes, NodeKey};
use model::routing::frame::{FrameRecipients, HOPS_MAX};
use model::routing::groups::MemberSelector;
use model::{ConnectionEndCause, Options};

use super::Sessions;
use super::adoption::adopted_items;
use crate::kind::Kind;
use crate::lazy_list::LazyList;
use crate::queues::item::{JournalMessage, QueueItem};
use crate::queues::queue::{FlowControl, packet_id, position_of};
use crate::request::{AdoptedSession, ImportedSessionState, Recipient, SessionParameters, Subscription, Will};
use crate::session::{DetachReason, Session, SessionPresence};
use crate::unreleased::AwaitingRel;

/// The requests that import one session.
pub(super) struct SessionImport<'a> {
    pub from: NodeKey,
    pub adopted: AdoptedSession<'a>,
    pub subscribes: bool,
    /// Further state of the imported session; `None` with state machine version 2.
    pub past: Option<ImportedSessionState>,
}

/// Says in which of two diverged Raft histories the client has connected. "There" in a variant means the imported history.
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
            // These four fields are taken from whichever of the two merged sessions expires later.
            rules: _,
            facts: _,
            node,
            presence,
            // The local creation time is kept. A newly created session gets the time of the import, from which `import.rs`
            // sees that all messages must be imported.
            created_at: _,
            // The local value is kept, because it is the index of an entry in this Raft history.
            attached_in: _,
            // The filters of both sessions. A filter gets the options that the client has set last, or else the options with
            // the higher QoS.
            subscriptions,
            // The will is taken from the imported session, unless the client is connected in this Raft history.
            will,
            // All packet ids that await PUBREL are marked as doubtful. They are taken from the imported session if the
            // client has connected only in the imported history.
            awaiting_rel,
            // The higher of the two drop counts is kept, because both include the drops from before the histories diverged.
            dropped,
            // The local queue is kept. Imported messages that it lacks are appended later, by separate requests.
            queue: _,
        } = imported.into_session(self.at);
        if let Some(slot) = known.filter(|_| seen != ClientActivity::NotThere) {
            if has_past {
                self.extend_expiry_from_import(slot, node, terms, presence);
            }
            self.add_subscriptions(slot, &subscriptions, has_past.then_some(seen));
        }
        let slot = self.prepare_adoption(node, terms, subscriptions.into());
        self.queue_imported_items(slot, &held_ids);
        if has_past {
            self.merge_packet_ids(slot, awaiting_rel, seen);
            self.table[slot].dropped = self.table[slot].dropped.max(dropped);
        }
        let has_will = will.is_some();
        if known.is_none()
            || (has_will && !self.table[slot].is_attached() && !self.table[slot].is_still_in_node_memory())
        {
            self.detach_merged_session(slot, will);
        }
        if known.is_none() && !has_will && has_past && self.table[slot].kind() == Kind::Client {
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

    /// Takes the settings and the connection state of the imported session if that session expires later. The client may
    /// have abandoned its local connection long ago, and the end of that connection would start a shorter expiry.
    fn extend_expiry_from_import(
        &mut self,
        slot: u32,
        node: NodeKey,
        terms: SessionParameters<'_>,
        mut presence: SessionPresence,
    ) {
        let (own, unix) = (&self.table[slot], self.at.unix);
        if let SessionPresence::Detached { how, .. } = &mut presence
            && own.is_still_in_node_memory()
        {
            *how = DetachReason::Prepared;
        }
        let ends_later = match own.is_attached() {
            true => terms.rules.expiry > own.rules.expiry,
            false => own
                .presence
                .expires_at(own.rules)
                .is_some_and(|own| presence.expires_at(terms.rules).is_none_or(|it| it > own)),
        };
        if !ends_later || own.kind() != Kind::Client {
            return;
        }
        let limits = self.update_session(slot, |session| {
            // Unpack the queue before its limits change, because its size was accounted under the old limits.
            session.queue_mut();
            session.facts =
                session.facts_with_wider_window(terms.facts.0, unix).unwrap_or_else(|| terms.facts.0.into());
            session.rules = terms.rules;
            if !session.is_attached() {
                (session.node, session.presence) = (node, presence);
            }
            session.queue_limits()
        });
        self.change_queue(slot, |editor| editor.queue.limits = limits);
        self.parted.push(slot);
        self.force_reconnect(slot);
    }

    /// Adds the imported subscriptions. With state machine version 2, `seen` is `None` and an existing filter keeps its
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
    fn queue_imported_items(&mut self, slot: u32, items: &[(u16, QueueItem)]) {
        self.change_queue(slot, |editor| {
            let (own_id, queue) = (packet_id(editor.queue.next), &mut *editor.queue);
            for (id, item) in items.iter().filter(|(_, item)| item.stored.is_none()) {
                queue.next = position_of(*id, queue.next);
                queue.push(*item, FlowControl::Stopped);
            }
            // Restore the local packet id counter. The client may still remember further packet ids of the imported history,
            // so new messages must not continue with those ids.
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
                    if self.declared.by_slot.contains_key(&slot) {
                        self.date_next_item(slot);
                    }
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
        // If the client's last connection was on the importing node, it has ended since the Raft histories diverged.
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
            session.presence = SessionPresence::detached(how, EntryInfo { time, unix, ..at });
            (session.awaiting_rel, session.dropped) =
                (LazyList::new(AwaitingRel { ids: Vec::new(), fingerprints }), dropped);
        }
        session
    }
}
