//! The disk work of a node's replicas: the effects of each group, the division, and imports.

use std::io;
use std::ops::Range;

use broker::replica::{DivergedState, LayoutChange, SessionGroup};
use consensus::{Bytes, CheckpointStep, Effect, JournalRead};
use control::Reply;
use control::replica::{ImportDriver, ReplicaMessage, import_journals};
use rand::RngExt;

use super::{Event, Handle, Input, World};
use crate::journal::Journal;
use crate::process::{Host, Process};
use crate::replicated::{DiskJob, ReplicaInput};

/// Longest times for which a node writes and reads the journals of the subgroups, in milliseconds.
const WRITE_SUBGROUPS_MS: u64 = 400;
const READ_SUBGROUPS_MS: u64 = 100;

impl World {
    pub(super) fn journal_effect(&mut self, host: usize, group: SessionGroup, effect: Effect) {
        // A wipe waits for the division, and then clears its journals.
        if group.is_subgroup() {
            self.write_subgroups(host);
        }
        let Host { disk, frame_loss, .. } = &mut self.hosts[host];
        let journals = &mut disk.journals;
        assert!(journals.groups().contains(group), "group {group} has no journal for {effect:?}");
        let job = match effect {
            Effect::Send(..) | Effect::Event(_) => unreachable!("the driver passes on only effects for the disk"),
            Effect::Append(address, record) => return journals[group].append(address, &record),
            Effect::Repair(address, bytes) => return journals[group].repair(address, &bytes),
            Effect::SetAside(fork) => {
                journals.set_aside.push((journals[group].clone(), fork));
                return self.log(|| format!("n{host} g{group}: sets its journal aside"));
            }
            Effect::Clear => {
                journals[group] = Journal::default();
                return self.log(|| format!("n{host} g{group}: clears its journal"));
            }
            Effect::Sync(address) => DiskJob::Sync(group, address),
            Effect::Read(ticket, read) => DiskJob::Read(group, ticket, read),
            Effect::Checkpoint(ticket, step) => {
                let is_end = matches!(step, CheckpointStep::End { .. });
                let is_done = !self.rng.random_bool(frame_loss.min(0.5));
                if is_done {
                    journals[group].write_checkpoint(step);
                }
                DiskJob::Checkpoint { group, ticket, is_done, is_end }
            }
        };
        self.begin_disk_job(host, job);
    }

    pub(super) fn change_layout(&mut self, host: usize, change: LayoutChange) {
        let LayoutChange::Divide(job) = change else { return self.hosts[host].disk.journals.unite() };
        let Some(own) = self.hosts[host].replicated_mut() else { return };
        own.division = Some(job);
        self.begin_disk_job(host, DiskJob::WriteSubgroups);
    }

    /// Voids the jobs of the replicas that are gone, and replies after a sync.
    pub(super) fn finish_wipe_of_journals(&mut self, host: usize, reply: Reply<()>) {
        self.hosts[host].replicated_mut().into_iter().for_each(|own| own.wipes += 1);
        self.begin_disk_job(host, DiskJob::Wipe(reply));
    }

    fn begin_disk_job(&mut self, host: usize, job: DiskJob) {
        let Host { sync_ms: (fastest, slowest), .. } = self.hosts[host];
        let (now, busy_until) = (self.now, self.hosts[host].disk.journals.busy_until);
        let at = match job {
            DiskJob::Read(..) => now + self.draw_ms(1..=slowest.clamp(1, 40)),
            DiskJob::Checkpoint { is_end: false, .. } => busy_until.max(now + self.draw_ms(1..=slowest.clamp(1, 40))),
            DiskJob::WriteSubgroups => busy_until.max(now + slowest) + self.draw_ms(1..=WRITE_SUBGROUPS_MS),
            DiskJob::ReadSubgroups => now + self.draw_ms(1..=READ_SUBGROUPS_MS),
            DiskJob::Sync(..) if self.is_instant => self.hosts[host].disk.journals.sync_in_batch(now, slowest),
            _ => busy_until.max(now + self.rng.random_range(fastest..=slowest)),
        };
        if matches!(job, DiskJob::Sync(..)) {
            self.hosts[host].disk.journals.busy_until = at;
        }
        let wipes = self.hosts[host].replicated().map_or(0, |own| own.wipes);
        self.push_input(at, host, Input::Replica(ReplicaInput::Disk(job, wipes)));
    }

