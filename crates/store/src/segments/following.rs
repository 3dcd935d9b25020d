//! Lets a backup copy a journal while it is written: first its files as they are at one moment, and then the later records
//! (decisions/replication.md#a-backup-follows-the-journals).

use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::catalog::{Catalog, JournalFile};
use super::checkpoint::COPIES;
use super::record::HEADER_BYTES;

/// A compaction spares the records of a follower that is at most so many bytes behind it.
const FOLLOWED_BYTES_MAX: u64 = 256 << 20;

/// A whole journal, as hard links in a directory.
pub struct FrozenJournal {
    /// Names and lengths. A segment may have further bytes, which are later or stale.
    pub files: Vec<(String, u64)>,
    /// The address of the last segment, and that of the first record which the files lack.
    pub last_segment: u64,
    pub end: u64,
}

impl Catalog {
    /// Links the checkpoint and the synced records into the new directory `to`.
    pub fn freeze(&self, to: &Path) -> io::Result<FrozenJournal> {
        crate::create_private_folder(to)?;
        let link = |from: &Path| fs::hard_link(from, to.join(from.file_name().unwrap_or_default()));
        let mut files: Vec<JournalFile> = {
            let _no_removals = self.reading.read();
            COPIES.iter().try_for_each(|name| link(&self.dir.join(name)))?;
            let files = Vec::from_iter(self.files.lock().values().copied());
            files.iter().try_for_each(|entry| link(&self.path(*entry)))?;
            files
        };
        // The compaction after a later checkpoint may have replaced a packed file.
        if fs::metadata(self.dir.join(COPIES[0]))?.ino() != fs::metadata(to.join(COPIES[0]))?.ino() {
            return Err(io::Error::new(ErrorKind::Interrupted, "a checkpoint has come between"));
        }
        let frozen = Catalog::open(to)?;
        frozen.open_checkpoint()?.0.ok_or_else(|| io::Error::other("both copies of the checkpoint are damaged"))?;
        let (mut last_segment, mut end) = (0, 0);
        if let Some(last) = files.last_mut() {
            last_segment = if last.salt.is_some() { last.start } else { last.end };
            last.end = frozen.scan(last_segment..last.end, |_, _| ())?.0;
            end = last.end;
        }
        let mut all = vec![(COPIES[0].to_owned(), fs::metadata(to.join(COPIES[0]))?.len())];
        for entry in files.into_iter().filter(|entry| entry.end > entry.start) {
            let name = self.path(entry).file_name().unwrap_or_default().to_string_lossy().into_owned();
            all.push((name, if entry.salt.is_some() { entry.bytes.min(entry.end - entry.start) } else { entry.bytes }));
        }
        Ok(FrozenJournal { files: all, last_segment, end })
    }

    /// Makes compactions spare the records from an address on, while the result lives and the disk has room.
    pub fn follow(&self, address: u64) -> Arc<AtomicU64> {
        let follower = Arc::new(AtomicU64::new(address));
        let mut followers = self.followers.lock();
        followers.retain(|other| other.strong_count() > 0);
        followers.push(Arc::downgrade(&follower));
        follower
    }

    pub(super) fn oldest_followed(&self, before: u64) -> u64 {
        let followers = self.followers.lock();
        let addresses = followers.iter().filter_map(|follower| Some(follower.upgrade()?.load(Ordering::Relaxed)));
        addresses.filter(|address| before.saturating_sub(*address) <= FOLLOWED_BYTES_MAX).fold(before, u64::min)
    }

    /// Calls `record` with the synced records from `address` to the end of their file, and returns the address after them.
    ///
    /// # Errors
    /// Also if the next record is gone or damaged.
    pub fn read_on(&self, address: u64, mut record: impl FnMut(u64, &[u8])) -> io::Result<u64> {
        let (file_end, last_start) = {
            let files = self.files.lock();
            (files.range(..=address).next_back().map(|(_, entry)| entry.end), files.keys().next_back().copied())
        };
        let mut next = address;
        self.scan(address..file_end.unwrap_or(address).max(address), |at, bytes| {
            if at == next {
                record(at, bytes);
                next += (HEADER_BYTES + bytes.len()) as u64;
            }
        })?;
        if next == address && last_start.is_some_and(|start| start > address) {
            return Err(io::Error::other("the journal no longer has the next record"));
        }
        Ok(next)
    }
}
