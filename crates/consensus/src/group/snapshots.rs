//! The leader sends a snapshot to a replica that cannot catch up from the log: first the journal extents with blobs, then
//! the image. `install.rs` is the receiving side.

use std::collections::VecDeque;
use std::ops::Range;

use super::Group;
use super::verify::BlobVerification;
use crate::blob::total_bytes;
use crate::budget::SendBudget;
use crate::codec::{self, Raw};
use crate::frame::{Frame, SentParts, SnapshotPart};
use crate::id::ReplicaId;
use crate::journal::SnapshotHead;
use crate::placed::CopyPace;
use crate::timing::{REPLACE_MS, SNAPSHOT_KEEPALIVE_MS, SNAPSHOT_PAUSE_MS, SNAPSHOT_TIMEOUT_MS};
use crate::{Effect, Image, JournalRead, LiveBlobSet, Machine, MemberState, NodeKey, Now};

/// Maximum number of snapshot parts in flight. The next constant is the size in bytes at which a part is full.
const WINDOW: u64 = 8;
const PART_BYTES: u64 = 512 << 10;
/// Maximum number of times that [`SNAPSHOT_PAUSE_MS`] doubles.
const DOUBLINGS_MAX: u32 = 7;

pub(super) struct OutgoingSnapshot<I> {
    replica: ReplicaId,
    attempt: u64,
    index: u64,
    stage: SendStage<I>,
    sent: u64,
    received: u64,
    sent_at: u64,
    progress_at: u64,
}

enum SendStage<I> {
    /// A first pass through the state image finds its blobs and its size.
    Walking {
        head: Box<SnapshotHead>,
        walk: I,
        second_walk: I,
        live: LiveBlobSet,
        bytes: u64,
        image: I,
    },
    Verifying {
        verification: Box<BlobVerification<I>>,
        rest: VecDeque<Range<u64>>,
        image: I,
    },
    /// Sends the blob extents. `reading` is the ticket of the disk read for the first extents of `rest`.
    Extents {
        rest: VecDeque<Range<u64>>,
        reading: Option<u64>,
        image: I,
    },
    Image(I),
    Sent,
}

impl<I> OutgoingSnapshot<I> {
    /// True if the next turn can advance the snapshot without any input.
    pub fn has_work(&self, budget: &SendBudget) -> bool {
        match &self.stage {
            SendStage::Verifying { verification, .. } => verification.ticket.is_none() && budget.has_credit(),
            other => matches!(other, SendStage::Walking { .. }),
        }
    }

    pub fn is_sent(&self) -> bool {
        matches!(self.stage, SendStage::Sent)
    }

    fn send(&mut self, part: SnapshotPart<'_>, now: Now, out: &mut Vec<Effect>) -> u64 {
        debug_assert!(self.received <= self.sent, "only sent frames count as confirmed");
        let frame = codec::encode(&Frame::Snapshot { index: self.index, number: self.sent, part });
        let bytes = frame.len() as u64;
        out.push(Effect::Send(self.replica.node(), frame));
        (self.sent, self.sent_at) = (self.sent + 1, now.at);
        bytes
    }
}

impl<M: Machine, T> Group<M, T> {
    pub(super) fn send_snapshots(&mut self, now: Now) {
        self.plan_snapshots(now);
        let Some(mut leadership) = self.leadership.take_if(|own| !own.snapshots.is_empty()) else { return };
        for outgoing in leadership.snapshots.values_mut() {
            while self.advance_snapshot(outgoing, &mut leadership.budget, now) {}
            let is_open = outgoing.sent > 0 && !matches!(outgoing.stage, SendStage::Sent);
            if is_open && outgoing.received == outgoing.sent && now.at >= outgoing.sent_at + SNAPSHOT_KEEPALIVE_MS {
                // Send an empty part as a keep-alive, so that the receiver does not give up while the snapshot waits for the
                // disk or its budget.
                outgoing.send(SnapshotPart::Piece(Raw(&[])), now, &mut self.out);
            }
        }
        self.leadership = Some(leadership);
    }

