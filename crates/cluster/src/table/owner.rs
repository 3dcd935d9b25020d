//! The owner's side of the owned tables: the log of the last changes, and the position of each peer in it.

use std::collections::BTreeMap;

use crate::digest::{Digest, hash};
use crate::effects::{Effects, TableId};
use crate::id::Incarnation;
use crate::machine::frame;
use crate::wire::{ByteReader, put_bytes};

/// Maximum size of the log. It is trimmed to half of this, and a peer that is further behind gets a snapshot.
const LOG_BYTES_MAX: usize = 8 * 1024 * 1024;
/// Number of bytes of the change log that are kept after all peers were sent them. A peer whose link breaks may need them
/// again.
const LOG_BYTES_KEPT: usize = 128 * 1024;
/// Approximate size of a frame of changes or of a snapshot.
pub(crate) const CHUNK_BYTES: usize = 64 * 1024;

/// The tables of this node.
#[derive(Debug)]
pub(crate) struct OwnedTables {
    incarnation: Incarnation,
    tables: BTreeMap<TableId, Digest>,
    /// The sequence number of the last change.
    seq: u64,
    /// The last changes, each preceded by its length. The first change begins at `start`.
    log: Vec<u8>,
    start: usize,
    /// Number of changes before `start`, and number of bytes dropped from the front of `log`.
    first: u64,
    dropped: u64,
}

/// The position of a peer in the stream of changes.
#[derive(Debug, Default)]
pub(crate) enum PeerCursor {
    /// The peer has not yet reported its position.
    #[default]
    Unknown,
    /// The peer has been sent all changes up to `seq`; the next one begins at `offset`. A snapshot of some tables may
    /// be in progress.
    Live { seq: u64, offset: u64, snapshot: Option<Snapshot> },
}

/// A table snapshot that is being sent. Changes of keys after its cursor are not streamed, since the snapshot will include
/// them.
#[derive(Debug)]
pub(crate) struct Snapshot {
    announced: bool,
    /// All tables of the snapshot, in the order of the announcement.
    all: Vec<TableId>,
    /// The tables that are not completely sent. The first table is in progress.
    left: Vec<TableId>,
    /// The last key that was sent of the table in progress.
    after: Option<Vec<u8>>,
}

impl OwnedTables {
    pub fn new(incarnation: Incarnation, tables: &[TableId]) -> Self {
        Self {
            incarnation,
            tables: tables.iter().map(|table| (*table, Digest::default())).collect(),
            seq: 0,
            log: Vec::new(),
            start: 0,
            first: 0,
            dropped: 0,
        }
    }

    /// Digests of this node's tables.
    pub fn digests(&self) -> impl Iterator<Item = (TableId, Digest)> {
        self.tables.iter().map(|(table, digest)| (*table, *digest))
    }

    /// Records that an entry has changed from `was` to `is`; `None` means no entry. Without peers no change log is kept, and
    /// a node that connects later gets a snapshot.
    pub fn record_change(
        &mut self,
        table: TableId,
        key: &[u8],
        was: Option<&[u8]>,
        is: Option<&[u8]>,
        has_peers: bool,
    ) {
        if was == is {
            return;
        }
        let digest = self.tables.entry(table).or_default();
        let old = was.map(|was| hash(key, was));
        if let Some(old) = old {
            digest.remove(old);
        }
        if let Some(is) = is {
            digest.add(hash(key, is));
        }
        self.seq += 1;
        if !has_peers {
            return self.forget_log();
        }
        let at = self.log.len();
        self.log.extend_from_slice(&[0; 4]);
        self.log.push(table.0);
        self.log.push(u8::from(old.is_some()) | u8::from(is.is_some()) << 1);
        self.log.extend_from_slice(&old.unwrap_or(0).to_be_bytes());
        put_bytes(&mut self.log, key);
        put_bytes(&mut self.log, is.unwrap_or_default());
        let length = u32::try_from(self.log.len() - at - 4).unwrap_or(u32::MAX);
        self.log[at..at + 4].copy_from_slice(&length.to_be_bytes());
        if self.log.len() - self.start > LOG_BYTES_MAX {
            self.trim(LOG_BYTES_MAX / 2);
        }
    }

