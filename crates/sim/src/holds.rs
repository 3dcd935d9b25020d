//! The inputs of a node that a scenario holds back.

use std::collections::BTreeMap;

use cluster::NodeId;
use consensus::Bytes;

#[derive(Default)]
pub struct Holds {
    /// No sync of the disk ends.
    pub syncs: bool,
    /// The shards get no routes before this time.
    pub routes_until: u64,
    /// The shards get no new connections for their data lanes before this time.
    pub lanes_until: u64,
    /// The shards get no answer `AskAgain`.
    pub loses_ask_again: bool,
    /// By the sending host.
    pub frames: BTreeMap<usize, HeldFrames>,
}

/// The frames of the replicas of one peer. They are lost when that peer counts as down.
#[derive(Default)]
pub struct HeldFrames {
    pub frames: Vec<(NodeId, Bytes)>,
    /// The frames arrive as soon as no cut is in their way.
    pub is_released: bool,
}
