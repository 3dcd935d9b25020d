//! Numbered records that are only appended, and removed from the oldest on: the journal of a replicated log (ADR 0021).
//!
//! They are in files `SEQUENCE-SALT` of about 8 MiB. A record is a checksum (8 bytes), its number (8), its length (4) and its bytes;
//! numbers are big endian. The checksum covers the rest and begins with the salt, so that nobody can publish bytes that look like a
//! record. Each write ends with an *end mark*, a record without bytes, which the next write replaces.
//!
//! A sync takes less than half the work if the file does not grow. So a trimmed file is renamed and written over, with another salt, and
//! a new file has zeros behind its end mark.

use std::collections::VecDeque;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_64_with_seed;

const SEGMENT_BYTES: u64 = 8 << 20;
const PAGE_BYTES: usize = 4 << 10;
const HEADER_BYTES: usize = 20;
/// Zeros that are written ahead of a write which has less than an eighth as many bytes.
const AHEAD_BYTES: usize = 256 << 10;
/// Trimmed files that are kept to be written over.
const SPARE_FILES: usize = 3;

pub struct Segments {
    dir: PathBuf,
    /// Of the file that gets the next write.
    salt: u64,
    next_sequence: u64,
    /// All files, each with the number behind its last record.
    files: VecDeque<(PathBuf, u64)>,
    /// The first record that is needed. The files before it are spare.
    first: u64,
    /// The last file, unless it is complete. Each process begins a new one.
    open: Option<Open>,
    /// The records that are not synced, and the number behind the last one.
    unsynced: Vec<u8>,
    end: u64,
    /// Bytes of them that are written. Linux treats pages as written after a failed sync, so all are written again then.
    written: usize,
    has_new_names: bool,
    /// Something is unreadable or missing behind the last record that [`Segments::open`] has found.
    pub is_torn: bool,
}

struct Open {
    file: File,
    synced: u64,
    length: u64,
}

impl Segments {
    /// Calls `record` with each intact record, also with some that were trimmed. Damaged ones leave gaps in the numbers. `salt` is
    /// random. Nothing is created before the first write.
    pub fn open(dir: &Path, salt: u64, mut record: impl FnMut(u64, &[u8])) -> io::Result<Segments> {
        let (mut files, mut next_sequence, mut end, mut is_torn) = (VecDeque::new(), 0, 0, false);
        for (sequence, salt, path) in list(dir)? {
            let bytes = fs::read(&path)?;
            let mut rest = &bytes[..];
            while let Some((byte, after)) = rest.split_first() {
                match parse(rest, salt, end) {
                    Some((number, [])) => (rest, is_torn) = (&[], is_torn || number != end),
                    Some((number, body)) => {
                        record(number, body);
                        (rest, end, is_torn) = (&rest[HEADER_BYTES + body.len()..], number + 1, false);
                    }
                    None => (rest, is_torn) = (after, is_torn || *byte != 0),
                }
            }
            // The last process may have ended before its sync. If this fails and the power too, the next start finds the gap.
            let _ = File::open(&path)?.sync_data();
            files.push_back((path, end));
            next_sequence = sequence + 1;
        }
        let (dir, has_new_names) = (dir.to_owned(), !files.is_empty());
        Ok(Segments {
            dir,
            salt,
            next_sequence,
            files,
            first: 0,
            open: None,
            unsynced: Vec::new(),
            end,
            written: 0,
            has_new_names,
            is_torn,
        })
    }

    /// Adds a record to the next write. It comes in pieces, and is not empty.
    pub fn append(&mut self, number: u64, record: &[impl AsRef<[u8]>]) {
        self.encode(number, record);
        self.end = number + 1;
    }

    fn encode(&mut self, number: u64, record: &[impl AsRef<[u8]>]) {
        let (at, pieces) = (self.unsynced.len(), record.iter().map(AsRef::as_ref));
        let length = pieces.clone().map(<[u8]>::len).sum::<usize>() as u32;
        for part in [&[0; 8][..], &number.to_be_bytes(), &length.to_be_bytes()].into_iter().chain(pieces) {
            self.unsynced.extend_from_slice(part);
        }
        let (sum, rest) = self.unsynced[at..].split_at_mut(8);
        sum.copy_from_slice(&xxh3_64_with_seed(rest, self.salt).to_be_bytes());
    }

