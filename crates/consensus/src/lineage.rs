//! The earlier generations of a log. If one history replaces another, they tell which part of that one has to be imported (ADR 0034).

use std::cmp::Reverse;

use serde::{Deserialize, Serialize};

use crate::NodeKey;
use crate::id::GroupId;

const ANCESTORS_MAX: usize = 64;

/// The beginning of the part of a history that another one lacks. The default is all of it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fork {
    /// The last entry that both have.
    pub index: u64,
    /// The blobs of later entries have this address or a higher one.
    pub address: u64,
}

/// A log up to the entry with this term and index.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Prefix(pub GroupId, pub (u64, u64));

#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Lineage {
    /// The logs that this one continues, the oldest first. Format 1 does not tell them.
    pub ancestors: Vec<Prefix>,
    pub founding: Option<Founding>,
    /// A checkpoint has it at the end of its opening, where earlier versions ignore it.
    #[serde(skip)]
    pub usage: Usage,
}

/// The use that clients have made of a history since its node went on alone. Of two histories the more used one stays (ADR 0063).
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) enum Usage {
    Unused,
    /// Clients have held their sessions, and have asked for nothing.
    Connected,
    /// Also each history that did not begin alone, or that another node has shared.
    #[default]
    Served,
}

/// This replica has founded its generation.
#[derive(Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Founding {
    /// The entries that were committed by then.
    pub committed: Prefix,
    pub address: u64,
    /// The other one of two nodes, until it is back or removed.
    pub without: Option<NodeKey>,
}

impl Prefix {
    pub fn is_in(self, ancestors: &[Prefix]) -> bool {
        let Prefix(own, (term, index)) = self;
        ancestors.iter().any(|Prefix(group, last)| *group == own && last.0 >= term && last.1 >= index)
    }
}

impl Lineage {
    pub fn found(&mut self, parent: Prefix, founding: Founding) {
        self.ancestors.push(parent);
        self.ancestors.drain(..self.ancestors.len().saturating_sub(ANCESTORS_MAX));
        self.founding = Some(founding);
    }

    /// See [`crate::frame::Status::parent`].
    pub fn parent_of_unserved(&self) -> Option<(GroupId, u64)> {
        let Prefix(group, (_, index)) = self.founding.filter(|_| self.usage < Usage::Served)?.committed;
        Some((group, index))
    }

    /// True if this history, `own`, began alone, and the other node has begun `other` in the same way.
    pub fn is_rival(&self, own: GroupId, other: GroupId) -> bool {
        self.founding.is_some_and(|founding| founding.without.is_some())
            && other != own
            && self.ancestors.iter().all(|Prefix(ancestor, _)| *ancestor != other)
    }

    /// Damaged entries of the log `of` are skipped, so the state is not that of the log any more. Returns the least of all
    /// histories, which any other one replaces.
    pub fn leave_gap(&mut self, of: GroupId) -> GroupId {
        if self.before_gap(of).is_none() {
            *self = Lineage { ancestors: vec![Prefix(of, (0, 0))], ..Lineage::default() };
        }
        least(of)
    }

    /// The log of which `group` is a copy with a gap.
    fn before_gap(&self, group: GroupId) -> Option<GroupId> {
        self.ancestors.first().filter(|_| group == least(group)).map(|Prefix(of, _)| *of)
    }

    /// `None` if the history `group` with these ancestors has all that is `applied` here.
    pub fn fork(&self, applied: Prefix, group: GroupId, ancestors: &[Prefix]) -> Option<Fork> {
        let includes = |prefix: Prefix| prefix.is_in(ancestors);
        if let Some(whole) = self.before_gap(applied.0) {
            return (group != whole && !includes(Prefix(whole, applied.1))).then(Fork::default);
        }
        // With format 1 only the longest log founds a generation.
        let is_of_format_1 = ancestors.is_empty() && group.generation > applied.0.generation;
        let shared = self.founding.filter(|founding| includes(founding.committed));
        let fork = shared.map(|founding| Fork { index: founding.committed.1.1, address: founding.address });
        (!includes(applied) && !is_of_format_1).then(|| fork.unwrap_or_default())
    }
}

fn least(of: GroupId) -> GroupId {
    GroupId { generation: 1, founded_at: Reverse(u64::MAX), ..of }
}
