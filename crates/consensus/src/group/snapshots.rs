//! Images of the machine: checkpoints, which shorten the journal, and snapshots for replicas that the log cannot help. Both go
//! piece by piece, so that the node serves meanwhile.

use super::Group;
use super::apply::Clock;
use super::room::SLACK_BYTES;
use crate::codec::{self, Raw};
use crate::engine::Engine;
use crate::frame::{Frame, Part};
use crate::id::ReplicaId;
use crate::journal::{Head, Record};
use crate::log::Log;
use crate::{Effect, Event, Machine, NodeKey, Now};

/// Parts of a snapshot that are on their way at a time.
const WINDOW: u64 = 8;
/// Milliseconds without progress after which a snapshot begins anew.
const PATIENCE_MS: u64 = 3_000;
/// The log in memory may be so many times longer for a running replica that is behind, and for the receiver of a snapshot.
const RUNNING_FACTOR: usize = 16;

pub(super) struct Checkpoint<I> {
    /// The rest of the image that is being written.
    image: Option<I>,
    /// The sync of the last piece.
    sync: u64,
    /// See [`Machine::take_work`].
    work: usize,
}

impl<I> Checkpoint<I> {
    pub fn new() -> Checkpoint<I> {
        Checkpoint { image: None, sync: 0, work: 0 }
    }

    pub fn is_under_way(&self) -> bool {
        self.image.is_some()
    }

    /// A checkpoint without its end does not count.
    pub fn abandon(&mut self) {
        self.image = None;
    }
}

pub(super) struct Outgoing<I> {
    replica: ReplicaId,
    index: u64,
    /// `None` when all is sent.
    image: Option<I>,
    sent: u64,
    received: u64,
    progress_at: u64,
}

pub(super) struct Incoming<L> {
    from: NodeKey,
    head: Head,
    loader: L,
    pieces: Vec<Vec<u8>>,
    progress_at: u64,
}

impl<L> Incoming<L> {
    pub fn is_overdue(&self, now: Now) -> bool {
        now.at >= self.progress_at + PATIENCE_MS
    }

    pub fn bytes(&self) -> usize {
        self.pieces.iter().map(Vec::len).sum()
    }
}

impl<M: Machine, T> Group<M, T> {
    /// Writes the next piece of a checkpoint when the last one is on disk.
    pub(super) fn write_checkpoint(&mut self, now: Now) {
        self.checkpoint.work = self.checkpoint.work.saturating_add(self.machine.take_work());
        let Some(engine) = self.engine.as_ref().filter(|_| self.journal.is_synced(self.checkpoint.sync))
        else {
            return;
        };
        if self.checkpoint.is_under_way() && !self.checkpoint_fits(self.journal.image_bytes) {
            return self.checkpoint.abandon();
        }
        if let Some(image) = &mut self.checkpoint.image {
            let piece = image.next();
            let record = piece.as_ref().map_or(Record::End, |piece| Record::Piece(Raw(piece)));
            self.journal.append(&record, &mut self.out);
            self.checkpoint.image.take_if(|_| piece.is_none());
        } else if self.is_checkpoint_due() && !engine.has_work() {
            self.journal.append_noting(&engine.begin(&self.ledger), &self.notes(now), &mut self.out);
            (self.checkpoint.image, self.checkpoint.work) = (Some(self.machine.image()), 0);
        } else {
            return;
        }
        self.checkpoint.sync = self.journal.sync(now.at, &mut self.out);
    }

    /// True if the log has outgrown the last image or the disk, and there is room for a new image.
    fn is_checkpoint_due(&self) -> bool {
        let grown = (self.journal.bytes() - self.journal.image_bytes).saturating_add(self.checkpoint.work);
        (grown > self.journal.image_bytes.max(self.setup.log_bytes) || self.checkpoint_makes_room())
            && self.checkpoint_fits(0)
    }

    /// Writes a checkpoint at once, as the next turns would not fit the last one.
    pub(super) fn write_whole_checkpoint(&mut self, pieces: impl Iterator<Item = Vec<u8>>, now: Now) {
        let notes = self.notes(now);
        let Some(engine) = &mut self.engine else { return };
        self.journal.append_noting(&engine.begin(&self.ledger), &notes, &mut self.out);
        pieces.for_each(|piece| self.journal.append(&Record::Piece(Raw(&piece)), &mut self.out));
        self.journal.append(&Record::End, &mut self.out);
        self.checkpoint = Checkpoint { sync: self.journal.sync(now.at, &mut self.out), ..Checkpoint::new() };
        engine.wait_for(self.checkpoint.sync);
    }

    /// Drops the entries that all members have applied, and the oldest of too many others. New entries can then use their memory
    /// while it is in the cache.
    pub(super) fn trim_log(&mut self) {
        let Some(engine) = &mut self.engine else { return };
        engine.trim(self.peers.applied_by_all(engine.group).min(engine.matched_by_all()), 0);
        let sends_snapshot =
            self.leadership.as_ref().is_some_and(|leadership| !leadership.snapshots.is_empty());
        if !sends_snapshot {
            let has_memory = self.room.backlog_max.is_none();
            let unneeded = if has_memory { self.peers.applied_by_running(engine.group) } else { u64::MAX };
            engine.trim(unneeded, self.setup.log_bytes);
        }
        engine.trim(u64::MAX, RUNNING_FACTOR * self.setup.log_bytes);
    }