    /// True if a sync should come before more records, which would make a file too large.
    pub fn is_full(&self) -> bool {
        self.unsynced.len() as u64 >= SEGMENT_BYTES
    }

    /// Makes the records survive the end of the process. After an error it can be called again.
    pub fn write(&mut self) -> io::Result<()> {
        if self.written == self.unsynced.len() {
            return Ok(());
        }
        let records = self.unsynced.len();
        self.encode(self.end, &[[]]);
        let result = self.write_unwritten();
        self.unsynced.truncate(records);
        result?;
        self.written = records;
        if let Some((_, end)) = self.files.back_mut() {
            *end = self.end;
        }
        Ok(())
    }

    fn write_unwritten(&mut self) -> io::Result<()> {
        let open = self.open.take().map_or_else(|| self.next_file(), Ok)?;
        let (open, new) = (self.open.insert(open), &self.unsynced[self.written..]);
        open.file.write_all_at(new, open.synced + self.written as u64)?;
        let end = open.synced + self.unsynced.len() as u64;
        if end > open.length && new.len() < AHEAD_BYTES / 8 {
            // A disk without room for the zeros may still have some for records.
            // One large write would make one large page of the cache, all of which counts as dirty after each small record.
            let mut pages = (end..end + AHEAD_BYTES as u64).step_by(PAGE_BYTES);
            let _ = pages.try_for_each(|at| open.file.write_all_at(&[0; PAGE_BYTES], at));
            open.length = end + AHEAD_BYTES as u64;
        }
        Ok(())
    }

    /// Makes the records and removals survive a power cut. After an error it can be called again.
    pub fn sync(&mut self) -> io::Result<()> {
        self.write()?;
        if let Some(open) = &mut self.open {
            self.written = 0;
            open.file.sync_data()?;
            open.synced += self.unsynced.len() as u64;
            self.unsynced.clear();
            self.unsynced.shrink_to(1 << 20);
        }
        if self.has_new_names {
            self.dir.ancestors().take(2).try_for_each(|dir| File::open(dir)?.sync_all())?;
            self.has_new_names = false;
        }
        if self.open.as_ref().is_some_and(|open| open.synced >= SEGMENT_BYTES) {
            self.close();
        }
        Ok(())
    }

    /// Gives up the records before `first`. If that is all of them, no file stays.
    pub fn trim(&mut self, first: u64) -> io::Result<()> {
        self.first = first;
        if first < self.end {
            return self.remove_spare_files_above(SPARE_FILES);
        }
        self.close();
        (self.unsynced, self.written) = (Vec::new(), 0);
        self.remove_spare_files()
    }

    /// Gives the space of all trimmed files back.
    pub fn remove_spare_files(&mut self) -> io::Result<()> {
        self.remove_spare_files_above(0)
    }

    fn remove_spare_files_above(&mut self, kept: usize) -> io::Result<()> {
        for _ in kept..self.spare_files() {
            fs::remove_file(&self.files[0].0)
                .or_else(|e| if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(e) })?;
            self.files.pop_front();
            self.has_new_names = true;
        }
        Ok(())
    }

    fn spare_files(&self) -> usize {
        let complete = self.files.len() - usize::from(self.open.is_some());
        self.files.iter().take(complete).take_while(|(_, end)| *end <= self.first).count()
    }

    fn close(&mut self) {
        (self.open, self.salt) = (None, self.salt.wrapping_add(1));
    }

    fn next_file(&mut self) -> io::Result<Open> {
        crate::create_private_folder(&self.dir)?;
        let path = self.dir.join(format!("{:010}-{:016x}", self.next_sequence, self.salt));
        if self.spare_files() > 0 && fs::rename(&self.files[0].0, &path).is_ok() {
            self.files.pop_front();
        }
        // A backup has a link to this file. It cannot get one after the renaming.
        if fs::metadata(&path).is_ok_and(|file| file.nlink() > 1) {
            fs::remove_file(&path)?;
        }
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path)?;
        let length = file.metadata()?.len();
        self.files.push_back((path, self.end));
        (self.next_sequence, self.has_new_names) = (self.next_sequence + 1, true);
        Ok(Open { file, synced: 0, length })
    }
}

