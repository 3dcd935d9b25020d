//! The disk thread: commits the records of the shards and the control thread in batches, then calls back. One commit serves
//! many messages.

mod retained_log;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use cluster::Stamp;
use parking_lot::{Condvar, Mutex};
use store::{Durability, Space, Store, StoreError};

use crate::abort_on_panic::AbortOnPanic;
use crate::allocator::release_free_memory;
use crate::histogram::Histogram;
use crate::inbox::{self, Inbox, Sender, Wake};
pub use retained_log::{RetainedChange, RetainedInMemory, RetainedLog};
use retained_log::{RetainedChangeQueue, keep_last_per_key};

/// Interval between two syncs: a power cut can lose the writes of that time, unless the caller has asked for a sync.
const SYNC_EVERY: Duration = Duration::from_secs(1);
/// Maximum number of records in one commit.
const COMMIT_MAX: usize = 10_000;
/// Pause before a failed commit is retried.
const RETRY_AFTER: Duration = Duration::from_millis(500);
/// Maximum bytes of committed records that wait for the next periodic sync. Above this limit the sync starts early.
const UNSYNCED_BYTES_MAX: usize = 8 << 20;
/// Longest pause between syncs of a failing disk. Each attempt writes the same records again.
const SYNC_PAUSE_MAX: Duration = Duration::from_secs(60);
/// Time for the last checkpoint if the caller sets no deadline.
const LAST_CHECKPOINT_MAX: Duration = Duration::from_secs(60);

/// Function that the disk thread calls when a record is committed: it then survives the end of this process.
pub type Callback = Box<dyn FnOnce() + Send>;

/// A change of one record.
pub struct RecordWrite {
    pub space: Space,
    pub change: Change,
    /// Called when the change is committed.
    pub done: Option<Callback>,
}

/// Kind of change.
pub enum Change {
    /// Creates or replaces the record.
    Put { key: Box<[u8]>, value: Box<[u8]> },
    /// Removes the record.
    Remove { key: Box<[u8]> },
}

impl Change {
    fn key(&self) -> Box<[u8]> {
        match self {
            Change::Put { key, .. } | Change::Remove { key } => key.clone(),
        }
    }

    fn bytes(&self) -> usize {
        match self {
            Change::Put { key, value } => key.len() + value.len(),
            Change::Remove { key } => key.len(),
        }
    }
}

enum DiskJob {
    Write(RecordWrite),
    Written(Callback),
    Sync(Callback),
    Attach(Box<RetainedLog>),
    Stop(Instant),
}

/// Handle for threads that write; cheap to clone.
#[derive(Clone)]
pub struct Disk {
    jobs: Sender<DiskJob>,
    status: Arc<DiskThreadState>,
}

/// The running disk thread.
pub struct DiskThread {
    disk: Disk,
    thread: JoinHandle<()>,
}

/// Starts the disk thread for an open store.
pub fn start(store: Store) -> std::io::Result<DiskThread> {
    let status = Arc::new(DiskThreadState::default());
    let (jobs, inbox) = inbox::inbox(Box::new(status.clone()));
    let disk = Disk { jobs, status: status.clone() };
    let thread = std::thread::Builder::new().name("disk".into()).spawn(move || {
        // Without this thread the node would look healthy, and acknowledge nothing that needs the disk.
        let _abort_on_panic = AbortOnPanic;
        run(&store, &inbox, &status)
    })?;
    Ok(DiskThread { disk, thread })
}

impl DiskThread {
    /// Returns a handle for writers.
    pub fn disk(&self) -> Disk {
        self.disk.clone()
    }

    /// Commits the remaining records, syncs them and ends the thread. If the disk fails now, they are lost.
    pub fn stop(self) {
        self.stop_by(Instant::now() + LAST_CHECKPOINT_MAX);
    }

