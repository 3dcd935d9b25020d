//! A replica receives a snapshot. Its blobs go into the journal as they come, and the sender waits for the disk.

use std::collections::VecDeque;

use raft::eraftpb::EntryType;

use super::Group;
use super::snapshots::PATIENCE_MS;
use crate::clock::Clock;
use crate::engine::Engine;
use crate::frame::{Frame, Part};
use crate::id::ReplicaId;
use crate::journal::Head;
use crate::lineage::{Lineage, Prefix, Usage};
use crate::log::Log;
use crate::{Effect, Event, Fork, Machine, Moves, NodeKey, Now, Written, codec};

const SMALL_STATE_BYTES: u64 = 1 << 20;

pub(super) struct Incoming<L> {
    from: NodeKey,
    head: Head,
    ancestors: Vec<Prefix>,
    loader: L,
    moves: Moves,
    /// Of its first record.
    pub address: u64,
    /// The bytes that have come, and those of the whole. Format 1 does not tell these.
    pub bytes: u64,
    pub total: Option<u64>,
    parts: u64,
    /// The end of the journal behind each part that is not confirmed yet.
    unconfirmed: VecDeque<u64>,
    progress_at: u64,
}

impl<M: Machine, T> Group<M, T> {
    pub(super) fn receive_part(&mut self, from: NodeKey, index: u64, number: u64, part: Part<'_>, now: Now) {
        if !matches!(part, Part::Piece(_) | Part::Extents(_)) {
            self.finish_entry(now);
        }
        let is_next =
            |it: &mut Incoming<M::Loader>| (it.from, it.head.index, it.parts) == (from, index, number);
        let incoming = match (part, self.incoming.take_if(is_next)) {
            (Part::BeginFormat1(head), _) if number == 0 => self.expect(from, head, Vec::new(), None, now),
            (Part::Begin { head, ancestors, bytes }, _) if number == 0 => {
                self.expect(from, head, ancestors, Some(bytes), now)
            }
            (Part::Extents(extents), Some(mut incoming)) => {
                let mut record = Vec::with_capacity(extents.iter().map(|(_, bytes)| bytes.0.len()).sum());
                for (address, bytes) in extents {
                    incoming.moves.0.push((address, self.journal.next_blob() + record.len() as u64));
                    record.extend_from_slice(bytes.0);
                }
                incoming.bytes += record.len() as u64;
                self.journal.append_blobs(record, &mut self.out);
                Some(incoming)
            }
            (Part::Piece(piece), Some(mut incoming)) => {
                self.load_piece(&mut incoming, piece.0).then_some(incoming)
            }
            (Part::End { leader, term }, Some(incoming)) => return self.install(incoming, leader, term, now),
            _ => None,
        };
        if let Some(mut incoming) = incoming {
            self.journal.sync_up_to(self.journal.end, now.at, &mut self.out);
            incoming.unconfirmed.push_back(self.journal.end);
            self.incoming = Some(Incoming { parts: number + 1, progress_at: now.at, ..incoming });
        }
    }

