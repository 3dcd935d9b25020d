//! The leader sends a snapshot to a replica that the log cannot help: the extents of the journal that have blobs, and then the image.
//! A node of format 1 gets an image that has the blobs in it. `install.rs` is the receiving side.

use std::collections::VecDeque;
use std::ops::Range;

use super::Group;
use super::verify::Verification;
use crate::blob::total;
use crate::budget::Budget;
use crate::codec::{self, Raw};
use crate::frame::{Frame, Part};
use crate::id::ReplicaId;
use crate::journal::Head;
use crate::{Draft, Effect, FORMAT_2_RULES, Image, Live, Machine, NodeKey, Now, Read};

/// Parts of a snapshot that are in flight at a time, and the bytes after which one takes no further extent.
const WINDOW: u64 = 8;
const PART_BYTES: u64 = 512 << 10;
/// Milliseconds without progress after which a snapshot begins anew.
pub(super) const PATIENCE_MS: u64 = 3_000;

pub(super) struct Outgoing<I> {
    replica: ReplicaId,
    index: u64,
    stage: Stage<I>,
    sent: u64,
    received: u64,
    sent_at: u64,
    progress_at: u64,
}

enum Stage<I> {
    /// A first walk through the image finds its blobs and its size.
    Walking {
        head: Box<Head>,
        walk: I,
        second_walk: I,
        live: Live,
        bytes: u64,
        image: I,
    },
    Verifying {
        verification: Box<Verification<I>>,
        rest: VecDeque<Range<u64>>,
        image: I,
    },
    /// `reading`: the ticket for the first extents.
    Extents {
        rest: VecDeque<Range<u64>>,
        reading: Option<u64>,
        image: I,
    },
    Image(I),
    Format1 {
        drafts: Box<dyn Iterator<Item = Draft> + Send>,
        loading: Option<(u64, Draft)>,
    },
    Sent,
}

impl<I> Outgoing<I> {
    /// True if a turn would bring it further without any input.
    pub fn has_work(&self, budget: &Budget) -> bool {
        match &self.stage {
            Stage::Verifying { verification, .. } => verification.ticket.is_none() && budget.has_credit(),
            other => matches!(other, Stage::Walking { .. }),
        }
    }

