//! Reads a journal by address. Bytes that no file has are zeros: the caller has checksums.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};

use super::catalog::{Catalog, Entry};
use super::{packed, record};

/// Ranges are read together if so few bytes lie between them.
const GAP_BYTES: u64 = 4 << 10;

/// An open file, and its extents with their offsets.
pub(super) struct Opened {
    entry: Entry,
    file: File,
    extents: Vec<(Range<u64>, u64)>,
}

impl Catalog {
    pub fn read(&self, ranges: &[Range<u64>]) -> io::Result<Vec<Vec<u8>>> {
        let (_held, mut last, mut all) = (self.reading.read(), None, Vec::with_capacity(ranges.len()));
        for run in ranges.chunk_by(|a, b| (a.end..a.end + GAP_BYTES).contains(&b.start)) {
            let (start, end) = (run[0].start, run[run.len() - 1].end);
            let mut bytes = vec![0; (end - start) as usize];
            self.visit(start..end, File::options().read(true), &mut last, |file, offset, part| {
                read_some(file, &mut bytes[part], offset)
            })?;
            match run {
                [_] => all.push(bytes),
                _ => all.extend(
                    run.iter().map(|r| bytes[(r.start - start) as usize..(r.end - start) as usize].to_vec()),
                ),
            }
        }
        Ok(all)
    }

    /// Calls `record` with each intact record of a range. Returns the result of [`record::scan`] for the last segment.
    pub fn scan(&self, range: Range<u64>, mut record: impl FnMut(u64, &[u8])) -> io::Result<(u64, bool)> {
        let mut last = (range.start, false);
        for entry in self.covering(&range) {
            let (Some(salt), part) = (entry.salt, intersection(&range, &(entry.start..entry.end))) else {
                continue;
            };
            last = record::scan(&self.read(std::slice::from_ref(&part))?[0], part.start, salt, &mut record);
        }
        Ok(last)
    }

    /// Writes over damaged bytes. If their file is lost, they get one of their own.
    pub fn repair(&self, address: u64, bytes: &[u8]) -> io::Result<()> {
        let (_held, mut written) = (self.reading.read(), 0);
        self.visit(
            address..address + bytes.len() as u64,
            File::options().write(true).read(true).create(true).mode(0o600),
            &mut None,
            |file, offset, part| {
                written += part.len();
                file.write_all_at(&bytes[part], offset)
            },
        )?;
        if written < bytes.len() { self.fill_gap(address, bytes) } else { Ok(()) }
    }

    /// Calls `act` for each part of a range that a file has: with its offset there, and its place in the range.
    fn visit(
        &self,
        range: Range<u64>,
        options: &OpenOptions,
        last: &mut Option<Opened>,
        mut act: impl FnMut(&File, u64, Range<usize>) -> io::Result<()>,
    ) -> io::Result<()> {
        for entry in self.covering(&range) {
            if last.as_ref().is_none_or(|last| last.entry != entry) {
                *last = self.open_file(entry, options)?;
            }
            let Some(Opened { file, extents, .. }) = last else { continue };
            let later = &extents[extents.partition_point(|(extent, _)| extent.end <= range.start)..];
            for (extent, offset) in later.iter().take_while(|(extent, _)| extent.start < range.end) {
                let Range { start, end } = intersection(&range, extent);
                act(
                    file,
                    offset + start - extent.start,
                    (start - range.start) as usize..(end - range.start) as usize,
                )?;
            }
        }
        Ok(())
    }

    fn open_file(&self, entry: Entry, options: &OpenOptions) -> io::Result<Option<Opened>> {
        let file = match options.open(self.path(entry)) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            other => other?,
        };
        let extents =
            if entry.salt.is_some() { vec![(entry.start..entry.end, 0)] } else { packed::index(&file)? };
        Ok(Some(Opened { entry, file, extents }))
    }
}

pub(super) fn intersection(a: &Range<u64>, b: &Range<u64>) -> Range<u64> {
    a.start.max(b.start)..a.end.min(b.end)
}

/// Reads up to the end of the file.
pub(super) fn read_some(file: &File, into: &mut [u8], offset: u64) -> io::Result<()> {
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

/// The intact record at an offset of a file whose records have no salt.
pub(super) fn record_at(file: &File, offset: u64, number: u64) -> io::Result<Option<Vec<u8>>> {
    let (mut bytes, size) = (vec![0; record::HEADER_BYTES], file.metadata()?.len());
    read_some(file, &mut bytes, offset)?;
    let is_plausible = |header: &(u64, usize)| header.0 == number && offset + header.1 as u64 <= size;
    let Some((_, length)) = record::header(&bytes).filter(is_plausible) else { return Ok(None) };
    bytes = vec![0; record::HEADER_BYTES + length];
    read_some(file, &mut bytes, offset)?;
    Ok(record::parse(&bytes, 0, |_| true).map(|(_, body)| body.to_vec()))
}
