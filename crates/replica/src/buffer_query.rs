//! Queries that the consumer of a sink buffer sends to the replica of its node, and their answers (decisions/rules.md#buffers-in-the-raft-log).

use std::collections::BTreeSet;
use std::sync::Arc;

use consensus::Bytes;
use model::SessionGroup;
use model::routing::groups::stable_hash;
use mqtt::Epoch;
use serde::{Deserialize, Serialize};

use crate::queues::item::BufferRecordId;
use crate::records::Buffer;

/// A query about the part of a buffer that one session group has.
pub struct BufferQuery {
    pub group: SessionGroup,
    pub operation: BufferOperation,
}

/// A test of the name of a buffer.
pub type BufferSelector = Arc<dyn Fn(&str) -> bool + Send + Sync>;

pub enum BufferOperation {
    /// Renews or acquires the buffer's lease, and reads records. The answer comes when there are records or a new status,
    /// when the next poll replaces this poll, or after one second at the latest.
    Poll(Arc<Buffer>, BufferPoll),
    /// Lists the position and checksum of the first records, and reads some records from the given position. It needs no
    /// lease (decisions/rules.md#order-of-events).
    Survey(Arc<Buffer>, u64),
    /// Removes delivered records from the buffer, and adds dead letters with their creation times. This variant and the
    /// following variants are answered once the Raft log has applied them.
    Finish(Arc<Buffer>, Vec<BufferRecordId>, Vec<(Epoch, Vec<u8>)>),
    /// The consumer ends, and gives up the lease.
    Close(Arc<Buffer>),
    /// Deletes the buffers whose names pass the test.
    Delete(BufferSelector),
    /// Lists the names of the buffers that have records or dead letters.
    List,
    /// A query about dead letters. Only the node with [`BufferStatus::is_reporter`] returns dead letters, except for
    /// [`DeadLetterQuery::Beyond`].
    DeadLetters(Arc<Buffer>, DeadLetterQuery),
    /// A query about streams and declared queues.
    Declared(streams::log::Query),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterQuery {
    /// Reads a page of dead letters, the newest first. With large dead letters the answer may have fewer than `limit`.
    List {
        skip: usize,
        limit: usize,
    },
    Resend,
    Delete,
    /// Reads a page of the dead letters that reach or exceed the byte limit, the oldest first. `from` is the position at
    /// which to continue.
    Beyond {
        bytes_max: u64,
        from: Option<u64>,
    },
    /// Deletes the oldest dead letters until the rest fits into this many bytes. The newest dead letter always stays.
    Trim(u64),
}

#[derive(Clone, Copy, Debug, Default)]
pub struct BufferPoll {
    /// The cursor of the last answer. `None` starts at the oldest record.
    pub cursor: Option<BufferCursor>,
    /// Bytes of memory that the consumer has free for further records.
    pub room: u64,
    /// The buffer is full when its records have this many bytes.
    pub bytes_max: u64,
    /// When the dead letters reach this many bytes, new records with the keys of dead letters are refused (decisions/rules.md#dead-letters).
    pub letter_bytes_max: u64,
    /// The result of a health check of the sink; `None` if no check was needed.
    pub reaches_sink: Option<bool>,
}

/// The position of the next read in a buffer. It is valid while this node keeps its lease and its Raft history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BufferCursor {
    pub(crate) tenure: (u64, u64),
    pub(crate) position: u64,
}

pub enum BufferAnswer {
    /// There is no Raft log, or it cannot serve the query now.
    Unavailable,
    /// The cluster has no such session group: it was divided, or this node has moved to another cluster.
    Regrouped,
    /// The change was applied to this many records or dead letters.
    Applied(u64),
    Read(BufferReadResult),
    Names(BTreeSet<String>),
    Declared(streams::log::Answer),
}

