//! The thread that appends to the journal, and watches the capacity on its disk. One sync serves many records.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use consensus::{Bytes, Capacity, Effect};
use parking_lot::Mutex;
use platform::allocator::{RELEASE_EVERY, release_free_memory};
use store::segments::Segments;

use super::{DIR, DiskState, Job, checkpoints, reader, spawn, stamp};
use crate::replica::imports;
use crate::replica::message::{ReplicaMessage, Tell};

const RETRY_AFTER: Duration = Duration::from_millis(200);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const STAMP_EVERY: Duration = Duration::from_secs(1);
/// Bytes of records after which the free space is looked at sooner.
const LOOK_BYTES: usize = 1 << 20;
/// Bytes of records that one sync serves at least, if so many are queued.
const SYNC_BYTES_MIN: usize = 1 << 20;
/// See [`Capacity::disk_reserve`]. It is a tenth of a small disk.
const RESERVE_BYTES: u64 = 128 << 20;
/// A file of this size is deleted when other programs have filled the disk, so that consumers can still take their messages.
const BALLAST: &str = "replica.ballast";
const BALLAST_BYTES: u64 = 8 << 20;

/// The threads that the writer speaks to.
struct Others {
    replica: Tell,
    checkpoints: Sender<Job>,
    imports: Sender<()>,
}

impl Others {
    /// Waits until no other thread changes files.
    fn settle(&self) {
        let (done, is_done) = mpsc::channel();
        let _ = self.checkpoints.send(Job::Barrier(Box::new(move || _ = done.send(()))));
        let _ = is_done.recv();
    }
}

pub(super) struct Writer {
    segments: Segments,
    data_dir: PathBuf,
    state: Arc<Mutex<DiskState>>,
    /// Written since the last look at the free space.
    unseen_bytes: usize,
    stamp_at: Instant,
    /// This process has synced, and has appended since.
    has_synced: bool,
    has_appended: bool,
}

impl Writer {
    pub fn new(segments: Segments, data_dir: &Path, state: Arc<Mutex<DiskState>>) -> Writer {
        let mut writer = Writer {
            segments,
            data_dir: data_dir.to_owned(),
            state,
            unseen_bytes: 0,
            stamp_at: Instant::now(),
            has_synced: false,
            has_appended: false,
        };
        writer.segments.fit_into(writer.measure().disk_size);
        writer
    }

    /// Starts all threads. Returns the inboxes of this one and of the reader.
    pub fn start(self, tell: &Tell) -> io::Result<(Sender<Vec<Job>>, Sender<Effect>)> {
        let (catalog, replica) = (self.segments.catalog.clone(), tell.clone());
        let reader = spawn("journal-read", move |inbox| reader::run(&catalog, inbox, &replica))?;
        let (data_dir, catalog, replica) =
            (self.data_dir.clone(), self.segments.catalog.clone(), tell.clone());
        let checkpoints =
            spawn("checkpoint", move |inbox| checkpoints::run(&data_dir, &catalog, &inbox, &replica))?;
        let (data_dir, replica) = (self.data_dir.clone(), tell.clone());
        let imports = spawn("import", move |wake| imports::run(&data_dir, &wake, &replica))?;
        let others = Others { replica: tell.clone(), checkpoints, imports };
        Ok((spawn("journal", move |inbox| self.run(&inbox, &others))?, reader))
    }

    fn run(mut self, inbox: &Receiver<Vec<Job>>, others: &Others) {
        let (mut look_at, mut later) = (Instant::now(), Vec::new());
        let mut worked_at: Option<Instant> = None;
        loop {
            let next = if later.is_empty() {
                inbox.recv_timeout(LOOK_EVERY)
            } else {
                Ok(std::mem::take(&mut later))
            };
            match next {
                Ok(mut jobs) => {
                    jobs.extend(inbox.try_iter().flatten());
                    later = jobs.split_off(jobs_of_next_sync(&jobs));
                    self.work(jobs, others);
                    worked_at = Some(look_at);
                }
                Err(mpsc::RecvTimeoutError::Timeout) => {
                    self.persist(|segments| segments.catalog.remove_spare_files());
                    if worked_at.take_if(|at| at.elapsed() >= RELEASE_EVERY).is_some() {
                        release_free_memory();
                    }
                }
                Err(mpsc::RecvTimeoutError::Disconnected) => return,
            }
            if Instant::now() >= look_at || self.unseen_bytes >= LOOK_BYTES {
                (look_at, self.unseen_bytes) = (Instant::now() + LOOK_EVERY, 0);
                self.look();
            }
        }
    }

