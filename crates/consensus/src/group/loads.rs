//! Loads blobs and checks them. A damaged one comes from another replica, and is written over.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Group;
use crate::codec::{self, Raw};
use crate::frame::{Frame, Wanted};
use crate::{Blob, Contents, Effect, Event, FORMAT_2_RULES, Machine, NodeKey, Now, Read};

/// Milliseconds after which the nodes are asked again that have not answered.
const ASK_MS: u64 = 1_000;
/// Loads for other nodes at a time, and the bytes of one. No honest node asks for more.
const FOR_PEERS_MAX: usize = 64;
const FOR_PEER_BYTES_MAX: u64 = 64 << 20;

#[derive(Default)]
pub(super) struct Loads {
    own: BTreeMap<u64, Load>,
    /// By the ticket of the read: the node that has asked, and its ticket.
    for_peers: BTreeMap<u64, (NodeKey, u64)>,
    pub done: BTreeMap<u64, Contents>,
}

struct Load {
    hint: Option<u32>,
    blobs: Vec<Blob>,
    contents: Contents,
    stage: Stage,
    /// The receiver of the snapshot that it is for. Any other load waits for all members that are down or behind, which may have the
    /// only intact copy.
    receiver: Option<NodeKey>,
}

enum Stage {
    /// The ticket of the read, and its blobs.
    Reading(u64, Vec<Blob>),
    Asking {
        damaged: Vec<Blob>,
        answered: Vec<NodeKey>,
        again_at: u64,
    },
}

impl Load {
    /// Takes the bytes that belong to one of its blobs.
    fn fill(&mut self, found: &BTreeMap<u64, Bytes>) {
        for (blob, place) in self.blobs.iter().zip(&mut self.contents).filter(|(_, place)| place.is_none()) {
            *place = found.get(&blob.sum).cloned();
        }
    }

    fn missing(&self) -> BTreeSet<u64> {
        self.blobs
            .iter()
            .zip(&self.contents)
            .filter(|(_, place)| place.is_none())
            .map(|(blob, _)| blob.sum)
            .collect()
    }
}

fn by_sum(all: impl IntoIterator<Item = Bytes>) -> BTreeMap<u64, Bytes> {
    all.into_iter().map(|bytes| (Blob::new(0, &bytes).sum, bytes)).collect()
}

impl<M: Machine, T> Group<M, T> {
    /// Returns the ticket with which [`Group::take_loaded`] has the contents. `hint` is for [`Machine::locate`].
    pub fn load(&mut self, hint: Option<u32>, blobs: Vec<Blob>) -> u64 {
        let ticket = self.read_blobs(&blobs);
        let (contents, stage) = (vec![None; blobs.len()], Stage::Reading(ticket, blobs.clone()));
        self.loads.own.insert(ticket, Load { hint, blobs, contents, stage, receiver: None });
        ticket
    }

    /// The same for a snapshot. Of the silent members it waits only for the receiver, whose copy the snapshot replaces.
    pub(super) fn load_for_snapshot(&mut self, receiver: NodeKey, blobs: Vec<Blob>) -> u64 {
        let ticket = self.load(None, blobs);
        self.loads.own.entry(ticket).and_modify(|load| load.receiver = Some(receiver));
        ticket
    }

    /// Has to be called after each turn. Some tickets may be unknown to the caller.
    pub fn take_loaded(&mut self) -> BTreeMap<u64, Contents> {
        std::mem::take(&mut self.loads.done)
    }

    /// The answer to [`Effect::Read`].
    pub fn was_read(&mut self, ticket: u64, all: Vec<Bytes>) {
        if let Some((node, ticket)) = self.loads.for_peers.remove(&ticket) {
            let frame = Frame::Found { ticket, blobs: all.iter().map(|bytes| Raw(bytes)).collect() };
            return self.out.push(Effect::Send(node, codec::encode(&frame)));
        }
        self.reads.done.insert(ticket, all);
    }

    fn read_blobs(&mut self, blobs: &[Blob]) -> u64 {
        self.reads.start(Read::Bytes(blobs.iter().map(Blob::range).collect()), &mut self.journal)
    }

