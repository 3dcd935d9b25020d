//! Loads blobs and verifies their checksums. A damaged blob is fetched from another replica, and overwritten on disk.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;

use super::Group;
use crate::codec::{self, Raw};
use crate::frame::{BlobRequest, Frame};
use crate::timing::BLOB_RETRY_MS;
use crate::{Blob, BlobContents, Effect, Event, JournalRead, Machine, NodeKey, Now};

/// Maximum number of concurrent blob loads for other nodes, and maximum bytes of one load. No honest node asks for more.
const FOR_PEERS_MAX: usize = 64;
const FOR_PEER_BYTES_MAX: u64 = 64 << 20;

#[derive(Default)]
pub(super) struct BlobLoads {
    own: BTreeMap<u64, BlobLoad>,
    /// Reads for other nodes, by the ticket of the read: the node that has asked, and the ticket of its request.
    for_peers: BTreeMap<u64, (NodeKey, u64)>,
    pub done: BTreeMap<u64, BlobContents>,
}

struct BlobLoad {
    hint: Option<u32>,
    blobs: Vec<Blob>,
    contents: BlobContents,
    stage: LoadStage,
    /// The node that receives the snapshot, if the blobs are loaded for a snapshot. Any other load waits for all members
    /// that are down or behind, because they may have the only intact copy.
    receiver: Option<NodeKey>,
}

enum LoadStage {
    /// The ticket of the read, and its blobs.
    Reading(u64, Vec<Blob>),
    Asking {
        damaged: Vec<Blob>,
        answered: Vec<NodeKey>,
        again_at: u64,
    },
}

impl BlobLoads {
    /// Drops the loads from a journal that is cleared. Their blobs would otherwise count as lost.
    pub fn abandon(&mut self) {
        self.own.clear();
    }
}

impl BlobLoad {
    /// Fills the missing contents of this load from `found`, which maps checksums to bytes.
    fn fill(&mut self, found: &BTreeMap<u64, Bytes>) {
        debug_assert!(self.contents.len() == self.blobs.len(), "a load has one result for each blob");
        for (blob, place) in self.blobs.iter().zip(&mut self.contents).filter(|(_, place)| place.is_none()) {
            *place = found.get(&blob.sum).cloned();
        }
    }

    fn missing_checksums(&self) -> BTreeSet<u64> {
        self.blobs.iter().zip(&self.contents).filter(|(_, place)| place.is_none()).map(|(blob, _)| blob.sum).collect()
    }
}

fn index_by_checksum(all: impl IntoIterator<Item = Bytes>) -> BTreeMap<u64, Bytes> {
    all.into_iter().map(|bytes| (Blob::new(0, &bytes).sum, bytes)).collect()
}

impl<M: Machine, T> Group<M, T> {
    /// Starts to load blobs. Returns the ticket under which [`Group::take_loaded`] has the contents. `hint` is for
    /// [`Machine::locate_blobs`].
    pub fn load_blobs(&mut self, hint: Option<u32>, blobs: Vec<Blob>) -> u64 {
        let ticket = self.read_blobs(&blobs);
        let (contents, stage) = (vec![None; blobs.len()], LoadStage::Reading(ticket, blobs.clone()));
        self.loads.own.insert(ticket, BlobLoad { hint, blobs, contents, stage, receiver: None });
        ticket
    }

    /// Starts to load blobs for a snapshot. For a damaged blob, the load waits for no silent member except the receiver,
    /// whose copy the snapshot will replace.
    pub(super) fn load_for_snapshot(&mut self, receiver: NodeKey, blobs: Vec<Blob>) -> u64 {
        let ticket = self.load_blobs(None, blobs);
        self.loads.own.entry(ticket).and_modify(|load| load.receiver = Some(receiver));
        ticket
    }

    /// Takes the finished blob loads by ticket. Must be called after each turn. Some tickets may be unknown to the caller.
    pub fn take_loaded(&mut self) -> BTreeMap<u64, BlobContents> {
        std::mem::take(&mut self.loads.done)
    }

    /// Reports the result of an [`Effect::Read`].
    pub fn complete_read(&mut self, ticket: u64, all: Vec<Bytes>) {
        if let Some((node, ticket)) = self.loads.for_peers.remove(&ticket) {
            let frame = Frame::Found { ticket, blobs: all.iter().map(|bytes| Raw(bytes)).collect() };
            return self.out.push(Effect::Send(node, codec::encode(&frame)));
        }
        self.reads.done.insert(ticket, all);
    }

