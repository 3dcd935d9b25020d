//! Queries of the consumer of a buffer to the replica of its node, and their answers (ADR 0043).

use std::sync::Arc;

use consensus::Bytes;
use mqtt::Epoch;

use super::item::Mark;
use super::records::Buffer;

pub enum BufferQuery {
    /// Keeps or seeks the lease, and reads. It is answered when there are records or news, at the latest after a second, and when the
    /// next poll replaces it.
    Poll(Arc<Buffer>, Poll),
    /// Lists the marks of the first records, and reads some of these from a position on. It needs no lease (ADR 0065).
    Survey(Arc<Buffer>, u64),
    /// Removes records, and adds dead letters with their times of creation. Answered when it is applied, like the following ones.
    Finish(Arc<Buffer>, Vec<Mark>, Vec<(Epoch, Vec<u8>)>),
    /// The consumer ends, and gives up the lease.
    Close(Arc<Buffer>),
    /// Deletes the buffers whose names pass the test.
    Delete(Box<dyn Fn(&str) -> bool + Send>),
    /// Only the reporter has dead letters, except for [`LetterQuery::Beyond`].
    DeadLetters(Arc<Buffer>, LetterQuery),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterQuery {
    /// Reads some, the newest first. Large ones end the answer before its limit.
    List {
        skip: usize,
        limit: usize,
    },
    Resend,
    Delete,
    /// Reads some of those that reach or pass a limit of bytes, the oldest first. `from` is the position at which to go on.
    Beyond {
        bytes_max: u64,
        from: Option<u64>,
    },
    /// Deletes the oldest ones, until the rest is within so many bytes. The newest one stays.
    Trim(u64),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Poll {
    /// The cursor of the last answer. `None` starts at the oldest record.
    pub cursor: Option<Cursor>,
    /// Bytes of memory for records.
    pub room: u64,
    /// Records of so many bytes fill the buffer.
    pub bytes_max: u64,
    /// From so many bytes of dead letters on, the observers refuse some keys (ADR 0067).
    pub letter_bytes_max: u64,
    /// The result of a check of the sink, if there was a reason for one.
    pub reaches_sink: Option<bool>,
}

/// The place of the next read. It holds while this node keeps its lease and its history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cursor {
    pub(super) tenure: (u64, u64),
    pub(super) position: u64,
}

pub enum BufferAnswer {
    /// There is no Raft log, or it cannot do that now.
    Unavailable,
    /// With the number of records or dead letters that it concerned.
    Applied(u64),
    Read(Reading),
}

#[derive(Default)]
pub struct Reading {
    pub status: BufferStatus,
    /// `None` while this node must not send.
    pub cursor: Option<Cursor>,
    /// The cursor of the poll still holds. Otherwise the consumer forgets the records that it has.
    pub is_sequel: bool,
    /// Each with its time of creation and its bytes, unless no disk has an intact copy.
    pub records: Vec<(Mark, Option<(Epoch, Bytes)>)>,
    /// Only for [`BufferQuery::Survey`].
    pub marks: Vec<Mark>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BufferStatus {
    /// The Raft log surely has no such buffer.
    pub is_absent: bool,
    pub is_owner: bool,
    /// This node has the lease, or stands in for an owner that is down. Only it reports the buffer, so that the answers of all nodes add up.
    pub is_reporter: bool,
    /// Some node has the lease, and does not reach the sink.
    pub is_owner_failing: bool,
    pub records: u64,
    pub bytes: u64,
    pub dead_letters: u64,
    pub letter_bytes: u64,
    /// Dead letters leave only from the front, so all known ones are still there while this stays the same.
    pub first_letter: Option<Mark>,
    pub oldest: Option<Epoch>,
}
