//! The nodes on which the replicas and the leaders of the placed groups belong, as a pure function (decisions/replication.md#placement-of-replicas).
//!
//! The result is the one assignment with the lowest cost. A step toward it makes it cheaper by at least as much as any other
//! assignment. So the leaders of all groups work toward the same result, although each sees the others at another moment.

mod assignment;
#[cfg(test)]
mod tests;

use crate::{NodeKey, Rack};
use assignment::{Cost, Problem};

/// The weights of the aims, from the least important to the most important. No sum of one aim reaches the next weight.
const SAME_TRIPLES: Cost = 1 << 24;
const SAME_GROUPS: Cost = 1 << 50;
const FEW_MOVES: Cost = 1 << 66;
const EQUAL_LOAD: Cost = 1 << 82;
const OTHER_RACKS: Cost = 1 << 98;
const HAS_ROOM: Cost = 1 << 108;
/// The cost of a copy, in units of the cost of making a learner a voter.
const COPY: Cost = 3;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Layout {
    /// The number of replicas that each group should have.
    pub copies: usize,
    /// The members that neither leave nor retire, sorted by key.
    pub nodes: Vec<Candidate>,
    pub groups: Vec<GroupView>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Candidate {
    pub node: NodeKey,
    pub rack: Option<Rack>,
    pub state: NodeState,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum NodeState {
    Available,
    /// The node stops or is down. It keeps its votes and gets no new ones, so a restart moves no replica.
    Away,
    /// The node is away, and its rack is unknown.
    Unheard,
}

/// The replicas of a group. `voters` is empty if no replica has been heard.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct GroupView {
    pub voters: Vec<NodeKey>,
    pub learners: Vec<NodeKey>,
    pub leader: Option<NodeKey>,
    /// The nodes that have no room for a replica. They get one only if no other node can.
    pub unfit: Vec<NodeKey>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Target {
    /// The nodes that should be the voters, sorted by key.
    pub nodes: Vec<NodeKey>,
    pub copies: usize,
    pub leader: Option<NodeKey>,
    /// True if the layout is known only in part. The target then only replaces missing replicas.
    pub is_provisional: bool,
}

impl Layout {
    /// The target of each group.
    pub fn targets(&self) -> Vec<Target> {
        debug_assert!(self.nodes.is_sorted_by_key(|it| it.node), "all nodes see the candidates in the same order");
        let is_unheard =
            |node: &NodeKey| self.nodes.iter().any(|it| it.node == *node && it.state == NodeState::Unheard);
        let is_provisional = self.groups.iter().any(|it| it.voters.is_empty() || it.voters.iter().any(is_unheard));
        let replicas = self.place_replicas(is_provisional);
        let leaders = self.place_leaders(&replicas);
        let key = |at: &usize| self.nodes[*at].node;
        let target = |(nodes, leader): (&Vec<usize>, &Vec<usize>)| Target {
            nodes: nodes.iter().map(key).collect(),
            copies: self.copies,
            leader: leader.first().map(key),
            is_provisional,
        };
        replicas.iter().zip(&leaders).map(target).collect()
    }

    fn place_replicas(&self, is_provisional: bool) -> Vec<Vec<usize>> {
        let first_of_rack = |(at, own): (usize, &Candidate)| {
            self.nodes.iter().position(|it| own.rack.is_some() && it.rack == own.rack).unwrap_or(at)
        };
        let racks: Vec<usize> = self.nodes.iter().enumerate().map(first_of_rack).collect();
        let places: Vec<Cost> = self.nodes.iter().map(|node| self.place_among_groups(node)).collect();
        let cost = |group: usize, at: usize| {
            let (view, Candidate { node, state, .. }) = (&self.groups[group], self.nodes[at]);
            // Nodes of the same rank in their racks get the same groups, and all racks move the same groups first. That keeps
            // the sets of nodes few whose failure stops a group.
            let distance = (places[at] - 8 * (2 * group as Cost + 1)).pow(2) * SAME_TRIPLES + tie_break(group, node);
            let lack = if view.unfit.contains(&node) { HAS_ROOM } else { 0 };
            if view.voters.contains(&node) {
                return Some(lack + distance);
            }
            let moves = if view.learners.contains(&node) { FEW_MOVES } else { COPY * FEW_MOVES };
            let order = (self.groups.len() - group) as Cost * SAME_GROUPS;
            let caution = if is_provisional { OTHER_RACKS << 16 } else { 0 };
            (state == NodeState::Available).then_some(caution + lack + moves + order + distance)
        };
        Problem {
            groups: self.groups.len(),
            copies: self.copies,
            racks: &racks,
            rack_cost: OTHER_RACKS,
            load_cost: EQUAL_LOAD,
        }
        .solve(cost)
    }

    /// The rank of a node in its rack, on a scale with 16 steps for each group.
    fn place_among_groups(&self, own: &Candidate) -> Cost {
        let mates = || self.nodes.iter().filter(|other| other.rack == own.rack);
        let rank = mates().filter(|other| other.node < own.node).count();
        (8 * (2 * rank + 1) * self.groups.len() / mates().count()) as Cost
    }

    fn place_leaders(&self, replicas: &[Vec<usize>]) -> Vec<Vec<usize>> {
        let cost = |group: usize, at: usize| {
            let Candidate { node, state, .. } = self.nodes[at];
            let moves = if self.groups[group].leader == Some(node) { 0 } else { FEW_MOVES };
            (state == NodeState::Available && replicas[group].contains(&at)).then(|| moves + tie_break(group, node))
        };
        let racks: Vec<usize> = (0..self.nodes.len()).collect();
        Problem { groups: self.groups.len(), copies: 1, racks: &racks, rack_cost: 0, load_cost: EQUAL_LOAD }.solve(cost)
    }
}

/// A small number that is the same on all nodes, so that no two assignments have the same cost.
fn tie_break(group: usize, node: NodeKey) -> Cost {
    (xxhash_rust::xxh3::xxh3_64_with_seed(&node.number().to_le_bytes(), group as u64) as u16).into()
}
