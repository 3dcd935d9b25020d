//! A queue of numbered records in a directory: the disk buffer of a sink (decisions/rules.md#buffers-on-disk). Records are read in order, and
//! finished in any order.
//!
//! | name | contents |
//! |---|---|
//! | `spool1-FIRST-END-SALT` | a segment (`segment.rs`). It is removed when all its records are finished |
//! | `spool1-position` | one record: its number is the first that was never read, its bytes are the unfinished numbers below it |
//!
//! The digit is the number of the format. Files with other names are left alone.

mod segment;
#[cfg(test)]
mod tests;

use std::collections::{BTreeSet, VecDeque};
use std::fs::{self, DirBuilder, File, TryLockError};
use std::io::{self, Write};
use std::ops::{ControlFlow, Range};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::files::is_damage;
use crate::segments::record;
use segment::{Segment, remove_file};

const POSITION: &str = "spool1-position";
const NEW_POSITION: &str = "spool1-position.new";
const SEGMENT_BYTES_MAX: u64 = 1 << 20;

pub struct Spool {
    directory: PathBuf,
    /// The open directory, which is locked so that no second buffer can use it.
    lock: File,
    /// The size limit that [`Spool::evict`] enforces. One segment holds about a sixteenth of it.
    pub bytes_max: u64,
    segments: VecDeque<Segment>,
    salt: u64,
    /// The number of the next new record.
    end: u64,
    /// All records below this number have been read since the last restart.
    cursor: u64,
    /// The records below this number were read before or since the last restart. All of them are finished, except
    /// `unfinished`.
    read_to: u64,
    unfinished: BTreeSet<u64>,
    is_synced: bool,
    /// Number of records that could not be read. The spool's owner resets this counter.
    pub damaged: u64,
}

impl Spool {
    /// Opens or creates the spool in `directory`. `salt` seeds the checksums and must be random.
    pub fn open(directory: &Path, bytes_max: u64, salt: u64) -> io::Result<Spool> {
        create_directory(directory)?;
        let lock = File::open(directory)?;
        // Some network file systems cannot lock a directory.
        if let Err(TryLockError::WouldBlock) = lock.try_lock() {
            return Err(io::Error::other("another buffer uses this directory"));
        }
        let (mut segments, mut damaged) = (Vec::new(), 0);
        for entry in fs::read_dir(directory)? {
            segments.extend(Segment::open(entry?.path(), &mut damaged)?);
        }
        segments.sort_by_key(|segment| (segment.numbers.start, segment.numbers.end));
        let (read_to, listed) = read_position(directory)?.unwrap_or_default();
        Ok(Spool {
            directory: directory.to_owned(),
            lock,
            bytes_max,
            salt,
            end: segments.iter().map(|segment| segment.numbers.end).fold(read_to, u64::max),
            cursor: 0,
            read_to,
            unfinished: segments.iter().flat_map(|segment| listed.range(segment.numbers.clone())).copied().collect(),
            is_synced: segments.is_empty(),
            segments: segments.into(),
            damaged,
        })
    }

    /// Appends a non-empty record, given in pieces. It is readable at once, and stays in memory until [`Spool::write`].
    pub fn append(&mut self, pieces: &[&[u8]]) {
        let open = self.segments.pop_back_if(|last| !last.is_sealed);
        let mut last = open.unwrap_or_else(|| Segment::new(&self.directory, self.end, self.salt));
        last.append(pieces);
        last.is_sealed = last.bytes() >= (self.bytes_max / 16).clamp(1 << 10, SEGMENT_BYTES_MAX);
        (self.end, self.is_synced) = (last.numbers.end, false);
        self.segments.push_back(last);
    }

    /// Writes the appended records, so that they survive a process crash. After an error it can be called again.
    pub fn write(&mut self) -> io::Result<()> {
        let written = self.segments.iter_mut().try_for_each(Segment::write);
        if written.as_ref().is_err_and(|error| error.kind() == io::ErrorKind::NotFound) {
            create_directory(&self.directory)?;
        }
        written
    }