    /// Returns the answer for the replica.
    pub(super) fn finish_disk_job(&mut self, host: usize, job: DiskJob, wipes: u64) -> Option<ReplicaMessage> {
        self.hosts[host].replicated().filter(|own| own.wipes == wipes)?;
        if matches!(job, DiskJob::Sync(group, _) if self.is_instant && self.has_due_sync(host, group)) {
            return None;
        }
        let journals = &mut self.hosts[host].disk.journals;
        Some(match job {
            DiskJob::Sync(group, address) => {
                journals[group].sync(address);
                ReplicaMessage::Synced(group, address)
            }
            DiskJob::Read(group, ticket, read) => ReplicaMessage::WasRead(group, ticket, journals[group].read(&read)),
            DiskJob::Checkpoint { group, ticket, is_done, is_end } => {
                journals[group].awaits_checkpoint &= !(is_done && is_end);
                ReplicaMessage::CheckpointWritten(group, ticket, is_done)
            }
            DiskJob::ReadSubgroups => {
                ReplicaMessage::Divided(journals.recover_subgroups(self.shards, self.rng.random()))
            }
            DiskJob::WriteSubgroups => {
                self.write_subgroups(host);
                return None;
            }
            DiskJob::Wipe(reply) => {
                _ = reply.send(());
                return None;
            }
        })
    }

    /// True if a later sync of a journal ends now too. The disk answers only the last sync of a batch.
    fn has_due_sync(&self, host: usize, group: SessionGroup) -> bool {
        self.events.iter().take_while(|(key, _)| key.0 <= self.now).any(|(_, event)| {
            let Event::ToProcess { host: to, run, input: Input::Replica(input) } = &**event else { return false };
            matches!(input, ReplicaInput::Disk(DiskJob::Sync(of, _), _) if (*to, *of) == (host, group) && self.runs(host, *run))
        })
    }

    fn write_subgroups(&mut self, host: usize) {
        let Some(job) = self.hosts[host].replicated_mut().and_then(|own| own.division.take()) else { return };
        self.log(|| format!("n{host} has written its parts, with the journal of the whole: {}", job.keeps_journal()));
        self.hosts[host].disk.journals.divide(&job);
        self.begin_disk_job(host, DiskJob::ReadSubgroups);
    }

    /// Starts the import of the journals that were set aside, unless it runs.
    pub(super) fn start_importer(&mut self, host: usize) {
        if let Host { process: Some(Process { replicated: own, tasks, .. }), disk, .. } = &mut self.hosts[host]
            && !disk.journals.set_aside.is_empty()
            && !std::mem::replace(&mut own.is_importing, true)
        {
            let handle = tasks.handle.clone();
            tasks.handle.spawn(async move {
                import_journals(&handle).await;
                handle.call(|world, host| world.hosts[host].replicated_mut().map(|own| own.is_importing = false)).await;
            });
        }
    }
}

impl ImportDriver for Handle {
    type Journal = Journal;

    async fn has_journals(&self) -> bool {
        self.call(|world, host| !world.hosts[host].disk.journals.set_aside.is_empty()).await
    }

    async fn open_next(&self, open: &[Journal]) -> io::Result<(Journal, DivergedState, bool)> {
        let at = open.len();
        let next = self.call(move |world, host| world.hosts[host].disk.journals.set_aside.get(at).cloned()).await;
        let (mut journal, fork) = next.ok_or(io::ErrorKind::NotFound)?;
        let (state, has_gaps) = journal.diverged_since(fork);
        Ok((journal, state, has_gaps))
    }

    fn read_blobs(&self, journal: &Journal, ranges: Vec<Range<u64>>) -> io::Result<Vec<Bytes>> {
        Ok(journal.read(&JournalRead::Bytes(ranges)))
    }

    /// The simulated disk keeps all imported journals.
    fn back_up_journal(&self, _: &Journal) -> io::Result<()> {
        Ok(())
    }

    async fn remove_journal(&self, _: Journal) -> io::Result<()> {
        let remove = |world: &mut World, host: usize| {
            let journals = &mut world.hosts[host].disk.journals;
            journals.imported.push(journals.set_aside.remove(0));
            world.log(|| format!("n{host} has imported a journal"));
        };
        self.call(remove).await;
        Ok(())
    }
}
