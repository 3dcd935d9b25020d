//! The thread that appends to one journal. One sync covers many records. Each journal has its own thread, so that no sync
//! waits for another. The thread of the undivided group also monitors the free disk space, and changes the layout.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, Sender};
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use broker::replica::{DivisionJob, SessionGroup, SessionGroups};
use consensus::{Bytes, Effect, Fork};
use control::replica::ReplicaMessage;
use platform::allocator::{RELEASE_EVERY, release_free_memory};
use platform::disk::Callback;
use store::segments::Segments;

use super::checkpoints::CheckpointJob;
use super::disk::Disk;
use super::{OpenedSubgroups, division, layout, spawn_with_inbox, stamp};
use crate::replica::imports;
use crate::shard::message::{ShardHandle, ShardMessage};

const RETRY_AFTER: Duration = Duration::from_millis(200);
const LOOK_EVERY: Duration = Duration::from_millis(200);
const STAMP_EVERY: Duration = Duration::from_secs(1);
/// Number of written bytes after which the free disk space is checked, even before the regular interval.
const LOOK_BYTES: usize = 1 << 20;
/// Minimum number of record bytes that one sync covers, if that many are queued.
const SYNC_BYTES_MIN: usize = 1 << 20;

pub(super) enum JournalJob {
    Effect(Effect),
    /// A callback that runs when all earlier jobs are done.
    Barrier(Callback),
    /// For the undivided group: replaces its journal by those of the subgroups. The node has `shards` shards, and has begun
    /// `wipes` wipes.
    Divide {
        job: Box<DivisionJob>,
        shards: usize,
        wipes: u64,
    },
    /// For the undivided group: ends these threads of the subgroups, and removes all journals. With `import` it first sets them
    /// aside.
    Unite {
        subgroups: Vec<Sender<Vec<JournalJob>>>,
        import: Option<Fork>,
    },
    /// For a subgroup: whether the node is about to leave. Its journal is then kept for the backup when its replica moves away.
    SetLeaving(bool),
    /// For a subgroup: a channel that is closed when its thread has ended.
    SignalEnd(Sender<()>),
}

/// Channels from the journal writers to the other threads.
#[derive(Clone)]
pub(super) struct WriterChannels {
    pub replica: ShardHandle,
    pub checkpoints: Sender<CheckpointJob>,
    pub imports: Sender<()>,
}

impl WriterChannels {
    /// Waits until the checkpoint thread has finished its queued jobs, so that no other thread changes the files of a group.
    fn wait_for_checkpoint_thread(&self, group: SessionGroup) {
        let (done, is_done) = mpsc::channel();
        let _ = self.checkpoints.send(CheckpointJob::Release(group, Box::new(move || _ = done.send(()))));
        let _ = is_done.recv();
    }
}

pub(super) struct JournalWriter {
    group: SessionGroup,
    segments: Segments,
    dir: PathBuf,
    disk: Arc<Disk>,
    stamp_at: Instant,
    /// True once this process has synced the journal. `has_appended` is true if a record was appended after that first sync.
    has_synced: bool,
    has_appended: bool,
    is_leaving: bool,
    end_signals: Vec<Sender<()>>,
}

impl JournalWriter {
    pub fn new(group: SessionGroup, mut segments: Segments, disk: Arc<Disk>) -> JournalWriter {
        disk.set_catalog(group, Some(segments.catalog.clone()));
        let journals = if group.is_subgroup() { SessionGroup::SUBGROUPS as u64 } else { 1 };
        segments.scale_to_disk_size(disk.measure().disk_size / journals);
        JournalWriter {
            group,
            segments,
            dir: layout::journal_dir(&disk.data_dir, group),
            disk,
            stamp_at: Instant::now(),
            has_synced: false,
            has_appended: false,
            is_leaving: false,
            end_signals: Vec::new(),
        }
    }

    pub fn start(self, others: WriterChannels) -> io::Result<Sender<Vec<JournalJob>>> {
        let name = if self.group.is_subgroup() { format!("journal-{}", self.group) } else { "journal".into() };
        spawn_with_inbox(&name, move |inbox| self.run(&inbox, &others))
    }