#[derive(Default)]
pub struct BufferReadResult {
    pub status: BufferStatus,
    /// The position for the next poll; `None` while this node must not send records to the sink.
    pub cursor: Option<BufferCursor>,
    /// True if the poll's cursor was still valid. Otherwise the consumer must discard the records that it has.
    pub is_sequel: bool,
    /// The records, each with its id, creation time and bytes. Time and bytes are `None` if no disk has an intact copy.
    pub records: Vec<(BufferRecordId, Option<(Epoch, Bytes)>)>,
    /// The positions and checksums of the first records. Filled only for [`BufferOperation::Survey`].
    pub marks: Vec<BufferRecordId>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BufferStatus {
    /// True if the Raft log certainly has no such buffer.
    pub is_absent: bool,
    pub is_owner: bool,
    /// True if this node has the lease, or stands in for an owner that is down. Only this node reports the buffer, so that
    /// the answers of all nodes can be summed.
    pub is_reporter: bool,
    /// True if the node that has the lease cannot reach the sink.
    pub is_owner_failing: bool,
    pub records: u64,
    pub bytes: u64,
    pub dead_letters: u64,
    pub letter_bytes: u64,
    /// Identifies the oldest dead letter. Dead letters leave only from the front, so none was removed while this value is
    /// unchanged.
    pub first_letter: Option<BufferRecordId>,
    pub oldest: Option<Epoch>,
    /// True while the first session group has records from before the division, which may have any key.
    pub has_inherited: bool,
}

impl BufferStatus {
    /// Adds the status of the same buffer in another session group. A flag is set if any group has it, except `is_absent`.
    pub fn merge(self, other: BufferStatus) -> BufferStatus {
        BufferStatus {
            is_absent: self.is_absent && other.is_absent,
            is_owner: self.is_owner || other.is_owner,
            is_reporter: self.is_reporter || other.is_reporter,
            is_owner_failing: self.is_owner_failing || other.is_owner_failing,
            records: self.records.saturating_add(other.records),
            bytes: self.bytes.saturating_add(other.bytes),
            dead_letters: self.dead_letters.saturating_add(other.dead_letters),
            letter_bytes: self.letter_bytes.saturating_add(other.letter_bytes),
            first_letter: self.first_letter.or(other.first_letter),
            oldest: self.oldest.into_iter().chain(other.oldest).min(),
            has_inherited: self.has_inherited || other.has_inherited,
        }
    }
}

/// The sizes of all buffers and their dead letters in one session group. Every node learns them, because a limit applies to
/// the sum over all groups.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BufferSizes(Vec<BufferSize>);

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct BufferSize {
    /// The hash of the id of the buffer's session. A hash keeps the list short, as guests get the list after each change.
    pub id_hash: u64,
    pub count: u64,
    pub bytes: u64,
    pub first: Option<BufferRecordId>,
    pub has_inherited: bool,
}

impl BufferSizes {
    pub(crate) fn new(mut all: Vec<BufferSize>) -> BufferSizes {
        all.sort_by_key(|size| size.id_hash);
        BufferSizes(all)
    }

    pub(crate) fn find(&self, id: &str) -> Option<BufferSize> {
        let at = self.0.binary_search_by_key(&stable_hash(id.as_bytes()), |size| size.id_hash).ok()?;
        self.0.get(at).copied()
    }

    pub(crate) fn inherited(&self) -> Vec<u64> {
        self.0.iter().filter(|size| size.has_inherited).map(|size| size.id_hash).collect()
    }

    /// The status of a buffer, without the fields about its lease.
    pub(crate) fn status_of(&self, buffer: &Buffer) -> BufferStatus {
        let Some(records) = self.find(&buffer.id) else {
            return BufferStatus { is_absent: true, ..BufferStatus::default() };
        };
        let letters = self.find(&buffer.dead_id).unwrap_or_default();
        BufferStatus {
            records: records.count,
            bytes: records.bytes,
            dead_letters: letters.count,
            letter_bytes: letters.bytes,
            first_letter: letters.first,
            has_inherited: records.has_inherited,
            ..BufferStatus::default()
        }
    }
}
