//! The view of a backup into the records of a journal (decisions/replication.md#a-backup-follows-the-journals).

use std::ops::RangeInclusive;

use crate::codec;
use crate::journal::{RaftRecord, TURN};
use crate::ledger::EntryHead;

/// The indexes of the entries in a record; `None` if it has none.
pub fn entries_of_record(record: &[u8]) -> Option<RangeInclusive<u64>> {
    let (RaftRecord { entries, .. }, _) = RaftRecord::decode(record)?;
    Some(entries.first()?.index..=entries.last()?.index)
}

/// If a record has an entry that its leader has written after `unix`, returns the record without that entry and the later ones.
pub fn cut_record(record: &[u8], unix: u64) -> Option<Vec<u8>> {
    let (RaftRecord { mut state, mut entries }, _) = RaftRecord::decode(record)?;
    let is_later = |mut data: &[u8]| codec::take::<EntryHead>(&mut data).is_some_and(|head| head.time.unix > unix);
    let first = entries.iter().position(|entry| !entry.is_change && is_later(entry.data.0))?;
    state.commit = state.commit.min(entries[first].index - 1);
    entries.truncate(first);
    let mut cut = vec![TURN];
    codec::put(&mut cut, &RaftRecord { state, entries });
    Some(cut)
}