    fn run(mut self, inbox: &Receiver<Vec<JournalJob>>, others: &WriterChannels) {
        let (mut look_at, mut later) = (Instant::now(), Vec::new());
        let mut worked_at: Option<Instant> = None;
        let is_monitor = !self.group.is_subgroup();
        loop {
            let next = match worked_at {
                _ if !later.is_empty() => Ok(std::mem::take(&mut later)),
                _ if is_monitor => inbox.recv_timeout(LOOK_EVERY),
                Some(_) => inbox.recv_timeout(RELEASE_EVERY),
                None => inbox.recv().map_err(|_| RecvTimeoutError::Disconnected),
            };
            match next {
                Ok(mut jobs) => {
                    jobs.extend(inbox.try_iter().flatten());
                    later = jobs.split_off(job_count_for_next_sync(&jobs));
                    self.disk.was_written[self.group.index()].store(true, Ordering::Relaxed);
                    self.execute_jobs(jobs, others);
                    worked_at = Some(look_at);
                }
                Err(RecvTimeoutError::Timeout) => {
                    if is_monitor {
                        self.disk.remove_idle_spare_files();
                    }
                    if worked_at.take_if(|at| at.elapsed() >= RELEASE_EVERY).is_some() {
                        release_free_memory();
                    }
                }
                Err(RecvTimeoutError::Disconnected) => return,
            }
            if (is_monitor && Instant::now() >= look_at) || self.disk.unseen_bytes.load(Ordering::Relaxed) >= LOOK_BYTES
            {
                look_at = Instant::now() + LOOK_EVERY;
                self.disk.manage_space();
            }
        }
    }

    fn execute_jobs(&mut self, jobs: Vec<JournalJob>, others: &WriterChannels) {
        let (mut synced, group) = (None, self.group);
        for job in jobs {
            match job {
                JournalJob::Effect(Effect::Append(address, record)) => {
                    self.disk.unseen_bytes.fetch_add(record.iter().map(Bytes::len).sum(), Ordering::Relaxed);
                    self.segments.append(address, &record);
                    self.has_appended |= self.has_synced;
                }
                JournalJob::Effect(Effect::Sync(address)) => synced = Some(address),
                JournalJob::Effect(Effect::SetAside(fork)) => {
                    self.close(others);
                    let (disk, dir) = (self.disk.clone(), self.dir.clone());
                    self.retry_until_written(|_| imports::set_aside_for_import(&disk.data_dir, &dir, group, fork));
                    let _ = others.imports.send(());
                }
                JournalJob::Effect(Effect::Clear) => {
                    self.clear(others);
                    self.disk.queued_clears[group.index()].fetch_sub(1, Ordering::Relaxed);
                }
                JournalJob::Effect(Effect::Checkpoint(ticket, step)) => {
                    _ = others.checkpoints.send(CheckpointJob::Step(group, self.segments.catalog.clone(), ticket, step))
                }
                JournalJob::Effect(_) => {}
                JournalJob::Barrier(done) => _ = others.checkpoints.send(CheckpointJob::Release(group, done)),
                JournalJob::Divide { job, shards, wipes } => {
                    let subgroups = self.divide(*job, shards, others);
                    others.replica.tell(ShardMessage::JournalsDivided(Box::new(subgroups), wipes));
                }
                JournalJob::Unite { subgroups, import } => self.unite(subgroups, import, others),
                JournalJob::SetLeaving(is_leaving) => {
                    self.is_leaving = is_leaving;
                    // Ignore errors: the next start removes the files.
                    let _ = layout::remove_moved_journal(&self.disk.data_dir, group);
                }
                JournalJob::SignalEnd(signal) => self.end_signals.push(signal),
            }
            if self.segments.is_full() {
                self.store_records(Segments::sync);
            }
        }
        let Some(address) = synced else { return self.store_records(Segments::write) };
        self.store_records(Segments::sync);
        self.has_synced = true;
        others.replica.tell(ReplicaMessage::Synced(group, address));
        // Rewrite the stamp file (which detects copied journals) only after an append that follows a sync. Only then is the
        // new id of a replica that started from a copied journal on disk.
        if self.has_appended && Instant::now() >= self.stamp_at {
            self.stamp_at = Instant::now() + STAMP_EVERY;
            // Ignore errors: without a stamp file, the other nodes can still detect a copy.
            let _ = stamp::renew_stamp_file(&self.dir);
        }
    }

