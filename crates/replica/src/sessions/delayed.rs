//! Backup copies of delayed messages (decisions/sessions.md#copies-of-wills-and-delayed-messages). The Raft log never publishes them: it only decides
//! which node owns each message.

use std::collections::BTreeMap;

use consensus::{Blob, JournaledBytes, NodeKey, StateSize};
use model::delayed::{Key, due_time};
use serde::{Deserialize, Serialize};

use super::Sessions;
use crate::paged::{PagedKey, PagedMap};
use crate::request::{CheckedMessageBytes, DelayedRequest};

/// Approximate bytes of a copy without its message, in a snapshot and in memory.
const IMAGE_BYTES: u64 = 44;
const MEMORY_BYTES: u64 = 110;

/// A snapshot record about delayed messages.
#[derive(Serialize, Deserialize)]
pub(crate) enum DelayedRecord {
    Copy { id: (NodeKey, Key), address: u64, len: u32, sum: u64 },
    Tombstone((NodeKey, Key)),
    Lost(NodeKey, u64),
}

/// A map whose keys are the owning node and the key of a delayed message.
pub(crate) type MapByOwner<V> = PagedMap<(NodeKey, u64), (NodeKey, Key), V>;

impl PagedKey for (NodeKey, Key) {
    type Page = (NodeKey, u64);

    /// A page holds the messages of one node that are due within about one minute.
    fn page(&self) -> (NodeKey, u64) {
        (self.0, due_time(self.1).0 >> 16)
    }
}

impl<V: Clone> MapByOwner<V> {
    /// The keys of a node from `first` on.
    pub fn keys(&self, node: NodeKey, first: Key) -> impl Iterator<Item = Key> {
        self.iter_from((node, first)).map_while(move |((owner, key), _)| (*owner == node).then_some(*key))
    }
}

#[derive(Default)]
pub(crate) struct DelayedCopies {
    pub copies: MapByOwner<Blob>,
    /// Messages that another node has taken over. The tombstone stays until the former owner has removed its message.
    pub tombstones: MapByOwner<()>,
    /// Nodes that have proposed nothing since they were lost, with the time of the loss in milliseconds since 1970.
    pub lost: BTreeMap<NodeKey, u64>,
    count: u64,
    bytes: u64,
    /// True once this node has been asked to send its delayed messages again. This field is not part of the replicated
    /// state.
    pub is_renewed: bool,
}

impl DelayedCopies {
    /// True if there is a copy or a tombstone for this delayed message.
    pub fn knows(&self, id: (NodeKey, Key)) -> bool {
        self.copies.get(&id).is_some() || self.tombstones.get(&id).is_some()
    }

    fn insert(&mut self, id: (NodeKey, Key), blob: Blob) {
        if !self.knows(id) {
            (self.count, self.bytes) = (self.count + 1, self.bytes + u64::from(blob.len));
            self.copies.insert(id, blob);
        }
    }

    fn remove(&mut self, id: (NodeKey, Key)) -> Option<Blob> {
        let (_, blob) = self.copies.remove(&id)?;
        (self.count, self.bytes) = (self.count - 1, self.bytes - u64::from(blob.len));
        debug_assert!(self.count > 0 || self.bytes == 0, "the size counts the copies");
        Some(blob)
    }

    pub fn mark_node_lost(&mut self, node: NodeKey, unix: u64) {
        if self.copies.keys(node, 0).chain(self.tombstones.keys(node, 0)).next().is_some() {
            self.lost.entry(node).or_insert(unix);
        }
    }

    /// Adds the size of the copies to the size of the remaining state.
    pub fn add_to_size(&self, StateSize { image, blobs, backlog, memory }: StateSize) -> StateSize {
        StateSize {
            image: image + self.count * IMAGE_BYTES,
            blobs: blobs + self.bytes,
            backlog: backlog + self.count * MEMORY_BYTES,
            memory: memory + self.count * MEMORY_BYTES,
        }
    }

    pub fn image_records(&self) -> impl Iterator<Item = DelayedRecord> + use<> {
        let copy = |(id, Blob { address, len, sum })| DelayedRecord::Copy { id, address, len, sum };
        let tombstones = self.tombstones.snapshot_iter().map(|(id, ())| DelayedRecord::Tombstone(id));
        let lost = self.lost.clone().into_iter().map(|(node, unix)| DelayedRecord::Lost(node, unix));
        self.copies.snapshot_iter().map(copy).chain(tombstones).chain(lost)
    }

    pub fn load(&mut self, record: DelayedRecord) {
        match record {
            DelayedRecord::Copy { id, address, len, sum } => self.insert(id, Blob { address, len, sum }),
            DelayedRecord::Tombstone(id) => self.tombstones.insert(id, ()),
            DelayedRecord::Lost(node, unix) => _ = self.lost.insert(node, unix),
        }
    }
}

impl Sessions {
    pub(super) fn apply_delayed_request(
        &mut self,
        from: NodeKey,
        request: DelayedRequest<'_>,
        proposal: JournaledBytes<'_>,
    ) {
        let all = &mut self.delayed;
        match request {
            DelayedRequest::Keep(key, CheckedMessageBytes(bytes)) => {
                all.insert((from, key), Blob::new(proposal.address_of(bytes), bytes))
            }
            DelayedRequest::Remove(key) => {
                all.tombstones.remove(&(from, key));
                self.work.freed += all.remove((from, key)).map_or(0, |blob| u64::from(blob.len));
            }
            DelayedRequest::Inherit { owner, old, new } => {
                if all.lost.contains_key(&owner)
                    && !all.knows((from, new))
                    && let Some(blob) = all.remove((owner, old))
                {
                    all.tombstones.insert((owner, old), ());
                    all.insert((from, new), blob);
                }
            }
            DelayedRequest::Forget(node) => {
                if all.copies.keys(node, 0).next().is_none() && all.lost.remove(&node).is_some() {
                    for key in all.tombstones.keys(node, 0).collect::<Vec<_>>() {
                        all.tombstones.remove(&(node, key));
                    }
                }
            }
        }
    }
}