    fn plan_snapshots(&mut self, now: Now) {
        let (Some(engine), Some(leadership)) = (&self.engine, &mut self.leadership) else { return };
        leadership.snapshots.retain(|node, outgoing| {
            let matched = engine.match_index(outgoing.replica);
            // After the last part, the receiver counts as stuck while it writes its checkpoint. It catches up afterwards.
            let is_writing = matches!(outgoing.stage, SendStage::Sent)
                && self.peers.status(*node, now.at).is_some_and(|status| status.is_stuck);
            if matched > outgoing.index || is_writing || outgoing.sent == 0 {
                (outgoing.index, outgoing.progress_at) = (matched.max(outgoing.index), now.at);
            }
            let will_answer = self.peers.member_state(*node) == MemberState::Running
                && self.peers.last_status(*node).is_some_and(|status| !status.is_failing);
            let limit = if will_answer { REPLACE_MS } else { SNAPSHOT_TIMEOUT_MS };
            let (is_done, has_failed) = (matched >= engine.applied, now.at >= outgoing.progress_at + limit);
            if is_done {
                leadership.snapshot_failures = 0;
            } else if has_failed && self.setup.is_placed {
                leadership.snapshots_from = now.at + (SNAPSHOT_PAUSE_MS << leadership.snapshot_failures);
                leadership.snapshot_failures = DOUBLINGS_MAX.min(leadership.snapshot_failures + 1);
            }
            let is_occupied = || self.peers.status(*node, now.at).is_some_and(|status| status.placed.is_occupied);
            let is_declined = outgoing.received == 0 && is_occupied();
            // The receiver has installed this snapshot, and has fallen behind the log again before it could catch up.
            let is_outdated =
                outgoing.is_sent() && matched >= outgoing.index && engine.needs_snapshot(outgoing.replica);
            !is_done && !has_failed && !is_declined && !is_outdated
        });
        let count = leadership.snapshots.len();
        for status in self.peers.recent_statuses(now.at).filter(|status| !status.is_stuck) {
            let (replica, node) = (status.replica, status.replica.node());
            let is_unverified = status.group < Some(engine.group) && engine.match_index(replica) == 0;
            let is_needed = (is_unverified || engine.needs_snapshot(replica))
                && status.machine_version >= self.machine.applied_version();
            if !is_needed || self.progress.is_some() || engine.log().replicas.all().all(|id| id != replica) {
                continue;
            }
            if self.placed.copy_pace == CopyPace::Yielding && engine.log().replicas.learners.contains(&replica) {
                continue;
            }
            // A node sends one snapshot at a time, and receives one.
            let is_sending = self.placed.others.is_sending || !leadership.snapshots.values().all(|one| one.is_sent());
            if (self.setup.is_placed && (is_sending || status.placed.is_occupied)) || now.at < leadership.snapshots_from
            {
                continue;
            }
            leadership.snapshots.entry(node).or_insert_with(|| {
                let (head, at) = (Box::new(engine.snapshot_head(&self.ledger)), now.at);
                let [walk, second_walk, image] = [(); 3].map(|()| self.machine.image());
                let stage =
                    SendStage::Walking { head, walk, second_walk, live: LiveBlobSet::default(), bytes: 0, image };
                let (attempt, index) = (self.journal.next_ticket(), engine.applied);
                OutgoingSnapshot { replica, attempt, index, stage, sent: 0, received: 0, sent_at: at, progress_at: at }
            });
        }
        if self.setup.is_placed && leadership.snapshots.len() > count {
            // The receiver judges by the last status whether the state fits. That one may be from before a split.
            self.told = None;
            self.broadcast_status(now);
        }
    }

