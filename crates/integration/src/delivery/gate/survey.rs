//! Reads the order keys and timestamps of the oldest records of a buffer in the Raft log, from the local replica.

use std::collections::{BTreeMap, BTreeSet};

use broker::replica::{BufferAnswer, BufferQuery, BufferReadResult, BufferRecordId};
use pipeline::format;

use super::firsts::{ANSWER_LIMIT, OldestStamps};
use super::stamps::stamp_of;
use crate::delivery::replicated::ReplicatedState;

/// A cache of the keys and timestamps of records in the Raft log, so that each record is read from disk only once.
#[derive(Default)]
pub(super) struct LogStampCache {
    known: BTreeMap<BufferRecordId, CachedStamp>,
    /// The position of the first record that is not cached yet.
    next: u64,
}

#[derive(Clone, Copy, Default)]
struct CachedStamp {
    key: u64,
    stamp: Option<u64>,
    /// The ordering timestamp of the record, or else its creation time, in microseconds.
    time: u64,
}

impl LogStampCache {
    pub async fn oldest_pending_stamps(&mut self, of: &ReplicatedState, keys: &BTreeSet<u64>) -> OldestStamps {
        let Some(log) = &of.log else { return OldestStamps::default() };
        let asked = log.ask(BufferQuery::Survey(of.buffer.clone(), self.next));
        let reading = match tokio::time::timeout(ANSWER_LIMIT, asked).await {
            Ok(Ok(BufferAnswer::Read(reading))) => Some(reading),
            _ => None,
        };
        let mut firsts = OldestStamps::default();
        firsts.horizon = reading.map_or(Some(0), |reading| self.update(reading));
        for entry in self.known.values().filter(|entry| keys.contains(&entry.key)) {
            entry.stamp.into_iter().for_each(|stamp| firsts.add(entry.key, stamp));
        }
        firsts
    }

    /// Updates the cache. Returns the timestamp up to which records are known, or `None` if all records are known.
    fn update(&mut self, reading: BufferReadResult) -> Option<u64> {
        for (mark, stored) in reading.records {
            let record = stored.and_then(|(created, bytes)| format::decode(created, created, &bytes));
            let entry = record.map(|record| {
                let stamp = stamp_of(&record);
                CachedStamp { key: record.key, stamp, time: stamp.unwrap_or(record.created.0.saturating_mul(1_000)) }
            });
            self.known.insert(mark, entry.unwrap_or_default());
        }
        self.known = reading.marks.iter().map_while(|mark| Some((*mark, *self.known.get(mark)?))).collect();
        let after_last = reading.marks.last().map_or(0, |mark| mark.position + 1);
        self.next = reading.marks.get(self.known.len()).map_or(after_last, |mark| mark.position);
        let newest = || self.known.values().map(|entry| entry.time).max().unwrap_or(0);
        ((self.known.len() as u64) < reading.status.records).then(newest)
    }
}