    /// Gives spare files back while the disk is short, and keeps the ballast while it is not.
    fn look(&mut self) {
        let (Capacity { disk_free, disk_reserve, .. }, ballast) =
            (self.measure(), self.data_dir.join(BALLAST));
        if disk_free < 2 * disk_reserve {
            self.persist(|segments| segments.catalog.remove_spare_files());
            self.measure();
        } else if let Ok(file) = fs::File::create_new(&ballast) {
            let bytes = BALLAST_BYTES.min(disk_reserve / 2);
            // Some file systems cannot do that. They have no ballast then.
            let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes);
        }
    }

    /// The ballast counts as free, as it goes when a write needs its capacity.
    fn measure(&self) -> Capacity {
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

    fn work(&mut self, jobs: Vec<Job>, others: &Others) {
        let (mut synced, dir) = (None, |own: &Writer| own.data_dir.join(DIR));
        for job in jobs {
            match job {
                Job::Effect(Effect::Append(address, record)) => {
                    self.unseen_bytes += record.iter().map(Bytes::len).sum::<usize>();
                    self.segments.append(address, &record);
                    self.has_appended |= self.has_synced;
                }
                Job::Effect(Effect::Sync(address)) => synced = Some(address),
                Job::Effect(Effect::SetAside(fork)) => {
                    others.settle();
                    self.persist(Segments::sync);
                    self.segments.close();
                    let dir = dir(self);
                    self.persist(|_| imports::set_aside(&dir, fork));
                    let _ = others.imports.send(());
                }
                Job::Effect(Effect::Clear) => {
                    others.settle();
                    self.persist(Segments::clear);
                }
                other => _ = others.checkpoints.send(other),
            }
            if self.segments.is_full() {
                self.persist(Segments::sync);
            }
        }
        let Some(address) = synced else { return self.persist(Segments::write) };
        self.persist(Segments::sync);
        self.has_synced = true;
        (others.replica)(ReplicaMessage::Synced(address));
        // A replica that began with a copy has its new id on disk before it writes anything else.
        if self.has_appended && Instant::now() >= self.stamp_at {
            self.stamp_at = Instant::now() + STAMP_EVERY;
            // Without a stamp only the other nodes can recognise a copy.
            let _ = stamp::renew(&self.data_dir.join(DIR));
        }
    }

    /// Tries until the disk does it.
    fn persist(&mut self, action: impl Fn(&mut Segments) -> io::Result<()>) {
        while let Err(error) = action(&mut self.segments) {
            if gives_up_ballast(&self.data_dir, &error) {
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

/// Returns the number of jobs that are done together. Of many bytes they have only half: the shards then deliver these messages while
/// the disk writes the others. With one sync for all, processor and disk would wait for each other.
fn jobs_of_next_sync(jobs: &[Job]) -> usize {
    let bytes = |job: &Job| match job {
        Job::Effect(Effect::Append(_, record)) => record.iter().map(Bytes::len).sum(),
        _ => 0,
    };
    let mut left = (jobs.iter().map(bytes).sum::<usize>() / 2).max(SYNC_BYTES_MIN);
    let is_last = |job: &Job| {
        left = left.saturating_sub(bytes(job));
        left == 0 && matches!(job, Job::Effect(Effect::Sync(_)))
    };
    jobs.iter().position(is_last).map_or(jobs.len(), |last| last + 1)
}

/// Returns true if the disk was full, and has some capacity now.
pub(super) fn gives_up_ballast(data_dir: &Path, error: &io::Error) -> bool {
    let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
    is_full && fs::remove_file(data_dir.join(BALLAST)).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_sync_serves_all_of_few_bytes_and_half_of_many() {
        for (records, bytes, served) in
            [(100, 100, 100), (6, 256 << 10, 4), (16, 256 << 10, 8), (1, 4 << 20, 1)]
        {
            let turn = |_| [Effect::Append(0, vec![vec![0; bytes].into()]), Effect::Sync(0)].map(Job::Effect);
            assert_eq!(jobs_of_next_sync(&(0..records).flat_map(turn).collect::<Vec<_>>()), 2 * served);
        }
    }
}