/// Sequence, salt and path of the files, in order.
fn list(dir: &Path) -> io::Result<Vec<(u64, u64, PathBuf)>> {
    let entries = if dir.try_exists()? { fs::read_dir(dir)?.collect::<io::Result<_>>()? } else { Vec::new() };
    let segment = |entry: fs::DirEntry| {
        let name = entry.file_name();
        let (sequence, salt) = name.to_str()?.split_once('-')?;
        Some((sequence.parse().ok()?, u64::from_str_radix(salt, 16).ok()?, entry.path()))
    };
    let mut all: Vec<_> = entries.into_iter().filter_map(segment).collect();
    all.sort();
    Ok(all)
}

/// The record or end mark at the beginning of `bytes`, if it is intact and its number is `next` or not far behind; 0: any number.
fn parse(bytes: &[u8], salt: u64, next: u64) -> Option<(u64, &[u8])> {
    let (sum, checked) = bytes.split_first_chunk()?;
    let (number, rest) = checked.split_first_chunk()?;
    let (length, rest) = rest.split_first_chunk()?;
    let (number, length) = (u64::from_be_bytes(*number), u32::from_be_bytes(*length) as usize);
    // The search behind damage must not compute a checksum at every byte.
    let is_plausible =
        (number, length) != (0, 0) && number.checked_sub(next)? < if next == 0 { 1 << 48 } else { 1 << 24 };
    let body = rest.get(..length).filter(|_| is_plausible)?;
    (xxh3_64_with_seed(&checked[..HEADER_BYTES - 8 + length], salt) == u64::from_be_bytes(*sum))
        .then_some((number, body))
}

#[cfg(test)]
mod tests {
    use std::ops::Range;

    use super::*;

    const RECORDS: u64 = 6;
    const RECORD_BYTES: usize = HEADER_BYTES + 30;

    fn body(number: u64) -> Vec<u8> {
        vec![number as u8 + 1; 30]
    }

    fn read(dir: &Path) -> (Segments, Vec<u64>) {
        let mut numbers = Vec::new();
        let segments = Segments::open(dir, 7, |number, bytes| {
            assert!(bytes.starts_with(&body(number)));
            numbers.push(number);
        });
        (segments.unwrap(), numbers)
    }

    /// Appends and syncs records of which two fill a file.
    fn fill(segments: &mut Segments, numbers: Range<u64>) {
        for number in numbers {
            segments.append(number, &[body(number).repeat(SEGMENT_BYTES as usize / 50)]);
            segments.sync().unwrap();
        }
    }

    fn paths(dir: &Path) -> Vec<PathBuf> {
        list(dir).unwrap().into_iter().map(|(_, _, path)| path).collect()
    }

    /// Damages a file at each byte of its records in turn. Exactly the records that differ are missing. If the last one is, that is
    /// seen, unless only zeros are left behind the others.
    fn damage_everywhere(damage: impl Fn(&mut Vec<u8>, usize)) {
        // The file of an earlier salt, with more and other records.
        let older = tempfile::tempdir().unwrap();
        let mut segments = Segments::open(older.path(), 6, |_, _| ()).unwrap();
        (0..2 * RECORDS).for_each(|number| segments.append(number, &[body(number + 1)]));
        segments.sync().unwrap();
        let stale = fs::read(&paths(older.path())[0]).unwrap();

        let dir = tempfile::tempdir().unwrap();
        let (mut segments, _) = read(dir.path());
        (0..RECORDS).for_each(|number| segments.append(number, &[body(number)]));
        segments.sync().unwrap();
        let (path, records) = (&paths(dir.path())[0], RECORDS as usize * RECORD_BYTES);
        let written = &fs::read(path).unwrap()[..records + HEADER_BYTES];
        for whole in [written.to_vec(), [written, &stale[written.len()..2 * records]].concat()] {
            for at in 0..whole.len() {
                let mut bytes = whole.clone();
                damage(&mut bytes, at);
                fs::write(path, &bytes).unwrap();
                let both = (0..).zip(bytes.chunks(RECORD_BYTES).zip(whole[..records].chunks(RECORD_BYTES)));
                let intact: Vec<u64> =
                    both.filter(|(_, (is, was))| is == was).map(|(number, _)| number).collect();
                let tail = &bytes[intact.last().map_or(0, |last| (*last as usize + 1) * RECORD_BYTES)..];
                let is_torn = !tail.starts_with(&written[records..]) && tail.iter().any(|byte| *byte != 0);
                let (opened, numbers) = read(dir.path());
                assert_eq!((numbers, opened.is_torn), (intact, is_torn), "byte {at}");
            }
        }
    }