    fn send(&mut self, part: Part<'_>, now: Now, out: &mut Vec<Effect>) -> u64 {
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
            while self.advance(outgoing, &mut leadership.budget, now) {}
            let is_open = outgoing.sent > 0 && !matches!(outgoing.stage, Stage::Sent);
            if is_open && outgoing.received == outgoing.sent && now.at >= outgoing.sent_at + PATIENCE_MS / 3 {
                // The receiver must not give up while the snapshot waits for the disk or for its budget.
                outgoing.send(Part::Piece(Raw(&[])), now, &mut self.out);
            }
        }
        self.leadership = Some(leadership);
    }

    fn plan_snapshots(&mut self, now: Now) {
        let (Some(engine), Some(leadership)) = (&self.engine, &mut self.leadership) else { return };
        leadership.snapshots.retain(|node, outgoing| {
            let matched = engine.matched(outgoing.replica);
            // The receiver writes its checkpoint, and then catches up.
            let is_writing = matches!(outgoing.stage, Stage::Sent)
                && self.peers.status(*node, now.at).is_some_and(|status| status.is_stuck);
            if matched > outgoing.index || is_writing || outgoing.sent == 0 {
                (outgoing.index, outgoing.progress_at) = (matched.max(outgoing.index), now.at);
            }
            matched < engine.applied && now.at < outgoing.progress_at + PATIENCE_MS
        });
        for status in self.peers.statuses(now.at).filter(|status| !status.is_stuck) {
            let (replica, node) = (status.replica, status.replica.node());
            let is_stranger = status.group < Some(engine.group) && engine.matched(replica) == 0;
            let is_needed = (is_stranger || engine.is_past(replica)) && status.rules >= self.machine.rules();
            if !is_needed || self.progress.is_some() || engine.log().replicas.all().all(|id| id != replica) {
                continue;
            }
            leadership.snapshots.entry(node).or_insert_with(|| {
                let (head, index, stage, at) =
                    (engine.head(&self.ledger), engine.applied, Stage::Sent, now.at);
                let mut new =
                    Outgoing { replica, index, stage, sent: 0, received: 0, sent_at: at, progress_at: at };
                if status.rules.min(self.setup.rules) < FORMAT_2_RULES {
                    new.send(Part::BeginFormat1(head), now, &mut self.out);
                    new.stage = Stage::Format1 { drafts: self.machine.image_of_format_1(), loading: None };
                } else {
                    let (head, [walk, second_walk, image]) =
                        (Box::new(head), [(); 3].map(|()| self.machine.image()));
                    new.stage =
                        Stage::Walking { head, walk, second_walk, live: Live::default(), bytes: 0, image };
                }
                new
            });
        }
    }

    /// Makes one step. Returns true if another one may follow at once.
    fn advance(&mut self, outgoing: &mut Outgoing<M::Image>, budget: &mut Budget, now: Now) -> bool {
        let may_send = budget.has_credit() && outgoing.sent < outgoing.received + WINDOW;
        let (stage, before) = (std::mem::replace(&mut outgoing.stage, Stage::Sent), outgoing.sent);
        let receiver = outgoing.replica.node();
        let end = Part::End { leader: self.replica, term: self.own_term };
        let mut send = |part: Part<'_>, out: &mut Vec<Effect>| budget.spend(outgoing.send(part, now, out));
        outgoing.stage = match stage {
            Stage::Walking { head, mut walk, second_walk, mut live, bytes, image } => match walk
                .next_piece(&mut live)
            {
                Some(piece) => {
                    Stage::Walking { head, walk, second_walk, live, bytes: bytes + piece.len() as u64, image }
                }
                None => {
                    let (extents, ancestors) = (live.extents(), self.lineage.ancestors.clone());
                    send(
                        Part::Begin { head: *head, ancestors, bytes: bytes + total(&extents) },
                        &mut self.out,
                    );
                    Stage::Verifying {
                        verification: Box::new(Verification::new(second_walk, bytes)),
                        rest: extents.into(),
                        image,
                    }
                }
            },
            Stage::Verifying { mut verification, rest, image } => {
                if rest.is_empty() || self.verify(&mut verification, receiver, budget) {
                    outgoing.stage = Stage::with(rest, image);
                    return true;
                }
                Stage::Verifying { verification, rest, image }
            }
            Stage::Extents { mut rest, reading: Some(ticket), image } => {
                match self.reads.done.remove(&ticket) {
                    Some(all) => {
                        let extents =
                            rest.drain(..all.len()).zip(&all).map(|(range, bytes)| (range.start, Raw(bytes)));
                        send(Part::Extents(extents.collect()), &mut self.out);
                        Stage::with(rest, image)
                    }
                    None => Stage::Extents { rest, reading: Some(ticket), image },
                }
            }
            Stage::Format1 { drafts, loading: Some((ticket, draft)) } => {
                match self.loads.done.remove(&ticket) {
                    Some(contents) => {
                        send(Part::Piece(Raw(&(draft.finish)(contents))), &mut self.out);
                        Stage::Format1 { drafts, loading: None }
                    }
                    None => Stage::Format1 { drafts, loading: Some((ticket, draft)) },
                }
            }
            stage if !may_send => stage,
            Stage::Extents { rest, image, .. } => {
                let reading = Some(self.reads.start(Read::Bytes(first_part(&rest)), &mut self.journal));
                Stage::Extents { rest, reading, image }
            }
            Stage::Image(mut image) => {
                let piece = image.next_piece(&mut Live::default());
                send(piece.as_ref().map_or(end, |piece| Part::Piece(Raw(piece))), &mut self.out);
                piece.map_or(Stage::Sent, |_| Stage::Image(image))
            }
            Stage::Format1 { mut drafts, .. } => match drafts.next() {
                Some(draft) => Stage::Format1 {
                    drafts,
                    loading: Some((self.load_for_snapshot(receiver, draft.blobs.clone()), draft)),
                },
                None => {
                    send(end, &mut self.out);
                    Stage::Sent
                }
            },
            Stage::Sent => Stage::Sent,
        };
        outgoing.sent > before
    }

    pub(super) fn parts_received(&mut self, from: NodeKey, index: u64, parts: u64, now: Now) {
        let outgoing = self.leadership.as_mut().and_then(|leadership| leadership.snapshots.get_mut(&from));
        if let Some(outgoing) = outgoing.filter(|outgoing| outgoing.index == index) {
            (outgoing.received, outgoing.progress_at) = (parts.min(outgoing.sent), now.at);
        }
    }

    /// The parts of the journal that snapshots have yet to send. `None` while they are not known.
    pub(super) fn unsent_extents(&self) -> Option<Vec<Range<u64>>> {
        let mut all = Vec::new();
        for outgoing in self.leadership.iter().flat_map(|leadership| leadership.snapshots.values()) {
            match &outgoing.stage {
                Stage::Walking { .. } | Stage::Format1 { .. } => return None,
                Stage::Verifying { rest, .. } | Stage::Extents { rest, .. } => {
                    all.extend(rest.iter().cloned())
                }
                Stage::Image(_) | Stage::Sent => {}
            }
        }
        Some(all)
    }
}

impl<I> Stage<I> {
    fn with(rest: VecDeque<Range<u64>>, image: I) -> Stage<I> {
        if rest.is_empty() { Stage::Image(image) } else { Stage::Extents { rest, reading: None, image } }
    }
}

fn first_part(extents: &VecDeque<Range<u64>>) -> Vec<Range<u64>> {
    let mut bytes = 0;
    let fits = |extent: &&Range<u64>| {
        let had_capacity = bytes < PART_BYTES;
        bytes += extent.end - extent.start;
        had_capacity
    };
    extents.iter().take_while(fits).cloned().collect()
}
