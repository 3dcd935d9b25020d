//! The journal of the replica in `data/replica`, and the thread that writes it. One sync serves all records that have gathered.

use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use broker::replicated::Sessions;
use consensus::{Bytes, Recovery, Room};
use parking_lot::Mutex;
use platform::disk::Callback;
use store::Segments;

use super::stamp;

const DIR: &str = "replica";
const RETRY_AFTER: Duration = Duration::from_millis(200);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const STAMP_EVERY: Duration = Duration::from_secs(1);
/// Bytes of records after which the free space is looked at sooner.
const LOOK_BYTES: usize = 1 << 20;
/// See [`Room::disk_reserve`]. It is a tenth of a small disk.
const RESERVE_BYTES: u64 = 128 << 20;
/// A file of this size is deleted when other programs have filled the disk, so that consumers can still take their messages.
const BALLAST: &str = "replica.ballast";
const BALLAST_BYTES: u64 = 8 << 20;

pub enum Job {
    Append(u64, Vec<Bytes>),
    Sync(Callback),
    /// Removes records before this one.
    Trim(u64),
    /// Keeps the present files below `data/backup`.
    BackUp,
}

#[derive(Clone, Default)]
pub struct DiskState {
    /// The reason why writes fail now.
    pub error: Option<String>,
    pub room: Room,
}

pub struct Journal {
    jobs: Sender<Vec<Job>>,
    /// Its thread starts with the first job.
    unstarted: Option<Writer>,
    state: Arc<Mutex<DiskState>>,
}

impl Journal {
    /// # Errors
    /// The reason why the node cannot start.
    pub fn open(data_dir: &Path, shards: usize) -> Result<(Journal, Recovery<Sessions>), String> {
        let (dir, random) = (data_dir.join(DIR), || u64::from_ne_bytes(platform::random::bytes()));
        let (mut recovery, mut is_known) = (Recovery::new(Sessions::new(shards, random())), true);
        let segments =
            Segments::open(&dir, random(), |number, record| is_known &= recovery.record(number, record))
                .map_err(|error| {
                    format!("The replicated sessions in {} cannot be read: {error}", dir.display())
                })?;
        if !is_known {
            return Err(format!("A later version has written the replicated sessions in {}", dir.display()));
        }
        if segments.is_torn {
            recovery.torn();
        }
        if stamp::is_copy(&dir) {
            recovery.copied();
        }
        let ((jobs, inbox), state, now) = (mpsc::channel(), Arc::default(), Instant::now());
        let (data_dir, shared) = (data_dir.to_owned(), Arc::clone(&state));
        let writer = Writer { segments, inbox, data_dir, state: shared, unseen_bytes: 0, stamp_at: now };
        writer.measure();
        Ok((Journal { jobs, unstarted: Some(writer), state }, recovery))
    }

    /// The replica limits what waits here: it takes no entries while a sync is overdue.
    pub fn queue(&mut self, jobs: Vec<Job>) {
        if jobs.is_empty() {
            return;
        }
        if let Some(writer) = self.unstarted.take()
            && let Err(error) = thread::Builder::new().name("journal".into()).spawn(|| writer.run())
        {
            self.state.lock().error = Some(error.to_string());
        }
        let _ = self.jobs.send(jobs);
    }

    pub fn state(&self) -> DiskState {
        self.state.lock().clone()
    }
}

/// Keeps the files of the journal below `backup`. It fails if one is removed or renamed meanwhile.
pub fn back_up(data_dir: &Path, backup: &Path) -> io::Result<()> {
    let (from, to) = (data_dir.join(DIR), backup.join(DIR));
    if !from.exists() {
        return Ok(());
    }
    fs::create_dir(&to)?;
    fs::read_dir(&from)?.try_for_each(|entry| {
        let name = entry?.file_name();
        let (from, to) = (from.join(&name), to.join(&name));
        // A file is renamed before it is written over.
        fs::hard_link(&from, &to)
            .or_else(|_| fs::copy(&from, &to).and_then(|_| fs::metadata(&from)).map(drop))
    })
}

