//! Sessions begin, get and lose connections, and end.

use std::collections::BTreeSet;

use consensus::NodeKey;

use super::{RULES_GROUPS, Sessions};
use crate::Cause;
use crate::replicated::lazy::Lazy;
use crate::replicated::notice::{Answer, Attached, Notice};
use crate::replicated::request::{Adopted, Attach, Handle, Subscription, Terms};
use crate::replicated::session::{Parting, Presence, Session};

impl Sessions {
    pub(super) fn attach(&mut self, node: NodeKey, seen: u64, attach: Attach<'_>) {
        let address = attach.address;
        let answer = self.answer(node, seen, attach);
        let slot = if let Answer::Attached(attached) = &answer { Some(attached.handle.slot) } else { None };
        if self.at.own == Some(node) {
            self.tell(address.shard, Notice::Answer(address, answer));
        }
        if let Some(slot) = slot {
            self.change_queue(slot, |_| {});
        }
    }

    fn answer(&mut self, node: NodeKey, seen: u64, attach: Attach<'_>) -> Answer {
        let Attach { address, terms, clean_start, creates, will } = attach;
        let known = self.table.find(terms.id);
        // A CONNECT that has waited behind a network split must not take the session from a later one.
        if known.is_some_and(|slot| self.table[slot].attached_in > seen) {
            return Answer::AskAgain;
        }
        let cause = if clean_start { Cause::Discarded } else { Cause::TakenOver };
        let kept = known.filter(|slot| self.vacate(*slot, cause));
        if kept.is_none() && !creates {
            return Answer::NoSession;
        }
        let slot = kept.unwrap_or_else(|| self.begin(node, terms, Parting::Disconnected));
        self.attachments += 1;
        let (attachment, index) = (self.attachments, self.at.index);
        let (unix, counts_sent) = (self.at.unix, self.at.rules >= RULES_GROUPS);
        self.update(slot, |session| {
            let facts = counts_sent.then(|| session.widened(terms.facts.0, unix)).flatten();
            session.presence = Presence::Attached { address, attachment };
            (session.node, session.attached_in) = (node, index);
            (session.rules, session.facts, session.will) =
                (terms.rules, facts.unwrap_or_else(|| terms.facts.0.into()), will.map(Box::new));
        });
        let Session { created_at, subscriptions, awaiting_rel, queue, .. } = &self.table[slot];
        Answer::Attached(Box::new(Attached {
            handle: Handle { slot, attachment },
            is_present: kept.is_some(),
            expiry: terms.rules.expiry,
            created_at: *created_at,
            subscriptions: subscriptions.clone(),
            awaiting_rel: awaiting_rel.to_vec(),
            sent: queue.handed,
            window: queue.items.range(..queue.count_before(queue.handed)).cloned().collect(),
        }))
    }

    /// Makes a session ready for a new connection. Returns false if it has ended.
    fn vacate(&mut self, slot: u32, cause: Cause) -> bool {
        if self.table[slot].is_attached() {
            self.displace(slot, cause, Parting::Disconnected);
        } else {
            self.expire_session(slot);
        }
        let Some(session) = self.table.pages.get(slot) else { return false };
        if cause == Cause::Discarded || session.rules.expiry == 0 {
            self.end(slot);
            return false;
        }
        // Only a will with a delay is dropped when the client is back in time. [MQTT-3.1.3-9]
        if session.will.as_ref().is_some_and(|will| will.delay == 0) {
            self.fire_will(slot);
        }
        true
    }

    fn begin(&mut self, node: NodeKey, terms: Terms<'_>, how: Parting) -> u32 {
        let slot = self.table.vacant();
        self.insert(slot, Session::new(node, terms, how, self.at));
        slot
    }

    /// Takes a session from its connection.
    pub(super) fn displace(&mut self, slot: u32, cause: Cause, how: Parting) {
        if let Some(address) = self.table[slot].address_at(self.at.own) {
            self.tell(address.shard, Notice::Displaced(address, cause));
        }
        self.detach(slot, how, |_| {});
    }

    pub(super) fn detach(&mut self, slot: u32, how: Parting, change: impl FnOnce(&mut Session)) {
        let presence = Presence::detached(how, self.at);
        self.update(slot, |session| {
            change(session);
            session.presence = presence;
            session.awaiting_rel.shrink_to_fit();
        });
        self.give_back_left(slot, None);
        self.change_queue(slot, |queue| queue.items.shrink_to_fit());
        self.expire_session(slot);
    }

    pub(super) fn expire_session(&mut self, slot: u32) {
        let session = &self.table[slot];
        if session.ends_at().is_some_and(|at| at <= self.at.time) {
            self.end(slot);
        } else if session.will_at().is_some_and(|at| at <= self.at.time) {
            self.fire_will(slot);
        }
    }

    fn fire_will(&mut self, slot: u32) {
        if let Some(will) = self.update(slot, |session| session.will.take()) {
            self.publish_will(&will.message.0);
        }
    }

    pub(super) fn end(&mut self, slot: u32) {
        let session = self.remove(slot);
        if let Some(will) = &session.will {
            self.publish_will(&will.message.0);
        }
        self.give_back(&session);
    }

    /// Returns the slot of the session. One that the client has in the log already keeps its subscriptions.
    pub(super) fn prepare(
        &mut self,
        node: NodeKey,
        terms: Terms<'_>,
        subscriptions: Vec<Subscription>,
    ) -> u32 {
        let slot = self.table.find(terms.id).unwrap_or_else(|| self.begin(node, terms, Parting::Prepared));
        if self.table[slot].is_prepared() {
            subscriptions.into_iter().for_each(|subscription| self.subscribe(slot, subscription));
        }
        slot
    }

    /// Since the session was prepared, it has got messages both in memory and here. The former go first.
    pub(super) fn adopt(&mut self, node: NodeKey, adopted: Adopted<'_>) {
        let Adopted { terms, subscriptions, will, awaiting_rel, messages } = adopted;
        let slot = self.prepare(node, terms, subscriptions);
        let is_prepared = self.table[slot].is_prepared();
        self.change_queue(slot, |queue| {
            let handed = queue.count_before(queue.handed);
            let logged = queue.items.split_off(handed);
            for (id, body, options, group) in &messages {
                match body.clone().map(|body| body.0) {
                    message if is_prepared && *id > 0 => queue.push_sent(*id, message, *options, *group),
                    Some(message) => queue.push(message, *options, *group),
                    None => {}
                }
            }
            let known: BTreeSet<&[u8]> =
                messages.iter().filter_map(|m| Some(m.1.as_ref()?.0.as_bytes())).collect();
            for item in logged {
                if let Some(message) = item.message.filter(|message| !known.contains(message.as_bytes())) {
                    queue.push(message, item.options, item.group);
                }
            }
        });
        if is_prepared {
            self.detach(slot, Parting::Disconnected, |session| {
                (session.will, session.awaiting_rel) = (will.map(Box::new), Lazy::new(awaiting_rel));
            });
        }
    }
}