    pub(super) fn send_snapshots(&mut self, now: Now) {
        let (Some(engine), Some(leadership)) = (&self.engine, &mut self.leadership) else { return };
        leadership.snapshots.retain(|node, outgoing| {
            let matched = engine.matched(outgoing.replica);
            // The receiver writes the snapshot to its disk, and then catches up.
            let is_writing =
                outgoing.image.is_none() && self.peers.status(*node, now.at).is_some_and(|s| s.is_stuck);
            if matched > outgoing.index || is_writing {
                (outgoing.index, outgoing.progress_at) = (matched.max(outgoing.index), now.at);
            }
            matched < engine.applied && now.at < outgoing.progress_at + PATIENCE_MS
        });
        let mut send = |node, outgoing: &mut Outgoing<M::Image>, part: Part<'_>| {
            let frame = Frame::Snapshot { index: outgoing.index, number: outgoing.sent, part };
            self.out.push(Effect::Send(node, codec::encode(&frame)));
            outgoing.sent += 1;
        };
        for status in self.peers.statuses(now.at).filter(|status| !status.is_stuck) {
            let (replica, node) = (status.replica, status.replica.node());
            let is_stranger = status.group < Some(engine.group) && engine.matched(replica) == 0;
            let is_needed = is_stranger || engine.is_past(replica);
            if is_needed && engine.log().replicas.all().any(|id| id == replica) {
                leadership.snapshots.entry(node).or_insert_with(|| {
                    let (index, image) = (engine.applied, Some(self.machine.image()));
                    let mut outgoing =
                        Outgoing { replica, index, image, sent: 0, received: 0, progress_at: now.at };
                    send(node, &mut outgoing, Part::Begin(engine.head(&self.ledger)));
                    outgoing
                });
            }
        }
        for (node, outgoing) in &mut leadership.snapshots {
            while outgoing.sent < outgoing.received + WINDOW
                && let Some(image) = &mut outgoing.image
            {
                let (piece, end) = (image.next(), Part::End { leader: self.replica, term: engine.term() });
                outgoing.image.take_if(|_| piece.is_none());
                send(*node, outgoing, piece.as_ref().map_or(end, |piece| Part::Piece(Raw(piece))));
            }
        }
    }

    pub(super) fn parts_received(&mut self, from: NodeKey, index: u64, parts: u64, now: Now) {
        let outgoing = self.leadership.as_mut().and_then(|leadership| leadership.snapshots.get_mut(&from));
        if let Some(outgoing) = outgoing.filter(|outgoing| outgoing.index == index) {
            (outgoing.received, outgoing.progress_at) = (parts.min(outgoing.sent), now.at);
        }
    }

    pub(super) fn receive_part(&mut self, from: NodeKey, index: u64, number: u64, part: Part<'_>, now: Now) {
        let is_next = |incoming: &mut Incoming<M::Loader>| {
            (incoming.from, incoming.head.index, incoming.pieces.len() as u64 + 1) == (from, index, number)
        };
        let incoming = match (part, self.incoming.take_if(is_next)) {
            (Part::Begin(head), _) if number == 0 => Incoming {
                from,
                head,
                loader: self.machine.loader(),
                pieces: Vec::new(),
                progress_at: now.at,
            },
            (Part::Piece(piece), Some(mut incoming)) => {
                if !M::load(&mut incoming.loader, piece.0) {
                    return;
                }
                incoming.pieces.push(piece.0.to_vec());
                Incoming { progress_at: now.at, ..incoming }
            }
            (Part::End { leader, term }, Some(incoming)) => return self.install(incoming, leader, term, now),
            _ => return,
        };
        self.incoming = Some(incoming);
        self.out.push(Effect::Send(from, codec::encode(&Frame::Received { index, parts: number + 1 })));
    }

    fn install(&mut self, incoming: Incoming<M::Loader>, leader: ReplicaId, term: u64, now: Now) {
        let bytes = incoming.bytes();
        let Incoming { head, loader, pieces, .. } = incoming;
        if self.is_contradicted_by(&head) {
            return self.diverge(now);
        }
        let is_sequel = Some(head.group) == self.id();
        if Some(head.group) > self.id() {
            let mut engine = Engine::new(head.group, self.replica, Log::default(), 0);
            if !engine.restore(&head, leader, term) {
                return;
            }
            (self.engine, self.own_term) = (Some(engine), 0);
        } else if !self
            .engine
            .as_mut()
            .is_some_and(|e| e.group == head.group && e.restore(&head, leader, term))
        {
            return;
        }
        (self.leadership, self.measured) = (None, None);
        self.machine.install(loader);
        self.clock = Clock::new(head.index, head.ledger.time.time, now);
        self.ledger = head.ledger;
        self.proposals.confirm(self.ledger.count(self.setup.node, self.setup.run), now.at);
        // After a crash between the two steps the node has no journal, and so takes a new id.
        if self.room.disk_free < bytes + SLACK_BYTES {
            self.journal.clear(&mut self.out);
        }
        self.write_whole_checkpoint(pieces.into_iter(), now);
        self.out.push(Effect::Event(Event::Installed { bytes, is_sequel }));
    }
}
