//! The files of the journal of a replicated log (ADR 0033). Each byte has an address, which counts all bytes that were ever written.
//!
//! | name | contents |
//! |---|---|
//! | `log-ADDRESS-SALT` | a *segment*: about 8 MiB of records (`record.rs`), whose numbers are their addresses. This file writes them |
//! | `packed-FROM-TO` | the bytes that are left of older segments (`packed.rs`) |
//! | `checkpoint-a`, `checkpoint-b` | `checkpoint.rs` |
//! | `spare-…`, `new-…` | obsolete and unfinished files |
//!
//! Each write ends with an end mark, which the next write replaces. A sync takes less than half the work if the file does not grow. So
//! an obsolete segment is written over, with another salt, and a new one has zeros behind its end mark.

mod catalog;
mod checkpoint;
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

use catalog::Entry;
pub use catalog::{Catalog, link};
pub use checkpoint::NewCheckpoint;
pub use record::HEADER_BYTES;
use unsynced::Unsynced;

const SEGMENT_BYTES: u64 = 8 << 20;
const PAGE_BYTES: usize = 4 << 10;
/// Zeros that are written ahead of a write which has less than an eighth as many bytes.
const AHEAD_BYTES: usize = 256 << 10;

pub struct Segments {
    pub catalog: Arc<Catalog>,
    /// Of the file that gets the next write.
    salt: u64,
    /// The last file, unless it is complete. Each process begins a new one.
    open: Option<Open>,
    /// The records that are not synced, and the address behind the last one.
    unsynced: Unsynced,
    pub end: u64,
    /// Bytes of them that are written. Linux treats pages as written after a failed sync, so all are written again then.
    written: usize,
    has_new_names: bool,
    /// A file is complete with so many bytes.
    file_bytes: u64,
    /// Something is unreadable or missing behind the last record that [`Segments::open`] has found.
    pub is_torn: bool,
}

struct Open {
    file: File,
    /// It ends with the last record that is synced.
    entry: Entry,
}

impl Segments {
    /// `salt` is random. Nothing is created before the first write.
    pub fn open(catalog: Arc<Catalog>, salt: u64) -> io::Result<Segments> {
        let (last, mut end, mut is_torn) = (catalog.files.lock().values().next_back().copied(), 0, false);
        if let Some(last) = last {
            // The last process may have ended before its sync. If this fails and the power too, the next start finds the gap.
            let _ = File::open(catalog.path(last))?.sync_data();
            let first = if last.salt.is_some() { last.start } else { last.end };
            (end, is_torn) = catalog.scan(first..last.end, |_, _| ())?;
        }
        let (unsynced, has_new_names) = (Unsynced::default(), last.is_some());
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

    /// Adds a record to the next write. It comes in pieces, and is not empty. Only the first one of a process may leave a gap.
    pub fn append(&mut self, address: u64, record: &[Bytes]) {
        let before = self.unsynced.bytes();
        self.unsynced.push(self.salt, address, record);
        self.end = address + (self.unsynced.bytes() - before) as u64;
    }

    /// True if a sync should come before more records, which would make a file too large.
    pub fn is_full(&self) -> bool {
        self.open.as_ref().map_or(self.unsynced.bytes() as u64, |open| self.end - open.entry.start)
            >= self.file_bytes
    }

    /// Makes the files smaller on a small disk, as space returns only with whole files.
    pub fn fit_into(&mut self, disk_bytes: u64) {
        self.file_bytes = (disk_bytes / 32).clamp(AHEAD_BYTES as u64, SEGMENT_BYTES);
    }

    /// Makes the records survive the end of the process. After an error it can be called again.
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

    /// `address`: of the first record that is not synced.
    fn write_unwritten(&mut self, address: u64) -> io::Result<()> {
        self.has_new_names |= self.open.is_none();
        let create = || self.catalog.create(address, self.salt).map(|(file, entry)| Open { file, entry });
        let open = self.open.take().map_or_else(create, Ok)?;
        let (offset, open) = (address - open.entry.start, self.open.insert(open));
        for (at, piece) in self.unsynced.pieces(self.written) {
            open.file.write_all_at(piece, offset + at as u64)?;
        }
        let end = offset + self.unsynced.bytes() as u64;
        if end > open.entry.bytes && self.unsynced.bytes() - self.written < AHEAD_BYTES / 8 {
            // A disk without space for the zeros may still have some for records.
            // One large write would make one large page of the cache, all of which counts as dirty after each small record.
            let mut pages = (end..end + AHEAD_BYTES as u64).step_by(PAGE_BYTES);
            let _ = pages.try_for_each(|at| open.file.write_all_at(&[0; PAGE_BYTES], at));
            open.entry.bytes = end + AHEAD_BYTES as u64;
        }
        open.entry.bytes = open.entry.bytes.max(end);
        Ok(())
    }

    /// Makes the records survive a power cut, and readable. After an error it can be called again.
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
            self.catalog.sync_names()?;
            self.has_new_names = false;
        }
        if self.is_full() {
            self.close();
        }
        Ok(())
    }

    /// Later records go into another file. All earlier ones have to be synced.
    pub fn close(&mut self) {
        (self.open, self.salt) = (None, self.salt.wrapping_add(1));
    }

    /// Removes all records and the checkpoint. The addresses go on.
    pub fn clear(&mut self) -> io::Result<()> {
        self.open.iter().for_each(|open| self.catalog.push(open.entry));
        self.close();
        (self.unsynced, self.written) = (Unsynced::default(), 0);
        self.catalog.clear()
    }
}
