//! A replica receives a snapshot. Its blobs go into the journal as they come, and the sender waits for the disk.

use std::collections::VecDeque;

use raft::eraftpb::EntryType;

use super::Group;
use crate::capacity::{EARLY_RESERVES, SMALL_REPLICA_SHARE};
use crate::clock::LogClock;
use crate::engine::RaftEngine;
use crate::frame::{Frame, SnapshotPart};
use crate::id::{GroupId, ReplicaId};
use crate::journal::SnapshotHead;
use crate::lineage::{Lineage, LogPrefix, Usage};
use crate::log::Log;
use crate::timing::{DECLINE_MS, SNAPSHOT_KEEPALIVE_MS, SNAPSHOT_TIMEOUT_MS};
use crate::{AddressMap, Effect, Event, Fork, Machine, NodeKey, Now, codec};

const SMALL_STATE_BYTES: u64 = 1 << 20;

pub(super) struct IncomingSnapshot<L> {
    from: NodeKey,
    head: SnapshotHead,
    ancestors: Vec<LogPrefix>,
    loader: L,
    moves: AddressMap,
    /// The journal address of the first record of the snapshot.
    pub address: u64,
    /// The bytes received so far, and the total size of the snapshot.
    pub bytes: u64,
    pub total: u64,
    parts: u64,
    /// The journal end address after each snapshot part that is not confirmed yet.
    unconfirmed: VecDeque<u64>,
    progress_at: u64,
}

impl<M: Machine, T> Group<M, T> {
    pub(super) fn receive_snapshot_part(
        &mut self,
        from: NodeKey,
        index: u64,
        number: u64,
        part: SnapshotPart<'_>,
        now: Now,
    ) {
        if !matches!(part, SnapshotPart::Piece(_) | SnapshotPart::Extents(_)) {
            self.finish_entry(now);
        }
        let is_next =
            |it: &mut IncomingSnapshot<M::Loader>| (it.from, it.head.index, it.parts) == (from, index, number);
        let incoming = match (part, self.incoming.take_if(is_next)) {
            (SnapshotPart::Begin { head, ancestors, bytes }, _) if number == 0 => {
                self.begin_snapshot_receipt(from, head, ancestors, bytes, now)
            }
            (SnapshotPart::Extents(extents), Some(mut incoming)) => {
                let mut record = Vec::with_capacity(extents.iter().map(|(_, bytes)| bytes.0.len()).sum());
                for (address, bytes) in extents {
                    incoming.moves.0.push((address, self.journal.next_blob_address() + record.len() as u64));
                    record.extend_from_slice(bytes.0);
                }
                incoming.bytes += record.len() as u64;
                self.journal.append_blobs(record, &mut self.out);
                Some(incoming)
            }
            (SnapshotPart::Piece(piece), Some(mut incoming)) => {
                incoming.bytes += piece.0.len() as u64;
                M::load_image_piece(&mut incoming.loader, piece.0, &incoming.moves).then_some(incoming)
            }
            (SnapshotPart::End { leader, term }, Some(incoming)) => {
                return self.install_snapshot(incoming, leader, term, now);
            }
            _ => None,
        };
        if let Some(mut incoming) = incoming {
            self.journal.sync_up_to(self.journal.end, now.at, &mut self.out);
            incoming.unconfirmed.push_back(self.journal.end);
            self.incoming = Some(IncomingSnapshot { parts: number + 1, progress_at: now.at, ..incoming });
        }
    }

    /// The disk space that a snapshot of `bytes` has to leave free. A node takes no further replica that causes a shortage,
    /// because the leaders would then drop acknowledged messages. A quarter of the size is for its checkpoints.
    fn room_beside_snapshot(&self, bytes: u64) -> u64 {
        let reserve = self.capacity.disk_reserve;
        let is_large = bytes > reserve / SMALL_REPLICA_SHARE;
        if self.gets_further_replica() && is_large { EARLY_RESERVES * reserve + bytes / 4 } else { 0 }
    }

    fn gets_further_replica(&self) -> bool {
        self.is_guest() && self.placed.former_memory.is_none()
    }

