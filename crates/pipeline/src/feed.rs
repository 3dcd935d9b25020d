//! The part of a [`crate::Consumer`] that reads the buffer of one session group, and reports its finished records.

use broker::replica::{BufferCursor, BufferReadResult, BufferRecordId, BufferStatus, SessionGroup};
use mqtt::{Epoch, Now};

use crate::overflow::DeadLetterOverflow;

#[derive(Default)]
pub(crate) struct Feed {
    pub group: SessionGroup,
    pub status: BufferStatus,
    pub cursor: Option<BufferCursor>,
    /// The query id and the requested bytes of the poll that has no answer yet.
    pub poll: Option<(u64, u64)>,
    pub poll_at: Now,
    /// True if that poll looks for a sample beyond the full read window. `sample_cursor` is the place up to which it has looked.
    pub polls_sample: bool,
    pub sample_cursor: Option<BufferCursor>,
    /// Number of records of this group in the pipeline.
    pub held: usize,
    pub finished: PendingReport,
    pub report: Option<SentReport>,
    /// True while the records of this group have to leave the pipeline. `next` is the reading with which it continues.
    pub is_rewinding: bool,
    pub next: Option<BufferReadResult>,
    /// True if the group confirms no reports. It gets no share of the pipeline then, so that the other groups continue.
    pub is_stalled: bool,
    pub overflow: DeadLetterOverflow,
    /// The id of the query that releases the lease, until it is answered.
    pub release: Option<u64>,
}

/// The finished records and dead letters for the next report to the Raft log.
#[derive(Default)]
pub(crate) struct PendingReport {
    pub marks: Vec<BufferRecordId>,
    pub letters: Vec<(Epoch, Vec<u8>)>,
    pub due: Option<Now>,
}

/// A report that the Raft log has not confirmed yet.
#[derive(Clone, Copy)]
pub(crate) struct SentReport {
    pub query: u64,
    pub count: usize,
    pub at: Now,
}

impl Feed {
    /// The number of finished records whose removal the Raft log has not confirmed yet.
    pub fn unconfirmed_count(&self) -> usize {
        self.finished.marks.len() + self.report.map_or(0, |report| report.count)
    }

    /// The number of records that were read and are still in the buffer.
    pub fn known_count(&self) -> usize {
        self.held + self.unconfirmed_count()
    }

    /// True if this feed waits for the answer to a query.
    pub fn awaits(&self, query: u64) -> bool {
        let (poll, report) = (self.poll.map(|(poll, _)| poll), self.report.map(|report| report.query));
        [poll, report, self.overflow.query, self.release].contains(&Some(query))
    }

    pub fn begin_rewind(&mut self, next: Option<BufferReadResult>) {
        (self.is_rewinding, self.next, self.cursor, self.poll) = (true, next, None, None);
        self.sample_cursor = None;
    }
}