struct Writer {
    segments: Segments,
    inbox: Receiver<Vec<Job>>,
    data_dir: PathBuf,
    state: Arc<Mutex<DiskState>>,
    /// Written since the last look at the free space.
    unseen_bytes: usize,
    stamp_at: Instant,
}

impl Writer {
    fn run(mut self) {
        let _whole = crate::abort_on_panic::AbortOnPanic;
        let mut look_at = Instant::now();
        loop {
            match self.inbox.recv_timeout(LOOK_EVERY) {
                Ok(mut jobs) => {
                    jobs.extend(self.inbox.try_iter().flatten());
                    self.work(jobs);
                }
                Err(mpsc::RecvTimeoutError::Timeout) => self.persist(Segments::remove_spare_files),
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
        let (Room { disk_free, disk_reserve, .. }, ballast) = (self.measure(), self.data_dir.join(BALLAST));
        if disk_free < 2 * disk_reserve {
            self.persist(Segments::remove_spare_files);
            self.measure();
        } else if let Ok(file) = fs::File::create_new(&ballast) {
            let bytes = BALLAST_BYTES.min(disk_reserve as u64 / 2);
            // Some file systems cannot do that. They have no ballast then.
            let _ = rustix::fs::fallocate(&file, rustix::fs::FallocateFlags::empty(), 0, bytes);
        }
    }

    /// The ballast counts as free, as it goes when a write needs its room.
    fn measure(&self) -> Room {
        let ballast = fs::metadata(self.data_dir.join(BALLAST)).map_or(0, |file| file.len());
        let room = rustix::fs::statvfs(&self.data_dir).map_or(Room::default(), |disk| Room {
            disk_free: (disk.f_bavail * disk.f_frsize + ballast) as usize,
            disk_reserve: RESERVE_BYTES.min(disk.f_blocks * disk.f_frsize / 10) as usize,
            backlog_max: None,
        });
        self.state.lock().room = room;
        room
    }

    fn back_up(&self) {
        let to = self.data_dir.join("backup").join(platform::Clock::epoch().0.to_string());
        let made = fs::DirBuilder::new().recursive(true).mode(0o700).create(&to);
        if let Err(error) = made.and_then(|()| back_up(&self.data_dir, &to)) {
            tracing::error!(%error, "the journal of replicated sessions cannot be copied to data/backup");
        }
    }

    fn work(&mut self, jobs: Vec<Job>) {
        let mut waiting = Vec::new();
        for job in jobs {
            match job {
                Job::Append(number, record) => {
                    self.unseen_bytes += record.iter().map(Bytes::len).sum::<usize>();
                    self.segments.append(number, &record);
                }
                Job::BackUp => self.back_up(),
                Job::Sync(done) => waiting.push(done),
                Job::Trim(first) => self.persist(|segments| segments.trim(first)),
            }
            if self.segments.is_full() {
                self.persist(Segments::sync);
            }
        }
        self.persist(if waiting.is_empty() { Segments::write } else { Segments::sync });
        // The first sync has the new id of a replica that began with a copy.
        let is_stamp_due = !waiting.is_empty() && Instant::now() >= self.stamp_at;
        waiting.into_iter().for_each(|done| done());
        if is_stamp_due {
            self.stamp_at = Instant::now() + STAMP_EVERY;
            // Without a stamp only the other nodes can recognise a copy.
            let _ = stamp::renew(&self.data_dir.join(DIR));
        }
    }

    /// Tries until the disk does it.
    fn persist(&mut self, action: impl Fn(&mut Segments) -> io::Result<()>) {
        while let Err(error) = action(&mut self.segments) {
            let is_full = matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded);
            if is_full && fs::remove_file(self.data_dir.join(BALLAST)).is_ok() {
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