    /// True if a further replica with the state of `leader` would bring this node close to a shortage of memory. The backlog
    /// counts twice, because its limit falls as the memory fills. A replica that returns needs room only for its growth.
    fn lacks_memory_for_state_of(&self, leader: NodeKey) -> bool {
        let (memory, backlog) = self.peers.last_status(leader).map_or((0, 0), |status| status.placed.size);
        if let Some(former) = self.placed.former_memory.filter(|_| self.is_guest()) {
            return !self.capacity.allows_growth(former, memory);
        }
        let reserve = self.capacity.memory_reserve;
        let fits = memory <= self.capacity.memory_for_copies()
            && self.capacity.backlog_max.is_none_or(|max| backlog <= max / 2);
        self.gets_further_replica() && memory > reserve / SMALL_REPLICA_SHARE && !fits
    }

    fn begin_snapshot_receipt(
        &mut self,
        from: NodeKey,
        head: SnapshotHead,
        ancestors: Vec<LogPrefix>,
        total: u64,
        now: Now,
    ) -> Option<IncomingSnapshot<M::Loader>> {
        let stays = Some(head.group) < self.latest_history() || self.less_used_peer_generation(now).is_some();
        if stays || self.checkpoints.is_required() || self.capacity.holds_old_state || self.placed.others.is_receiving {
            return None;
        }
        if self.engine.is_none() && self.journal.is_used {
            // The journal holds only the remains of an earlier snapshot attempt.
            self.clear_journal();
        }
        let is_other = self.id().is_some_and(|own| own != head.group);
        let fork = self.fork_from(head.group, &ancestors).filter(|_| is_other);
        let is_obsolete = self.engine.as_ref().is_some_and(|own| match head.group == own.group {
            true => head.index > own.applied && !self.conflicts_with_snapshot(&head),
            false => fork.is_none(),
        });
        let needed = total.saturating_add(self.room_beside_snapshot(total));
        if !self.snapshot_fits(needed, 0) || self.lacks_memory_for_state_of(from) {
            let unused = fork.filter(|fork| self.is_unused_since(*fork));
            if (is_obsolete || unused.is_some()) && self.snapshot_fits(total, self.capacity.journal_bytes) {
                unused.into_iter().for_each(|fork| self.preserve_for_merge(fork));
                self.discard_state(Event::Discarded);
            } else {
                self.placed.declines_until = now.at + DECLINE_MS;
            }
            self.unfit_snapshot = Some(total);
            return None;
        }
        (self.unfit_snapshot, self.placed.declines_until) = (None, 0);
        // Only the leader of a placed group tells its size.
        let memory = self.peers.last_status(from).map_or(0, |status| status.placed.size.0);
        let is_outgrown = is_obsolete && !self.capacity.allows_growth(self.machine.size().memory, memory);
        if is_outgrown && self.may_give_up_vote(&head, now) {
            self.loads.abandon();
            self.discard_state(Event::Outgrown);
            return None;
        }
        // The new state is probably as large as the old state, so drop the old state if both do not fit. A small state is
        // kept, because dropping it costs this replica its vote.
        if (is_obsolete || fork.is_some())
            && self.machine.size().memory > self.capacity.memory_free.max(SMALL_STATE_BYTES)
            && self.may_give_up_vote(&head, now)
        {
            if let Some(fork) = fork {
                self.preserve_for_merge(fork);
            }
            self.discard_state(Event::Discarded);
            return None;
        }
        let (loader, address) = (self.machine.loader(), self.journal.end);
        let (moves, bytes, parts, unconfirmed, progress_at) = Default::default();
        Some(IncomingSnapshot {
            from,
            head,
            ancestors,
            loader,
            moves,
            address,
            bytes,
            total,
            parts,
            unconfirmed,
            progress_at,
        })
    }

    /// Keeps the part of the local history that the replacing history has to import.
    pub(super) fn preserve_for_merge(&mut self, fork: Fork) {
        if self.is_unused_since(fork) {
            self.proposals.salvaged.extend(self.machine.salvage_emitted_output(fork));
        } else {
            self.set_aside_for_import(fork);
            self.out.push(Effect::Event(Event::Merged));
        }
    }

    /// True if no client has used this Raft history since `fork`. Always false for the default fork, which lies before the
    /// time at which this node began to run alone.
    fn is_unused_since(&self, fork: Fork) -> bool {
        self.lineage.usage == Usage::Unused && fork != Fork::default()
    }

