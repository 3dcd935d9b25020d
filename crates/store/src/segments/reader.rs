//! Reads a journal by address. Addresses that no file covers are read as zeros, which the caller's checksums detect.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use bytes::Bytes;

use super::catalog::{Catalog, JournalFile, remove};
use super::{packed, record};

/// Two ranges are read in one system call if fewer than this many bytes lie between them.
const GAP_BYTES: u64 = 4 << 10;

/// An open file, and its extents with their offsets.
pub(super) struct OpenJournalFile {
    entry: JournalFile,
    file: File,
    extents: Vec<(Range<u64>, u64)>,
}

impl Catalog {
    pub fn read(&self, ranges: &[Range<u64>]) -> io::Result<Vec<Bytes>> {
        let (_held, mut last, mut all) = (self.reading.read(), None, Vec::with_capacity(ranges.len()));
        for run in ranges.chunk_by(|a, b| (a.end..a.end + GAP_BYTES).contains(&b.start)) {
            let (start, end) = (run[0].start, run[run.len() - 1].end);
            let mut bytes = vec![0; (end - start) as usize];
            self.for_each_stored_part(start..end, File::options().read(true), &mut last, |file, offset, part| {
                read_until_full_or_eof(file, &mut bytes[part], offset)
            })?;
            let parts = run.iter().map(|range| (range.start - start) as usize..(range.end - start) as usize);
            // A slice keeps the whole buffer alive, so the parts of a buffer that is mostly gaps are copied.
            if 2 * parts.clone().map(|part| part.len()).sum::<usize>() >= bytes.len() {
                let shared = Bytes::from(bytes);
                all.extend(parts.map(|part| shared.slice(part)));
            } else {
                all.extend(parts.map(|part| Bytes::copy_from_slice(&bytes[part])));
            }
        }
        Ok(all)
    }

    /// Calls `record` with each intact record of a range. Returns the result of [`record::scan`] for the last segment.
    pub fn scan(&self, range: Range<u64>, mut record: impl FnMut(u64, &[u8])) -> io::Result<(u64, bool)> {
        let mut last = (range.start, false);
        for entry in self.files_overlapping(&range) {
            let (Some(salt), part) = (entry.salt, intersection(&range, &(entry.start..entry.end))) else {
                continue;
            };
            last = record::scan(&self.read(std::slice::from_ref(&part))?[0], part.start, salt, &mut record);
        }
        Ok(last)
    }

    /// Overwrites damaged bytes. If the file that held them is lost, they are stored in a new file.
    pub fn repair(&self, address: u64, bytes: &[u8]) -> io::Result<()> {
        let (_held, mut written) = (self.reading.read(), 0);
        self.for_each_stored_part(
            address..address + bytes.len() as u64,
            File::options().write(true).read(true).create(true).mode(0o600),
            &mut None,
            |file, offset, part| {
                written += part.len();
                file.write_all_at(&bytes[part], offset)
            },
        )?;
        if written < bytes.len() {
            self.remove_files_without_index(&(address..address + bytes.len() as u64))?;
            self.fill_gap(address, bytes)?;
        }
        Ok(())
    }

    /// No byte of a packed file can be found if both its indexes are damaged. It then counts as lost.
    fn remove_files_without_index(&self, range: &Range<u64>) -> io::Result<()> {
        for entry in self.files_overlapping(range) {
            if self.open_file(entry, File::options().read(true))?.is_some_and(|open| open.extents.is_empty()) {
                remove(&self.path(entry))?;
                self.files.lock().remove(&entry.start);
            }
        }
        Ok(())
    }

    /// Calls `act` for each stored part of `range`, with the file, the offset in that file, and the position within `range`.
    fn for_each_stored_part(
        &self,
        range: Range<u64>,
        options: &OpenOptions,
        last: &mut Option<OpenJournalFile>,
        mut act: impl FnMut(&File, u64, Range<usize>) -> io::Result<()>,
    ) -> io::Result<()> {
        for entry in self.files_overlapping(&range) {
            if last.as_ref().is_none_or(|last| last.entry != entry) {
                *last = self.open_file(entry, options)?;
            }
            let Some(OpenJournalFile { file, extents, .. }) = last else { continue };
            let later = &extents[extents.partition_point(|(extent, _)| extent.end <= range.start)..];
            for (extent, offset) in later.iter().take_while(|(extent, _)| extent.start < range.end) {
                let Range { start, end } = intersection(&range, extent);
                act(file, offset + start - extent.start, (start - range.start) as usize..(end - range.start) as usize)?;
            }
        }
        Ok(())
    }

    fn open_file(&self, entry: JournalFile, options: &OpenOptions) -> io::Result<Option<OpenJournalFile>> {
        let file = match options.open(self.path(entry)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let extents = if entry.salt.is_some() { vec![(entry.start..entry.end, 0)] } else { packed::read_index(&file)? };
        Ok(Some(OpenJournalFile { entry, file, extents }))
    }
}

pub(super) fn intersection(a: &Range<u64>, b: &Range<u64>) -> Range<u64> {
    a.start.max(b.start)..a.end.min(b.end)
}

/// Fills `into` from `offset`, or stops early at the end of the file.
pub(super) fn read_until_full_or_eof(file: &File, into: &mut [u8], offset: u64) -> io::Result<()> {
    let mut done = 0;
    while done < into.len() {
        match file.read_at(&mut into[done..], offset + done as u64) {
            Ok(0) => break,
            Ok(more) => done += more,
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(())
}

/// Returns the record at `offset` if it is intact. The file's records must have been written without a checksum salt.
pub(super) fn record_at(file: &File, offset: u64, number: u64) -> io::Result<Option<Vec<u8>>> {
    let (mut bytes, size) = (vec![0; record::HEADER_BYTES], file.metadata()?.len());
    read_until_full_or_eof(file, &mut bytes, offset)?;
    let is_plausible = |header: &(u64, usize)| header.0 == number && offset + header.1 as u64 <= size;
    let Some((_, length)) = record::parse_header(&bytes).filter(is_plausible) else { return Ok(None) };
    bytes = vec![0; record::HEADER_BYTES + length];
    read_until_full_or_eof(file, &mut bytes, offset)?;
    Ok(record::parse(&bytes, 0, |_| true).map(|(_, body)| body.to_vec()))
}
