//! Reads of the journal. Each has a ticket, for which its owner asks in every turn.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::journal::Journal;
use crate::{Effect, Now, Read};

#[derive(Default)]
pub(super) struct Reads {
    /// Reads that the driver does not know yet, each behind the address up to which the journal has to be on disk for it.
    waiting: Vec<(u64, u64, Read)>,
    pub done: BTreeMap<u64, Vec<Bytes>>,
}

impl Reads {
    pub fn start(&mut self, read: Read, journal: &mut Journal) -> u64 {
        let end = match &read {
            Read::Bytes(ranges) => ranges.iter().map(|range| range.end).max().unwrap_or(0),
            Read::Records(range) => range.end,
        };
        let ticket = journal.ticket();
        self.waiting.push((end.min(journal.end), ticket, read));
        ticket
    }

    /// Hands reads to the driver, and drops the results whose owners have gone.
    pub fn end_turn(&mut self, journal: &mut Journal, now: Now, out: &mut Vec<Effect>) {
        self.done.clear();
        let ready = self.waiting.extract_if(.., |(end, ..)| journal.is_synced(*end));
        out.extend(ready.map(|(_, ticket, read)| Effect::Read(ticket, read)));
        self.waiting.iter().for_each(|(end, ..)| journal.sync_up_to(*end, now.at, out));
    }
}
