//! The rules that keep denied messages out of the queues of absent sessions (ADR 0094). `replica/readers.rs` requests them.

use std::cmp::Reverse;

use consensus::codec::{self, Raw};
use mqtt::{Message, QoS};

use super::Sessions;
use super::messages::delivery_options;
use crate::access::{ReadRules, Verdict};
use crate::replica::item::{ArrivingMessage, Delivery, JournalMessage, QueueItem};
use crate::replica::notice::FetchPurpose;
use crate::replica::request::ConnectionFacts;
use crate::replica::session::{Session, connected_at};
use crate::routing::groups::{PassStep, group_tag};
use crate::routing::subscription::Target;

/// The number of rules that cost one step of the work budget.
const RULES_PER_STEP: usize = 16;
/// Milliseconds after its CONNECT for which the shards may still count a member of a shared group as absent.
const NEW_MS: u64 = 10_000;

/// The decoded [`ConnectionFacts::read_rules`] of a session.
pub(super) struct AbsentReader {
    mount: Box<str>,
    rules: ReadRules,
}

impl AbsentReader {
    pub fn from_session(session: &Session) -> Option<AbsentReader> {
        let facts = codec::take::<ConnectionFacts<'_>>(&mut &*session.facts)?;
        Some(AbsentReader { rules: ReadRules::decode(facts.read_rules.0)?, mount: facts.mount.into() })
    }
}

impl Sessions {
    pub(super) fn set_read_rules(&mut self, id: &str, attached_in: u64, read_rules: Raw<'_>) {
        let is_meant = |slot: &u32| self.table[*slot].attached_in == attached_in && !self.table[*slot].is_attached();
        let Some(slot) = self.table.find(id).filter(is_meant) else { return };
        self.change_facts(slot, |facts, out| codec::put(out, &ConnectionFacts { read_rules, ..facts }));
        // The request may come from an earlier leader, so the present one checks it.
        self.parted.push(slot);
    }

    pub(super) fn forget_reader(&mut self, slot: u32) {
        self.change_facts(slot, |facts, out| codec::put(out, &ConnectionFacts { reader: None, ..facts }));
    }

    fn change_facts(&mut self, slot: u32, encode: impl FnOnce(ConnectionFacts<'_>, &mut Vec<u8>)) {
        self.work.has_new_rules = true;
        self.update_session(slot, |session| {
            let mut bytes = Vec::new();
            if let Some(facts) = codec::take(&mut &*session.facts) {
                encode(facts, &mut bytes);
                session.facts = bytes.into();
            }
        });
    }

    /// True if any absent session has read rules.
    #[inline]
    pub(in crate::replica) fn has_readers(&self) -> bool {
        !self.readers.is_empty()
    }

    /// True if the session is absent, and its stored rules deny a message.
    #[inline]
    pub(super) fn denies_absent_reader(&mut self, slot: u32, topic: &str, qos: u8) -> bool {
        self.has_readers()
            && self.has_rules_3()
            && !self.counters.are_readers_suspended
            && self.check_reader(slot, topic, qos)
    }

    #[inline(never)]
    fn check_reader(&mut self, slot: u32, topic: &str, qos: u8) -> bool {
        let Some(AbsentReader { mount, rules }) = self.readers.get(&slot) else { return false };
        let (topic, qos) = (topic.strip_prefix(&**mount).unwrap_or(topic), QoS::from_bits(qos).unwrap_or_default());
        let (is_denied, steps) = (rules.verdict(topic, qos) == Verdict::Deny, rules.len() / RULES_PER_STEP);
        self.work.has_new_rules |= is_denied;
        self.spend_budget(steps as u64);
        is_denied
    }

    /// Takes a message of a shared group that the connected members may not read, as far as the shards know these. An absent
    /// reader gets it, or else a member that has just connected. Without one a shard goes on with the next session group.
    #[cold]
    pub(super) fn queue_for_untried_member(
        &mut self,
        key: &str,
        step: PassStep,
        attempt: u32,
        arrival: &ArrivingMessage<'_>,
    ) {
        self.work.has_new_rules = true;
        let (message, group) = (arrival.message(), group_tag(key));
        let absent = self.absent_reader(key, &arrival.stored, message.as_ref()).map(|member| (member, 0));
        let new = || Some((self.newly_connected_member(key, attempt)?, step.to_affinity()));
        if let Some((member, affinity)) = absent.or_else(new) {
            let options = delivery_options(member, &self.table[member.session()], &arrival.stored).pack();
            let like = QueueItem { options, group, affinity, ..QueueItem::default() };
            self.change_queue(member.session(), |editor| editor.publish(arrival, like));
        } else if self.at.is_author {
            let item = QueueItem { stored: Some(arrival.stored), group, ..QueueItem::default() };
            let next = PassStep(step.0 - attempt + PassStep::TRIES_MAX);
            self.give_errand(0, FetchPurpose::Denied(next), Delivery { item, message });
        }
    }

    /// Returns an absent member that has space for a message, and whose stored rules do not deny it.
    fn absent_reader(&mut self, key: &str, stored: &JournalMessage, message: Option<&Message>) -> Option<Target> {
        let mut absent = self.filters.groups.get(key)?.detached.clone();
        let first = self.at.index as usize % absent.len().max(1);
        absent.rotate_left(first);
        self.spend_budget(absent.len() as u64);
        absent.into_iter().find(|member| {
            let session = &self.table[member.session()];
            let qos = delivery_options(*member, session, stored).qos;
            (qos > 0 || session.rules.keeps_qos0)
                && !self.is_member_queue_full(*member)
                && !message.is_some_and(|it| self.denies_absent_reader(member.session(), it.view().topic, qos))
        })
    }

    /// Returns one of the members that have just connected. The newest has the rank 0.
    fn newly_connected_member(&self, key: &str, rank: u32) -> Option<Target> {
        let is_new = |member: &Target| {
            connected_at(&self.table[member.session()].facts)
                .is_some_and(|at| at.0.saturating_add(NEW_MS) > self.at.unix)
        };
        let mut members: Vec<Target> = self.filters.groups.get(key)?.connected_from(0).filter(is_new).collect();
        members.sort_by_key(|member| Reverse(self.table[member.session()].attached_in));
        members.get(rank as usize).copied()
    }
}
