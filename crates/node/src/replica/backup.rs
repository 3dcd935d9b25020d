//! The journals in a backup (decisions/replication.md#a-backup-follows-the-journals). A [`JournalTap`] reads one while it is written, and
//! [`RestoredJournals`] writes them again.
//!
//! The later records of a journal are one stream of bytes. Each has its address in eight bytes, its length in four, and its body.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use broker::replica::SessionGroup;
use consensus::{Bytes, cut_record, entries_of_record};
use store::segments::{CHECKPOINT_FILES, Catalog, Segments};

use super::journal::{journal_dir, mark_as_copy, recover};

/// The directory of the hard links that taps hold.
const LINKS: &str = "replica.taps";
const HEAD_BYTES: usize = 12;

pub(super) fn remove_stale_links(data_dir: &Path) {
    // Ignore errors: the directory is usually missing.
    let _ = fs::remove_dir_all(data_dir.join(LINKS));
}

/// A copy of a journal that is under way. Its methods block.
pub struct JournalTap {
    catalog: Arc<Catalog>,
    links: Links,
    /// The files that are left, the next one last, and the bytes of that one which are done.
    files: Vec<(String, u64)>,
    offset: u64,
    /// The address of the next record.
    next: Arc<AtomicU64>,
    /// Records that have been read, and the index of the last entry.
    unsent: Vec<u8>,
    last_entry: u64,
}

/// A directory that is removed with this value.
struct Links(PathBuf);

impl Drop for Links {
    fn drop(&mut self) {
        // Ignore errors: the next start removes it.
        let _ = fs::remove_dir_all(&self.0);
    }
}

impl JournalTap {
    pub(crate) fn open(catalog: Arc<Catalog>, data_dir: &Path, applied: u64) -> io::Result<JournalTap> {
        let (links, frozen) = loop {
            let links = Links(data_dir.join(LINKS).join(u64::from_ne_bytes(platform::random::bytes()).to_string()));
            match catalog.freeze(&links.0) {
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                frozen => break (links, frozen?),
            }
        };
        let (next, mut last_entry) = (catalog.follow(frozen.end), applied);
        catalog.scan(frozen.last_segment..frozen.end, |_, record| {
            last_entry = entries_of_record(record).map_or(last_entry, |entries| *entries.end());
        })?;
        Ok(JournalTap { catalog, links, files: frozen.files, offset: 0, next, unsent: Vec::new(), last_entry })
    }

    /// Returns the next part of a file with its name and offset; `None` after the last one.
    pub fn read_file(&mut self, bytes_max: usize) -> io::Result<Option<(String, u64, Vec<u8>)>> {
        let Some((name, length)) = self.files.last().cloned() else { return Ok(None) };
        let (path, offset) = (self.links.0.join(&name), self.offset);
        let mut bytes = vec![0; (length - offset).min(bytes_max as u64) as usize];
        File::open(&path)?.read_exact_at(&mut bytes, offset)?;
        self.offset += bytes.len() as u64;
        if self.offset == length {
            self.offset = 0;
            self.files.pop();
            if self.files.is_empty() { fs::remove_dir_all(&self.links.0) } else { fs::remove_file(path) }?;
        }
        Ok(Some((name, offset, bytes)))
    }

    /// Returns the next bytes of the later records. If they are the last for now, it also returns the index of the last entry.
    ///
    /// # Errors
    /// Also if the records do not continue the earlier ones. The copy has to begin anew then.
    pub fn read_records(&mut self, bytes_max: usize) -> io::Result<(Vec<u8>, Option<u64>)> {
        let mut has_gap = false;
        while self.unsent.len() <= bytes_max {
            let from = self.next.load(Ordering::Relaxed);
            let next = self.catalog.read_on(from, |address, record| {
                if let Some(entries) = entries_of_record(record) {
                    has_gap |= *entries.start() > self.last_entry + 1;
                    self.last_entry = *entries.end();
                }
                self.unsent.extend(address.to_be_bytes().into_iter().chain((record.len() as u32).to_be_bytes()));
                self.unsent.extend_from_slice(record);
            })?;
            if has_gap {
                return Err(io::Error::other("the replica has caught up by a snapshot"));
            } else if next == from {
                return Ok((std::mem::take(&mut self.unsent), Some(self.last_entry)));
            }
            self.next.store(next, Ordering::Relaxed);
        }
        Ok((self.unsent.drain(..bytes_max).collect(), None))
    }
}