    /// Like [`DiskThread::stop`], with a deadline for the final checkpoint of retained messages. An incomplete checkpoint is
    /// repeated at the next start.
    pub fn stop_by(self, deadline: Instant) {
        self.disk.status.is_stopping.store(true, Ordering::Relaxed);
        self.disk.jobs.send(DiskJob::Stop(deadline));
        let _ = self.thread.join();
    }
}

impl Disk {
    /// Queues a change. Changes from one thread are committed in their order.
    pub fn write(&self, write: RecordWrite) {
        let bytes = write.change.bytes();
        self.jobs.send_sized(DiskJob::Write(write), bytes);
    }

    /// Like [`Disk::write`], without waking the thread. The change is committed with the next job.
    pub fn queue(&self, write: RecordWrite) {
        let bytes = write.change.bytes();
        self.jobs.queue_sized(DiskJob::Write(write), bytes);
    }

    /// Passes the log of retained messages to the disk thread. Call it before the first change of a retained message.
    pub fn attach_retained_log(&self, log: RetainedLog) {
        self.jobs.send(DiskJob::Attach(Box::new(log)));
    }

    /// Queues a change of a retained message without waking the thread. It is committed with the next job.
    pub fn queue_retained(&self, stamp: Stamp, change: RetainedChange) {
        self.status.retained.push(stamp, change);
    }

    /// Wakes the thread if changes of retained messages wait.
    pub fn commit_retained(&self) {
        if self.status.retained.bytes() > 0 {
            self.status.wake();
        }
    }

    /// Empties the log of retained messages. The caller must remove the retained messages in the record store.
    pub fn clear_retained_log(&self) {
        self.status.retained.clear_log();
        self.status.wake();
    }

    /// Calls `done` when all changes that this thread has queued before are committed.
    pub fn when_written(&self, done: Callback) {
        self.jobs.send(DiskJob::Written(done));
    }

    /// Calls `done` when all changes that this thread has queued before are synced, and so survive a power cut.
    pub fn sync(&self, done: Callback) {
        self.jobs.send(DiskJob::Sync(done));
    }

    /// True while commits fail.
    pub fn is_stuck(&self) -> bool {
        self.status.is_stuck.load(Ordering::Relaxed)
    }

    /// Returns the bytes that wait for the disk.
    pub fn bytes_waiting(&self) -> usize {
        let (stuck, unsynced) = (&self.status.bytes_stuck, &self.status.bytes_unsynced);
        let queued = self.jobs.bytes_waiting() + self.status.retained.bytes();
        queued + stuck.load(Ordering::Relaxed) + unsynced.load(Ordering::Relaxed)
    }

    /// Returns how long the syncs have taken, failed ones included.
    pub fn sync_times(&self) -> Histogram {
        self.status.sync_times.lock().clone()
    }

    /// Returns the reason why commits fail now, if they do.
    pub fn write_error(&self) -> Option<String> {
        self.status.write_error.lock().clone()
    }

    /// Returns the error of the last failed sync since the previous call, if any.
    pub fn take_sync_error(&self) -> Option<String> {
        self.status.sync_error.lock().take()
    }
}

/// Changes to commit together.
#[derive(Default)]
struct Batch {
    writes: Vec<RecordWrite>,
    /// Called when the changes are committed.
    on_written: Vec<Callback>,
    /// Called when the changes are synced.
    on_synced: Vec<Callback>,
    /// If set, the thread stops after this batch and a final checkpoint. The value is the deadline of that checkpoint.
    stop: Option<Instant>,
}

impl Batch {
    /// Adds all queued jobs.
    fn take_queued_jobs(
        &mut self,
        inbox: &Inbox<DiskJob>,
        jobs: &mut Vec<DiskJob>,
        log: &mut Option<RetainedLog>,
        status: &DiskThreadState,
    ) {
        inbox.take(jobs);
        for job in jobs.drain(..) {
            match job {
                DiskJob::Write(mut write) => {
                    self.on_written.extend(write.done.take());
                    self.writes.push(write);
                }
                DiskJob::Written(done) => self.on_written.push(done),
                DiskJob::Sync(done) => self.on_synced.push(done),
                DiskJob::Attach(new) => *log = Some(*new),
                DiskJob::Stop(deadline) => self.stop = Some(deadline),
            }
        }
        // Take the retained changes after the jobs, so that no callback is taken without the changes that it waits for.
        if let Some(log) = log {
            log.take_queued_changes(&status.retained);
        }
        if self.writes.len() > COMMIT_MAX {
            self.drop_superseded_writes();
        }
    }

