//! The earlier generations of a Raft log. If one history replaces another, they tell which part of the loser to import
//! (decisions/replication.md#a-replaced-history-is-imported).

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::id::GroupId;
use crate::ledger::ProposalLedger;
use crate::{NodeKey, codec};

pub(crate) const ANCESTORS_MAX: usize = 64;

/// The point from which a Raft history has entries that another history lacks. The default value means the whole history.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The index of the last entry that both histories have.
    pub index: u64,
    /// The blobs of later entries have this address or a higher one.
    pub address: u64,
}

/// A prefix of a Raft log: the id of its history, and the term and index of its last entry.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct LogPrefix(pub GroupId, pub (u64, u64));

/// The last entry of a log that was divided, with the earlier generations of that log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LogEnd {
    pub(crate) last: LogPrefix,
    pub(crate) ancestors: Vec<LogPrefix>,
    /// Tells a node that has missed the last entries which of its proposals they have.
    #[serde(deserialize_with = "codec::or_default")]
    pub(crate) ledger: ProposalLedger,
}

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Lineage {
    /// The earlier Raft log generations that this log continues, oldest first. Storage format 1 does not record them.
    pub ancestors: Vec<LogPrefix>,
    pub founding: Option<GenerationStart>,
    /// Not serialized here: a checkpoint stores this field and the next at the end of its header, where earlier versions
    /// ignore them.
    #[serde(skip)]
    pub usage: Usage,
    #[serde(skip)]
    pub tail: UncommittedTail,
}

/// The entries behind [`GenerationStart::committed`] that the new generation has taken over: the term of each, and the point
/// behind it. The other one of two nodes may have taken over some of them too.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct UncommittedTail(pub Vec<(u64, Fork)>);

impl UncommittedTail {
    /// The point behind the last entry that a log with this last entry certainly has. A later term may have replaced them all.
    fn shared_with(&self, (last_term, last_index): (u64, u64)) -> Option<Fork> {
        self.0.iter().rfind(|(term, fork)| *term == last_term && fork.index <= last_index).map(|(_, fork)| *fork)
    }
}

/// The extent to which clients have used a Raft history since its node began to run alone. When two histories merge, the
/// more used history wins (decisions/replication.md#one-of-two-nodes-goes-on-alone).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Usage {
    Unused,
    /// Clients have stayed connected to their sessions, but have made no request.
    Connected,
    /// Clients have made requests. Also used if the history did not begin on a lone node, or another node has joined it.
    #[default]
    Served,
}

/// The point at which this replica has created its generation of the Raft log.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct GenerationStart {
    /// The entries that were committed when the generation was founded.
    pub committed: LogPrefix,
    pub address: u64,
    /// The missing peer of a two-node cluster, until it is back or removed.
    pub without: Option<NodeKey>,
}

impl LogPrefix {
    pub fn is_in(self, ancestors: &[LogPrefix]) -> bool {
        let LogPrefix(own, (term, index)) = self;
        ancestors.iter().any(|LogPrefix(group, last)| *group == own && last.0 >= term && last.1 >= index)
    }
}

impl Lineage {
    pub fn record_new_generation(&mut self, parent: LogPrefix, founding: GenerationStart, tail: UncommittedTail) {
        self.ancestors.push(parent);
        self.ancestors.drain(..self.ancestors.len().saturating_sub(ANCESTORS_MAX));
        (self.founding, self.tail) = (Some(founding), tail);
    }

    /// The parent log and its last committed index, if no client has used this history. See
    /// [`crate::frame::Status::parent`].
    pub fn parent_if_unused(&self) -> Option<(GroupId, u64)> {
        let LogPrefix(group, (_, index)) = self.founding.filter(|_| self.usage < Usage::Served)?.committed;
        Some((group, index))
    }

    /// True if both nodes of a two-node cluster have continued alone: this node in history `own`, its peer in `other`.
    pub fn is_split_brain_with(&self, own: GroupId, other: GroupId) -> bool {
        self.founding.is_some_and(|founding| founding.without.is_some())
            && other != own
            && self.ancestors.iter().all(|LogPrefix(ancestor, _)| *ancestor != other)
    }

    /// Records that damaged entries of the log `of` are skipped, so that the state no longer matches that log. Returns the
    /// lowest history id, which any other history replaces.
    pub fn record_gap(&mut self, of: GroupId) -> GroupId {
        if self.log_before_gap(of).is_none() {
            *self = Lineage { ancestors: vec![LogPrefix(of, (0, 0))], ..Lineage::default() };
        }
        lowest_group_id(of)
    }

    /// If the history `group` was created by skipping damaged entries, returns the id of the original history.
    fn log_before_gap(&self, group: GroupId) -> Option<GroupId> {
        self.ancestors.first().filter(|_| group == lowest_group_id(group)).map(|LogPrefix(of, _)| *of)
    }

    /// Returns the point from which local entries must be imported into the Raft history `group`. `None` if that history
    /// already has all entries that are `applied` here.
    pub fn find_fork(&self, applied: LogPrefix, group: GroupId, ancestors: &[LogPrefix]) -> Option<Fork> {
        let includes = |prefix: LogPrefix| prefix.is_in(ancestors);
        if let Some(original) = self.log_before_gap(applied.0) {
            return (group != original && !includes(LogPrefix(original, applied.1))).then(Fork::default);
        }
        // In releases with storage format 1, only the node with the longest log creates a new generation.
        let is_of_format_1 = ancestors.is_empty() && group.generation > applied.0.generation;
        let shared = self.founding.filter(|founding| includes(founding.committed));
        let fork = shared.map(|GenerationStart { committed: LogPrefix(parent, (_, index)), address, .. }| {
            let other = ancestors.iter().find(|LogPrefix(of, _)| *of == parent);
            other.and_then(|LogPrefix(_, last)| self.tail.shared_with(*last)).unwrap_or(Fork { index, address })
        });
        (!includes(applied) && !is_of_format_1).then(|| fork.unwrap_or_default())
    }
}

fn lowest_group_id(of: GroupId) -> GroupId {
    GroupId { generation: 1, founded_at: Reverse(u64::MAX), ..of }
}