    pub(super) fn advance_loads(&mut self, now: Now) {
        let mut own = std::mem::take(&mut self.loads.own);
        own.retain(|ticket, load| {
            self.check(load);
            let waits = self.ask(*ticket, load, now);
            if !waits {
                self.loads.done.insert(*ticket, std::mem::take(&mut load.contents));
            }
            waits
        });
        self.loads.own = own;
    }

    /// A blob that does not match is damaged only if the machine still has it there. A snapshot may have moved it.
    fn check(&mut self, load: &mut Load) {
        let Stage::Reading(read, tried) = &mut load.stage else { return };
        let Some(all) = self.reads.done.remove(read) else { return };
        let tried = std::mem::take(tried);
        load.fill(&by_sum(all));
        let missing = load.missing();
        let located = if missing.is_empty() { Vec::new() } else { self.machine.locate(load.hint, missing) };
        load.stage = if located.iter().all(|blob| tried.contains(blob)) {
            Stage::Asking { damaged: located, answered: Vec::new(), again_at: 0 }
        } else {
            Stage::Reading(self.read_blobs(&located), located)
        };
    }

    /// Returns false if the load is over.
    fn ask(&mut self, ticket: u64, load: &mut Load, now: Now) -> bool {
        let Stage::Asking { damaged, answered, again_at } = &mut load.stage else { return true };
        let Some(group) = self.id().filter(|_| !damaged.is_empty()) else { return false };
        let can_answer = |node: &NodeKey| {
            (load.receiver.is_none_or(|receiver| receiver == *node)
                || self.peers.status(*node, now.at).is_some())
                && self.heard.of(*node).is_some_and(|heard| heard.rules >= FORMAT_2_RULES)
        };
        let others: Vec<_> =
            self.peers.members().filter(can_answer).filter(|n| !answered.contains(n)).collect();
        if others.is_empty() {
            self.out
                .extend(load.receiver.is_none().then_some(Effect::Event(Event::BlobsLost(damaged.len()))));
        } else if now.at >= *again_at {
            if std::mem::replace(again_at, now.at + ASK_MS) == 0 {
                self.out.push(Effect::Event(Event::BlobsDamaged(damaged.len())));
            }
            let (applied, sums) = (
                load.receiver.is_none().then(|| (group, self.applied())),
                damaged.iter().map(|blob| blob.sum).collect(),
            );
            let frame = codec::encode(&Frame::Wanted(Wanted { ticket, applied, hint: load.hint, sums }));
            self.out.extend(others.iter().map(|node| Effect::Send(*node, frame.clone())));
        }
        !others.is_empty()
    }

    pub(super) fn find_for(&mut self, node: NodeKey, Wanted { ticket, applied, hint, sums }: Wanted) {
        if self.id().map(|group| (group, self.applied())) >= applied
            && self.loads.for_peers.len() < FOR_PEERS_MAX
        {
            let blobs = self.machine.locate(hint, sums);
            if blobs.iter().map(|blob| u64::from(blob.len)).sum::<u64>() <= FOR_PEER_BYTES_MAX {
                let read = self.read_blobs(&blobs);
                self.loads.for_peers.insert(read, (node, ticket));
            }
        }
    }

    pub(super) fn found_by(&mut self, node: NodeKey, ticket: u64, blobs: &[Raw<'_>]) {
        let found = by_sum(blobs.iter().map(|bytes| Bytes::copy_from_slice(bytes.0)));
        // Other loads may miss the same blobs, and the node may be gone before it answers them.
        for (own, load) in &mut self.loads.own {
            let Stage::Asking { damaged, answered, .. } = &mut load.stage else { continue };
            answered.extend((*own == ticket && !answered.contains(&node)).then_some(node));
            damaged.retain(|blob| {
                let intact = found.get(&blob.sum).filter(|bytes| blob.matches(bytes));
                self.out.extend(intact.map(|bytes| Effect::Repair(blob.address, bytes.clone())));
                intact.is_none()
            });
            load.fill(&found);
        }
    }
}