    /// Keeps only the last change of each record: see [`drop_superseded_writes`].
    fn drop_superseded_writes(&mut self) -> usize {
        drop_superseded_writes(&mut self.writes)
    }
}

/// Keeps only the last change of each record, and returns the remaining bytes. Otherwise changes of the same record would pile
/// up while the disk fails or is too slow.
fn drop_superseded_writes(writes: &mut Vec<RecordWrite>) -> usize {
    keep_last_per_key(writes, |write| (write.space.clone(), write.change.key()));
    writes.iter().map(|write| write.change.bytes()).sum()
}

/// Committed changes that are not synced yet.
///
/// Linux reports a failed write-back only once, and then treats the lost pages as written: the next sync succeeds without them.
/// So after any error the changes are committed again before the next sync.
#[derive(Default)]
struct UnsyncedWrites {
    /// Changes in the order of their commits.
    writes: Vec<RecordWrite>,
    bytes: usize,
    /// An I/O error has occurred since `writes` were committed, so they must be committed again.
    may_be_lost: bool,
    /// Number of syncs that have failed since the last success.
    failures: u32,
    /// The log of retained messages, which tracks its own unsynced changes.
    log: Option<RetainedLog>,
}

impl UnsyncedWrites {
    fn add(&mut self, writes: Vec<RecordWrite>) {
        self.bytes += writes.iter().map(|write| write.change.bytes() + size_of::<RecordWrite>()).sum::<usize>();
        self.writes.extend(writes);
    }

    fn is_empty(&self) -> bool {
        self.writes.is_empty() && !self.log.as_ref().is_some_and(RetainedLog::needs_sync)
    }

    fn all_bytes(&self) -> usize {
        self.bytes + self.log.as_ref().map_or(0, RetainedLog::unsynced_bytes)
    }

    /// Returns the time from the last sync to the next.
    fn sync_interval(&self) -> Duration {
        if self.failures == 0 && self.all_bytes() >= UNSYNCED_BYTES_MAX {
            return Duration::ZERO;
        }
        (SYNC_EVERY * 2u32.saturating_pow(self.failures)).min(SYNC_PAUSE_MAX)
    }

    /// Syncs all committed changes.
    fn sync(&mut self, store: &Store, status: &DiskThreadState) -> Result<(), StoreError> {
        let began = Instant::now();
        let is_only_log = self.writes.is_empty() && !self.is_empty();
        let logged = self.log.as_mut().map_or(Ok(()), RetainedLog::sync);
        let synced =
            self.commit_again(store).and_then(|()| if is_only_log { Ok(()) } else { store.sync() }).and(logged);
        status.sync_times.lock().observe(began.elapsed(), 1);
        match &synced {
            Ok(()) => {
                *self = UnsyncedWrites { log: self.log.take(), ..UnsyncedWrites::default() };
                self.log.iter_mut().for_each(RetainedLog::end_checkpoint);
            }
            Err(error) => {
                self.may_be_lost = true;
                self.failures += 1;
                self.bytes = drop_superseded_writes(&mut self.writes);
                *status.sync_error.lock() = Some(error.to_string());
            }
        }
        // These bytes count as waiting only after a failed sync: a working disk must not delay publishers.
        status.bytes_unsynced.store(self.all_bytes(), Ordering::Relaxed);
        synced
    }

    fn commit_again(&mut self, store: &Store) -> Result<(), StoreError> {
        if !self.may_be_lost {
            return Ok(());
        }
        // Drop outdated changes, so that none of them overwrites a later one.
        drop_superseded_writes(&mut self.writes);
        self.writes.chunks(COMMIT_MAX).try_for_each(|some| try_commit(store, some))?;
        self.may_be_lost = false;
        Ok(())
    }

