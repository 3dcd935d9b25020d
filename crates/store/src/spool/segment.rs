//! One file of a spool: records (`segments/record.rs`) with consecutive numbers.
//!
//! The file name has the first record number, the end number (exclusive) and the salt. The end number is 0 until the file is
//! complete and synced. So a start reads only the newest files, and the records of a damaged file can be counted.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::ops::Range;
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::files::{LenientFile, is_damage};
use crate::segments::record::{self, HEADER_BYTES};

const PREFIX: &str = "spool1-";

#[derive(Default)]
pub(super) struct Segment {
    path: PathBuf,
    pub numbers: Range<u64>,
    salt: u64,
    /// Number of bytes written to the file. `unwritten` holds the bytes that follow them.
    written: u64,
    unwritten: Vec<u8>,
    /// The last written bytes, until a sync confirms them.
    unsynced: Vec<u8>,
    has_sync_failed: bool,
    /// The file offset after the last record that was read.
    read: u64,
    /// Whether the segment takes no more records. Files of an earlier process are sealed, as their end may be torn.
    pub is_sealed: bool,
    is_synced: bool,
}

impl Segment {
    pub fn new(directory: &Path, first: u64, salt: u64) -> Segment {
        Segment { path: directory.join(file_name(first, 0, salt)), numbers: first..first, salt, ..Segment::default() }
    }

    /// Opens a segment. Returns `None` if `path` is not a spool file. A torn end counts as one damaged record.
    pub fn open(path: PathBuf, damaged: &mut u64) -> io::Result<Option<Segment>> {
        let Some([first, end, salt]) = parse_name(&path).filter(|_| path.is_file()) else { return Ok(None) };
        let (written, numbers, is_synced) = (path.metadata()?.len(), first..end.max(first), end != 0);
        let mut segment = Segment { path, numbers, salt, written, is_sealed: true, is_synced, ..Segment::default() };
        if !is_synced {
            let bytes = segment.unread_bytes()?;
            let mut rest = &bytes[..];
            while let Some((number, _)) =
                segment.next_record(&mut rest, segment.numbers.end..first.saturating_add(written))
            {
                segment.numbers.end = number + 1;
            }
            *damaged += u64::from(!rest.is_empty());
            segment.read = 0;
        }
        Ok(Some(segment))
    }

    pub fn bytes(&self) -> u64 {
        self.written + self.unwritten.len() as u64
    }

    pub fn append(&mut self, pieces: &[&[u8]]) {
        record::encode(&mut self.unwritten, self.salt, self.numbers.end, pieces);
        self.numbers.end += 1;
    }

    pub fn write(&mut self) -> io::Result<()> {
        if !self.unwritten.is_empty() {
            self.open_for_write()?.write_all_at(&self.unwritten, self.written)?;
            (self.written, self.is_synced) = (self.bytes(), false);
            self.unsynced.extend(std::mem::take(&mut self.unwritten));
        }
        Ok(())
    }

    pub fn sync(&mut self) -> io::Result<()> {
        if self.is_synced || self.written == 0 {
            return Ok(());
        }
        let synced = self.open_for_write().and_then(|file| file.sync_data());
        self.finish_sync(synced)?;
        if self.is_sealed && self.unwritten.is_empty() {
            let complete = self.path.with_file_name(file_name(self.numbers.start, self.numbers.end, self.salt));
            fs::rename(&self.path, &complete)?;
            self.path = complete;
        }
        self.is_synced = true;
        Ok(())
    }

    /// After a failed sync the kernel may forget the bytes, and confirm the next sync. So they have to be written again.
    pub fn finish_sync(&mut self, outcome: io::Result<()>) -> io::Result<()> {
        let unsynced = std::mem::take(&mut self.unsynced);
        self.has_sync_failed = outcome.is_err();
        if self.has_sync_failed {
            self.written -= unsynced.len() as u64;
            self.unwritten.splice(..0, unsynced);
        }
        outcome
    }

    /// Bytes that the disk has not taken.
    pub fn unwritten_bytes(&self) -> usize {
        self.unwritten.len() + if self.has_sync_failed { self.unsynced.len() } else { 0 }
    }

    fn open_for_write(&self) -> io::Result<File> {
        File::options().write(true).create(true).truncate(false).mode(0o600).open(&self.path)
    }

    /// Returns the bytes after the last record that was read. Unreadable bytes are returned as zeros.
    pub fn unread_bytes(&self) -> io::Result<Vec<u8>> {
        self.bytes_from(self.read)
    }

    fn bytes_from(&self, offset: u64) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; self.written.saturating_sub(offset) as usize];
        if !bytes.is_empty() {
            let read = LenientFile::open(&self.path).and_then(|mut file| {
                file.seek(SeekFrom::Start(offset))?;
                file.read_exact(&mut bytes)
            });
            read.or_else(|error| if is_damage(&error) { Ok(()) } else { Err(error) })?;
        }
        bytes.extend_from_slice(&self.unwritten[offset.saturating_sub(self.written) as usize..]);
        Ok(bytes)
    }

    /// Takes the next intact record whose number is in `numbers` from the unread bytes `rest`.
    pub fn next_record<'a>(&mut self, rest: &mut &'a [u8], numbers: Range<u64>) -> Option<(u64, &'a [u8])> {
        let (before, record) = (rest.len(), self.parse_record(rest, numbers)?);
        self.read += (before - rest.len()) as u64;
        Some(record)
    }

    /// Calls `take` with the intact records whose numbers are in `wanted`. They do not count as read.
    pub fn peek(&self, wanted: &Range<u64>, mut take: impl FnMut(u64, &[u8])) -> io::Result<()> {
        let bytes = self.bytes_from(0)?;
        let (mut rest, mut next) = (&bytes[..], self.numbers.start);
        while let Some((number, body)) = self.parse_record(&mut rest, next..self.numbers.end) {
            next = number + 1;
            if wanted.contains(&number) {
                take(number, body);
            }
        }
        Ok(())
    }

    fn parse_record<'a>(&self, rest: &mut &'a [u8], numbers: Range<u64>) -> Option<(u64, &'a [u8])> {
        let bytes = *rest;
        let parse = |at| Some((at, record::parse(&bytes[at..], self.salt, |number| numbers.contains(&number))?));
        let (at, (number, body)) = (0..bytes.len()).find_map(parse)?;
        *rest = &bytes[at + HEADER_BYTES + body.len()..];
        Some((number, body))
    }

    pub fn remove(&self) -> io::Result<()> {
        let removed = remove_file(&self.path);
        // Ignore the error if nothing was written: an unwritable directory must not keep delivered records in memory.
        if self.written == 0 { Ok(()) } else { removed }
    }
}

fn file_name(first: u64, end: u64, salt: u64) -> String {
    format!("{PREFIX}{first:016x}-{end:016x}-{salt:016x}")
}

fn parse_name(path: &Path) -> Option<[u64; 3]> {
    let text = path.file_name()?.to_str()?;
    let mut parts = text.strip_prefix(PREFIX)?.split('-').map(|part| u64::from_str_radix(part, 16).ok());
    let (first, end, salt) = (parts.next()??, parts.next()??, parts.next()??);
    (text == file_name(first, end, salt)).then_some([first, end, salt])
}

pub(super) fn remove_file(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
