//! The keys and stamps of the first records of a buffer in the Raft log, from the replica of this node.

use std::collections::{BTreeMap, BTreeSet};

use broker::replicated::{BufferAnswer, BufferQuery, Mark, Reading};
use pipeline::format;

use super::firsts::{ANSWER_LIMIT, FirstStamps};
use super::stamps::stamp_of;
use crate::delivery::replicated::Replicated;

/// Each record is read from the disk once.
#[derive(Default)]
pub(super) struct Survey {
    known: BTreeMap<Mark, Entry>,
    /// The position of the first record that is not known.
    next: u64,
}

#[derive(Clone, Copy, Default)]
struct Entry {
    key: u64,
    stamp: Option<u64>,
    /// In microseconds, like a stamp.
    time: u64,
}

impl Survey {
    pub async fn ask(&mut self, of: &Replicated, keys: &BTreeSet<u64>) -> FirstStamps {
        let Some(log) = &of.log else { return FirstStamps::default() };
        let asked = log.ask(BufferQuery::Survey(of.buffer.clone(), self.next));
        let reading = match tokio::time::timeout(ANSWER_LIMIT, asked).await {
            Ok(Ok(BufferAnswer::Read(reading))) => Some(reading),
            _ => None,
        };
        let mut firsts = FirstStamps::default();
        firsts.horizon = reading.map_or(Some(0), |reading| self.update(reading));
        for entry in self.known.values().filter(|entry| keys.contains(&entry.key)) {
            entry.stamp.into_iter().for_each(|stamp| firsts.add(entry.key, stamp));
        }
        firsts
    }

    /// Returns the horizon, unless all records are known.
    fn update(&mut self, reading: Reading) -> Option<u64> {
        for (mark, stored) in reading.records {
            let record = stored.and_then(|(created, bytes)| format::decode(created, created, &bytes));
            let entry = record.map(|record| {
                let stamp = stamp_of(&record);
                Entry {
                    key: record.key,
                    stamp,
                    time: stamp.unwrap_or(record.created.0.saturating_mul(1_000)),
                }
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
