//! Reads of the journal. Each read has a ticket, with which its owner polls for the result in every turn.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::journal::Journal;
use crate::{Effect, JournalRead, Now};

#[derive(Default)]
pub(super) struct JournalReads {
    /// Reads not yet passed to the driver: the address up to which the journal has to be synced first, the ticket, and the
    /// read.
    waiting: Vec<(u64, u64, JournalRead)>,
    pub done: BTreeMap<u64, Vec<Bytes>>,
}

impl JournalReads {
    pub fn start(&mut self, read: JournalRead, journal: &mut Journal) -> u64 {
        let end = match &read {
            JournalRead::Bytes(ranges) => ranges.iter().map(|range| range.end).max().unwrap_or(0),
            JournalRead::Records(range) => range.end,
        };
        let ticket = journal.next_ticket();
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
