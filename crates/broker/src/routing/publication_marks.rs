//! A *mark* is the id of the last publication that this shard has received from another shard of the cluster. A shard's
//! publications arrive in order, so the marks tell the new node of a moved session which of them the old node has already
//! had.

use model::routing::frame::PublicationId;
use model::timing::shard::SILENT_SECS;

/// Minimum distance between the publication ids of different shards. Each shard counts from a random start.
const APART: u64 = 1 << 40;

/// The id of this shard's last publication, and of the last publication received from each other shard.
pub(crate) struct PublicationMarks {
    own: u64,
    marks: Vec<HighWaterMark>,
    /// Index of the mark that was updated last. Publications of one shard usually arrive in a row.
    latest: usize,
}

struct HighWaterMark {
    last: u64,
    /// The arrival time of the last publication, in seconds since 1970.
    at: u64,
}

impl PublicationMarks {
    /// `start` is random, so that the id ranges of two shards do not overlap.
    pub(crate) fn new(start: u64) -> PublicationMarks {
        PublicationMarks { own: start, marks: Vec::new(), latest: 0 }
    }

    /// Returns the id for the next publication of this shard.
    #[inline]
    pub(crate) fn next_id(&mut self) -> PublicationId {
        self.own = self.own.wrapping_add(1);
        PublicationId(self.own)
    }

    /// Reserves the ids for `count` publications of this shard, and returns the first id.
    pub(crate) fn reserve_ids(&mut self, count: u64) -> PublicationId {
        let first = self.next_id();
        self.own = self.own.wrapping_add(count - 1);
        first
    }

    /// The last publication of this shard.
    pub(crate) fn last_id(&self) -> PublicationId {
        PublicationId(self.own)
    }

    /// Records that a publication of another shard has arrived. `at` is the time in seconds since 1970.
    pub(crate) fn record_arrival(&mut self, publication: PublicationId, at: u64) {
        let is_of = |mark: &HighWaterMark| publication.0.wrapping_sub(mark.last) < APART;
        if !self.marks.get(self.latest).is_some_and(is_of) {
            self.latest = self.marks.iter().position(is_of).unwrap_or_else(|| {
                self.marks.retain(|mark| at.saturating_sub(mark.at) < SILENT_SECS);
                self.marks.push(HighWaterMark { last: publication.0, at });
                self.marks.len() - 1
            });
        }
        self.marks[self.latest] = HighWaterMark { last: publication.0, at };
    }

    /// Returns the last publication id of this shard, and of each other shard whose messages may still be in flight.
    pub(crate) fn recent_marks(&self, now: u64) -> Vec<PublicationId> {
        let recent = self.marks.iter().filter(|mark| now.saturating_sub(mark.at) < SILENT_SECS);
        recent.map(|mark| PublicationId(mark.last)).chain([self.last_id()]).collect()
    }
}

/// True if the publication is at or before the mark (the last seen id) of the shard that published it.
pub(crate) fn is_covered_by_marks(marks: &[PublicationId], publication: PublicationId) -> bool {
    marks.iter().any(|last| last.0.wrapping_sub(publication.0) < APART)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mark_covers_the_earlier_publications_of_its_shard_and_no_others() {
        let (mut known, near_the_end) = (PublicationMarks::new(3 << 50), u64::MAX - 1);
        for n in 0..5 {
            known.record_arrival(PublicationId(1 << 50 | n), 100);
            known.record_arrival(PublicationId(near_the_end.wrapping_add(n)), 100);
        }
        assert_eq!((known.next_id(), known.reserve_ids(3)), (PublicationId(3 << 50 | 1), PublicationId(3 << 50 | 2)));
        let marks = known.recent_marks(101);
        assert_eq!(marks, [1 << 50 | 4, 2, 3 << 50 | 4].map(PublicationId));
        for (publication, expected) in [
            (1 << 50 | 4, true),
            (1 << 50 | 5, false),
            (near_the_end, true),
            (3, false),
            (3 << 50 | 4, true),
            (7 << 50, false),
        ] {
            assert_eq!(is_covered_by_marks(&marks, PublicationId(publication)), expected, "{publication}");
        }
        assert_eq!(known.recent_marks(160), [known.last_id()], "nothing of a silent shard is under way any more");
        known.record_arrival(PublicationId(7 << 50), 160);
        assert_eq!(known.marks.len(), 1);
    }
}