    #[test]
    fn a_file_may_be_cut_anywhere() {
        damage_everywhere(Vec::truncate);
    }

    #[test]
    fn a_flipped_bit_costs_one_record() {
        damage_everywhere(|bytes, at| bytes[at] ^= 1 << (at % 8));
    }

    #[test]
    fn records_behind_zeros_are_found() {
        damage_everywhere(|bytes, at| bytes.iter_mut().skip(at).take(64).for_each(|byte| *byte = 0));
    }

    #[test]
    fn whole_files_are_removed_and_a_new_process_goes_on_behind_the_last() {
        let dir = tempfile::tempdir().unwrap();
        let (mut segments, _) = read(dir.path());
        fill(&mut segments, 0..5);
        segments.trim(3).unwrap();
        segments.remove_spare_files().unwrap();
        let (mut segments, numbers) = read(dir.path());
        assert_eq!(numbers, [2, 3, 4]);
        segments.append(5, &[body(5)]);
        segments.write().unwrap();
        assert_eq!(read(dir.path()).1, [2, 3, 4, 5]);
        segments.trim(6).unwrap();
        assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 0);
    }

    #[test]
    fn a_few_trimmed_files_are_written_over() {
        let dir = tempfile::tempdir().unwrap();
        let (mut segments, _) = read(dir.path());
        fill(&mut segments, 0..10);
        segments.trim(9).unwrap();
        assert_eq!(read(dir.path()).1, Vec::from_iter(2..10));
        let (old_name, inode) =
            (paths(dir.path()).remove(0), |path| fs::metadata::<&Path>(path).unwrap().ino());
        let oldest = inode(&old_name);
        segments.append(10, &[body(10)]);
        segments.sync().unwrap();
        let new_name = paths(dir.path()).remove(SPARE_FILES);
        assert_eq!(inode(&new_name), oldest);
        let (opened, numbers) = read(dir.path());
        assert_eq!((numbers, opened.is_torn), (Vec::from_iter(4..11), false));

        // A power cut before the sync may keep the write and undo the renaming.
        fs::rename(&new_name, &old_name).unwrap();
        let (opened, numbers) = read(dir.path());
        assert_eq!((numbers, opened.is_torn), (Vec::from_iter(3..10), false));
    }

    #[test]
    fn a_file_of_a_backup_is_not_written_over() {
        let (dir, backup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (mut segments, _) = read(dir.path());
        fill(&mut segments, 0..4);
        for path in paths(dir.path()) {
            fs::hard_link(&path, backup.path().join(path.file_name().unwrap())).unwrap();
        }
        segments.trim(3).unwrap();
        fill(&mut segments, 4..5);
        assert_eq!((read(dir.path()).1, read(backup.path()).1), (vec![2, 3, 4], vec![0, 1, 2, 3]));
    }

    #[test]
    fn records_are_written_when_the_disk_takes_them_again() {
        let parent = tempfile::tempdir().unwrap();
        let dir = parent.path().join("journal");
        let (mut segments, _) = read(&dir);
        fs::write(&dir, "in the way").unwrap();
        segments.append(0, &[body(0)]);
        assert!(segments.sync().is_err());
        fs::remove_file(&dir).unwrap();
        segments.sync().unwrap();
        assert_eq!(read(&dir).1, [0]);
    }
}
