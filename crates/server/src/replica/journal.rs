//! The journal of the replica in `data/replica`, and the thread that writes it. One sync serves all records that have gathered.

use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, Receiver, Sender};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use broker::replicated::Sessions;
use consensus::{Bytes, Recovery};
use parking_lot::Mutex;
use platform::disk::Callback;
use store::Segments;

const DIR: &str = "replica";
const RETRY_AFTER: Duration = Duration::from_millis(200);
const LOOK_EVERY: Duration = Duration::from_millis(200);
/// Free bytes below which messages are refused, or a tenth of a small disk. The rest is for acknowledgements and checkpoints, which
/// make room.
const RESERVE_BYTES: u64 = 128 << 20;

pub enum Job {
    Append(u64, Vec<Bytes>),
    Sync(Callback),
    /// Removes records before this one.
    Trim(u64),
}

#[derive(Clone, Default)]
pub struct DiskState {
    /// The reason why writes fail now.
    pub error: Option<String>,
    pub is_nearly_full: bool,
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
        let ((jobs, inbox), state) = (mpsc::channel(), Arc::default());
        let writer = Writer { segments, inbox, data_dir: data_dir.to_owned(), state: Arc::clone(&state) };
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
            if Instant::now() >= look_at {
                look_at = Instant::now() + LOOK_EVERY;
                let disk = rustix::fs::statvfs(&self.data_dir);
                let is_short = disk
                    .is_ok_and(|d| d.f_bavail * d.f_frsize < RESERVE_BYTES.min(d.f_blocks * d.f_frsize / 10));
                self.state.lock().is_nearly_full = is_short;
            }
        }
    }

    fn work(&mut self, jobs: Vec<Job>) {
        let mut waiting = Vec::new();
        for job in jobs {
            match job {
                Job::Append(number, record) => self.segments.append(number, &record),
                Job::Sync(done) => waiting.push(done),
                Job::Trim(first) => self.persist(|segments| segments.trim(first)),
            }
            if self.segments.is_full() {
                self.persist(Segments::sync);
            }
        }
        self.persist(if waiting.is_empty() { Segments::write } else { Segments::sync });
        waiting.into_iter().for_each(|done| done());
    }

    /// Tries until the disk does it.
    fn persist(&mut self, action: impl Fn(&mut Segments) -> io::Result<()>) {
        while let Err(error) = action(&mut self.segments) {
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