    /// Returns whether a checkpoint has records to copy now. Copying pauses while syncs fail, so that unsynced records do
    /// not pile up.
    fn is_checkpoint_copying(&self) -> bool {
        self.failures == 0 && self.log.as_ref().is_some_and(RetainedLog::is_checkpoint_copying)
    }

    /// Commits the next records of a checkpoint.
    fn copy_checkpoint_records(&mut self, store: &Store) {
        let Some(mut log) = self.log.take() else { return };
        log.copy_next_records(|space, records| {
            let put =
                |(key, value)| RecordWrite { space: space.clone(), change: Change::Put { key, value }, done: None };
            let writes: Vec<RecordWrite> = records.into_iter().map(put).collect();
            try_commit(store, &writes).inspect_err(|_| self.may_be_lost = true)?;
            self.add(writes);
            Ok(())
        });
        self.log = Some(log);
    }

    /// Moves all retained messages to the record store, so that the next start reads no log. The log is already synced.
    fn run_final_checkpoint(&mut self, store: &Store, status: &DiskThreadState, deadline: Instant) {
        self.log.iter_mut().for_each(RetainedLog::begin_checkpoint);
        while self.is_checkpoint_copying() {
            self.copy_checkpoint_records(store);
            let is_due = !self.is_checkpoint_copying() || self.sync_interval().is_zero();
            if (is_due && self.sync(store, status).is_err()) || Instant::now() >= deadline {
                break;
            }
        }
    }
}

fn run(store: &Store, inbox: &Inbox<DiskJob>, status: &DiskThreadState) {
    let mut jobs = Vec::new();
    let mut synced_at = Instant::now();
    let mut unsynced = UnsyncedWrites::default();
    let mut store_has_caches = false;
    let mut on_synced: Vec<Callback> = Vec::new();
    loop {
        if !unsynced.is_checkpoint_copying() {
            status.wait(SYNC_EVERY);
        }
        let mut batch = Batch::default();
        batch.take_queued_jobs(inbox, &mut jobs, &mut unsynced.log, status);
        let is_idle = batch.writes.is_empty() && !unsynced.log.as_ref().is_some_and(RetainedLog::has_changes_to_append);
        if is_idle || commit(store, &mut batch, &mut unsynced, inbox, status) {
            store_has_caches |= !is_idle;
            unsynced.add(batch.writes);
            inbox::defer_wake_ups(|| batch.on_written.into_iter().for_each(|done| done()));
        }
        let stop = batch.stop.is_some();
        on_synced.append(&mut batch.on_synced);
        let is_wanted = !on_synced.is_empty() && unsynced.failures == 0;
        let is_due = stop || is_wanted || synced_at.elapsed() >= unsynced.sync_interval();
        if !(unsynced.is_empty() && on_synced.is_empty()) && is_due {
            let mut synced = unsynced.sync(store, status);
            if stop && synced.is_err() {
                // Retry at once: the node stops, so there is no later attempt.
                synced = unsynced.sync(store, status);
            }
            match synced {
                Ok(()) => inbox::defer_wake_ups(|| on_synced.drain(..).for_each(|done| done())),
                Err(error) => {
                    let bytes = unsynced.all_bytes();
                    tracing::error!(%error, bytes, "records are not on the disk: a power cut now would lose them");
                }
            }
            synced_at = Instant::now();
        }
        if let Some(deadline) = batch.stop {
            if unsynced.failures == 0 {
                unsynced.run_final_checkpoint(store, status, deadline);
            }
            return;
        }
        // Removals of records bypass the retained log. So a checkpoint begins, copies and ends in separate loop iterations:
        // the removals queued before one step are then committed before the next step.
        if unsynced.is_checkpoint_copying() {
            unsynced.copy_checkpoint_records(store);
            store_has_caches = true;
        } else if let Some(log) = unsynced.log.as_mut().filter(|log| log.is_checkpoint_due()) {
            log.begin_checkpoint();
        } else if is_idle && unsynced.is_empty() && store_has_caches && synced_at.elapsed() >= SYNC_EVERY {
            store_has_caches = !store.flush_when_idle().unwrap_or_else(|error| {
                tracing::error!(%error, "the store cannot write its memory to disk");
                true
            });
            // The store has freed memory that this thread had allocated.
            release_free_memory();
        }
    }
}

