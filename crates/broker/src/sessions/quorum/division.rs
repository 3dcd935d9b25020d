//! A shard changes from the undivided group to the twelve session groups, and back after a wipe (decisions/replication.md#twelve-session-groups).
//!
//! 1. The shard closes its last batch for the undivided group. New requests go to the subgroups, where they wait for the division.
//!    A publisher is not read while the undivided group has to confirm its messages.
//! 2. The undivided group ends. Connections keep their sessions. Batches that the undivided group has not confirmed are void, and their waits
//!    are refused.

use std::collections::{BTreeSet, VecDeque};

use model::routing::groups::Rng;
use mqtt::Now;
use replica::division::DivisionAck;
use replica::notice::ReplicaMode;
use replica::request::{Extension, SessionProbe};
use replica::{SessionGroup, SessionGroups, short_wait_ms};

use super::feed::{FetchRequester, GroupReads};
use super::order::WaitLimit;
use super::outbox::RaftOutbox;
use super::wait::{AfterCommit, CommitWait};
use crate::sessions::transit::Transit;
use crate::{Directory, Effects, Shard};

/// Number of ended Raft logs whose void batches are remembered. Callers ask about a position only for seconds.
const VOID_MAX: usize = 4;

impl Shard {
    pub(super) fn end_undivided(&mut self, now: Now, fx: &mut impl Effects) {
        if self.sessions.outbox.has_undivided_ended {
            return;
        }
        self.sessions.outbox.open_subgroups(now, &self.clients, &mut self.rng);
        while self.open_next_session(now, fx) {}
        let outbox = &mut self.sessions.outbox;
        let (mut void, unrouted) = outbox.take_waits(SessionGroup::UNDIVIDED);
        let reads = std::mem::take(&mut outbox.undivided.reads);
        outbox.record_void(SessionGroups::UNDIVIDED, u64::MAX);
        outbox.undivided.end();
        outbox.has_undivided_ended = true;
        outbox.full_buffers.clear();
        outbox.repeat_reads(reads);
        // Withdraw the later requests of each connection that has lost one, so that they do not overtake its repetition.
        let of_requests = void.iter().filter(|(_, wait)| !matches!(wait.then, AfterCommit::Read(_)));
        let serials = Vec::from_iter(of_requests.map(|(_, wait)| wait.serial).collect::<BTreeSet<u64>>());
        for subgroup in SessionGroups::SUBGROUPS.iter().filter(|_| !serials.is_empty()) {
            void.extend(outbox.withdraw(subgroup, &serials).into_iter().map(|wait| (subgroup, wait)));
        }
        self.refuse_waits(void, now, fx);
        unrouted.into_iter().for_each(|wait| self.await_routes_of_subgroup(wait, now, fx));
        self.sessions.outbox.repeat_probes(&mut self.clients);
        SessionGroups::SUBGROUPS
            .iter()
            .for_each(|subgroup| self.sessions.outbox.start_fetches(subgroup, &self.clients));
    }

    /// Moves a wait for routes to the client's subgroup. The undivided group has committed the request, but has ended before all
    /// nodes had the routes.
    fn await_routes_of_subgroup(&mut self, wait: CommitWait, now: Now, fx: &mut impl Effects) {
        let has_subscribed = matches!(wait.then, AfterCommit::Suback { .. } | AfterCommit::Adopt);
        let Some(client) = self.clients.get(wait.slot).filter(|_| has_subscribed) else {
            return self.finish_routed_wait(SessionGroup::UNDIVIDED, wait, now, fx);
        };
        let subgroup = self.sessions.outbox.group_of(&client.id);
        self.sessions.outbox.push_extension(subgroup, &Extension::Barrier);
        self.sessions.outbox.wait_for_log(subgroup, wait.slot, wait.serial, wait.then, now, &self.clients);
    }

    /// Returns to an empty undivided group, as the node has left its cluster. All requests to the earlier groups are void.
    pub(super) fn on_undivided(&mut self, now: Now, fx: &mut impl Effects) {
        if !self.sessions.outbox.is_divided() {
            return;
        }
        self.sessions.relays.forget_work();
        self.end_relay_waits(Now(u64::MAX), now, fx);
        self.resync_with_replica(SessionGroup::UNDIVIDED, Vec::new(), now, fx);
        let all = SessionGroups::SUBGROUPS.union(SessionGroups::UNDIVIDED);
        let (outbox, mut void) = (&mut self.sessions.outbox, Vec::new());
        outbox.flush_staged();
        for group in all.iter() {
            let (waits, unrouted) = outbox.take_waits(group);
            void.extend(waits.into_iter().chain(unrouted.into_iter().map(|wait| (group, wait))));
        }
        // Skip a batch number. Positions of void requests may name the open batch, so no new batch may get its number.
        outbox.last += 1;
        let end = outbox.next_batch();
        outbox.void.iter_mut().for_each(|(_, batches)| batches.end = batches.end.min(end));
        outbox.record_void(all, end);
        (outbox.undivided, outbox.subgroups, outbox.has_undivided_ended) = Default::default();
        outbox.undivided.set_mode(ReplicaMode::Waiting, now);
        outbox.switch_back.wanted = SessionGroups::NONE;
        outbox.full_buffers.clear();
        self.refuse_waits(void, now, fx);
        self.sessions.outbox.repeat_probes(&mut self.clients);
    }
}