    fn expect(
        &mut self,
        from: NodeKey,
        head: Head,
        ancestors: Vec<Prefix>,
        total: Option<u64>,
        now: Now,
    ) -> Option<Incoming<M::Loader>> {
        let stays = Some(head.group) < self.id() || self.lesser_rival(now).is_some();
        if stays || self.checkpoints.is_required() || self.capacity.holds_old_state {
            return None;
        }
        if self.engine.is_none() && self.journal.is_used {
            // It has the rest of an earlier attempt.
            self.clear_journal();
        }
        let is_other = self.id().is_some_and(|own| own != head.group);
        let fork = self.fork(&head, &ancestors).filter(|_| is_other);
        let is_obsolete = self.engine.as_ref().is_some_and(|own| match head.group == own.group {
            true => head.index > own.applied && !self.is_contradicted_by(&head),
            false => fork.is_none(),
        });
        if let Some(bytes) = total.filter(|bytes| !self.snapshot_fits(*bytes, 0)) {
            let unused = fork.filter(|fork| self.is_unused_since(*fork));
            if (is_obsolete || unused.is_some()) && self.snapshot_fits(bytes, self.capacity.journal_bytes) {
                unused.into_iter().for_each(|fork| self.give_way(fork));
                self.discard(Event::Discarded);
            }
            self.unfit_snapshot = Some(bytes);
            return None;
        }
        self.unfit_snapshot = None;
        // The new state is probably as large as the old one. A small one is not worth a vote.
        if (is_obsolete || fork.is_some())
            && self.machine.size().memory > self.capacity.memory_free.max(SMALL_STATE_BYTES)
            && self.may_give_up_vote(&head, now)
        {
            if let Some(fork) = fork {
                self.give_way(fork);
            }
            self.discard(Event::Discarded);
            return None;
        }
        let (loader, address) = (self.machine.loader(), self.journal.end);
        let (moves, bytes, parts, unconfirmed, progress_at) = Default::default();
        Some(Incoming {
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

    /// Keeps the part of this history that the one which replaces it needs.
    fn give_way(&mut self, fork: Fork) {
        if self.is_unused_since(fork) {
            self.proposals.salvaged.extend(self.machine.salvage_output(fork));
        } else {
            self.set_aside(fork);
            self.out.push(Effect::Event(Event::Merged));
        }
    }

    /// The default fork lies before the time at which this node went on alone.
    fn is_unused_since(&self, fork: Fork) -> bool {
        self.lineage.usage == Usage::Unused && fork != Fork::default()
    }

    /// A replica that drops its state takes a new id. Only a quorum without it can add that.
    fn may_give_up_vote(&self, head: &Head, now: Now) -> bool {
        let voters = &head.replicas.voters;
        let others = self
            .peers
            .statuses(now.at)
            .filter(|it| voters.contains(&it.replica) && !it.is_stuck && !it.is_stopping);
        2 * others.count() > voters.len()
    }

    /// The part of this history that the one of a snapshot lacks.
    fn fork(&self, head: &Head, ancestors: &[Prefix]) -> Option<Fork> {
        let own = self.engine.as_ref()?;
        // An only voter has confirmed each entry that is on its disk, but after a start it applies the last ones only as a leader.
        // The entry that took the vote of the other node may be one of them, if that node has got it.
        let voters = &own.log().replicas.voters;
        let change = own.log().since(own.applied).find(|entry| entry.entry_type != EntryType::EntryNormal);
        let has_changed = change.is_some_and(|it| Prefix(own.group, (it.term, it.index)).is_in(ancestors));
        let was_only_voter = voters.iter().any(|id| id.node() == self.setup.node)
            && voters.len() <= 1 + usize::from(has_changed);
        let confirmed = if was_only_voter { own.last() } else { own.last_applied() };
        self.lineage.fork(Prefix(own.group, confirmed), head.group, ancestors)
    }

    /// Returns false if the piece is malformed.
    fn load_piece(&mut self, incoming: &mut Incoming<M::Loader>, bytes: &[u8]) -> bool {
        incoming.bytes += bytes.len() as u64;
        if incoming.total.is_some() {
            return M::load(&mut incoming.loader, bytes, &incoming.moves);
        }
        let piece = Written { bytes, address: self.journal.next_blob() };
        self.journal.append_blobs(bytes.to_vec(), &mut self.out);
        M::load_format_1(&mut incoming.loader, piece)
    }

    /// Confirms the parts that are on disk, and gives up a snapshot that does not go on.
    pub(super) fn confirm_parts(&mut self, now: Now) {
        let Some(incoming) = &mut self.incoming else { return };
        let before = incoming.unconfirmed.len();
        incoming.unconfirmed.retain(|end| !self.journal.is_synced(*end));
        let left = incoming.unconfirmed.len();
        // A slow disk must not make the sender begin anew.
        if left < before
            || (left > 0 && now.at >= incoming.progress_at + PATIENCE_MS / 3 && self.capacity.is_writable)
        {
            let frame = Frame::Received { index: incoming.head.index, parts: incoming.parts - left as u64 };
            self.out.push(Effect::Send(incoming.from, codec::encode(&frame)));
            incoming.progress_at = now.at;
        }
        self.incoming.take_if(|incoming| now.at >= incoming.progress_at + PATIENCE_MS);
    }

    fn install(&mut self, incoming: Incoming<M::Loader>, leader: ReplicaId, term: u64, now: Now) {
        let Incoming { head, ancestors, loader, bytes, .. } = incoming;
        if self.is_contradicted_by(&head) {
            return self.diverge(now);
        }
        let is_sequel = Some(head.group) == self.id();
        if Some(head.group) > self.id() {
            let mut engine = Engine::new(head.group, self.replica, Log::default(), 0);
            if !engine.restore(&head, leader, term) {
                return;
            }
            if let Some(fork) = self.fork(&head, &ancestors) {
                self.give_way(fork);
            }
            (self.engine, self.own_term) = (Some(engine), 0);
        } else if !self
            .engine
            .as_mut()
            .is_some_and(|e| e.group == head.group && e.restore(&head, leader, term))
        {
            return;
        }
        (self.leadership, self.lineage) = (None, Lineage { ancestors, ..Lineage::default() });
        self.machine.install(loader);
        self.clock = Clock::new(head.index, head.ledger.time.time, now);
        self.ledger = head.ledger;
        self.proposals.confirm(self.ledger.count(self.setup.node, self.setup.run), now.at);
        self.proposals.push_salvaged();
        self.checkpoints.require(now);
        self.out.push(Effect::Event(Event::Installed { bytes, is_sequel }));
    }
}