/// The journals of a backup, as they are written into a new data directory.
pub struct RestoredJournals {
    data_dir: PathBuf,
    journals: BTreeMap<SessionGroup, RestoredJournal>,
}

struct RestoredJournal {
    dir: PathBuf,
    later: Segments,
    /// The beginning of a record whose rest has not come yet.
    partial: Vec<u8>,
    is_cut: bool,
}

impl RestoredJournals {
    pub fn new(data_dir: &Path) -> RestoredJournals {
        RestoredJournals { data_dir: data_dir.to_owned(), journals: BTreeMap::new() }
    }

    fn journal(&mut self, group: SessionGroup) -> io::Result<&mut RestoredJournal> {
        Ok(match self.journals.entry(group) {
            Entry::Occupied(known) => known.into_mut(),
            Entry::Vacant(free) => {
                let dir = journal_dir(&self.data_dir, group);
                fs::DirBuilder::new().recursive(true).mode(0o700).create(&dir)?;
                let salt = u64::from_ne_bytes(platform::random::bytes());
                let later = Segments::open(Arc::new(Catalog::open(&dir)?), salt)?;
                free.insert(RestoredJournal { dir, later, partial: Vec::new(), is_cut: false })
            }
        })
    }

    /// Takes a result of [`JournalTap::read_file`].
    pub fn write_file(&mut self, group: SessionGroup, name: &str, offset: u64, bytes: &[u8]) -> io::Result<()> {
        let is_known = name == CHECKPOINT_FILES[0] || name.starts_with("log-") || name.starts_with("packed-");
        if !is_known || !name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-') {
            return Err(io::Error::other("it has a file that belongs to no journal"));
        }
        let mut file =
            File::options().append(true).create(true).mode(0o600).open(self.journal(group)?.dir.join(name))?;
        if file.metadata()?.len() != offset {
            return Err(io::Error::other("a part of a journal is missing before it"));
        }
        io::Write::write_all(&mut file, bytes)?;
        file.sync_data()
    }

    /// Takes a result of [`JournalTap::read_records`]. The journal ends before its first entry that is later than `until`.
    pub fn write_records(&mut self, group: SessionGroup, bytes: &[u8], until: u64) -> io::Result<()> {
        let RestoredJournal { later, partial, is_cut, .. } = self.journal(group)?;
        if *is_cut {
            return Ok(());
        }
        partial.extend_from_slice(bytes);
        let mut rest = &partial[..];
        while let Some((address, after)) = rest.split_first_chunk()
            && let Some((length, after)) = after.split_first_chunk()
            && let Some(record) = after.get(..u32::from_be_bytes(*length) as usize).filter(|_| !*is_cut)
        {
            let cut = cut_record(record, until);
            *is_cut = cut.is_some();
            later.append(
                u64::from_be_bytes(*address),
                &[cut.map_or_else(|| Bytes::copy_from_slice(record), Bytes::from)],
            );
            if later.is_full() {
                later.sync()?;
            }
            rest = &rest[HEAD_BYTES + record.len()..];
        }
        partial.drain(..partial.len() - rest.len());
        Ok(())
    }

    /// Replays each journal. Returns their number.
    pub fn finish(self) -> io::Result<u64> {
        let count = self.journals.len() as u64;
        for (group, RestoredJournal { dir, mut later, .. }) in self.journals {
            later.sync()?;
            let damaged = || io::Error::other(format!("the journal of session group {} is damaged", group.index()));
            if !dir.join(CHECKPOINT_FILES[0]).exists() {
                return Err(damaged());
            }
            let (_, recovery) = recover(Catalog::open(&dir)?, 1, || Err(damaged()))?;
            if recovery.is_damaged() {
                return Err(damaged());
            }
            mark_as_copy(&dir)?;
            dir.ancestors().take(3).try_for_each(|dir| File::open(dir)?.sync_all())?;
        }
        Ok(count)
    }
}