    /// Drops the oldest changes until at most `bytes` are left.
    fn trim(&mut self, bytes: usize) {
        while self.log.len() - self.start > bytes {
            let length = ByteReader(&self.log[self.start..]).u32().expect("each change is preceded by its length");
            self.start += 4 + length as usize;
            self.first += 1;
        }
        self.log.drain(..self.start);
        self.dropped += self.start as u64;
        self.start = 0;
    }

    /// Frees most of the log if all peers have been sent all changes.
    pub fn shrink<'a>(&mut self, mut feeds: impl Iterator<Item = &'a PeerCursor>) {
        if self.log.capacity() > 4 * LOG_BYTES_KEPT && feeds.all(|feed| self.synced_sequence(feed).is_some()) {
            self.trim(LOG_BYTES_KEPT);
            self.log.shrink_to_fit();
        }
    }

    fn forget_log(&mut self) {
        self.first = self.seq;
        self.dropped += self.log.len() as u64;
        self.log.clear();
        self.start = 0;
    }

    /// The sequence number of the last change.
    pub fn sequence(&self) -> u64 {
        self.seq
    }

    /// The stream position for a peer that has the tables of `incarnation` up to `seq`. Begins a snapshot if the log cannot
    /// continue from there, or if the copy is not complete.
    pub fn cursor_for_peer(&self, incarnation: Incarnation, seq: u64, is_complete: bool) -> PeerCursor {
        if incarnation != self.incarnation || !is_complete || seq < self.first || seq > self.seq {
            return self.begin_full_snapshot();
        }
        let mut offset = self.start;
        for _ in self.first..seq {
            let length = ByteReader(&self.log[offset..]).u32().expect("each change is preceded by its length");
            offset += 4 + length as usize;
        }
        PeerCursor::Live { seq, offset: self.dropped + offset as u64, snapshot: None }
    }

    fn begin_full_snapshot(&self) -> PeerCursor {
        let all: Vec<_> = self.tables.keys().copied().collect();
        let snapshot = Snapshot { announced: false, left: all.clone(), all, after: None };
        PeerCursor::Live { seq: self.seq, offset: self.dropped + self.log.len() as u64, snapshot: Some(snapshot) }
    }

    /// Schedules a snapshot of these tables, because the peer's copy is wrong.
    pub fn schedule_repair(&self, feed: &mut PeerCursor, tables: &[TableId]) {
        if let PeerCursor::Live { snapshot: snapshot @ None, .. } = feed {
            let all: Vec<_> = tables.iter().filter(|table| self.tables.contains_key(table)).copied().collect();
            if !all.is_empty() {
                *snapshot = Some(Snapshot { announced: false, left: all.clone(), all, after: None });
            }
        }
    }

    /// The sequence number up to which the peer has been sent everything, if nothing is outstanding. Only then can
    /// digests be compared.
    pub fn synced_sequence(&self, feed: &PeerCursor) -> Option<u64> {
        match feed {
            PeerCursor::Live { seq, snapshot: None, .. } if *seq == self.seq => Some(*seq),
            _ => None,
        }
    }

    /// Writes the next frame for a peer and returns its kind; `None` when the peer is up to date. Changes precede
    /// snapshot chunks, so a chunk always reflects all changes sent before it.
    pub fn next_frame(&self, feed: &mut PeerCursor, fx: &mut dyn Effects, out: &mut Vec<u8>) -> Option<u8> {
        out.clear();
        if matches!(feed, PeerCursor::Live { offset, .. } if *offset < self.dropped + self.start as u64) {
            *feed = self.begin_full_snapshot();
        }
        let PeerCursor::Live { seq, offset, snapshot } = feed else { return None };
        if snapshot.as_ref().is_some_and(|snapshot| !snapshot.announced) {
            return snapshot.as_mut().map(|snapshot| snapshot.announce(self.incarnation, *seq, out));
        }
        if *seq < self.seq {
            self.write_changes(seq, offset, snapshot.as_ref(), out);
            return Some(frame::CHANGES);
        }
        match snapshot.as_mut()?.next_chunk(fx, out) {
            Some(kind) => Some(kind),
            None => {
                let done = snapshot.take().expect("a snapshot is in progress");
                out.clear();
                out.extend(done.all.iter().map(|table| table.0));
                Some(frame::SNAPSHOT_END)
            }
        }
    }

    fn write_changes(&self, seq: &mut u64, offset: &mut u64, snapshot: Option<&Snapshot>, out: &mut Vec<u8>) {
        out.extend_from_slice(&seq.to_be_bytes());
        out.extend_from_slice(&[0; 8]);
        let mut rest = ByteReader(&self.log[usize::try_from(*offset - self.dropped).expect("within the log")..]);
        while *seq < self.seq && out.len() < CHUNK_BYTES {
            let length = rest.u32().expect("each change is preceded by its length") as usize;
            let change = rest.take(length).expect("each change is complete");
            if snapshot.is_none_or(|snapshot| snapshot.has_sent_key_of(change)) {
                out.extend_from_slice(change);
            }
            *seq += 1;
            *offset += 4 + length as u64;
        }
        out[8..16].copy_from_slice(&seq.to_be_bytes());
    }
}

