//! The thread that appends to the journal and monitors the free disk space. One sync covers many records.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use consensus::{Bytes, Capacity, Effect};
use parking_lot::Mutex;
use platform::allocator::{RELEASE_EVERY, release_free_memory};
use store::segments::Segments;

use super::{DIR, DiskState, JournalJob, checkpoints, reader, spawn_with_inbox, stamp};
use crate::replica::imports;
use crate::replica::message::{ReplicaMessage, ReplicaSender};

const RETRY_AFTER: Duration = Duration::from_millis(200);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const STAMP_EVERY: Duration = Duration::from_secs(1);
/// Number of written bytes after which the free disk space is checked, even before the regular interval.
const LOOK_BYTES: usize = 1 << 20;
/// Minimum number of record bytes that one sync covers, if that many are queued.
const SYNC_BYTES_MIN: usize = 1 << 20;
/// Disk space to keep free: see [`Capacity::disk_reserve`]. On a small disk the reserve is a tenth of its size instead.
const RESERVE_BYTES: u64 = 128 << 20;
/// A ballast file reserves disk space. It is deleted when other programs fill the disk, so that consumers still get their
/// messages.
const BALLAST: &str = "replica.ballast";
const BALLAST_BYTES: u64 = 8 << 20;

/// Channels from the journal writer to the other threads.
struct WriterChannels {
    replica: ReplicaSender,
    checkpoints: Sender<JournalJob>,
    imports: Sender<()>,
}

impl WriterChannels {
    /// Waits until the checkpoint thread has finished its queued jobs, so that no other thread changes files.
    fn wait_for_checkpoint_thread(&self) {
        let (done, is_done) = mpsc::channel();
        let _ = self.checkpoints.send(JournalJob::Barrier(Box::new(move || _ = done.send(()))));
        let _ = is_done.recv();
    }
}

pub(super) struct JournalWriter {
    segments: Segments,
    data_dir: PathBuf,
    state: Arc<Mutex<DiskState>>,
    /// Bytes written since the last check of the free disk space.
    unseen_bytes: usize,
    stamp_at: Instant,
    /// True once this process has synced the journal. `has_appended` is true if a record was appended after that first sync.
    has_synced: bool,
    has_appended: bool,
}

impl JournalWriter {
    pub fn new(segments: Segments, data_dir: &Path, state: Arc<Mutex<DiskState>>) -> JournalWriter {
        let mut writer = JournalWriter {
            segments,
            data_dir: data_dir.to_owned(),
            state,
            unseen_bytes: 0,
            stamp_at: Instant::now(),
            has_synced: false,
            has_appended: false,
        };
        writer.segments.scale_to_disk_size(writer.measure_disk_capacity().disk_size);
        writer
    }

    /// Starts all journal threads. Returns the inboxes of the writer thread and of the reader thread.
    pub fn start(self, tell: &ReplicaSender) -> io::Result<(Sender<Vec<JournalJob>>, Sender<Effect>)> {
        let (catalog, replica) = (self.segments.catalog.clone(), tell.clone());
        let reader = spawn_with_inbox("journal-read", move |inbox| reader::run(&catalog, inbox, &replica))?;
        let (data_dir, catalog, replica) = (self.data_dir.clone(), self.segments.catalog.clone(), tell.clone());
        let checkpoints =
            spawn_with_inbox("checkpoint", move |inbox| checkpoints::run(&data_dir, &catalog, &inbox, &replica))?;
        let (data_dir, replica) = (self.data_dir.clone(), tell.clone());
        let imports = spawn_with_inbox("import", move |wake| imports::run(&data_dir, &wake, &replica))?;
        let others = WriterChannels { replica: tell.clone(), checkpoints, imports };
        Ok((spawn_with_inbox("journal", move |inbox| self.run(&inbox, &others))?, reader))
    }

    fn run(mut self, inbox: &Receiver<Vec<JournalJob>>, others: &WriterChannels) {
        let (mut look_at, mut later) = (Instant::now(), Vec::new());
        let mut worked_at: Option<Instant> = None;
        loop {
            let next = if later.is_empty() { inbox.recv_timeout(LOOK_EVERY) } else { Ok(std::mem::take(&mut later)) };
            match next {
                Ok(mut jobs) => {
                    jobs.extend(inbox.try_iter().flatten());
                    later = jobs.split_off(job_count_for_next_sync(&jobs));
                    self.execute_jobs(jobs, others);
                    worked_at = Some(look_at);
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    self.retry_until_written(|segments| segments.catalog.remove_spare_files());
                    if worked_at.take_if(|at| at.elapsed() >= RELEASE_EVERY).is_some() {
                        release_free_memory();
                    }
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            if Instant::now() >= look_at || self.unseen_bytes >= LOOK_BYTES {
                (look_at, self.unseen_bytes) = (Instant::now() + LOOK_EVERY, 0);
                self.manage_disk_space();
            }
        }
    }

    /// Deletes spare journal files while disk space is short; otherwise creates the ballast file if it is missing.
    fn manage_disk_space(&mut self) {
        let (Capacity { disk_free, disk_reserve, .. }, ballast) =
            (self.measure_disk_capacity(), self.data_dir.join(BALLAST));
        if disk_free < 2 * disk_reserve {
            self.retry_until_written(|segments| segments.catalog.remove_spare_files());
            self.measure_disk_capacity();
        } else if let Ok(file) = fs::File::create_new(&ballast) {
            let bytes = BALLAST_BYTES.min(disk_reserve / 2);
            // Ignore errors: file systems without `fallocate` simply have no ballast.
            let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes);
        }
    }

    /// Measures the disk capacity. The ballast file counts as free space, because it is deleted when a write needs the
    /// space.
    fn measure_disk_capacity(&self) -> Capacity {
        let ballast = fs::metadata(self.data_dir.join(BALLAST)).map_or(0, |file| file.len());
        let capacity = rustix::fs::statvfs(&self.data_dir).map_or(Capacity::default(), |disk| Capacity {
            disk_free: disk.f_bavail * disk.f_frsize + ballast,
            disk_size: disk.f_blocks * disk.f_frsize,
            disk_reserve: RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 10),
            ..Capacity::default()
        });
        let capacity = Capacity { journal_bytes: self.segments.catalog.bytes(), ..capacity };
        self.state.lock().capacity = capacity;
        capacity
    }

