//! The catalog of journal files, indexed by address. The writer, reader and compaction threads share it.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Weak;
use std::sync::atomic::{AtomicU64, Ordering};

use parking_lot::{Mutex, RwLock};

use super::SEGMENT_BYTES;

/// Maximum number of obsolete segment files that are kept for reuse.
const SPARE_FILES: usize = 5;

pub struct Catalog {
    pub(super) dir: PathBuf,
    /// The journal files, keyed by their first address.
    pub(super) files: Mutex<BTreeMap<u64, JournalFile>>,
    spare: Mutex<Vec<PathBuf>>,
    /// The number of hard links of each shared file, by its first address. See [`Catalog::open_shared`].
    links: Mutex<BTreeMap<u64, u64>>,
    /// Readers hold this lock, so that no file is removed while they use it.
    pub(super) reading: RwLock<()>,
    pub(super) copied_bytes: AtomicU64,
    /// See [`Catalog::follow`].
    pub(super) followers: Mutex<Vec<Weak<AtomicU64>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct JournalFile {
    pub start: u64,
    pub end: u64,
    /// The checksum salt of a segment; `None` for a packed (compacted) file.
    pub salt: Option<u64>,
    pub bytes: u64,
}

impl Catalog {
    /// Lists the files, and removes those that a crash has left over. Nothing is created.
    pub fn open(dir: &Path) -> io::Result<Catalog> {
        let (files, spare, links, reading, copied_bytes, followers) = Default::default();
        let (catalog, mut found) =
            (Catalog { dir: dir.to_owned(), files, spare, links, reading, copied_bytes, followers }, Vec::new());
        for name in file_names(dir)? {
            let (path, mut parts) = (dir.join(&name), name.split('-'));
            let (kind, bytes) = (parts.next(), fs::metadata(&path)?.len());
            match (kind, [(); 2].map(|()| u64::from_str_radix(parts.next()?, 16).ok())) {
                (Some("log"), [Some(start), salt @ Some(_)]) => {
                    found.push(JournalFile { start, end: start.saturating_add(bytes), salt, bytes })
                }
                (Some("packed"), _) if bytes == 0 => remove(&path)?,
                (Some("packed"), [Some(start), Some(end)]) => found.push(JournalFile { start, end, salt: None, bytes }),
                (Some("spare" | "new"), _) => remove(&path)?,
                _ => {}
            }
        }
        found.sort_by_key(|entry| (entry.start, entry.salt.is_some(), Reverse(entry.end)));
        let mut packed_end = 0;
        for entry in found {
            if entry.start < packed_end {
                remove(&catalog.path(entry))?;
                continue;
            }
            packed_end = if entry.salt.is_none() { entry.end } else { 0 };
            catalog.push(entry);
        }
        Ok(catalog)
    }

    /// Opens a journal that shares files with others. Each journal counts only its share of such a file, in its size and in the
    /// decision to compact. Otherwise all would copy their bytes out of a file that is full of live ones.
    pub fn open_shared(dir: &Path) -> io::Result<Catalog> {
        let catalog = Catalog::open(dir)?;
        *catalog.links.lock() = catalog.files.lock().keys().map(|start| (*start, 1)).collect();
        catalog.recount_links();
        Ok(catalog)
    }

    pub(super) fn recount_links(&self) {
        let starts: Vec<u64> = self.links.lock().keys().copied().collect();
        let count = |start| {
            let entry = self.files.lock().get(&start).copied()?;
            Some((start, fs::metadata(self.path(entry)).ok()?.nlink())).filter(|(_, links)| *links > 1)
        };
        let links = starts.into_iter().filter_map(count).collect();
        *self.links.lock() = links;
    }

    /// True if a file was shared at the last compaction, apart from the last file, which is never compacted.
    pub fn has_shared_files(&self) -> bool {
        let last = self.files.lock().keys().next_back().copied();
        self.links.lock().keys().any(|start| Some(*start) != last)
    }

    /// The bytes of a file that count for this journal.
    pub(super) fn share_of(&self, entry: &JournalFile) -> u64 {
        entry.bytes / self.links.lock().get(&entry.start).unwrap_or(&1)
    }

    /// Creates the directory `to` with hard links to the files with records. The caller syncs the directory.
    pub fn link_records(&self, to: &Path) -> io::Result<()> {
        crate::create_private_folder(to)?;
        let paths: Vec<PathBuf> = self.files.lock().values().map(|entry| self.path(*entry)).collect();
        // A file that is lost stays lost in the new journal, which asks other nodes for its bytes.
        let mut present = paths.iter().filter(|path| !matches!(path.try_exists(), Ok(false)));
        present.try_for_each(|path| link_or_copy(path, &to.join(path.file_name().unwrap_or_default())))
    }

    pub(super) fn path(&self, JournalFile { start, end, salt, .. }: JournalFile) -> PathBuf {
        let (kind, second) = salt.map_or(("packed", end), |salt| ("log", salt));
        self.dir.join(format!("{kind}-{start:016x}-{second:016x}"))
    }

    /// Adds or updates the last file, and trims the range of the previous file, which may have stale bytes at its end.
    pub(super) fn push(&self, entry: JournalFile) {
        let mut files = self.files.lock();
        if let Some((_, before)) = files.range_mut(..entry.start).next_back() {
            before.end = before.end.min(entry.start);
        }
        files.insert(entry.start, entry);
    }

