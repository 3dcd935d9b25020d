//! Committed entries on their way into the machine, and the clock of the log.

use raft::eraftpb::{Entry, EntryType};

use super::Group;
use crate::codec::Raw;
use crate::ledger::{EntryHead, LogTime, Proposal};
use crate::{Machine, Now, Position, codec};

/// The time of the log as this node would write it: that of the latest entry, and the monotonic time since.
#[derive(Default)]
pub(super) struct Clock {
    time: u64,
    set_at: u64,
    /// Entries up to this one are older than the setting.
    index: u64,
}

impl Clock {
    pub fn new(index: u64, time: u64, now: Now) -> Clock {
        Clock { time, set_at: now.at, index }
    }

    pub fn read(&self, now: Now) -> u64 {
        self.time.saturating_add(now.at.saturating_sub(self.set_at))
    }
}

impl<M: Machine, T> Group<M, T> {
    /// Runs one round of Raft. Returns false if there was nothing to do.
    pub(super) fn round(&mut self, now: Now) -> bool {
        let Some(engine) = &mut self.engine else { return false };
        let Some(committed) = engine.round(&mut self.journal, now.at, &mut self.out) else { return false };
        for entry in &committed {
            if entry.entry_type == EntryType::EntryNormal {
                self.apply(entry, now);
            } else if let (Some(engine), Some(change)) = (&mut self.engine, codec::decode(&entry.context)) {
                engine.apply_change(change);
            }
        }
        true
    }

    /// Applies the rest of a log that ends here. Each of its entries may have been committed.
    pub(super) fn apply_rest(&mut self, now: Now) {
        let rest = self.engine.iter().flat_map(|engine| engine.log().since(engine.applied));
        let rest: Vec<Entry> =
            rest.filter(|entry| entry.entry_type == EntryType::EntryNormal).cloned().collect();
        rest.iter().for_each(|entry| self.apply(entry, now));
    }

    fn apply(&mut self, entry: &Entry, now: Now) {
        let mut bytes = &entry.data[..];
        // The first entry of a leader is empty.
        let Some(EntryHead { time, lost, forgotten }) = codec::take(&mut bytes) else { return };
        let (own, is_author) = (self.setup.node, entry.term == self.own_term);
        self.ledger.time = LogTime { time: time.time.max(self.ledger.time.time), ..time };
        let LogTime { time, unix } = self.ledger.time;
        if (!is_author && entry.index > self.clock.index) || time > self.clock.read(now) {
            self.clock = Clock::new(entry.index, time, now);
        }
        let is_own = self.proposals.has_begun();
        let mut position =
            Position { index: entry.index, time, unix, own: is_own.then_some(own), is_author, rules: 0 };
        while let Some(proposal) = codec::take::<Proposal<Raw<'_>>>(&mut bytes) {
            position.rules = proposal.named_rules().unwrap_or(position.rules);
            if !self.ledger.admit(&proposal) {
                continue;
            }
            if proposal.number == 1 {
                self.machine.lose(proposal.node, position);
            }
            if (proposal.node, proposal.run) == (own, self.setup.run) {
                self.proposals.confirm(proposal.number, now.at);
                position.own = Some(own);
            }
            self.machine.apply(proposal.node, proposal.seen, proposal.bytes.0, position);
        }
        for node in lost.iter().chain(&forgotten) {
            self.ledger.origins.entry(*node).and_modify(|origin| origin.is_lost = true);
            self.machine.lose(*node, position);
        }
        self.ledger.origins.retain(|node, _| !forgotten.contains(node));
        self.machine.expire(position);
    }
}
