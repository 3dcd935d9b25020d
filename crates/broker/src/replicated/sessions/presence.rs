//! Sessions begin, get and lose connections, and end.

use consensus::{NodeKey, codec};
use mqtt::Epoch;

use super::Sessions;
use crate::ownership::{Admission, Claimant, Owner};
use crate::replicated::notice::{Answer, Attached, Counted, Notice};
use crate::replicated::pace::Pace;
use crate::replicated::request::{Attach, Facts, Handle, Terms};
use crate::replicated::session::{Parting, Presence, Session, connected_at};
use crate::will::End;
use crate::{Cause, SessionChange};

/// No entry has more.
const ATTACHES_PER_ENTRY: u64 = 1 << 20;

impl Sessions {
    pub(super) fn attach(&mut self, node: NodeKey, seen: u64, mut attach: Attach<'_>) {
        let (address, admission) = (attach.address, self.admission(attach.terms));
        self.work.has_new_rules |= admission != Admission::Admit;
        if admission == Admission::Refuse {
            if self.at.own == Some(node) {
                self.tell(address.shard, Notice::Answer(address, Answer::Foreign));
            }
            return;
        }
        attach.clean_start |= admission == Admission::BeginAnew;
        self.wills.note_attach(attach.terms.id, seen);
        if self.has_current_rules() {
            // The number depends only on the position of the request in the Raft log, so the loss of an entry gives it to no other session.
            self.counters.attachments =
                (self.counters.attachments + 1).max(self.at.index * ATTACHES_PER_ENTRY);
        }
        let answer = self.answer(node, seen, attach);
        let slot = if let Answer::Attached(attached) = &answer { Some(attached.handle.slot) } else { None };
        if self.at.own == Some(node) {
            self.tell(address.shard, Notice::Answer(address, answer));
        }
        if let Some(slot) = slot {
            let limits = self.table[slot].limits();
            self.change_queue(slot, |editor| editor.queue.limits = limits);
            self.refill(slot);
        }
    }

    /// The shard has asked its own replica about the owner, but that may have lacked the latest entries.
    fn admission(&self, terms: Terms<'_>) -> Admission {
        let slot = self.table.find(terms.id).filter(|_| self.has_rules_3());
        let judge = |slot: u32| {
            let new = codec::take::<Facts<'_>>(&mut &*terms.facts.0)?;
            let claimant = Claimant::without_session(Owner::of_facts(&new), new.restriction);
            let old = (!claimant.is_unrestricted()).then_some(&*self.table[slot].facts)?;
            Some(claimant.admission(Owner::of_facts(&codec::take(&mut &*old)?)))
        };
        slot.and_then(judge).unwrap_or(Admission::Admit)
    }

    fn answer(&mut self, node: NodeKey, seen: u64, attach: Attach<'_>) -> Answer {
        let Attach { address, terms, clean_start, creates, will } = attach;
        let known = self.table.find(terms.id);
        // A CONNECT that has waited behind a network split must not take the session from a later one.
        if let Some(rival) = known.map(|slot| &self.table[slot]).filter(|rival| rival.attached_in > seen) {
            return Answer::AskAgain { rival_at: connected_at(&rival.facts) };
        }
        // The client had left its old connection when it sent this CONNECT, which may have waited for long.
        if let Some(old) =
            known.filter(|old| self.table[*old].is_attached() && self.table[*old].will.is_some())
            && let Some(Epoch(sent_at)) = connected_at(terms.facts.0)
        {
            self.table[old].end_will(End::before(sent_at.min(self.at.unix)));
        }
        let cause = if clean_start { Cause::Discarded } else { Cause::TakenOver };
        let shard = (self.at.own == Some(node)).then_some(address.shard);
        let kept = known.filter(|slot| self.vacate(*slot, cause, shard));
        if kept.is_none() && !creates {
            return Answer::NoSession;
        }
        let slot = kept.unwrap_or_else(|| self.begin_session(node, terms, Parting::Disconnected));
        if self.table[slot].node != node {
            [self.table[slot].node, node].into_iter().for_each(|node| self.count(node, Counted::TakenOver));
        }
        self.counters.attachments += u64::from(!self.has_current_rules());
        self.slots_after_gap.iter_mut().for_each(|slots| _ = slots.insert(self.counters.attachments, slot));
        let (attachment, index) = (self.counters.attachments, self.at.index);
        let (unix, counts_sent, forked_until) =
            (self.at.unix, self.has_current_rules(), self.counters.forked_until);
        self.update(slot, |session| {
            // A packed queue has to get the limits by which it was counted.
            session.queue_mut();
            let facts = counts_sent.then(|| session.widened(terms.facts.0, unix)).flatten();
            if (1..forked_until).contains(&session.attached_in) {
                session.doubt_packet_ids();
            }
            session.presence = Presence::Attached { address, attachment };
            (session.node, session.attached_in) = (node, index);
            (session.rules, session.facts, session.will) =
                (terms.rules, facts.unwrap_or_else(|| terms.facts.0.into()), will.map(Box::new));
        });
        if self.has_rules_3() {
            // The queue may have dropped a whole round of packet identifiers meanwhile.
            self.work.has_new_rules |= self.table[slot].queue_mut().renumber_before(u64::MAX);
        }
        let session @ Session { created_at, subscriptions, awaiting_rel, .. } = &self.table[slot];
        let queue = session.queue();
        Answer::Attached(Box::new(Attached {
            handle: Handle { slot, attachment },
            is_present: kept.is_some(),
            expiry: terms.rules.expiry,
            created_at: *created_at,
            subscriptions: subscriptions.clone(),
            awaiting_rel: awaiting_rel.ids.clone(),
            doubtful: awaiting_rel.doubtful(),
            sent: queue.handed,
            window: queue.window.iter().copied().collect(),
            backlog: session.backlog(),
            late_until: if queue.backlog.qos0 > 0 {
                queue.next
            } else {
                queue.iter(0).next().map_or(0, |first| first.position + 1)
            },
        }))
    }

