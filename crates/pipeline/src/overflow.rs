//! The dead letters of a buffer in the Raft log that pass their limit (ADR 0067).

use broker::replicated::{BufferAnswer, BufferStatus, LetterQuery, Mark};

use crate::format;

/// The limit of the dead letters of a buffer in bytes, and its effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LetterLimit {
    /// All stay. The keys of those that reach or pass the limit are refused.
    RefuseKeys(u64),
    /// The oldest ones are deleted.
    KeepNewest(u64),
}

impl Default for LetterLimit {
    fn default() -> LetterLimit {
        LetterLimit::RefuseKeys(u64::MAX)
    }
}

impl LetterLimit {
    pub fn bytes(self) -> u64 {
        let (LetterLimit::RefuseKeys(bytes) | LetterLimit::KeepNewest(bytes)) = self;
        bytes
    }

    /// The bytes from which keys are refused.
    pub fn refusing_bytes(self) -> u64 {
        if let LetterLimit::RefuseKeys(bytes) = self { bytes } else { u64::MAX }
    }
}

/// Follows the dead letters beyond the limit. Each node has all of them, and so finds the same keys.
#[derive(Default)]
pub(crate) struct Overflow {
    /// The oldest dead letter and the limit, while keys are refused.
    basis: Option<(Mark, u64)>,
    /// The position of the first dead letter beyond the limit that was not read yet.
    unread: Option<u64>,
    /// The oldest dead letter and the number of all at the last query, unless there may be more to do.
    handled: Option<(Option<Mark>, u64)>,
    /// The number of the query that has no answer yet.
    pub query: Option<u64>,
}

impl Overflow {
    /// Returns true if the keys that were refused so far are admitted again.
    pub fn has_ended(&mut self, status: BufferStatus, limit: LetterLimit) -> bool {
        let bytes = limit.refusing_bytes();
        let basis = status.first_letter.filter(|_| status.letter_bytes >= bytes).map(|first| (first, bytes));
        basis != self.basis
            && std::mem::replace(self, Overflow { basis, ..Overflow::default() }).basis.is_some()
    }

    pub fn next_query(&mut self, status: BufferStatus, limit: LetterLimit) -> Option<LetterQuery> {
        let query = match limit {
            LetterLimit::RefuseKeys(bytes_max) => {
                self.basis.map(|_| LetterQuery::Beyond { bytes_max, from: self.unread })
            }
            LetterLimit::KeepNewest(bytes_max) => {
                (status.is_reporter && status.letter_bytes > bytes_max && status.dead_letters > 1)
                    .then_some(LetterQuery::Trim(bytes_max))
            }
        };
        let letters = Some((status.first_letter, status.dead_letters));
        query.filter(|_| self.query.is_none() && std::mem::replace(&mut self.handled, letters) != letters)
    }

    /// Returns the keys to refuse, and the number of deleted dead letters.
    pub fn answered(&mut self, answer: BufferAnswer) -> (Vec<u64>, u64) {
        let records = match answer {
            BufferAnswer::Read(reading) => reading.records,
            BufferAnswer::Applied(deleted) => return (Vec::new(), deleted),
            BufferAnswer::Unavailable => Vec::new(),
        };
        if let Some((last, _)) = records.last() {
            (self.unread, self.handled) = (Some(last.position + 1), None);
        }
        let letters = records.into_iter().filter_map(|(_, stored)| stored);
        (letters.filter_map(|(_, bytes)| format::key(&bytes)).collect(), 0)
    }
}