    /// Brings the files to rest, so that they can be linked.
    fn close(&mut self, others: &WriterChannels) {
        others.wait_for_checkpoint_thread(self.group);
        self.retry_until_written(Segments::sync);
        self.segments.close();
    }

    fn clear(&mut self, others: &WriterChannels) {
        others.wait_for_checkpoint_thread(self.group);
        if self.is_leaving {
            // The clearing must not wait for a full disk, because it frees the space.
            let kept = self.segments.sync().and_then(|()| layout::keep_moved_journal(&self.disk.data_dir, self.group));
            if let Err(error) = kept {
                tracing::warn!(%error, group = %self.group, "the backup of this node will lack a session group");
            }
        }
        self.retry_until_written(Segments::clear);
        if self.group.is_subgroup() {
            // A guest has no files. Ignore errors: an empty directory is an empty journal too.
            stamp::remove_stamp_file(&self.dir);
            let _ = fs::remove_dir(&self.dir);
            self.stamp_at = Instant::now();
        }
    }

    /// Each step is repeated by itself: after the commit, the journal of the undivided group cannot be divided again.
    fn divide(&mut self, job: DivisionJob, shards: usize, others: &WriterChannels) -> OpenedSubgroups {
        let (began, data_dir) = (Instant::now(), &self.disk.data_dir.clone());
        self.close(others);
        let needed = self.retry_until_written(|undivided| {
            division::build_journals(data_dir, &undivided.catalog, |subgroup| job.checkpoint(subgroup))
        });
        // The job holds the sessions of the undivided group, whose memory the subgroups need.
        drop(job);
        self.retry_until_written(|_| layout::publish_groups(data_dir));
        self.retry_until_written(|undivided| layout::commit_division(&undivided.catalog));
        self.retry_until_written(|undivided| layout::finish_division(data_dir, &undivided.catalog));
        let mut subgroups = self.retry_until_written(|_| OpenedSubgroups::open(data_dir, shards));
        subgroups.needed = needed;
        tracing::info!(time = ?began.elapsed(), "the journal of the replicated sessions is divided into twelve");
        subgroups
    }

    fn unite(&mut self, subgroups: Vec<Sender<Vec<JournalJob>>>, import: Option<Fork>, others: &WriterChannels) {
        let (signal, all_ended) = mpsc::channel();
        subgroups.into_iter().for_each(move |subgroup| _ = subgroup.send(vec![JournalJob::SignalEnd(signal.clone())]));
        let _ = all_ended.recv();
        let data_dir = self.disk.data_dir.clone();
        for subgroup in SessionGroups::SUBGROUPS.iter() {
            others.wait_for_checkpoint_thread(subgroup);
            self.disk.set_catalog(subgroup, None);
            let dir = layout::journal_dir(&data_dir, subgroup);
            if let Some(fork) = import.filter(|_| dir.exists()) {
                self.retry_until_written(|_| imports::set_aside_for_import(&data_dir, &dir, subgroup, fork));
                let _ = others.imports.send(());
            }
        }
        self.retry_until_written(|_| layout::remove_groups(&data_dir));
        self.clear(others);
    }

    /// Writes or syncs until that succeeds, or the replica is dropped. Its records must not hold up the clearing of a full disk.
    fn store_records(&mut self, store: fn(&mut Segments) -> io::Result<()>) {
        let (disk, index) = (self.disk.clone(), self.group.index());
        let is_dropped = || disk.queued_clears[index].load(Ordering::Relaxed) > 0;
        self.retry_until_written(|segments| store(segments).or_else(|error| is_dropped().then_some(()).ok_or(error)));
    }

    /// Repeats a disk operation until it succeeds.
    fn retry_until_written<T>(&mut self, action: impl Fn(&mut Segments) -> io::Result<T>) -> T {
        let mut has_failed = false;
        loop {
            let error = match action(&mut self.segments) {
                Ok(result) => {
                    if has_failed && self.disk.record_write(self.group, None) {
                        tracing::warn!("the journal of replicated sessions is written again");
                    }
                    return result;
                }
                Err(error) => error,
            };
            if self.disk.free_ballast_if_full(&error) {
                continue;
            }
            has_failed = true;
            if self.disk.record_write(self.group, Some(&error)) {
                tracing::error!(%error, "the journal of replicated sessions cannot be written, trying again");
            }
            // This thread may be the one that monitors the disk.
            self.disk.measure();
            thread::sleep(RETRY_AFTER);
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
