//! A replica receives a snapshot. Its blobs go into the journal as they come, and the sender waits for the disk.

use std::collections::VecDeque;

use raft::eraftpb::EntryType;

use super::Group;
use crate::capacity::{EARLY_RESERVES, SMALL_REPLICA_SHARE};
use crate::clock::LogClock;
use crate::engine::RaftEngine;
use crate::frame::{Frame, SentParts, SnapshotPart};
use crate::id::{GroupId, ReplicaId};
use crate::journal::SnapshotHead;
use crate::lineage::{Lineage, LogPrefix, Usage};
use crate::log::Log;
use crate::placed::CatchUp;
use crate::timing::{DECLINE_MS, REPLACE_MS, SNAPSHOT_KEEPALIVE_MS, SNAPSHOT_TIMEOUT_MS, UNFIT_MS};
use crate::{AddressMap, Effect, Event, Fork, Machine, MemberState, NodeKey, Now, codec};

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

impl<L> IncomingSnapshot<L> {
    /// Tells the sender how many parts are on disk.
    fn confirm(&mut self, now: Now, out: &mut Vec<Effect>) {
        let frame = Frame::Received { index: self.head.index, parts: self.parts - self.unconfirmed.len() as u64 };
        out.push(Effect::Send(self.from, codec::encode(&frame)));
        self.progress_at = now.at;
    }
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
        let incoming = match (part, self.take_incoming_without_gap(from, index, number)) {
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

    /// Takes the snapshot of a sender that has sent so many parts. A snapshot that lacks one of them is dropped.
    fn take_incoming_without_gap(
        &mut self,
        from: NodeKey,
        index: u64,
        parts: u64,
    ) -> Option<IncomingSnapshot<M::Loader>> {
        self.incoming.take_if(|it| it.from == from).filter(|it| (it.head.index, it.parts) == (index, parts))
    }

    /// Decides whether a frame of a snapshot got lost, wherever that has happened (decisions/replication.md#a-lost-snapshot-frame-is-reported).
    pub(super) fn check_sent_parts(&mut self, from: NodeKey, sent: SentParts, now: Now) {
        let Some(mut incoming) = self.take_incoming_without_gap(from, sent.index, sent.parts) else {
            return self.lost_snapshot = Some((from, sent.attempt));
        };
        if self.capacity.is_writable {
            incoming.confirm(now, &mut self.out);
        }
        self.incoming = Some(incoming);
    }

    /// Reports a loss once this node would take another snapshot. Raft has confirmed an installed one by then.
    pub(super) fn report_lost_snapshot(&mut self, now: Now) {
        if let Some((sender, attempt)) = self.lost_snapshot
            && !self.is_too_busy_for_snapshot()
            && now.at >= self.placed.declines_until
            && self.engine.as_ref().is_none_or(RaftEngine::is_idle)
        {
            self.lost_snapshot = None;
            self.out.push(Effect::Send(sender, codec::encode(&Frame::Lost { attempt })));
        }
    }

    fn is_too_busy_for_snapshot(&self) -> bool {
        self.checkpoints.is_required() || self.capacity.holds_old_state || self.placed.others.is_receiving
    }

    /// The disk space that a snapshot of `bytes` has to leave free. A node takes no further replica that causes a shortage,
    /// because the leaders would then drop acknowledged messages. A quarter of the size is for its checkpoints.
    fn room_beside_snapshot(&self, bytes: u64) -> u64 {
        let reserve = self.capacity.disk_reserve;
        let is_large = bytes > reserve / SMALL_REPLICA_SHARE;
        if self.gets_further_replica() && is_large { EARLY_RESERVES * reserve + bytes / 4 } else { 0 }
    }

    /// True while a guest has no room for the snapshot that it has declined. That may shrink, so the guest tries again after a time.
    pub(super) fn declines_replica(&self, now: Now) -> bool {
        let is_recent = self.is_guest() && now.at < self.placed.declines_until + UNFIT_MS;
        self.unfit_snapshot.filter(|_| is_recent).is_some_and(|total| {
            !self.snapshot_fits(total.saturating_add(self.room_beside_snapshot(total)), 0)
                || self.leader(now).is_some_and(|leader| self.lacks_memory_for_state_of(leader))
        })
    }

    fn gets_further_replica(&self) -> bool {
        (self.setup.is_placed || self.was_outgrown) && self.engine.is_none() && self.placed.former_memory.is_none()
    }

    /// True if a further replica with the state of `leader` would bring this node close to a shortage of memory. The backlog
    /// counts twice, because its limit falls as the memory fills. A replica that returns needs room only for its growth.
    fn lacks_memory_for_state_of(&self, leader: NodeKey) -> bool {
        let (memory, backlog) = self.peers.last_status(leader).map_or((0, 0), |status| status.placed.size);
        if let Some(former) = self.placed.former_memory.filter(|_| self.is_guest()) {
            return !self.capacity.allows_growth(former, memory);
        }
        let reserve = self.capacity.memory_reserve;
        let fits = memory <= self.capacity.memory_for_copies().saturating_sub(self.capacity.memory_promised)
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
        // Only the status of the sender tells whether clients have used its history.
        let is_unknown = self.id().is_some_and(|own| own != head.group) && !self.is_superseded(now);
        let stays =
            is_unknown || Some(head.group) < self.latest_history() || self.less_used_peer_generation(now).is_some();
        if stays || self.is_too_busy_for_snapshot() {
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
        // Only the leader of a placed group tells its size.
        let memory = self.peers.last_status(from).map_or(0, |status| status.placed.size.0);
        let exceeds_memory = is_obsolete && !self.capacity.allows_growth(self.machine.size().memory, memory);
        if is_obsolete && !is_other && self.setup.is_placed {
            let is_unfit = exceeds_memory || !self.snapshot_fits(total, self.capacity.journal_bytes);
            let index = self.placed.catch_up.map_or(0, |it| it.index).max(head.index);
            self.placed.catch_up = Some(CatchUp { index, needs_unfit_snapshot: is_unfit });
            // The budget of the node gives this replica up.
            if self.is_paused() || (is_unfit && self.is_left_behind(now)) {
                return None;
            }
        }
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
        // The new state is probably as large as the old state, so drop the old state if both do not fit. A small state is
        // kept, because dropping it costs this replica its vote.
        if (is_obsolete || fork.is_some())
            && (self.machine.size().memory > self.capacity.memory_free.max(SMALL_STATE_BYTES)
                || (exceeds_memory && is_other))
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
            incoming.confirm(now, &mut self.out);
        }
        // A sender has given up if its statuses come without its progress. The silence of a running one is only a delay.
        let silence = self.peers.silence_ms(incoming.from, now.at);
        let is_slow = self.peers.member_state(incoming.from) == MemberState::Running && silence < REPLACE_MS;
        let delay = if is_slow { silence } else { 0 };
        self.incoming.take_if(|incoming| now.at >= incoming.progress_at + delay + SNAPSHOT_TIMEOUT_MS);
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