    fn read_blobs(&mut self, blobs: &[Blob]) -> u64 {
        self.reads.start(JournalRead::Bytes(blobs.iter().map(Blob::range).collect()), &mut self.journal)
    }

    pub(super) fn advance_loads(&mut self, now: Now) {
        let mut own = std::mem::take(&mut self.loads.own);
        own.retain(|ticket, load| {
            self.verify_read_blobs(load);
            let waits = self.request_damaged_blobs(*ticket, load, now);
            if !waits {
                self.loads.done.insert(*ticket, std::mem::take(&mut load.contents));
            }
            waits
        });
        self.loads.own = own;
    }

    /// Verifies a finished read. A mismatch means damage only if the blob still has that address: a snapshot may have moved
    /// it.
    fn verify_read_blobs(&mut self, load: &mut BlobLoad) {
        let LoadStage::Reading(read, tried) = &mut load.stage else { return };
        let Some(all) = self.reads.done.remove(read) else { return };
        let tried = std::mem::take(tried);
        if all.len() == load.blobs.len() && load.blobs.iter().zip(&all).all(|(blob, bytes)| blob.matches(bytes)) {
            load.contents = all.into_iter().map(Some).collect();
        } else {
            load.fill(&index_by_checksum(all));
        }
        let missing = load.missing_checksums();
        let located = if missing.is_empty() { Vec::new() } else { self.machine.locate_blobs(load.hint, missing) };
        load.stage = if located.iter().all(|blob| tried.contains(blob)) {
            LoadStage::Asking { damaged: located, answered: Vec::new(), again_at: 0 }
        } else {
            LoadStage::Reading(self.read_blobs(&located), located)
        };
    }

    /// Asks other nodes for the damaged blobs of a load. Returns false if the load is finished.
    fn request_damaged_blobs(&mut self, ticket: u64, load: &mut BlobLoad, now: Now) -> bool {
        let LoadStage::Asking { damaged, answered, again_at } = &mut load.stage else { return true };
        let Some(group) = self.id().filter(|_| !damaged.is_empty()) else { return false };
        let can_answer = |node: &NodeKey| {
            (load.receiver.is_none_or(|receiver| receiver == *node) || self.peers.status(*node, now.at).is_some())
                && self.heard.progress_of(*node).is_some()
                && (!self.setup.is_placed || self.known_replicas().is_some_and(|replicas| replicas.has_node(*node)))
        };
        let others: Vec<_> = self.peers.members().filter(can_answer).filter(|n| !answered.contains(n)).collect();
        if others.is_empty() {
            self.out.extend(load.receiver.is_none().then_some(Effect::Event(Event::BlobsLost(damaged.len()))));
        } else if now.at >= *again_at {
            if std::mem::replace(again_at, now.at + BLOB_RETRY_MS) == 0 {
                self.out.push(Effect::Event(Event::BlobsDamaged(damaged.len())));
            }
            let (applied, sums) = (
                load.receiver.is_none().then(|| (group, self.applied_index())),
                damaged.iter().map(|blob| blob.sum).collect(),
            );
            let frame = codec::encode(&Frame::Wanted(BlobRequest { ticket, applied, hint: load.hint, sums }));
            self.out.extend(others.iter().map(|node| Effect::Send(*node, frame.clone())));
        }
        !others.is_empty()
    }

    pub(super) fn serve_blob_request(
        &mut self,
        node: NodeKey,
        BlobRequest { ticket, applied, hint, sums }: BlobRequest,
    ) {
        if self.id().map(|group| (group, self.applied_index())) >= applied && self.loads.for_peers.len() < FOR_PEERS_MAX
        {
            let blobs = self.machine.locate_blobs(hint, sums);
            if blobs.iter().map(|blob| u64::from(blob.len)).sum::<u64>() <= FOR_PEER_BYTES_MAX {
                let read = self.read_blobs(&blobs);
                self.loads.for_peers.insert(read, (node, ticket));
            }
        }
    }

    pub(super) fn receive_found_blobs(&mut self, node: NodeKey, ticket: u64, blobs: &[Raw<'_>]) {
        let found = index_by_checksum(blobs.iter().map(|bytes| Bytes::copy_from_slice(bytes.0)));
        // Other loads may miss the same blobs, and the node may be gone before it answers them.
        for (own, load) in &mut self.loads.own {
            let LoadStage::Asking { damaged, answered, .. } = &mut load.stage else { continue };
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
