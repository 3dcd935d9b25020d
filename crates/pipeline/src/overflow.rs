//! Enforces the size limit on the dead letters of a buffer in the Raft log (decisions/rules.md#dead-letters).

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

/// Divides a limit among session groups with these sizes: the level to which the largest must shrink for the sum to fit.
pub(crate) fn level_for(sizes: impl Iterator<Item = u64>, limit: u64) -> u64 {
    let (mut sizes, mut rest) = (Vec::from_iter(sizes), limit);
    sizes.sort_unstable();
    for (at, size) in sizes.iter().enumerate() {
        let level = rest / (sizes.len() - at) as u64;
        if *size >= level {
            return level;
        }
        rest -= size;
    }
    limit
}

/// Tracks the dead letters of one session group that are beyond the limit. Each node reads them, to refuse their keys.
#[derive(Default)]
pub(crate) struct DeadLetterOverflow {
    /// While keys are refused: the share of the limit that this group had when the sum reached the limit.
    share: Option<u64>,
    /// The oldest dead letter since then.
    first: Option<BufferRecordId>,
    /// The position of the first dead letter beyond the limit that was not read yet.
    unread: Option<u64>,
    /// The oldest dead letter, the dead letter count and the limit at the last query; `None` if another query may be needed.
    handled: Option<(Option<BufferRecordId>, u64, u64)>,
    has_failed: bool,
    /// The id of the query that has no answer yet.
    pub query: Option<u64>,
}

impl DeadLetterOverflow {
    /// Begins to refuse keys: those of the dead letters from `level` on, and of all later ones.
    pub fn refusing(status: BufferStatus, level: u64) -> DeadLetterOverflow {
        let share = Some(level.min(status.letter_bytes.saturating_add(1)));
        DeadLetterOverflow { share, first: status.first_letter, ..DeadLetterOverflow::default() }
    }

    /// True if dead letters have left since keys are refused, so that the refused keys must be found again.
    pub fn is_outdated(&self, status: BufferStatus) -> bool {
        self.first.is_some() && self.first != status.first_letter
    }

    /// `trim_level` is the size to which the oldest dead letters are deleted, if they are.
    pub fn next_query(&mut self, status: BufferStatus, trim_level: Option<u64>) -> Option<DeadLetterQuery> {
        let (query, bytes_max) = match (self.share, trim_level) {
            (Some(bytes_max), _) => {
                self.first = Some(status.first_letter?);
                (DeadLetterQuery::Beyond { bytes_max, from: self.unread }, bytes_max)
            }
            (None, Some(level)) if status.is_reporter && status.letter_bytes > level && status.dead_letters > 1 => {
                (DeadLetterQuery::Trim(level), level)
            }
            (None, _) => return None,
        };
        let letters = Some((status.first_letter, status.dead_letters, bytes_max));
        (self.query.is_none() && std::mem::replace(&mut self.handled, letters) != letters).then_some(query)
    }

    /// Allows a query again that has got no answer.
    pub fn retry(&mut self) {
        if std::mem::take(&mut self.has_failed) {
            self.handled = None;
        }
    }

    /// Handles the answer to a query. Returns the keys to refuse, and the number of deleted dead letters.
    pub fn handle_answer(&mut self, answer: BufferAnswer) -> (Vec<u64>, u64) {
        let records = match answer {
            BufferAnswer::Read(reading) => reading.records,
            BufferAnswer::Applied(deleted) => return (Vec::new(), deleted),
            BufferAnswer::Unavailable
            | BufferAnswer::Regrouped
            | BufferAnswer::Declared(_)
            | BufferAnswer::Names(_) => {
                self.has_failed = true;
                Vec::new()
            }
        };
        if let Some((last, _)) = records.last() {
            (self.unread, self.handled) = (Some(last.position.saturating_add(1)), None);
        }
        let letters = records.into_iter().filter_map(|(_, stored)| stored);
        (letters.filter_map(|(_, bytes)| format::decode_order_key(&bytes)).collect(), 0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_largest_groups_share_what_the_small_ones_leave_of_the_limit() {
        for (sizes, level) in [(&[150][..], 100), (&[0, 10, 150], 90), (&[60, 20, 70], 40), (&[50, 50], 50)] {
            assert_eq!(level_for(sizes.iter().copied(), 100), level, "{sizes:?}");
        }
    }
}