    fn execute_jobs(&mut self, jobs: Vec<JournalJob>, others: &WriterChannels) {
        let (mut synced, dir) = (None, |own: &JournalWriter| own.data_dir.join(DIR));
        for job in jobs {
            match job {
                JournalJob::Effect(Effect::Append(address, record)) => {
                    self.unseen_bytes += record.iter().map(Bytes::len).sum::<usize>();
                    self.segments.append(address, &record);
                    self.has_appended |= self.has_synced;
                }
                JournalJob::Effect(Effect::Sync(address)) => synced = Some(address),
                JournalJob::Effect(Effect::SetAside(fork)) => {
                    others.wait_for_checkpoint_thread();
                    self.retry_until_written(Segments::sync);
                    self.segments.close();
                    let dir = dir(self);
                    self.retry_until_written(|_| imports::set_aside_for_import(&dir, fork));
                    let _ = others.imports.send(());
                }
                JournalJob::Effect(Effect::Clear) => {
                    others.wait_for_checkpoint_thread();
                    self.retry_until_written(Segments::clear);
                }
                other => _ = others.checkpoints.send(other),
            }
            if self.segments.is_full() {
                self.retry_until_written(Segments::sync);
            }
        }
        let Some(address) = synced else { return self.retry_until_written(Segments::write) };
        self.retry_until_written(Segments::sync);
        self.has_synced = true;
        (others.replica)(ReplicaMessage::Synced(address));
        // Rewrite the stamp file (which detects copied journals) only after an append that follows a sync. Only then is the
        // new id of a replica that started from a copied journal on disk.
        if self.has_appended && Instant::now() >= self.stamp_at {
            self.stamp_at = Instant::now() + STAMP_EVERY;
            // Ignore errors: without a stamp file, the other nodes can still detect a copy.
            let _ = stamp::renew_stamp_file(&self.data_dir.join(DIR));
        }
    }

    /// Repeats a disk operation until it succeeds.
    fn retry_until_written(&mut self, action: impl Fn(&mut Segments) -> io::Result<()>) {
        while let Err(error) = action(&mut self.segments) {
            if free_ballast_if_disk_full(&self.data_dir, &error) {
                continue;
            }
            if self.state.lock().error.replace(error.to_string()).is_none() {
                tracing::error!(%error, "the journal of replicated sessions cannot be written, trying again");
            }
            thread::sleep(RETRY_AFTER);
        }
        if self.state.lock().error.take().is_some() {
            tracing::warn!("the journal of replicated sessions is written again");
        }
    }
}

/// Returns the number of jobs that the next sync covers. A large backlog is split in half, so that the shards deliver the
/// first messages while the disk writes the rest. With one sync for all, CPU and disk would wait for each other.
fn job_count_for_next_sync(jobs: &[JournalJob]) -> usize {
    let bytes = |job: &JournalJob| match job {
        JournalJob::Effect(Effect::Append(_, record)) => record.iter().map(Bytes::len).sum(),
        _ => 0,
    };
    let mut left = (jobs.iter().map(bytes).sum::<usize>() / 2).max(SYNC_BYTES_MIN);
    let is_last = |job: &JournalJob| {
        left = left.saturating_sub(bytes(job));
        left == 0 && matches!(job, JournalJob::Effect(Effect::Sync(_)))
    };
    jobs.iter().position(is_last).map_or(jobs.len(), |last| last + 1)
}

/// Deletes the ballast file if `error` means that the disk is full. Returns true if space was freed.
pub(super) fn free_ballast_if_disk_full(data_dir: &Path, error: &io::Error) -> bool {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    is_full && fs::remove_file(data_dir.join(BALLAST)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_sync_serves_all_of_few_bytes_and_half_of_many() {
        for (records, bytes, served) in [(100, 100, 100), (6, 256 << 10, 4), (16, 256 << 10, 8), (1, 4 << 20, 1)] {
            let turn = |_| [Effect::Append(0, vec![vec![0; bytes].into()]), Effect::Sync(0)].map(JournalJob::Effect);
            assert_eq!(job_count_for_next_sync(&(0..records).flat_map(turn).collect::<Vec<_>>()), 2 * served);
        }
    }
}
