//! The disk that all journals of a node share: its free space, its ballast file, and the errors of writes.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::{fs, io};

use broker::replica::SessionGroup;
use consensus::Capacity;
use control::replica::{JournalState, disk_capacity};
use parking_lot::Mutex;
use store::segments::Catalog;

/// A ballast file reserves disk space. It is deleted when other programs fill the disk, so that consumers still get their
/// messages.
const BALLAST: &str = "replica.ballast";
const BALLAST_BYTES: u64 = 8 << 20;
/// The number of journals that a node can have: of the undivided group, and of each subgroup.
pub(super) const JOURNALS: usize = 1 + SessionGroup::SUBGROUPS;

#[derive(Clone, Default)]
pub struct DiskState {
    /// The reason why writes fail now.
    pub error: Option<String>,
    pub capacity: Capacity,
}

pub(super) struct Disk {
    pub data_dir: PathBuf,
    state: Mutex<(DiskState, [JournalState; JOURNALS])>,
    catalogs: Mutex<[Option<Arc<Catalog>>; JOURNALS]>,
    /// True for each journal that was written since the last call of [`Disk::remove_idle_spare_files`].
    pub was_written: [AtomicBool; JOURNALS],
    /// The number of [`consensus::Effect::Clear`] that wait in the inbox of each journal.
    pub queued_clears: [AtomicUsize; JOURNALS],
    /// Bytes that all journals have written since the last measurement.
    pub unseen_bytes: AtomicUsize,
}

impl Disk {
    pub fn new(data_dir: &Path) -> Disk {
        let (state, catalogs, was_written, queued_clears, unseen_bytes) = Default::default();
        Disk { data_dir: data_dir.to_owned(), state, catalogs, was_written, queued_clears, unseen_bytes }
    }

    pub fn state(&self) -> DiskState {
        self.state.lock().0.clone()
    }

    pub fn journal_states(&self) -> [JournalState; JOURNALS] {
        self.state.lock().1
    }

    pub fn set_catalog(&self, group: SessionGroup, catalog: Option<Arc<Catalog>>) {
        self.catalogs.lock()[group.index()] = catalog;
    }

    /// Records the outcome of a write. Returns true if the first journal has begun to fail, or the last one has recovered.
    pub fn record_write(&self, group: SessionGroup, error: Option<&io::Error>) -> bool {
        let (disk, journals) = &mut *self.state.lock();
        journals[group.index()].is_failing = error.is_some();
        match error {
            Some(error) => disk.error.replace(error.to_string()).is_none(),
            None => disk.error.take_if(|_| journals.iter().all(|journal| !journal.is_failing)).is_some(),
        }
    }

    /// Deletes spare journal files while disk space is short; otherwise creates the ballast file if it is missing.
    pub fn manage_space(&self) {
        let Capacity { disk_free, disk_reserve, .. } = self.measure();
        if disk_free < 2 * disk_reserve {
            self.remove_spare_files(|_| true);
            self.measure();
        } else {
            create_ballast(&self.data_dir, BALLAST_BYTES.min(disk_reserve / 2));
        }
    }

    pub fn remove_idle_spare_files(&self) {
        self.remove_spare_files(|index| !self.was_written[index].swap(false, Ordering::Relaxed));
    }

    fn remove_spare_files(&self, is_chosen: impl Fn(usize) -> bool) {
        let catalogs = self.catalogs.lock().clone();
        let chosen = catalogs.iter().enumerate().filter(|(index, _)| is_chosen(*index));
        // Ignore errors: the next start removes the files that are left.
        chosen.flat_map(|(_, catalog)| catalog).for_each(|catalog| drop(catalog.remove_spare_files()));
    }

    /// Measures the disk capacity. The ballast file counts as free space, because it is deleted when a write needs the
    /// space. So does the copy that a compaction makes, which would otherwise cause refusals on a small disk.
    pub fn measure(&self) -> Capacity {
        self.unseen_bytes.store(0, Ordering::Relaxed);
        let ballast = fs::metadata(self.data_dir.join(BALLAST)).map_or(0, |file| file.len());
        let catalogs = self.catalogs.lock().clone();
        let copied = || catalogs.iter().flatten().map(|catalog| catalog.copied_bytes()).sum::<u64>();
        let copied_before = copied();
        let capacity = platform::host::disk_space(&self.data_dir).map_or(Capacity::default(), |(free, total)| {
            disk_capacity(total, free.saturating_add(ballast + copied().max(copied_before)))
        });
        let sizes = catalogs.map(|catalog| catalog.map_or(0, |catalog| catalog.bytes()));
        let (disk, journals) = &mut *self.state.lock();
        journals.iter_mut().zip(sizes).for_each(|(journal, bytes)| journal.bytes = bytes);
        disk.capacity = Capacity { journal_bytes: sizes.iter().sum(), ..capacity };
        disk.capacity
    }

    /// Deletes the ballast file if `error` means that the disk is full. Returns true if space was freed.
    pub fn free_ballast_if_full(&self, error: &io::Error) -> bool {
        let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
        is_full && fs::remove_file(self.data_dir.join(BALLAST)).is_ok()
    }
}

/// Keeps half of the last free space for the next start, which begins a new segment. The checkpoint of a stop may have used up the ballast.
pub fn restore_ballast(data_dir: &Path) {
    let free = platform::host::disk_space(data_dir).map_or(u64::MAX, |(free, _)| free);
    if free < 2 * BALLAST_BYTES && data_dir.join(super::layout::DIR).exists() {
        create_ballast(data_dir, free / 2);
    }
}

/// Does nothing if the file exists.
fn create_ballast(data_dir: &Path, bytes: u64) {
    if let Ok(file) = fs::File::create_new(data_dir.join(BALLAST)) {
        // Ignore errors: file systems without `fallocate` simply have no ballast.
        let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes);
    }
}