/// Retries until the batch is committed: acknowledgements wait for it, and a temporarily full disk must not lose accepted
/// messages. Returns `false` if the node stops first and the batch is lost.
fn commit(
    store: &Store,
    batch: &mut Batch,
    unsynced: &mut UnsyncedWrites,
    inbox: &Inbox<DiskJob>,
    status: &DiskThreadState,
) -> bool {
    let attempt = |batch: &Batch, unsynced: &mut UnsyncedWrites| {
        unsynced.log.as_mut().map_or(Ok(()), RetainedLog::append)?;
        // Commit in parts: a disk that was full may have space for some of the records.
        let committed = batch.writes.chunks(COMMIT_MAX).try_for_each(|some| try_commit(store, some));
        committed.inspect_err(|_| unsynced.may_be_lost = true)
    };
    while let Err(error) = attempt(batch, unsynced) {
        let records = batch.writes.len() + unsynced.log.as_ref().map_or(0, RetainedLog::pending_change_count);
        if status.is_stopping.load(Ordering::Relaxed) {
            tracing::error!(%error, records, "records are lost: the disk failed until the node stopped. None of them was acknowledged");
            return false;
        }
        if !status.is_stuck.swap(true, Ordering::Relaxed) {
            tracing::error!(%error, records, "cannot write records, trying again");
        }
        *status.write_error.lock() = Some(error.to_string());
        status.sleep(RETRY_AFTER);
        batch.take_queued_jobs(inbox, &mut Vec::new(), &mut unsynced.log, status);
        let retained = unsynced.log.as_mut().map_or(0, RetainedLog::compact);
        status.bytes_stuck.store(batch.drop_superseded_writes() + retained, Ordering::Relaxed);
    }
    status.bytes_stuck.store(0, Ordering::Relaxed);
    if status.is_stuck.swap(false, Ordering::Relaxed) {
        *status.write_error.lock() = None;
        tracing::warn!("records are written again");
    }
    true
}

fn try_commit(store: &Store, writes: &[RecordWrite]) -> Result<(), StoreError> {
    store.write(Durability::System, |batch| {
        for RecordWrite { space, change, .. } in writes {
            match change {
                Change::Put { key, value } => batch.put(space, key, value),
                Change::Remove { key } => batch.delete(space, key),
            }
        }
    })
}

/// State that the disk thread shares with its users, and the signal that wakes it.
#[derive(Default)]
struct DiskThreadState {
    has_jobs: Mutex<bool>,
    job_sent: Condvar,
    retained: RetainedChangeQueue,
    /// The thread is about to end, so failed commits are not retried.
    is_stopping: AtomicBool,
    /// The last commit failed.
    is_stuck: AtomicBool,
    /// Bytes of the batch whose commit failed, and of all later changes.
    bytes_stuck: AtomicUsize,
    /// Bytes of committed changes whose sync failed.
    bytes_unsynced: AtomicUsize,
    /// Error of the failing commit.
    write_error: Mutex<Option<String>>,
    sync_times: Mutex<Histogram>,
    /// Error of the last failed sync.
    sync_error: Mutex<Option<String>>,
}

impl DiskThreadState {
    /// Waits for a job, at most for `limit`.
    fn wait(&self, limit: Duration) {
        let mut has_jobs = self.has_jobs.lock();
        if !*has_jobs {
            self.job_sent.wait_for(&mut has_jobs, limit);
        }
        *has_jobs = false;
    }

