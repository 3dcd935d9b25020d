//! Copies of delayed messages (ADR 0036). The Raft log publishes none: it only decides which node owns each.

use std::collections::BTreeMap;

use consensus::{Blob, NodeKey, Size, Written};
use serde::{Deserialize, Serialize};

use super::Sessions;
use crate::delayed::{Key, due};
use crate::replicated::paged::{Paged, PagedKey};
use crate::replicated::request::{Checked, DelayedRequest};

/// Bytes of a copy without its message, in an image and in memory, roughly.
const IMAGE_BYTES: u64 = 44;
const MEMORY_BYTES: u64 = 110;

/// A part of an image.
#[derive(Serialize, Deserialize)]
pub(in crate::replicated) enum DelayedRecord {
    Copy { id: (NodeKey, Key), address: u64, len: u32, sum: u64 },
    Tombstone((NodeKey, Key)),
    Lost(NodeKey, u64),
}

/// By owner and key.
pub(in crate::replicated) type Owned<V> = Paged<(NodeKey, u64), (NodeKey, Key), V>;

impl PagedKey for (NodeKey, Key) {
    type Page = (NodeKey, u64);

    /// About a minute.
    fn page(&self) -> (NodeKey, u64) {
        (self.0, due(self.1).0 >> 16)
    }
}

impl<V: Clone> Owned<V> {
    /// The keys of a node from `first` on.
    pub fn keys(&self, node: NodeKey, first: Key) -> impl Iterator<Item = Key> {
        self.iter_from((node, first)).map_while(move |((owner, key), _)| (*owner == node).then_some(*key))
    }
}

#[derive(Default)]
pub(in crate::replicated) struct DelayedCopies {
    pub copies: Owned<Blob>,
    /// Messages that another node has inherited, until their former owner has removed them.
    pub tombstones: Owned<()>,
    /// Owners that have proposed nothing since they were lost, with that time in milliseconds since 1970.
    pub lost: BTreeMap<NodeKey, u64>,
    count: u64,
    bytes: u64,
    /// This node has been asked for its messages. It is no part of the replicated state.
    pub is_renewed: bool,
}

impl DelayedCopies {
    /// True if there is a copy or a tombstone.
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
        Some(blob)
    }

    pub fn lose(&mut self, node: NodeKey, unix: u64) {
        if self.copies.keys(node, 0).chain(self.tombstones.keys(node, 0)).next().is_some() {
            self.lost.entry(node).or_insert(unix);
        }
    }

    /// Adds the copies to the size of the other state.
    pub fn add_to(&self, Size { image, blobs, backlog, memory }: Size) -> Size {
        Size {
            image: image + self.count * IMAGE_BYTES,
            blobs: blobs + self.bytes,
            backlog: backlog + self.count * MEMORY_BYTES,
            memory: memory + self.count * MEMORY_BYTES,
        }
    }

    pub fn records(&self) -> impl Iterator<Item = DelayedRecord> + use<> {
        let copy = |(id, Blob { address, len, sum })| DelayedRecord::Copy { id, address, len, sum };
        let tombstones = self.tombstones.frozen().map(|(id, ())| DelayedRecord::Tombstone(id));
        let lost = self.lost.clone().into_iter().map(|(node, unix)| DelayedRecord::Lost(node, unix));
        self.copies.frozen().map(copy).chain(tombstones).chain(lost)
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
    pub(super) fn change_delayed(
        &mut self,
        from: NodeKey,
        request: DelayedRequest<'_>,
        proposal: Written<'_>,
    ) {
        let all = &mut self.delayed;
        match request {
            DelayedRequest::Keep(key, Checked(bytes)) => {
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