impl Snapshot {
    fn announce(&mut self, incarnation: Incarnation, seq: u64, out: &mut Vec<u8>) -> u8 {
        self.announced = true;
        out.extend_from_slice(&incarnation.to_be_bytes());
        out.extend_from_slice(&seq.to_be_bytes());
        out.extend(self.all.iter().map(|table| table.0));
        frame::SNAPSHOT
    }

    /// Whether the snapshot has already sent the key of that change.
    fn has_sent_key_of(&self, change: &[u8]) -> bool {
        let mut reader = ByteReader(change);
        let (Some(table), Some(_), Some(key)) = (reader.byte(), reader.take(9), reader.varint_bytes()) else {
            return true;
        };
        match self.left.iter().position(|left| left.0 == table) {
            None => true,
            Some(0) => self.after.as_deref().is_some_and(|after| key <= after),
            Some(_) => false,
        }
    }

    fn next_chunk(&mut self, fx: &mut dyn Effects, out: &mut Vec<u8>) -> Option<u8> {
        let table = *self.left.first()?;
        out.push(table.0);
        let mut last = None;
        fx.own_entries(table, self.after.as_deref(), &mut |key, value| {
            put_bytes(out, key);
            put_bytes(out, value);
            if out.len() < CHUNK_BYTES {
                return true;
            }
            last = Some(key.to_vec());
            false
        });
        if last.is_none() {
            self.left.remove(0);
        }
        self.after = last;
        Some(frame::SNAPSHOT_CHUNK)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_shrinks_only_when_no_peer_needs_it() {
        let mut owner = OwnedTables::new(1, &[TableId(0)]);
        (0..50_000_u64).for_each(|key| owner.record_change(TableId(0), &key.to_be_bytes(), None, Some(&[]), true));
        let resumes = |owner: &OwnedTables, seq| {
            matches!(owner.cursor_for_peer(1, seq, true), PeerCursor::Live { snapshot: None, .. })
        };
        let current = owner.cursor_for_peer(1, 50_000, true);
        for other in [PeerCursor::Unknown, owner.cursor_for_peer(1, 7, true)] {
            owner.shrink([&current, &other].into_iter());
            assert!(resumes(&owner, 0));
        }
        owner.shrink([&current].into_iter());
        assert!(owner.log.capacity() <= LOG_BYTES_KEPT);
        assert!(resumes(&owner, 49_000) && !resumes(&owner, 0));
    }
}
