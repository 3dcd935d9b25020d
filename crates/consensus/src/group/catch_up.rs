//! A lagging replica gets entries from the leader's disk, as long as these are smaller than a snapshot would be.

use super::Group;
use crate::archive::EntrySpan;
use crate::placed::CopyPace;
use crate::{JournalRead, Machine, Now};

/// For a running replica that lags, the Raft log on disk may grow to [`crate::Setup::log_bytes`] times this factor. The log
/// in memory, and the log kept for an absent replica, are limited to `log_bytes` divided by this factor.
const RUNNING_FACTOR: u64 = 8;
/// The log that even a short disk keeps for a lagging replica. A plain restart then needs no snapshot, which might not fit.
const SHORT_DISK_BYTES: u64 = 16 << 10;

impl<M: Machine, T> Group<M, T> {
    pub(super) fn send_archived_entries(&mut self, now: Now) {
        let (Some(engine), Some(leadership)) = (&mut self.engine, &mut self.leadership) else { return };
        let is_limited = leadership.stops_since.is_none() && self.placed.copy_pace == CopyPace::Limited;
        leadership.budget.refill(self.setup.move_rate.filter(|_| is_limited), now.at, self.journal.end);
        let mut grown = 0;
        leadership.spans.retain(|(ticket, end, span)| {
            let Some(records) = self.reads.done.remove(ticket) else { return true };
            engine.restore_span(span, &records);
            grown = grown.max(self.journal.end - end);
            false
        });
        // Each read outpaces the growth of the log during the previous one. With reads of a fixed size, a replica would fall
        // ever further behind a busy leader whose reads are slow.
        let ahead = (2 * grown).min(self.setup.log_bytes);
        let group = Some(engine.group);
        let follows = |node| self.peers.status(node, now.at).is_some_and(|s| s.group == group && !s.is_stuck);
        for span in engine.send_archived_entries(follows, ahead) {
            let is_read = |(.., other): &(u64, u64, EntrySpan)| other.entries.start == span.entries.start;
            if leadership.budget.has_credit() && !leadership.spans.iter().any(is_read) {
                leadership.budget.spend(span.records.end - span.records.start);
                let ticket = self.reads.start(JournalRead::Records(span.records.clone()), &mut self.journal);
                leadership.spans.push((ticket, self.journal.end, span));
            }
        }
    }

    /// Drops the entries that all members have applied, and the oldest other entries if the log is too large.
    pub(super) fn trim_log(&mut self) {
        let (unit, lacks_disk) = (self.setup.log_bytes, self.lacks_disk() || self.has_too_many_blobs());
        let snapshot = self.machine.size().image + self.live_bytes_max();
        let Some(engine) = &mut self.engine else { return };
        let [for_absent, for_running] = match lacks_disk {
            true => [0, unit / RUNNING_FACTOR].map(|bytes| bytes.max(SHORT_DISK_BYTES)),
            false => [unit / RUNNING_FACTOR, unit * RUNNING_FACTOR].map(|least| least.max(2 * snapshot)),
        };
        let has_replica = |node| !self.setup.is_placed || engine.log().replicas.has_node(node);
        let by_all = self.peers.applied_by_all(engine.group, has_replica).min(engine.lowest_match_index());
        engine.trim_archive(by_all.max(engine.log().archive.withheld), 0);
        if self.leadership.as_ref().is_none_or(|leadership| leadership.snapshots.is_empty()) {
            engine.trim_archive(self.peers.applied_by_running(engine.group), for_absent);
        }
        engine.trim_archive(u64::MAX, for_running);
        engine.unload_entries(if engine.is_leader() { unit / RUNNING_FACTOR } else { 0 });
    }
}