impl RaftOutbox {
    pub(super) fn on_dividing(&mut self, now: Now, clients: &mut Directory, rng: &mut Rng, fx: &mut impl Effects) {
        if !self.is_divided() {
            self.pause_unconfirmed_publishers(now, clients, fx);
        }
        self.open_subgroups(now, clients, rng);
        self.undivided.acknowledge(DivisionAck::Dividing);
    }

    /// Pauses the clients whose messages the undivided group has not confirmed. If it ends without them, the clients repeat them,
    /// and no later message or record must have overtaken them.
    fn pause_unconfirmed_publishers(&mut self, now: Now, clients: &mut Directory, fx: &mut impl Effects) {
        let waits = self.undivided.waits.iter();
        let publishes = waits.filter(|wait| matches!(wait.then, AfterCommit::Publish { .. }));
        let publishers: BTreeSet<(u32, u64)> = publishes.map(|wait| (wait.slot, wait.serial)).collect();
        for (slot, serial) in publishers {
            if clients.conn_with_serial(slot, serial).is_some() {
                // The pause lasts as long as a message may wait.
                let setting = clients[slot].zone.session_quorum_wait;
                let limit = WaitLimit { ms: short_wait_ms(setting), is_patient: setting.is_none() };
                self.pause_reading(slot, SessionGroup::UNDIVIDED, limit, now, clients, fx);
            }
        }
    }

    fn open_subgroups(&mut self, now: Now, clients: &Directory, rng: &mut Rng) {
        if self.is_divided() {
            return;
        }
        self.flush_staged();
        self.close_batch(SessionGroup::UNDIVIDED);
        let seed = rng.next_u64();
        self.subgroups =
            SessionGroups::SUBGROUPS.iter().map(|subgroup| self.undivided.new_subgroup(subgroup, now, seed)).collect();
        (self.is_alone, self.switch_back.wanted) = (false, SessionGroups::NONE);
        let unsent = std::mem::take(&mut self.undivided.unsent_wills);
        for (slot, client) in clients.iter() {
            let subgroup = self.group_of(&client.id);
            if unsent.contains(&slot) {
                self[subgroup].unsent_wills.insert(slot);
            }
            if let Some(attachment) = self.attachment_mut(slot) {
                (attachment.group, attachment.is_slot_outdated) = (subgroup, true);
            }
        }
    }

    /// Repeats the look-ups of all waiting CONNECTs. A look-up has no timeout, and its group may have ended without an answer.
    fn repeat_probes(&mut self, clients: &mut Directory) {
        let is_attach = |wait: &&CommitWait| matches!(wait.then, AfterCommit::Attach);
        let attaching: BTreeSet<u64> = self.all_waits().filter(is_attach).map(|it| it.serial).collect();
        for slot in clients.slots() {
            if let Some(Transit::Attaching(state)) = clients[slot].state.transit()
                && !attaching.contains(&state.serial)
                && !state.is_deferred
            {
                self.send_probe(slot, if state.awaits_rival { SessionProbe::Rival } else { state.probe }, clients);
            }
        }
    }

    /// Takes the waits of a group that has ended: those for a commit, and those for routes.
    fn take_waits(&mut self, group: SessionGroup) -> (Vec<(SessionGroup, CommitWait)>, VecDeque<CommitWait>) {
        self.slowed.retain(|(_, of), _| *of != group);
        let outbox = &mut self[group];
        (outbox.waits.drain(..).map(|wait| (group, wait)).collect(), std::mem::take(&mut outbox.unrouted))
    }

    /// Records that the uncommitted batches of these groups, up to the number `end`, will never be confirmed.
    fn record_void(&mut self, groups: SessionGroups, end: u64) {
        if let Some(first) = groups.iter().filter_map(|group| self[group].uncommitted_since()).min() {
            self.void.drain(..self.void.len().saturating_sub(VOID_MAX - 1));
            self.void.push((groups, first..end));
        }
    }

    /// Gives the unfinished reads of the undivided group to the subgroups. Each subgroup begins with the complete journal of the
    /// undivided group.
    fn repeat_reads(&mut self, mut reads: GroupReads) {
        for reader in reads.take_readers() {
            if let FetchRequester::Connection { slot, .. } = reader
                && let Some(subgroup) = self.attachment_mut(slot).map(|own| own.group)
            {
                self[subgroup].reads.waiting.push_back(reader);
            }
        }
        reads.tasks.into_iter().for_each(|(task, next)| self.queue_fetch_task(SessionGroup::FIRST, task, next));
    }
}
