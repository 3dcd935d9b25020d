//! The journal files of the Raft log (decisions/replication.md#queued-messages-stay-in-the-journal). Each byte has an address: its offset among all
//! bytes ever written.
//!
//! | name | contents |
//! |---|---|
//! | `log-ADDRESS-SALT` | a *segment*: about 8 MiB of records (`record.rs`), whose numbers are their addresses. This file writes them |
//! | `packed-FROM-TO` | the bytes that are left of older segments (`packed.rs`) |
//! | `checkpoint-a`, `checkpoint-b` | `checkpoint.rs` |
//! | `spare-…`, `new-…` | obsolete and unfinished files |
//!
//! Each write ends with an end mark, which the next write replaces. A sync takes less than half the work if the file does
//! not grow. So an obsolete segment is reused, with a different checksum salt, and a new segment is padded with zeros after
//! its end mark.
//!
//! Several journals may share a file by hard links. No journal appends to a file that it has not created, or reuses a shared one.

mod catalog;
mod checkpoint;
mod following;
pub mod format_1;
mod packed;
mod reader;
pub(crate) mod record;
#[cfg(test)]
mod tests;
mod unsynced;

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;

use catalog::JournalFile;
pub use catalog::{Catalog, hard_link_journal};
pub use checkpoint::{COPIES as CHECKPOINT_FILES, NewCheckpoint};
pub use following::FrozenJournal;
pub use packed::Packing;
pub use record::HEADER_BYTES;
use unsynced::UnsyncedRecords;

const SEGMENT_BYTES: u64 = 8 << 20;
const PAGE_BYTES: usize = 4 << 10;
/// Number of zero bytes that are preallocated in the file after a write that is smaller than an eighth of this size.
const AHEAD_BYTES: usize = 256 << 10;

pub struct Segments {
    pub catalog: Arc<Catalog>,
    /// The checksum salt of the segment file that receives the next write.
    salt: u64,
    /// The active segment file; `None` once it is complete. Each process start begins a new segment.
    open: Option<ActiveSegment>,
    /// The records that are not synced yet. `end` is the address after the last record.
    unsynced: UnsyncedRecords,
    pub end: u64,
    /// Bytes of `unsynced` already written. A failed sync resets it, as Linux treats the lost pages as written.
    written: usize,
    has_new_names: bool,
    /// Size in bytes at which a segment file is complete.
    file_bytes: u64,
    /// Whether data is unreadable or missing after the last record that [`Segments::open`] found (a torn write).
    pub is_torn: bool,
}

struct ActiveSegment {
    file: File,
    /// The catalog entry of the file. Its address range ends with the last synced record.
    entry: JournalFile,
}

impl Segments {
    /// Opens the journal. `salt` must be random. No file is created before the first write.
    pub fn open(catalog: Arc<Catalog>, salt: u64) -> io::Result<Segments> {
        let (last, mut end, mut is_torn) = (catalog.files.lock().values().next_back().copied(), 0, false);
        if let Some(last) = last {
            // Sync the last file, because the previous process may have ended before its sync. A failure is ignored: if
            // records are then lost in a power cut, the next start detects the gap.
            let _ = File::open(catalog.path(last))?.sync_data();
            let first = if last.salt.is_some() { last.start } else { last.end };
            (end, is_torn) = catalog.scan(first..last.end, |_, _| ())?;
        }
        let (unsynced, has_new_names) = (UnsyncedRecords::default(), last.is_some());
        Ok(Segments {
            catalog,
            salt,
            open: None,
            unsynced,
            end,
            written: 0,
            has_new_names,
            file_bytes: SEGMENT_BYTES,
            is_torn,
        })
    }

    /// Adds a non-empty record, given in pieces, to the next write. Addresses must be contiguous, except for the first
    /// record after a start.
    pub fn append(&mut self, address: u64, record: &[Bytes]) {
        let before = self.unsynced.bytes();
        self.unsynced.push(self.salt, address, record);
        self.end = address + (self.unsynced.bytes() - before) as u64;
    }

    /// Returns whether the segment is full, so that the caller should sync before it appends more records.
    pub fn is_full(&self) -> bool {
        self.open.as_ref().map_or(self.unsynced.bytes() as u64, |open| self.end - open.entry.start) >= self.file_bytes
    }

    /// Reduces the segment size on a small disk, because space is reclaimed only by deleting whole files.
    pub fn scale_to_disk_size(&mut self, disk_bytes: u64) {
        self.file_bytes = (disk_bytes / 32).clamp(AHEAD_BYTES as u64, SEGMENT_BYTES);
    }

    /// Writes the appended records, so that they survive a process crash. After an error it can be called again.
    pub fn write(&mut self) -> io::Result<()> {
        if self.written == self.unsynced.bytes() {
            return Ok(());
        }
        let records = self.unsynced.bytes();
        self.unsynced.push(self.salt, self.end, &[]);
        let result = self.write_unwritten(self.end - records as u64);
        self.unsynced.pop_end_mark();
        result?;
        self.written = records;
        Ok(())
    }

    /// Writes the records that are not in the file yet. `address` is the address of the first unsynced record.
    fn write_unwritten(&mut self, address: u64) -> io::Result<()> {
        self.has_new_names |= self.open.is_none();
        let create =
            || self.catalog.create_segment(address, self.salt).map(|(file, entry)| ActiveSegment { file, entry });
        let open = self.open.take().map_or_else(create, Ok)?;
        let (offset, open) = (address - open.entry.start, self.open.insert(open));
        for (at, piece) in self.unsynced.pieces(self.written) {
            open.file.write_all_at(piece, offset + at as u64)?;
        }
        let end = offset + self.unsynced.bytes() as u64;
        if end > open.entry.bytes && self.unsynced.bytes() - self.written < AHEAD_BYTES / 8 {
            // Preallocate with zeros, and ignore errors: a disk without space for the zeros may still have space for
            // records. Write page by page, because one large write would create a huge page in the page cache, which each
            // small record would make dirty as a whole.
            let mut pages = (end..end + AHEAD_BYTES as u64).step_by(PAGE_BYTES);
            let _ = pages.try_for_each(|at| open.file.write_all_at(&[0; PAGE_BYTES], at));
            open.entry.bytes = end + AHEAD_BYTES as u64;
        }
        open.entry.bytes = open.entry.bytes.max(end);
        Ok(())
    }

    /// Syncs the records, so that they survive a power cut and become readable. After an error it can be called again.
    pub fn sync(&mut self) -> io::Result<()> {
        self.write()?;
        if let Some(open) = &mut self.open {
            self.written = 0;
            open.file.sync_data()?;
            open.entry.end = self.end;
            self.catalog.push(open.entry);
            self.unsynced.clear();
        }
        if self.has_new_names {
            self.catalog.sync_directories()?;
            self.has_new_names = false;
        }
        if self.is_full() {
            self.close();
        }
        Ok(())
    }

    /// Closes the active segment, so that later records go into a new file. All earlier records must be synced.
    pub fn close(&mut self) {
        (self.open, self.salt) = (None, self.salt.wrapping_add(1));
    }

    /// Removes all records and the checkpoint. Addresses keep increasing and do not restart at zero.
    pub fn clear(&mut self) -> io::Result<()> {
        self.open.iter().for_each(|open| self.catalog.push(open.entry));
        self.close();
        (self.unsynced, self.written) = (UnsyncedRecords::default(), 0);
        self.catalog.clear().inspect(|()| self.has_new_names = false)
    }
}