    /// Sleeps for `time`, even if jobs arrive, unless the thread has to stop.
    fn sleep(&self, time: Duration) {
        let until = Instant::now() + time;
        while !self.is_stopping.load(Ordering::Relaxed) && Instant::now() < until {
            self.wait(until.saturating_duration_since(Instant::now()));
        }
    }
}

impl Wake for Arc<DiskThreadState> {
    fn wake(&self) {
        *self.has_jobs.lock() = true;
        self.job_sent.notify_one();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn compacting_keeps_the_last_change_of_each_record() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let (one, other) = (store.space("one").expect("a space"), store.space("other").expect("a space"));
        let put = |space: &Space, key: u8, value: u8| RecordWrite {
            space: space.clone(),
            change: Change::Put { key: [key].into(), value: [value].into() },
            done: None,
        };
        let removed = RecordWrite { space: one.clone(), change: Change::Remove { key: [1].into() }, done: None };
        let writes = vec![put(&one, 1, 1), put(&other, 1, 2), put(&one, 2, 3), removed, put(&one, 2, 4)];
        let mut batch = Batch { writes, ..Batch::default() };
        assert_eq!(batch.drop_superseded_writes(), 2 + 1 + 2);
        try_commit(&store, &batch.writes).expect("writes");
        let stored = |space| store.scan(space).expect("scans").map(|r| r.expect("a record").1).collect::<Vec<_>>();
        assert_eq!((stored(&one), stored(&other)), (vec![[4].into()], vec![[2].into()]));
    }

    #[test]
    fn a_large_backlog_is_compacted_and_all_callbacks_are_kept() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let space = store.space("one").expect("a space");
        let (jobs, inbox) = inbox::inbox(Box::new(Arc::<DiskThreadState>::default()));
        for n in 0..3 * COMMIT_MAX as u32 {
            let change = Change::Put { key: [(n % 7) as u8].into(), value: n.to_be_bytes().into() };
            let done: Option<Callback> = (n % 2 == 0).then(|| Box::new(|| {}) as Callback);
            jobs.send(DiskJob::Write(RecordWrite { space: space.clone(), change, done }));
        }
        let mut batch = Batch::default();
        batch.take_queued_jobs(&inbox, &mut Vec::new(), &mut None, &DiskThreadState::default());
        assert_eq!((batch.writes.len(), batch.on_written.len()), (7, 3 * COMMIT_MAX / 2));
    }

    #[test]
    fn a_sync_calls_back_after_all_earlier_changes() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let space = store.space("one").expect("a space");
        let thread = start(store.clone()).expect("starts");
        let disk = thread.disk();
        for key in 0..100u8 {
            let change = Change::Put { key: [key].into(), value: [key].into() };
            disk.write(RecordWrite { space: space.clone(), change, done: None });
        }
        let (sender, receiver) = std::sync::mpsc::channel();
        let (reader, of) = (store.clone(), space.clone());
        disk.sync(Box::new(move || sender.send(reader.scan(&of).expect("scans").count()).expect("the test waits")));
        assert_eq!(receiver.recv_timeout(Duration::from_secs(10)), Ok(100));
        thread.stop();
    }

    #[test]
    fn a_committed_record_can_be_read_when_its_callback_runs() {
        let dir = tempfile::tempdir().expect("a directory");
        let store = Store::open(dir.path()).expect("opens");
        let space = store.space("test").expect("a space");
        let thread = start(store.clone()).expect("starts");
        let (sender, receiver) = std::sync::mpsc::channel();
        let reader = (store.clone(), space.clone());
        thread.disk().write(RecordWrite {
            space,
            change: Change::Put { key: (*b"k").into(), value: (*b"v").into() },
            done: Some(Box::new(move || {
                let _ = sender.send(reader.0.scan(&reader.1).expect("scans").count());
            })),
        });
        assert_eq!(receiver.recv_timeout(Duration::from_secs(5)), Ok(1));
        thread.stop();
    }
}
