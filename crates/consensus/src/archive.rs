//! A sparse index of the applied entries that the journal keeps for replicas that are behind.

use std::collections::VecDeque;
use std::ops::Range;

use raft::eraftpb::Entry;
use serde::{Deserialize, Serialize};

use crate::journal::EntryLocation;

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Archive {
    /// The index before the first archived entry, and the index of the last archived entry.
    pub base: u64,
    pub last: u64,
    /// Raft log entries up to this index must not be sent to other replicas, which may not support the state machine version
    /// of these entries.
    pub withheld: u64,
    /// The first index of each term, and the term.
    terms: VecDeque<(u64, u64)>,
    spans: VecDeque<EntrySpan>,
}

/// A range of Raft log entries that are read from disk together. Their journal records may also contain entries outside the
/// range, and entries that Raft has overwritten.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct EntrySpan {
    pub entries: Range<u64>,
    pub records: Range<u64>,
}

impl Archive {
    pub fn empty_after(index: u64, term: u64) -> Archive {
        Archive { base: index, last: index, terms: [(index, term)].into(), ..Archive::default() }
    }

    /// Adds the next entry to the index. A new range of entries (span) begins once the last range has `span_bytes`.
    pub fn push(&mut self, entry: &Entry, at: EntryLocation, span_bytes: u64) {
        debug_assert!(entry.index == self.last + 1, "the archive has no gaps");
        self.last = entry.index;
        if self.term(entry.index) != entry.term {
            self.terms.push_back((entry.index, entry.term));
        }
        match self.spans.back_mut() {
            Some(span) if at.end == span.records.end || at.record < span.records.start + span_bytes => {
                (span.entries.end, span.records.end) = (entry.index + 1, at.end);
            }
            _ => self.spans.push_back(EntrySpan { entries: entry.index..entry.index + 1, records: at.record..at.end }),
        }
    }

    pub fn term(&self, index: u64) -> u64 {
        self.terms.iter().rfind(|(first, _)| *first <= index).map_or(0, |(_, term)| *term)
    }

    /// The span of an entry, joined with the spans that begin less than `ahead` bytes behind it.
    pub fn span_of(&self, index: u64, ahead: u64) -> Option<EntrySpan> {
        let mut spans = self.spans.range(self.spans.partition_point(|span| span.entries.end <= index)..);
        let first = spans.next()?;
        let last = spans.take_while(|span| span.records.start < first.records.end + ahead).last().unwrap_or(first);
        Some(EntrySpan {
            entries: first.entries.start..last.entries.end,
            records: first.records.start..last.records.end,
        })
    }

    /// The address range of the journal records that hold all archived entries.
    pub fn record_range(&self) -> Option<Range<u64>> {
        Some(self.spans.front()?.records.start..self.spans.back()?.records.end)
    }

    /// Drops the oldest entries, at most up to `index`, while the archive has more than `kept` bytes.
    pub fn trim(&mut self, index: u64, kept: u64) {
        while self.base < index && self.record_range().is_some_and(|all| all.end - all.start > kept) {
            self.base = index.min(self.spans[0].entries.end - 1);
            self.spans.pop_front_if(|span| span.entries.end - 1 <= index);
        }
        while self.terms.get(1).is_some_and(|(first, _)| *first <= self.base) {
            self.terms.pop_front();
        }
        debug_assert!(self.base <= self.last, "only archived entries are dropped");
    }
}
