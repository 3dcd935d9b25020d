//! The disk work of a node's replicas: the effects of each group, the division, and imports.

use broker::replica::{DivisionJob, LayoutChange, SessionGroup};
use consensus::Effect;
use rand::RngExt;

use super::{Event, Report, World};
use crate::journal::Journal;
use crate::process::{Host, Process};
use crate::replicated::ReplicaInput;

/// Longest times for which a node writes and reads the journals of the parts, in milliseconds.
const WRITE_PARTS_MS: u64 = 400;
const READ_PARTS_MS: u64 = 100;

impl World {
    pub(super) fn replica_effect(&mut self, host: usize, group: SessionGroup, effect: Effect) {
        let Host { disk, run, sync_ms: (fastest, slowest), frame_loss, .. } = &mut self.hosts[host];
        let (journals, run, now) = (&mut disk.journals, *run, self.now);
        let is_local = !matches!(effect, Effect::Send(..) | Effect::Event(_));
        assert!(!is_local || journals.groups().contains(group), "group {group} has no journal for {effect:?}");
        let (at, input) = match effect {
            Effect::Send(to, frame) => return self.send_replica_frame(host, to, &frame),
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
            Effect::Event(event) => {
                self.log(|| format!("n{host} g{group}: {event:?}"));
                return self.reports.push_back(Report::Group { host, event });
            }
            Effect::Sync(address) => {
                journals.busy_until = journals.busy_until.max(now + self.rng.random_range(*fastest..=*slowest));
                (journals.busy_until, ReplicaInput::Synced(group, address))
            }
            Effect::Read(ticket, read) => {
                (now + self.rng.random_range(1..=(*slowest).min(40)), ReplicaInput::Read(group, ticket, read))
            }
            Effect::Checkpoint(ticket, step) => {
                let is_done = !self.rng.random_bool(frame_loss.min(0.5));
                if is_done {
                    journals[group].write_checkpoint(step);
                }
                let at = journals.busy_until.max(now + self.rng.random_range(1..=(*slowest).min(40)));
                (at, ReplicaInput::CheckpointWritten(group, ticket, is_done))
            }
        };
        self.push(at, Event::ToReplica { host, run, input });
    }

    pub(super) fn change_layout(&mut self, host: usize, change: LayoutChange) {
        let Host { disk, run, sync_ms: (_, slowest), .. } = &mut self.hosts[host];
        let LayoutChange::Divide(job) = change else { return disk.journals.unite() };
        let at = disk.journals.busy_until.max(self.now + *slowest) + self.rng.random_range(1..WRITE_PARTS_MS);
        let run = *run;
        self.push(at, Event::ToReplica { host, run, input: ReplicaInput::PartsWritten(job) });
    }

    pub(super) fn show_parts(&mut self, host: usize, job: &DivisionJob) {
        self.log(|| format!("n{host} has written its parts, with the journal of the whole: {}", job.keeps_journal()));
        self.hosts[host].disk.journals.divide(job);
        let at = self.now + self.rng.random_range(1..READ_PARTS_MS);
        self.push(at, Event::ToReplica { host, run: self.hosts[host].run, input: ReplicaInput::PartsRead });
    }

    /// Proposes all of the oldest journal that was set aside, and removes it when all is applied.
    pub(super) fn continue_import(&mut self, host: usize, imported: usize) {
        let now = self.log_clock(host);
        let Host { process: Some(Process { replicated: Some(own), .. }), disk, .. } = &mut self.hosts[host] else {
            return;
        };
        own.importing -= imported;
        let Some((oldest, fork)) = disk.journals.set_aside.first().filter(|_| own.importing == 0) else { return };
        if imported > 0 {
            disk.journals.set_aside.remove(0);
            return self.log(|| format!("n{host} has imported a journal"));
        }
        let Some(replicas) = own.replicas.as_mut().filter(|replicas| replicas.may_import()) else { return };
        let (journal, state) = own.prepared_import.take().unwrap_or_else(|| {
            let mut journal = oldest.clone();
            let state = journal.diverged_since(*fork);
            (journal, state)
        });
        // The next turn asks another node for its queues.
        let Some(known) = replicas.surviving_queues(&state.scope(), now) else {
            return own.prepared_import = Some((journal, state));
        };
        for proposal in journal.import(state, known).into_iter().chain([Vec::new()]) {
            replicas.import(proposal);
            own.importing += 1;
        }
        own.turn_at = Some(0);
    }
}
