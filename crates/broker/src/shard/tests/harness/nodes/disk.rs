//! The disk of a node. It takes all jobs that wait as one batch, and a batch with a sync takes time.

use consensus::{Bytes, Capacity, CheckpointStep, Effect, Fork};

use super::journal::{Journal, Journals};
use crate::replica::{LayoutChange, SessionGroup};
use crate::{ConnId, Ticket};

/// The part of a limited disk that stays free.
const RESERVE_SHARE: u64 = 10;

pub(super) enum Job {
    Journal(SessionGroup, Effect),
    Layout(LayoutChange),
    /// A write of the machine at this position, outside the journal.
    Store(usize, Waiter),
}

pub(super) enum Waiter {
    /// For a retained or delayed message.
    Hold(Ticket),
    /// For the session log.
    Sessions(Ticket),
    Output(ConnId),
}

pub(super) enum Answer {
    Synced(SessionGroup, u64),
    Read(SessionGroup, u64, Vec<Bytes>),
    CheckpointWritten(SessionGroup, u64),
    Divided,
    Stored(usize, Waiter),
}

#[derive(Default)]
pub(super) struct Disk {
    pub journals: Journals,
    /// Journals that wait for their import.
    pub set_aside: Vec<(Journal, Fork)>,
    /// The journals whose import has ended.
    pub imported: Vec<(Journal, Fork)>,
    pub sync_ms: u64,
    /// No sync ends while this is set.
    pub is_held: bool,
    /// `None`: no limit.
    pub size: Option<u64>,
    /// Of other programs.
    pub foreign_bytes: u64,
    waiting: Vec<Job>,
    /// The batch that is being synced, and the time at which that began.
    batch: Option<(Vec<Job>, u64)>,
}

impl Disk {
    pub fn new() -> Disk {
        Disk { sync_ms: 1, ..Disk::default() }
    }

    pub fn queue(&mut self, job: Job) {
        self.waiting.push(job);
    }

    pub fn wake_at(&self) -> Option<u64> {
        self.batch.as_ref().filter(|_| !self.is_held).map(|(_, since)| since + self.sync_ms)
    }

    pub fn capacity(&self) -> Capacity {
        let journal_bytes = self.journals.iter().map(|(_, journal)| journal.size()).sum();
        let Some(size) = self.size else { return Capacity { journal_bytes, ..Capacity::default() } };
        let used = journal_bytes + self.set_aside.iter().map(|(journal, _)| journal.size()).sum::<u64>();
        let (disk_free, disk_reserve) = (size.saturating_sub(used + self.foreign_bytes), size / RESERVE_SHARE);
        Capacity { disk_free, disk_size: size, disk_reserve, journal_bytes, ..Capacity::default() }
    }

    /// Does the jobs whose time has come.
    pub fn work(&mut self, now: u64) -> Vec<Answer> {
        let mut jobs = Vec::new();
        if self.wake_at().is_some_and(|at| at <= now) {
            jobs.extend(self.batch.take().into_iter().flat_map(|(batch, _)| batch));
        }
        if self.batch.is_none() {
            let first_sync = self.waiting.iter().position(Job::needs_sync).unwrap_or(self.waiting.len());
            jobs.extend(self.waiting.drain(..first_sync));
            self.batch = (!self.waiting.is_empty()).then(|| (std::mem::take(&mut self.waiting), now));
        }
        jobs.into_iter().filter_map(|job| self.carry_out(job)).collect()
    }

    /// Does the jobs of replicas that are wiped, as a node waits for those before it begins new ones.
    pub fn finish_wipe(&mut self) {
        if self.waiting.iter().any(|job| matches!(job, Job::Layout(_))) {
            let jobs = self.batch.take().into_iter().flat_map(|(batch, _)| batch).chain(self.waiting.drain(..));
            let (stores, jobs): (Vec<Job>, Vec<Job>) = jobs.partition(|job| matches!(job, Job::Store(..)));
            jobs.into_iter().for_each(|job| _ = self.carry_out(job));
            self.waiting = stores;
        }
    }

    /// The process has ended. The page cache keeps the records that it has written, and the other jobs are lost.
    pub fn drop_jobs(&mut self) {
        (self.waiting, self.batch) = (Vec::new(), None);
    }

    fn carry_out(&mut self, job: Job) -> Option<Answer> {
        let (group, effect) = match job {
            Job::Store(machine, waiter) => return Some(Answer::Stored(machine, waiter)),
            Job::Layout(LayoutChange::Divide(job)) => {
                self.journals.divide(&job);
                return Some(Answer::Divided);
            }
            Job::Layout(LayoutChange::Unite) => {
                self.journals = Journals::default();
                return None;
            }
            Job::Journal(group, effect) => (group, effect),
        };
        let journal = self.journals.of(group);
        match effect {
            Effect::Append(address, record) => journal.append(address, &record),
            Effect::Sync(address) => {
                journal.sync(address);
                return Some(Answer::Synced(group, address));
            }
            Effect::Read(ticket, read) => return Some(Answer::Read(group, ticket, journal.read(&read))),
            Effect::Repair(address, bytes) => journal.repair(address, &bytes),
            Effect::Checkpoint(ticket, step) => {
                journal.write_checkpoint(step);
                return Some(Answer::CheckpointWritten(group, ticket));
            }
            Effect::SetAside(fork) => self.set_aside.push((journal.clone(), fork)),
            Effect::Clear => *journal = Journal::default(),
            Effect::Send(..) | Effect::Event(_) => unreachable!("the host carries these out"),
        }
        None
    }
}

impl Job {
    fn needs_sync(&self) -> bool {
        matches!(
            self,
            Job::Store(..)
                | Job::Layout(LayoutChange::Divide(_))
                | Job::Journal(_, Effect::Sync(_) | Effect::Checkpoint(_, CheckpointStep::End { .. }))
        )
    }
}
