//! Enforces the size limit on the dead letters of a buffer in the Raft log (ADR 0067).

use broker::replica::{BufferAnswer, BufferRecordId, BufferStatus, DeadLetterQuery};

use crate::format;

/// The maximum size of a buffer's dead letters in bytes, and the action when it is exceeded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DeadLetterLimit {
    /// All dead letters are kept. New records are refused for the keys of the dead letters at or beyond the limit.
    RefuseKeys(u64),
    /// The oldest dead letters are deleted.
    KeepNewest(u64),
}

impl Default for DeadLetterLimit {
    fn default() -> DeadLetterLimit {
        DeadLetterLimit::RefuseKeys(u64::MAX)
    }
}

impl DeadLetterLimit {
    pub fn bytes(self) -> u64 {
        let (DeadLetterLimit::RefuseKeys(bytes) | DeadLetterLimit::KeepNewest(bytes)) = self;
        bytes
    }

    /// The size of the dead letters from which keys are refused; `u64::MAX` if keys are never refused.
    pub fn refusal_threshold(self) -> u64 {
        if let DeadLetterLimit::RefuseKeys(bytes) = self { bytes } else { u64::MAX }
    }
}

/// Tracks the dead letters beyond the limit. Each node has all dead letters, and so finds the same keys to refuse.
#[derive(Default)]
pub(crate) struct DeadLetterOverflow {
    /// While keys are refused: the oldest dead letter and the size limit from which the refused keys were computed.
    basis: Option<(BufferRecordId, u64)>,
    /// The position of the first dead letter beyond the limit that was not read yet.
    unread: Option<u64>,
    /// The oldest dead letter and the dead letter count at the last query; `None` if another query may be needed.
    handled: Option<(Option<BufferRecordId>, u64)>,
    /// The id of the query that has no answer yet.
    pub query: Option<u64>,
}

impl DeadLetterOverflow {
    /// Updates the state from the buffer's status. Returns true if the keys refused so far are to be admitted again.
    pub fn should_readmit_keys(&mut self, status: BufferStatus, limit: DeadLetterLimit) -> bool {
        let bytes = limit.refusal_threshold();
        let basis = status.first_letter.filter(|_| status.letter_bytes >= bytes).map(|first| (first, bytes));
        basis != self.basis
            && std::mem::replace(self, DeadLetterOverflow { basis, ..DeadLetterOverflow::default() }).basis.is_some()
    }

    pub fn next_query(&mut self, status: BufferStatus, limit: DeadLetterLimit) -> Option<DeadLetterQuery> {
        let query = match limit {
            DeadLetterLimit::RefuseKeys(bytes_max) => {
                self.basis.map(|_| DeadLetterQuery::Beyond { bytes_max, from: self.unread })
            }
            DeadLetterLimit::KeepNewest(bytes_max) => {
                (status.is_reporter && status.letter_bytes > bytes_max && status.dead_letters > 1)
                    .then_some(DeadLetterQuery::Trim(bytes_max))
            }
        };
        let letters = Some((status.first_letter, status.dead_letters));
        query.filter(|_| self.query.is_none() && std::mem::replace(&mut self.handled, letters) != letters)
    }

    /// Handles the answer to a query. Returns the keys to refuse, and the number of deleted dead letters.
    pub fn handle_answer(&mut self, answer: BufferAnswer) -> (Vec<u64>, u64) {
        let records = match answer {
            BufferAnswer::Read(reading) => reading.records,
            BufferAnswer::Applied(deleted) => return (Vec::new(), deleted),
            BufferAnswer::Unavailable => Vec::new(),
        };
        if let Some((last, _)) = records.last() {
            (self.unread, self.handled) = (Some(last.position + 1), None);
        }
        let letters = records.into_iter().filter_map(|(_, stored)| stored);
        (letters.filter_map(|(_, bytes)| format::decode_order_key(&bytes)).collect(), 0)
    }
}
