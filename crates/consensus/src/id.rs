//! Identities of nodes, replicas and groups, and the random numbers that they are made of.

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

/// Bits of a [`ReplicaId`] that tell the replicas of one node apart.
const SERIAL_BITS: u32 = 24;

/// Identifies a node in its cluster, in 40 bits.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct NodeKey(u64);

/// Identifies a set of nodes that may fail together, such as an availability zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rack(u64);

impl Rack {
    pub fn from_name(name: &str) -> Rack {
        Rack(xxhash_rust::xxh3::xxh3_64(name.as_bytes()))
    }
}

impl NodeKey {
    pub(crate) const NONE: NodeKey = NodeKey(0);

    pub(crate) fn number(self) -> u64 {
        self.0
    }

    /// The key of the node with this random UUID.
    pub fn from_uuid(uuid: [u8; 16]) -> NodeKey {
        NodeKey((u128::from_be_bytes(uuid) >> (64 + SERIAL_BITS)) as u64)
    }
}

/// Identifies a node together with its current journal. A node that may have lost records takes a new id, because Raft
/// relies on a replica to remember its votes and entries.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct ReplicaId(pub u64);

impl ReplicaId {
    pub fn new(node: NodeKey, dice: &mut SeededRng) -> ReplicaId {
        ReplicaId(node.0 << SERIAL_BITS | dice.next_in_range(1..1 << SERIAL_BITS))
    }

    pub fn node(self) -> NodeKey {
        NodeKey(self.0 >> SERIAL_BITS)
    }
}

/// Identifies one history of the Raft log. If two histories meet in a cluster, the one with the greater id replaces the
/// other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct GroupId {
    /// The generation begins with 1, and grows each time that surviving nodes continue without a quorum.
    pub generation: u32,
    /// Milliseconds since 1970.
    pub founded_at: Reverse<u64>,
    pub founder: NodeKey,
}

impl GroupId {
    /// The value of [`crate::EntryInfo::history`]. State machines store it, so this function is part of the format.
    pub fn digest(self) -> u32 {
        let mut bytes = [0; 16];
        bytes[..8].copy_from_slice(&self.founded_at.0.to_le_bytes());
        bytes[8..].copy_from_slice(&self.founder.0.to_le_bytes());
        xxhash_rust::xxh3::xxh3_64_with_seed(&bytes, self.generation.into()) as u32
    }
}

/// Random numbers from a seed: a linear congruential generator, of which the upper bits are used.
pub(crate) struct SeededRng(pub u64);

impl SeededRng {
    pub fn next_in_range(&mut self, range: std::ops::Range<u64>) -> u64 {
        self.0 = self.0.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        range.start + (self.0 >> 32) % (range.end - range.start)
    }
}
