//! The receiver's side of the owned tables: the position up to which a peer's tables are held, and their digests. The
//! consumer holds the entries.

use std::collections::{BTreeMap, BTreeSet};

use crate::digest::{Digest, hash};
use crate::effects::{Effects, TableId};
use crate::id::{Incarnation, NodeId};
use crate::wire::ByteReader;

/// The result of applying a frame from the node that owns the tables.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum CopyUpdate {
    Applied,
    /// Changes are missing. The owner must be told the position of the local copy.
    Gap,
    /// The frame is malformed.
    Malformed,
}

/// The copy of one peer's tables.
#[derive(Debug, Default)]
pub(crate) struct TableCopy {
    incarnation: Incarnation,
    seq: u64,
    /// Whether a full snapshot has arrived, except for the tables in `incomplete`.
    has_snapshot: bool,
    tables: BTreeMap<TableId, Digest>,
    /// Tables whose snapshot is in progress.
    incomplete: BTreeSet<TableId>,
    /// True after the position was reported to the owner. Frames are ignored until the owner responds.
    position_reported: bool,
}

impl TableCopy {
    /// The position to report to the owner: its incarnation, the sequence number, and whether the copy is complete.
    pub fn report_position(&mut self) -> (Incarnation, u64, bool) {
        let is_complete = self.has_snapshot && self.incomplete.is_empty();
        self.position_reported = true;
        (self.incarnation, self.seq, is_complete)
    }

    /// The sequence number up to which the copy is complete; `None` while a snapshot is in progress or missing.
    pub fn sequence(&self) -> Option<u64> {
        (self.has_snapshot && self.incomplete.is_empty() && !self.position_reported).then_some(self.seq)
    }

    pub fn digests(&self) -> impl Iterator<Item = (TableId, Digest)> {
        self.tables.iter().map(|(table, digest)| (*table, *digest))
    }

    /// Drops the copies of all tables of the peer.
    pub fn clear(&mut self, node: NodeId, fx: &mut dyn Effects) {
        for table in self.tables.keys() {
            fx.table_reset(node, *table);
            fx.table_complete(node, *table);
        }
        *self = Self::default();
    }

    pub fn begin_snapshot(&mut self, node: NodeId, body: &[u8], fx: &mut dyn Effects) -> CopyUpdate {
        let mut reader = ByteReader(body);
        let (Some(incarnation), Some(seq)) = (reader.u64(), reader.u64()) else {
            return CopyUpdate::Malformed;
        };
        if !self.has_snapshot || incarnation != self.incarnation || self.position_reported {
            // A full snapshot: it replaces everything held before.
            let named: BTreeSet<_> = reader.0.iter().map(|table| TableId(*table)).collect();
            for table in self.tables.keys().filter(|table| !named.contains(table)) {
                fx.table_reset(node, *table);
                fx.table_complete(node, *table);
            }
            self.tables.clear();
            self.incomplete.clear();
        } else if seq != self.seq {
            return CopyUpdate::Gap;
        }
        (self.incarnation, self.seq, self.has_snapshot, self.position_reported) = (incarnation, seq, true, false);
        for table in reader.0.iter().map(|table| TableId(*table)) {
            self.tables.insert(table, Digest::default());
            self.incomplete.insert(table);
            fx.table_reset(node, table);
        }
        CopyUpdate::Applied
    }

    pub fn apply_snapshot_chunk(&mut self, node: NodeId, body: &[u8], fx: &mut dyn Effects) -> CopyUpdate {
        let mut reader = ByteReader(body);
        let Some(table) = reader.byte().map(TableId) else { return CopyUpdate::Malformed };
        if self.position_reported || !self.incomplete.contains(&table) {
            return CopyUpdate::Applied;
        }
        let digest = self.tables.entry(table).or_default();
        while !reader.is_empty() {
            let (Some(key), Some(value)) = (reader.varint_bytes(), reader.varint_bytes()) else {
                return CopyUpdate::Malformed;
            };
            digest.add(hash(key, value));
            fx.table_changed(node, table, key, Some(value));
        }
        CopyUpdate::Applied
    }

    pub fn end_snapshot(&mut self, node: NodeId, body: &[u8], fx: &mut dyn Effects) -> CopyUpdate {
        for table in body.iter().map(|table| TableId(*table)) {
            if !self.position_reported && self.incomplete.remove(&table) {
                fx.table_complete(node, table);
            }
        }
        CopyUpdate::Applied
    }

    pub fn apply_changes(&mut self, node: NodeId, body: &[u8], fx: &mut dyn Effects) -> CopyUpdate {
        let mut reader = ByteReader(body);
        let (Some(from), Some(to)) = (reader.u64(), reader.u64()) else { return CopyUpdate::Malformed };
        if from != self.seq || !self.has_snapshot {
            // Report no gap after the position was sent: the owner continues the old stream until it arrives.
            return if self.position_reported { CopyUpdate::Applied } else { CopyUpdate::Gap };
        }
        self.position_reported = false;
        while !reader.is_empty() {
            let mut one = || {
                Some((reader.byte()?, reader.byte()?, reader.u64()?, reader.varint_bytes()?, reader.varint_bytes()?))
            };
            let Some((table, flags, old, key, value)) = one() else { return CopyUpdate::Malformed };
            let table = TableId(table);
            let digest = self.tables.entry(table).or_default();
            if flags & 1 != 0 {
                digest.remove(old);
            }
            let value = (flags & 2 != 0).then_some(value);
            if let Some(value) = value {
                digest.add(hash(key, value));
            }
            fx.table_changed(node, table, key, value);
        }
        self.seq = to;
        CopyUpdate::Applied
    }

    /// The tables whose digests differ from those that the owner had after change `seq`.
    pub fn differing_tables(&self, seq: u64, owner: &[(TableId, Digest)]) -> Vec<TableId> {
        if seq != self.seq || !self.has_snapshot || self.position_reported || !self.incomplete.is_empty() {
            return Vec::new();
        }
        let held = |table| self.tables.get(table).copied().unwrap_or_default();
        owner.iter().filter(|(table, digest)| held(table) != *digest).map(|(table, _)| *table).collect()
    }
}
