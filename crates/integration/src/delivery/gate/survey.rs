//! Reads the order keys and timestamps of the oldest records of a buffer in the Raft log, from the local replica or from the
//! server of a guest.

use std::collections::{BTreeMap, BTreeSet};

use broker::replica::{
    Buffer, BufferAnswer, BufferOperation, BufferReadResult, BufferRecordId, SessionGroup, SessionGroups,
};
use futures_util::future::join_all;
use pipeline::format;
use tokio::time::Instant;

use super::firsts::{ANSWER_LIMIT, OldestStamps};
use super::stamps::stamp_of;
use crate::delivery::replicated::{ReplicatedState, ask};

/// A cache of the keys and timestamps of records in the Raft log, so that each record is read from disk only once.
#[derive(Default)]
pub(super) struct LogStampCache(BTreeMap<SessionGroup, GroupStamps>);

#[derive(Default)]
struct GroupStamps {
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
        let (is_divided, has_inherited) = {
            let consumer = of.consumer.lock();
            (consumer.groups() == SessionGroups::SUBGROUPS, consumer.status().has_inherited)
        };
        let group_of = |key: &u64| Buffer::group_for(*key, is_divided);
        let groups: SessionGroups =
            keys.iter().map(group_of).chain(has_inherited.then_some(SessionGroup::FIRST)).collect();
        let deadline = Instant::now() + ANSWER_LIMIT;
        let survey =
            |group| BufferOperation::Survey(of.buffer.clone(), self.0.get(&group).map_or(0, |cache| cache.next));
        let answers =
            join_all(Vec::from_iter(groups.iter().map(|group| ask(log, group, survey(group), deadline)))).await;
        let mut firsts = OldestStamps::default();
        for (group, answer) in groups.iter().zip(answers) {
            let cache = self.0.entry(group).or_default();
            let horizon = match answer {
                Some(BufferAnswer::Read(reading)) => cache.update(reading),
                // A group that is out of reach holds up only its own keys.
                None | Some(BufferAnswer::Unavailable)
                    if is_divided && !(has_inherited && group == SessionGroup::FIRST) =>
                {
                    keys.iter().filter(|key| group_of(key) == group).for_each(|key| firsts.add(*key, 0));
                    None
                }
                _ => Some(0),
            };
            firsts.horizon = firsts.horizon.into_iter().chain(horizon).min();
            for entry in cache.known.values().filter(|entry| keys.contains(&entry.key)) {
                entry.stamp.into_iter().for_each(|stamp| firsts.add(entry.key, stamp));
            }
        }
        firsts
    }
}

impl GroupStamps {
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