    /// Removes finished segments, and makes records and position survive a power cut. After an error it can be called again.
    pub fn sync(&mut self) -> io::Result<()> {
        if self.is_synced {
            return Ok(());
        }
        // Run all steps, because one may succeed even if an earlier step has failed.
        let steps = [
            self.remove_finished(),
            self.write(),
            self.segments.iter_mut().try_for_each(Segment::sync),
            self.write_position(),
            self.lock.sync_all(),
        ];
        self.is_synced = steps.iter().all(Result::is_ok);
        steps.into_iter().collect()
    }

    /// Calls `take` with the next unfinished records and their numbers, until `take` returns `Break`.
    pub fn read(&mut self, mut take: impl FnMut(u64, &[u8]) -> ControlFlow<()>) -> io::Result<()> {
        let first = self.segments.partition_point(|segment| segment.numbers.end <= self.cursor);
        for index in first..self.segments.len() {
            if self.read_segment(index, &mut take)?.is_break() {
                break;
            }
        }
        Ok(())
    }

    fn read_segment(
        &mut self,
        index: usize,
        mut take: impl FnMut(u64, &[u8]) -> ControlFlow<()>,
    ) -> io::Result<ControlFlow<()>> {
        let Range { start, end } = self.segments[index].numbers;
        let bytes = self.segments[index].unread_bytes()?;
        let mut rest = &bytes[..];
        (self.cursor, self.is_synced) = (self.cursor.max(start), false);
        while let Some((number, body)) = self.segments[index].next_record(&mut rest, self.cursor..end) {
            self.skip_damage(number);
            let is_wanted = number >= self.read_to || self.unfinished.contains(&number);
            (self.cursor, self.read_to) = (number + 1, self.read_to.max(number + 1));
            if is_wanted {
                self.unfinished.insert(number);
                if take(number, body).is_break() {
                    return Ok(ControlFlow::Break(()));
                }
            }
        }
        self.skip_damage(end);
        Ok(ControlFlow::Continue(()))
    }

    /// The numbers of the records that were never read.
    pub fn new_numbers(&self) -> Range<u64> {
        self.read_to.max(self.first_record_number())..self.end
    }

    /// The numbers of the records in each segment, oldest first. A segment is small, unless one of its records is large.
    pub fn segment_numbers(&self) -> impl DoubleEndedIterator<Item = Range<u64>> {
        self.segments.iter().map(|segment| segment.numbers.clone())
    }

    /// Calls `take` with the intact records that have these numbers. They do not count as read.
    pub fn peek(&self, wanted: Range<u64>, mut take: impl FnMut(u64, &[u8])) -> io::Result<()> {
        let overlaps = |it: &&Segment| it.numbers.start.max(wanted.start) < it.numbers.end.min(wanted.end);
        self.segments.iter().filter(overlaps).try_for_each(|segment| segment.peek(&wanted, &mut take))
    }

    /// Marks all records below a number as read and finished.
    pub fn finish_before(&mut self, number: u64) {
        self.unfinished = self.unfinished.split_off(&number);
        (self.read_to, self.is_synced) = (self.read_to.max(number.min(self.end)), false);
    }

    /// Moves the cursor to record number `to`, and counts the unfinished records that it skips as damaged.
    fn skip_damage(&mut self, to: u64) {
        if to > self.cursor {
            self.damaged += self.unfinished.extract_if(self.cursor..to, |_| true).count() as u64;
            self.damaged += to.saturating_sub(self.read_to.max(self.cursor));
            (self.cursor, self.read_to) = (to, self.read_to.max(to));
        }
    }

    /// Marks a record as finished. Until the next sync, a restart may deliver the record again.
    pub fn finish(&mut self, number: u64) {
        self.is_synced &= !self.unfinished.remove(&number);
    }

