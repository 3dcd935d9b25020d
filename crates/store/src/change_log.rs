//! An append-only log of the changes to one keyspace, for an owner that keeps all its records in memory
//! (decisions/sessions.md#retained-messages-go-to-a-log-first). An append is much cheaper than a write to the storage engine, because nothing is
//! sorted or indexed.
//!
//! Format 1: the files `NUMBER-SALT.v1` consist of [records](crate::segments::record) whose number is the salt. A record has one
//! or more changes: the lengths of the key (2 bytes) and of the value (4), both big endian, then the key and the value.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufReader, Read, Seek, SeekFrom};
use std::os::unix::fs::{FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use crate::files::{self, LenientFile};
use crate::journal::{self, JournalScan};
use crate::segments::record::{self, HEADER_BYTES};
use crate::{Damage, Space, Store, StoreError, create_private_folder, repair};

const FORMAT: u32 = 1;
/// Target size of a log record: a record is closed once its changes reach this size. File damage loses whole records.
const RECORD_BYTES: usize = 32 << 10;

/// The files of a change log: any number of sealed files, and the active file that receives appends.
pub struct ChangeLog {
    path: PathBuf,
    /// The log's directory. It stays open, so that a sync needs no free file descriptor.
    folder: File,
    has_new_names: bool,
    /// The sealed files, oldest first.
    sealed: Vec<LogFileName>,
    name: LogFileName,
    file: File,
    end: u64,
    /// Buffers for the changes of a record, and for the record.
    changes: Vec<u8>,
    record: Vec<u8>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct LogFileName {
    number: u64,
    /// The checksum salt. It is stored in the file name, so that damage to the content cannot affect it.
    salt: u64,
}

impl ChangeLog {
    /// Opens or creates the log in the folder `path`, and calls `visit` with each key and value, oldest first. `salt` is random.
    /// Damaged parts are removed, and [`Store::take_damage`] reports them.
    pub fn open(
        path: &Path,
        store: &Store,
        space: &Space,
        salt: u64,
        mut visit: impl FnMut(&[u8], &[u8]),
    ) -> Result<ChangeLog, StoreError> {
        let mut open = || -> io::Result<ChangeLog> {
            let is_new = !path.exists();
            create_private_folder(path)?;
            if is_new {
                files::sync_parent(path)?;
            }
            let mut sealed = list_log_files(path)?;
            for name in &sealed {
                let file = name.path_in(path);
                let mut scan = scan_log_file(&file, name.salt, &mut visit)?;
                let is_active = sealed.last() == Some(name);
                scan.is_cut_off &= is_active;
                if is_active && let Some(tail) = scan.damaged.pop_if(|last| is_tail_of_zeros(&file, last.start)) {
                    OpenOptions::new().write(true).open(&file)?.set_len(tail.start)?;
                }
                if !scan.damaged.is_empty() {
                    remove_damage(&file, &scan, store, space)?;
                }
            }
            let name = sealed.pop().unwrap_or(LogFileName { number: 0, salt });
            let file = name.open(path)?;
            Ok(ChangeLog {
                path: path.to_owned(),
                folder: File::open(path)?,
                has_new_names: true,
                sealed,
                name,
                end: file.metadata()?.len(),
                file,
                changes: Vec::new(),
                record: Vec::new(),
            })
        };
        open().map_err(|error| StoreError::new(path, error.into()))
    }

    /// Appends changes, each a key of at most 65,535 bytes and a value in two parts. They then survive a process crash.
    /// After an error the next call writes at the same file offset.
    pub fn append<'a>(
        &mut self,
        changes: impl Iterator<Item = (&'a [u8], impl AsRef<[u8]>, &'a [u8])>,
    ) -> Result<(), StoreError> {
        let (mut changes, mut end) = (changes.peekable(), self.end);
        while let Some((key, head, tail)) = changes.next() {
            let head = head.as_ref();
            self.changes.extend_from_slice(&(key.len() as u16).to_be_bytes());
            self.changes.extend_from_slice(&((head.len() + tail.len()) as u32).to_be_bytes());
            self.changes.extend_from_slice(key);
            self.changes.extend_from_slice(head);
            if self.changes.len() + tail.len() < RECORD_BYTES && changes.peek().is_some() {
                self.changes.extend_from_slice(tail);
                continue;
            }
            self.record.clear();
            record::encode(&mut self.record, self.name.salt, self.name.salt, &[&self.changes[..], tail]);
            self.changes.clear();
            if let Err(error) = self.file.write_all_at(&self.record, end) {
                // If the truncation fails too, the next start removes the incomplete record.
                let _ = self.file.set_len(self.end);
                return Err(self.store_error(error));
            }
            end += self.record.len() as u64;
        }
        self.end = end;
        Ok(())
    }

    /// Syncs all changes to disk. After an error, the changes since the last successful sync must be appended again.
    pub fn sync(&mut self) -> Result<(), StoreError> {
        (self.changes, self.record) = (Vec::new(), Vec::new());
        self.file.sync_data().map_err(|error| self.store_error(error))?;
        if self.has_new_names {
            self.folder.sync_all().map_err(|error| self.store_error(error))?;
            self.has_new_names = false;
        }
        Ok(())
    }

    /// Returns the size of the active file in bytes.
    pub fn bytes(&self) -> u64 {
        self.end
    }

    /// Returns whether there is a sealed file.
    pub fn has_sealed(&self) -> bool {
        !self.sealed.is_empty()
    }

    /// Seals the active file and begins a new one. The caller must have synced the active file.
    pub fn seal(&mut self) -> Result<(), StoreError> {
        let next = LogFileName { number: self.name.number + 1, salt: self.name.salt.wrapping_add(1) };
        self.file = next.open(&self.path).map_err(|error| self.store_error(error))?;
        self.sealed.push(std::mem::replace(&mut self.name, next));
        (self.end, self.has_new_names) = (0, true);
        Ok(())
    }

    /// Deletes the sealed files, oldest first, so that a crash cannot leave an old change without the later ones.
    pub fn remove_sealed(&mut self) -> Result<(), StoreError> {
        while let Some(oldest) = self.sealed.first() {
            match fs::remove_file(oldest.path_in(&self.path)) {
                Err(error) if error.kind() != io::ErrorKind::NotFound => return Err(self.store_error(error)),
                _ => self.sealed.remove(0),
            };
            self.has_new_names = true;
        }
        Ok(())
    }

    /// Deletes all changes.
    pub fn clear(&mut self) -> Result<(), StoreError> {
        self.remove_sealed()?;
        self.file.set_len(0).map_err(|error| self.store_error(error))?;
        self.end = 0;
        Ok(())
    }

    fn store_error(&self, error: io::Error) -> StoreError {
        StoreError::new(&self.path, error.into())
    }
}

impl LogFileName {
    /// Parses a file name, and returns it with its format version.
    fn parse(text: &str) -> Option<(LogFileName, u32)> {
        let (number, rest) = text.split_once('-')?;
        let (salt, format) = rest.split_once(".v")?;
        let name = LogFileName { number: number.parse().ok()?, salt: u64::from_str_radix(salt, 16).ok()? };
        Some((name, format.parse().ok()?))
    }

    fn path_in(self, folder: &Path) -> PathBuf {
        folder.join(format!("{:08}-{:016x}.v{FORMAT}", self.number, self.salt))
    }

    fn open(self, folder: &Path) -> io::Result<File> {
        OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(self.path_in(folder))
    }
}

/// Returns the files of a log, oldest first.
fn list_log_files(folder: &Path) -> io::Result<Vec<LogFileName>> {
    let mut names = Vec::new();
    for file in fs::read_dir(folder)? {
        match file?.file_name().to_str().and_then(LogFileName::parse) {
            Some((name, FORMAT)) => names.push(name),
            Some((_, format)) => {
                return Err(io::Error::other(format!("a later release has written format {format}")));
            }
            None => {}
        }
    }
    names.sort();
    Ok(names)
}

/// Calls `visit` for the changes in all intact records of a file, including the records after a damaged part.
fn scan_log_file(path: &Path, salt: u64, visit: &mut impl FnMut(&[u8], &[u8])) -> io::Result<JournalScan> {
    let end = fs::metadata(path)?.len();
    let mut input = BufReader::with_capacity(1 << 16, LenientFile::open(path)?);
    let (mut scan, mut bytes, mut at) = (JournalScan::default(), Vec::new(), 0);
    while at < end {
        let left = (end - at) as usize;
        bytes.resize(HEADER_BYTES.min(left), 0);
        input.read_exact(&mut bytes)?;
        let header = record::parse_header(&bytes).filter(|(number, _)| *number == salt);
        let length = HEADER_BYTES + header.map_or(0, |(_, length)| length);
        if length <= left {
            bytes.resize(length, 0);
            input.read_exact(&mut bytes[HEADER_BYTES..])?;
        }
        if let Some((_, mut changes)) = record::parse(&bytes, salt, |number| number == salt) {
            while let Some((key, value)) = next_change(&mut changes) {
                visit(key, value);
            }
            journal::push_merged_range(&mut scan.intact, at..at + length as u64);
            scan.is_cut_off = false;
            at += length as u64;
        } else {
            scan.is_cut_off |= scan.damaged.is_empty() && length > left;
            journal::push_merged_range(&mut scan.damaged, at..at + 1);
            input.seek_relative(1 - bytes.len() as i64)?;
            at += 1;
        }
    }
    Ok(scan)
}

/// True if a file has only zeros from `start` on. A power cut leaves them where the file's length has reached the disk before
/// its data, which is no damage. An unreadable page is damage.
fn is_tail_of_zeros(path: &Path, start: u64) -> bool {
    let Ok(mut input) = File::open(path).map(BufReader::new) else { return false };
    input.seek(SeekFrom::Start(start)).is_ok() && input.bytes().all(|byte| matches!(byte, Ok(0)))
}

fn next_change<'a>(changes: &mut &'a [u8]) -> Option<(&'a [u8], &'a [u8])> {
    let (key_bytes, rest) = changes.split_first_chunk()?;
    let (value_bytes, rest) = rest.split_first_chunk()?;
    let (key, rest) = rest.split_at_checked(u16::from_be_bytes(*key_bytes).into())?;
    let (value, rest) = rest.split_at_checked(u32::from_be_bytes(*value_bytes) as usize)?;
    *changes = rest;
    Some((key, value))
}

/// Moves the damaged parts of a file to the backup, and reports them.
fn remove_damage(file: &Path, scan: &JournalScan, store: &Store, space: &Space) -> io::Result<()> {
    let backup = repair::new_backup_path(&store.0.path);
    store.0.damage.lock().push(Damage {
        files: vec![file.to_owned()],
        spaces: Some(vec![space.0.to_string()]),
        only_last_write: scan.is_cut_off,
        backup: repair::back_up_damaged_parts(file, scan, &backup).is_ok().then_some(backup),
    });
    journal::remove_damage(file, scan)
}

#[cfg(test)]
mod tests;