    /// True if the other voters are a quorum. A replica that drops its state takes a new id, which only such a quorum can
    /// add.
    fn may_give_up_vote(&self, head: &SnapshotHead, now: Now) -> bool {
        self.peers.are_quorum(&head.replicas.voters, |_| true, now.at)
    }

    /// The part of the local history that the history `other` lacks.
    pub(super) fn fork_from(&self, other: GroupId, ancestors: &[LogPrefix]) -> Option<Fork> {
        let own = self.engine.as_ref()?;
        // A single voter has committed every entry on its disk, but after a start it applies the last entries only once it
        // is leader. These may include the entry that removed the other node's vote, if that node has received it.
        let voters = &own.log().replicas.voters;
        let change = own.log().entries_after(own.applied).find(|entry| entry.entry_type != EntryType::EntryNormal);
        let has_changed = change.is_some_and(|it| LogPrefix(own.group, (it.term, it.index)).is_in(ancestors));
        let was_only_voter =
            voters.iter().any(|id| id.node() == self.setup.node) && voters.len() <= 1 + usize::from(has_changed);
        let confirmed = if was_only_voter { own.last_entry_id() } else { own.last_applied() };
        self.lineage.find_fork(LogPrefix(own.group, confirmed), other, ancestors)
    }

    /// Confirms the snapshot parts that are on disk, and abandons a snapshot that makes no progress.
    pub(super) fn confirm_snapshot_parts(&mut self, now: Now) {
        let Some(incoming) = &mut self.incoming else { return };
        let before = incoming.unconfirmed.len();
        incoming.unconfirmed.retain(|end| !self.journal.is_synced(*end));
        let left = incoming.unconfirmed.len();
        // Also confirm without progress, so that a slow disk does not make the sender restart the snapshot.
        if left < before
            || (left > 0 && now.at >= incoming.progress_at + SNAPSHOT_KEEPALIVE_MS && self.capacity.is_writable)
        {
            let frame = Frame::Received { index: incoming.head.index, parts: incoming.parts - left as u64 };
            self.out.push(Effect::Send(incoming.from, codec::encode(&frame)));
            incoming.progress_at = now.at;
        }
        self.incoming.take_if(|incoming| now.at >= incoming.progress_at + SNAPSHOT_TIMEOUT_MS);
    }

    /// True if a later generation has all entries that this replica has applied, so that the node has seen nothing else.
    fn is_continued_by(&self, head: &SnapshotHead, ancestors: &[LogPrefix]) -> bool {
        self.engine.as_ref().is_some_and(|own| LogPrefix(own.group, own.last_applied()).is_in(ancestors))
            && head.ledger.includes(&self.ledger)
            && self.fork_from(head.group, ancestors).is_none()
    }

    fn install_snapshot(&mut self, incoming: IncomingSnapshot<M::Loader>, leader: ReplicaId, term: u64, now: Now) {
        debug_assert!(self.progress.is_none(), "the state is replaced between two entries");
        let IncomingSnapshot { head, ancestors, loader, bytes, .. } = incoming;
        if self.conflicts_with_snapshot(&head) {
            return self.recover_from_divergence(now);
        }
        let is_sequel = Some(head.group) == self.id() || self.is_continued_by(&head, &ancestors);
        if Some(head.group) > self.id() {
            let mut engine = RaftEngine::new(head.group, self.replica, Log::default(), 0, self.heartbeat_ticks());
            if !engine.restore_snapshot(&head, leader, term) {
                return;
            }
            if let Some(fork) = self.fork_from(head.group, &ancestors) {
                self.preserve_for_merge(fork);
            }
            (self.engine, self.own_term) = (Some(engine), 0);
        } else if !self
            .engine
            .as_mut()
            .is_some_and(|e| e.group == head.group && e.restore_snapshot(&head, leader, term))
        {
            return;
        }
        (self.leadership, self.lineage) = (None, Lineage { ancestors, ..Lineage::default() });
        self.machine.install(loader);
        self.clock = LogClock::new(head.index, head.ledger.time.time, now);
        self.ledger = head.ledger;
        if !self.placed.is_served {
            self.proposals.confirm(self.ledger.admitted_count(self.setup.node, self.setup.run), now.at);
            self.proposals.push_salvaged();
        }
        self.checkpoints.require_new(now);
        self.out.push(Effect::Event(Event::Installed { bytes, is_sequel }));
    }
}