    /// Makes a session ready for a new connection, which has a `shard` if it is on this node. Returns false if the session has ended.
    fn vacate(&mut self, slot: u32, cause: Cause, shard: Option<u16>) -> bool {
        if self.table[slot].is_attached() {
            self.displace(slot, cause, Parting::Disconnected);
        } else {
            self.expire_session(slot);
        }
        if self.table.pages.get(slot).is_none() {
            return false;
        }
        self.report_change(shard, slot, SessionChange::ended_by(cause, None));
        let session = &self.table[slot];
        if cause == Cause::Discarded || session.rules.expiry == 0 {
            self.count(session.node, Counted::Discarded);
            self.end(slot);
            return false;
        }
        // Only a will with a delay is dropped when the client is back in time. [MQTT-3.1.3-9]
        if session.will.as_ref().is_some_and(|will| will.delay == 0) {
            self.fire_will(slot);
        }
        true
    }

    pub(super) fn begin_session(&mut self, node: NodeKey, terms: Terms<'_>, how: Parting) -> u32 {
        let slot = self.table.vacant();
        self.insert(slot, Session::new(node, terms, how, self.at));
        slot
    }

    /// Takes a session from its connection.
    pub(super) fn displace(&mut self, slot: u32, cause: Cause, how: Parting) {
        if let Some(address) = self.table[slot].address_at(self.at.own) {
            self.tell(address.shard, Notice::Displaced(address, cause));
        }
        self.detach(slot, how, u64::MAX, |_| {});
    }

    /// No message from the position `sent` on has left.
    pub(super) fn detach(&mut self, slot: u32, how: Parting, sent: u64, change: impl FnOnce(&mut Session)) {
        let presence = Presence::detached(how, self.at);
        self.parted.extend((self.at.own == Some(self.table[slot].node)).then_some(slot));
        self.update(slot, |session| {
            change(session);
            session.presence = presence;
            session.awaiting_rel.shrink_to_fit();
        });
        self.change_queue(slot, |editor| {
            editor.queue.remove_qos0(sent);
            editor.queue.take_back(sent);
            editor.queue.pace = Pace::NONE;
        });
        self.return_to_groups(slot, None);
        self.expire_session(slot);
    }

    pub(super) fn expire_session(&mut self, slot: u32) {
        let session = &self.table[slot];
        if session.ends_at().is_some_and(|at| at <= self.at.time) {
            self.report_change(self.reporter(), slot, SessionChange::EXPIRED);
            self.end(slot);
        } else if session.will_at().is_some_and(|at| at <= self.at.time) {
            self.fire_will(slot);
        }
    }

    fn count(&mut self, node: NodeKey, counted: Counted) {
        if self.at.own == Some(node) {
            self.tell(0, Notice::Count(counted));
        }
    }

    fn fire_will(&mut self, slot: u32) {
        if let Some(will) = self.update(slot, Session::take_will) {
            self.publish_will(&will.message.0, self.table[slot].node, self.will_owner(&self.table[slot]));
        }
    }

    pub(super) fn end(&mut self, slot: u32) {
        let mut session = self.remove(slot);
        self.count(session.node, Counted::Terminated);
        if let Some(will) = session.take_will() {
            self.publish_will(&will.message.0, session.node, self.will_owner(&session));
        }
        self.give_back(&session);
    }
}