    /// Does one step of sending a snapshot. Returns true if another step may follow at once.
    fn advance_snapshot(
        &mut self,
        outgoing: &mut OutgoingSnapshot<M::Image>,
        budget: &mut SendBudget,
        now: Now,
    ) -> bool {
        let may_send = budget.has_credit() && outgoing.sent < outgoing.received + WINDOW;
        let (stage, before) = (std::mem::replace(&mut outgoing.stage, SendStage::Sent), outgoing.sent);
        let receiver = outgoing.replica.node();
        let end = SnapshotPart::End { leader: self.replica, term: self.own_term };
        let mut send = |part: SnapshotPart<'_>, out: &mut Vec<Effect>| budget.spend(outgoing.send(part, now, out));
        outgoing.stage = match stage {
            SendStage::Walking { head, mut walk, second_walk, mut live, bytes, image } => {
                match walk.next_piece(&mut live) {
                    Some(piece) => {
                        SendStage::Walking { head, walk, second_walk, live, bytes: bytes + piece.len() as u64, image }
                    }
                    None => {
                        let (extents, ancestors) = (live.extents(), self.lineage.ancestors.clone());
                        send(
                            SnapshotPart::Begin { head: *head, ancestors, bytes: bytes + total_bytes(&extents) },
                            &mut self.out,
                        );
                        SendStage::Verifying {
                            verification: Box::new(BlobVerification::new(second_walk, bytes)),
                            rest: extents.into(),
                            image,
                        }
                    }
                }
            }
            SendStage::Verifying { mut verification, rest, image } => {
                if rest.is_empty() || self.verify_image_blobs(&mut verification, receiver, budget) {
                    outgoing.stage = SendStage::extents_or_image(rest, image);
                    return true;
                }
                SendStage::Verifying { verification, rest, image }
            }
            SendStage::Extents { mut rest, reading: Some(ticket), image } => match self.reads.done.remove(&ticket) {
                Some(all) => {
                    let extents = rest.drain(..all.len()).zip(&all).map(|(range, bytes)| (range.start, Raw(bytes)));
                    send(SnapshotPart::Extents(extents.collect()), &mut self.out);
                    SendStage::extents_or_image(rest, image)
                }
                None => SendStage::Extents { rest, reading: Some(ticket), image },
            },
            stage if !may_send => stage,
            SendStage::Extents { rest, image, .. } => {
                let reading =
                    Some(self.reads.start(JournalRead::Bytes(extents_of_next_part(&rest)), &mut self.journal));
                SendStage::Extents { rest, reading, image }
            }
            SendStage::Image(mut image) => {
                let piece = image.next_piece(&mut LiveBlobSet::default());
                send(piece.as_ref().map_or(end, |piece| SnapshotPart::Piece(Raw(piece))), &mut self.out);
                piece.map_or(SendStage::Sent, |_| SendStage::Image(image))
            }
            SendStage::Sent => SendStage::Sent,
        };
        outgoing.sent > before
    }

    pub(super) fn snapshot_parts_confirmed(&mut self, from: NodeKey, index: u64, parts: u64, now: Now) {
        let outgoing = self.leadership.as_mut().and_then(|leadership| leadership.snapshots.get_mut(&from));
        if let Some(outgoing) = outgoing.filter(|outgoing| outgoing.index == index) {
            (outgoing.received, outgoing.progress_at) = (parts.min(outgoing.sent), now.at);
        }
    }

    /// The progress of the snapshot for a node, from its first part until Raft has its confirmation.
    pub(super) fn sent_parts(&self, node: NodeKey) -> Option<SentParts> {
        let &OutgoingSnapshot { replica, attempt, index, sent, .. } = self.leadership.as_ref()?.snapshots.get(&node)?;
        (sent > 0 && self.engine.as_ref()?.match_index(replica) < index).then_some(SentParts {
            attempt,
            index,
            parts: sent,
        })
    }

    pub(super) fn end_lost_snapshot(&mut self, from: NodeKey, attempt: u64, now: Now) {
        if self.sent_parts(from).is_some_and(|sent| sent.attempt == attempt)
            && let Some(leadership) = &mut self.leadership
        {
            leadership.snapshots.remove(&from);
            leadership.snapshots_from = now.at + SNAPSHOT_PAUSE_MS;
        }
    }

    /// The parts of the journal that snapshots have yet to send. `None` while they are not known.
    pub(super) fn unsent_extents(&self) -> Option<Vec<Range<u64>>> {
        let mut all = Vec::new();
        for outgoing in self.leadership.iter().flat_map(|leadership| leadership.snapshots.values()) {
            match &outgoing.stage {
                SendStage::Walking { .. } => return None,
                SendStage::Verifying { rest, .. } | SendStage::Extents { rest, .. } => all.extend(rest.iter().cloned()),
                SendStage::Image(_) | SendStage::Sent => {}
            }
        }
        Some(all)
    }
}

impl<I> SendStage<I> {
    fn extents_or_image(rest: VecDeque<Range<u64>>, image: I) -> SendStage<I> {
        if rest.is_empty() { SendStage::Image(image) } else { SendStage::Extents { rest, reading: None, image } }
    }
}

fn extents_of_next_part(extents: &VecDeque<Range<u64>>) -> Vec<Range<u64>> {
    let mut bytes = 0;
    let fits = |extent: &&Range<u64>| {
        let had_capacity = bytes < PART_BYTES;
        bytes += extent.end - extent.start;
        had_capacity
    };
    extents.iter().take_while(fits).cloned().collect()
}
