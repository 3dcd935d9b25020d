//! The division as an operator sees it: its conditions, and its stage on this node.

use std::fmt;

use consensus::{Machine, MemberState, NodeKey, Now, Shortage};

use super::Replicas;
use crate::notice::ReplicaMode;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub enum DivisionStage {
    #[default]
    Undivided,
    /// This node has proposed the division.
    Requested,
    /// New requests wait for the subgroups, while the undivided group applies the earlier requests of all nodes.
    Closing,
    /// The undivided group has ended, and this node writes the journals of the subgroups.
    Writing,
    /// Some subgroups have had no leader yet, or this node still lacks their routes.
    Opening,
    Divided,
}

impl DivisionStage {
    pub fn as_str(self) -> &'static str {
        match self {
            DivisionStage::Undivided => "undivided",
            DivisionStage::Requested => "requested",
            DivisionStage::Closing => "closing",
            DivisionStage::Writing => "writing",
            DivisionStage::Opening => "opening",
            DivisionStage::Divided => "divided",
        }
    }
}

/// The reason why a division cannot begin. Nothing has been changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DivisionRefusal {
    AlreadyDivided,
    NotReplicated,
    NoLeader,
    MembersDown(Vec<NodeKey>),
    OneCore,
    Importing,
    LacksDisk(NodeKey),
    /// Each node holds the sessions twice for a moment. The numbers are bytes, and `free` is the least of all nodes.
    LacksMemory {
        needed: u64,
        free: u64,
    },
}

impl DivisionRefusal {
    /// The nodes that cause the refusal, as far as they are known.
    pub fn nodes(&self) -> &[NodeKey] {
        match self {
            DivisionRefusal::MembersDown(nodes) => nodes,
            DivisionRefusal::LacksDisk(node) => std::slice::from_ref(node),
            _ => &[],
        }
    }
}

impl fmt::Display for DivisionRefusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            DivisionRefusal::AlreadyDivided => "The sessions are already divided into twelve groups.",
            DivisionRefusal::NotReplicated => {
                "No node replicates its sessions. Set mqtt.session_durability = quorum first."
            }
            DivisionRefusal::NoLeader => "The replicated sessions have no leader. Wait until they have a quorum.",
            DivisionRefusal::MembersDown(_) => {
                "All members must be running. Start the others, or remove them from the cluster."
            }
            DivisionRefusal::OneCore => "The division needs a second voter. Add a node with node.role = core.",
            DivisionRefusal::Importing => {
                "Earlier sessions of this node are still being imported. Wait until that has ended."
            }
            DivisionRefusal::LacksDisk(_) => "A node has too little disk space for the division.",
            DivisionRefusal::LacksMemory { needed, free } => {
                let (needed, free) = (needed.div_ceil(1 << 20), free >> 20);
                return write!(
                    out,
                    "The division needs {needed} MiB of free memory on each node, but one has {free} MiB."
                );
            }
        })
    }
}

impl Replicas {
    /// Sets whether this node divides a Raft log that no client has used yet, before it is ready.
    pub fn set_wants_division(&mut self, is_wanted: bool) {
        self.division.is_wanted = is_wanted;
    }

    /// Begins to divide the sessions of the cluster, unless that has already begun. It cannot be undone. A turn has to follow.
    pub fn divide(&mut self, now: Now) -> Result<(), DivisionRefusal> {
        self.check_division(now)?;
        self.division.request();
        Ok(())
    }

    /// Returns the result of [`Replicas::divide`] without beginning anything. A driver asks each node, because only the node
    /// itself knows whether its disk has space for the subgroups.
    pub fn check_division(&self, now: Now) -> Result<(), DivisionRefusal> {
        match self.division.stage {
            DivisionStage::Undivided => {}
            DivisionStage::Divided => return Err(DivisionRefusal::AlreadyDivided),
            _ => return Ok(()),
        }
        let undivided = &self.participants[0];
        let is_down = |state| matches!(state, MemberState::Down | MemberState::Ended);
        let silent = undivided.group.silent_nodes(now);
        let down = self
            .nodes
            .iter()
            .filter(|(node, state)| is_down(*state) || (*state == MemberState::Running && silent.contains(node)));
        let down: Vec<NodeKey> = down.map(|(node, _)| *node).collect();
        let (needed, free) = (undivided.sessions().size().memory, undivided.group.memory_free(now));
        Err(match undivided.group.shortage(now).or(undivided.group.backlog_shortage(now)) {
            _ if undivided.mode == ReplicaMode::Off => DivisionRefusal::NotReplicated,
            _ if !down.is_empty() => DivisionRefusal::MembersDown(down),
            _ if undivided.mode != ReplicaMode::Ready => DivisionRefusal::NoLeader,
            _ if self.awaits_second_voter() && undivided.group.report(now).non_voters > 0 => DivisionRefusal::OneCore,
            _ if !self.imports.is_empty() || undivided.group.has_unapplied_salvage() => DivisionRefusal::Importing,
            Some(Shortage::Disk(node)) => DivisionRefusal::LacksDisk(node),
            Some(Shortage::Memory(_)) => DivisionRefusal::LacksMemory { needed, free: 0 },
            None if needed > free => DivisionRefusal::LacksMemory { needed, free },
            None if undivided.lacks_disk_for_subgroups() => DivisionRefusal::LacksDisk(self.setup.node),
            None => {
                return undivided.group.node_that_lacks_disk(now).map(DivisionRefusal::LacksDisk).map_or(Ok(()), Err);
            }
        })
    }

    pub fn division_stage(&self) -> DivisionStage {
        self.division.stage
    }
}