    /// Removes the oldest segments beyond the limit, and calls `dropped` with their unread records.
    pub fn evict(&mut self, mut dropped: impl FnMut(&[u8])) -> io::Result<()> {
        if self.bytes() > self.bytes_max {
            self.remove_finished()?;
        }
        while self.bytes() > self.bytes_max {
            let _ = self.read_segment(0, |_, body| {
                dropped(body);
                ControlFlow::Continue(())
            })?;
            self.unfinished = self.unfinished.split_off(&self.segments[0].numbers.end);
            self.segments[0].remove()?;
            self.segments.pop_front();
        }
        Ok(())
    }

    fn remove_finished(&mut self) -> io::Result<()> {
        for index in (0..self.segments.len()).rev() {
            if self.is_finished(&self.segments[index]) {
                self.segments[index].remove()?;
                self.segments.remove(index);
            }
        }
        Ok(())
    }

    fn is_finished(&self, segment: &Segment) -> bool {
        let numbers = segment.numbers.clone();
        numbers.is_empty() || (numbers.end <= self.read_to && self.unfinished.range(numbers).next().is_none())
    }

    fn write_position(&self) -> io::Result<()> {
        let (mut bytes, new) = (Vec::new(), self.directory.join(NEW_POSITION));
        let unfinished: Vec<_> = self.unfinished.iter().map(|number| number.to_be_bytes()).collect();
        record::encode(&mut bytes, 0, self.read_to, &unfinished);
        let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(&new)?;
        file.write_all(&bytes)?;
        file.sync_data()?;
        fs::rename(new, self.directory.join(POSITION))
    }

    /// Removes the files of the spool, and the directory if it is empty then.
    pub fn remove(&mut self) -> io::Result<()> {
        self.segments.drain(..).try_for_each(|segment| segment.remove())?;
        self.unfinished.clear();
        [POSITION, NEW_POSITION].iter().try_for_each(|name| remove_file(&self.directory.join(name)))?;
        let _ = fs::remove_dir(&self.directory);
        Ok(())
    }

    /// Returns the number of the oldest stored record. All records below it are finished or evicted.
    pub fn first_record_number(&self) -> u64 {
        self.segments.front().map_or(self.end, |segment| segment.numbers.start)
    }

    /// Returns the number of records that [`Spool::read`] has not returned yet.
    pub fn unread_count(&self) -> u64 {
        let new = |segment: &Segment| segment.numbers.end.saturating_sub(segment.numbers.start.max(self.read_to));
        self.unfinished.range(self.cursor..).count() as u64 + self.segments.iter().map(new).sum::<u64>()
    }

    fn bytes(&self) -> u64 {
        self.segments.iter().map(Segment::bytes).sum()
    }

    /// Bytes of the segments that have unfinished records.
    pub fn used_bytes(&self) -> u64 {
        self.segments.iter().filter(|segment| !self.is_finished(segment)).map(Segment::bytes).sum()
    }

    /// Bytes that are only in memory.
    pub fn unwritten_bytes(&self) -> usize {
        self.segments.iter().map(Segment::unwritten_bytes).sum()
    }

    pub fn is_synced(&self) -> bool {
        self.is_synced
    }
}

impl Drop for Spool {
    fn drop(&mut self) {
        // Unlock explicitly: between fork and exec a child process has a copy of the descriptor, which would keep the lock.
        let _ = self.lock.unlock();
    }
}

fn create_directory(path: &Path) -> io::Result<()> {
    DirBuilder::new().recursive(true).mode(0o700).create(path)
}

/// Reads the position file. Returns `None` if it is missing or damaged; all remaining records then count as unfinished.
fn read_position(directory: &Path) -> io::Result<Option<(u64, BTreeSet<u64>)>> {
    let bytes = match fs::read(directory.join(POSITION)) {
        Err(error) if is_damage(&error) => return Ok(None),
        other => other?,
    };
    let numbers = |body: &[u8]| body.as_chunks().0.iter().copied().map(u64::from_be_bytes).collect();
    Ok(record::parse(&bytes, 0, |_| true).map(|(read_to, body)| (read_to, numbers(body))))
}