    /// Returns the files that overlap an address range.
    pub(super) fn files_overlapping(&self, range: &Range<u64>) -> Vec<JournalFile> {
        let files = self.files.lock();
        let earlier = files.range(..range.end).rev().map(|(_, entry)| *entry);
        let mut found: Vec<JournalFile> = earlier.take_while(|entry| entry.end > range.start).collect();
        found.reverse();
        found
    }

    /// The size of all files.
    pub fn bytes(&self) -> u64 {
        let checkpoints = super::checkpoint::COPIES.iter().flat_map(|name| fs::metadata(self.dir.join(name)));
        let others = checkpoints.map(|file| file.len()).sum::<u64>() + self.spare.lock().len() as u64 * SEGMENT_BYTES;
        others + self.files.lock().values().map(|entry| self.share_of(entry)).sum::<u64>()
    }

    /// The bytes that are on the disk twice, until a running compaction has removed their old files.
    pub fn copied_bytes(&self) -> u64 {
        self.copied_bytes.load(Ordering::Relaxed)
    }

    /// Opens the next segment, in a spare file if there is one.
    pub(super) fn create_segment(&self, start: u64, salt: u64) -> io::Result<(File, JournalFile)> {
        crate::create_private_folder(&self.dir)?;
        let without_records = self.files.lock().get(&start).copied();
        if let Some(entry) = without_records {
            remove(&self.path(entry))?;
            self.sync_directories()?;
        }
        let entry = JournalFile { start, end: start, salt: Some(salt), bytes: 0 };
        let (path, spare) = (self.path(entry), self.spare.lock().pop());
        // Do not overwrite a spare file that a backup or another journal has hard-linked. No backup can link it after the rename.
        if spare.is_some_and(|spare| fs::rename(spare, &path).is_ok()) && fs::metadata(&path)?.nlink() > 1 {
            remove(&path)?;
        }
        let file = OpenOptions::new().write(true).create(true).truncate(false).mode(0o600).open(&path)?;
        let bytes = file.metadata()?.len();
        Ok((file, JournalFile { bytes, ..entry }))
    }

    /// Deletes a file that is no longer in the catalog, or keeps it as a spare for reuse.
    pub(super) fn recycle_or_remove(&self, entry: JournalFile) -> io::Result<()> {
        let is_usual = entry.salt.is_some() && (SEGMENT_BYTES..2 * SEGMENT_BYTES).contains(&entry.bytes);
        let (path, spare) = (self.path(entry), self.dir.join(format!("spare-{:016x}", entry.start)));
        if is_usual && self.spare.lock().len() < SPARE_FILES && fs::rename(&path, &spare).is_ok() {
            self.spare.lock().push(spare);
            return Ok(());
        }
        remove(&path)
    }

    pub fn remove_spare_files(&self) -> io::Result<()> {
        let spare = std::mem::take(&mut *self.spare.lock());
        spare.iter().try_for_each(|path| remove(path))
    }

    /// Removes all files. The checkpoint is removed first, so that a crash cannot leave it without its records.
    pub(super) fn clear(&self) -> io::Result<()> {
        if !self.dir.exists() {
            return Ok(());
        }
        super::checkpoint::COPIES.iter().try_for_each(|name| remove(&self.dir.join(name)))?;
        self.sync_directories()?;
        self.remove_records()
    }

    /// Removes all files but the checkpoint, which must not need them.
    pub fn remove_records(&self) -> io::Result<()> {
        let files = std::mem::take(&mut *self.files.lock());
        files.into_values().try_for_each(|entry| remove(&self.path(entry)))?;
        self.remove_spare_files()?;
        self.sync_directories()
    }

    pub(super) fn sync_directories(&self) -> io::Result<()> {
        self.dir.ancestors().take(2).try_for_each(|dir| File::open(dir)?.sync_all())
    }
}

/// Creates the directory `to` with hard links to the journal files. Fails if a file is removed or renamed meanwhile.
pub fn hard_link_journal(from: &Path, to: &Path) -> io::Result<()> {
    crate::create_private_folder(to)?;
    for name in file_names(from)?.iter().filter(|name| !name.starts_with("spare-") && !name.starts_with("new-")) {
        link_or_copy(&from.join(name), &to.join(name))?;
    }
    File::open(to)?.sync_all()
}

fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    if fs::hard_link(from, to).is_err() {
        fs::copy(from, to)?;
        File::open(to)?.sync_all()?;
        // Check that the source still exists: a segment is renamed before it is overwritten for reuse.
        fs::metadata(from)?;
    }
    Ok(())
}

pub(super) fn file_names(dir: &Path) -> io::Result<Vec<String>> {
    let entries: Vec<fs::DirEntry> =
        if dir.try_exists()? { fs::read_dir(dir)?.collect::<io::Result<_>>()? } else { Vec::new() };
    let files = entries.into_iter().filter(|entry| !entry.path().is_dir());
    Ok(files.filter_map(|entry| entry.file_name().into_string().ok()).collect())
}

pub(super) fn create_new(path: &Path) -> io::Result<File> {
    remove(path)?;
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

pub(super) fn remove(path: &Path) -> io::Result<()> {
    fs::remove_file(path).or_else(|e| if e.kind() == ErrorKind::NotFound { Ok(()) } else { Err(e) })
}
