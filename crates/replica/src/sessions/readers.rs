//! The rules that keep denied messages out of the queues of absent sessions (decisions/access.md#the-acl-at-delivery). `replica/readers.rs` requests them.

use consensus::codec::{self, Raw};
use model::access::{ReadRules, Verdict};
use mqtt::QoS;

use super::Sessions;
use crate::request::ConnectionFacts;

/// The number of rules that cost one step of the work budget.
const RULES_PER_STEP: usize = 16;

/// The decoded [`ConnectionFacts::read_rules`] of a session.
pub(super) struct AbsentReader {
    mount: Box<str>,
    rules: ReadRules,
}

impl AbsentReader {
    pub fn from_facts(facts: &ConnectionFacts<'_>) -> Option<AbsentReader> {
        Some(AbsentReader { rules: ReadRules::decode(facts.read_rules.0)?, mount: facts.mount.into() })
    }

    pub fn denies(&self, topic: &str, qos: u8) -> bool {
        let topic = topic.strip_prefix(&*self.mount).unwrap_or(topic);
        self.rules.verdict(topic, QoS::from_bits(qos).unwrap_or_default()) == Verdict::Deny
    }

    /// The steps of the work budget that one check costs.
    pub fn cost(&self) -> u64 {
        (self.rules.len() / RULES_PER_STEP) as u64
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
        self.change_facts(slot, |facts, out| {
            codec::put(out, &ConnectionFacts { reader: None, reader_grant: Raw::default(), ..facts })
        });
    }

    fn change_facts(&mut self, slot: u32, encode: impl FnOnce(ConnectionFacts<'_>, &mut Vec<u8>)) {
        self.update_session(slot, |session| {
            let mut bytes = Vec::new();
            if let Some(facts) = codec::take(&mut &*session.facts) {
                encode(facts, &mut bytes);
                session.facts = bytes.into();
            }
        });
    }

    /// True if any absent session has read rules.
    pub(crate) fn has_readers(&self) -> bool {
        !self.readers.is_empty()
    }
}
