//! Properties of the placement, on random clusters.

use std::collections::BTreeSet;

use super::*;
use crate::id::{ReplicaId, SeededRng};

const GROUPS: usize = 12;

struct Cluster {
    layout: Layout,
    dice: SeededRng,
    /// The number of racks that new nodes are spread over, or 0.
    racks: usize,
    joined: usize,
}

impl Cluster {
    /// A cluster whose first three nodes have all groups.
    fn new(seed: u64, racks: usize) -> Cluster {
        let layout = Layout { copies: 3, ..Layout::default() };
        let mut cluster = Cluster { layout, dice: SeededRng(seed), racks, joined: 0 };
        cluster.join(3);
        let voters = cluster.keys();
        cluster.layout.groups = vec![GroupView { leader: Some(voters[0]), voters, ..GroupView::default() }; GROUPS];
        cluster
    }

    fn keys(&self) -> Vec<NodeKey> {
        self.layout.nodes.iter().map(|it| it.node).collect()
    }

    fn join(&mut self, count: usize) {
        for number in self.joined..self.joined + count {
            let node = ReplicaId(self.dice.next_in_range(1..1 << 32) << 24).node();
            let rack = number.checked_rem(self.racks).map(|rack| Rack::from_name(&rack.to_string()));
            self.layout.nodes.push(Candidate { node, rack, state: NodeState::Available });
        }
        self.joined += count;
        self.layout.nodes.sort_by_key(|it| it.node);
    }

    /// Makes all moves, and returns the number of copies.
    fn settle(&mut self) -> usize {
        let (targets, mut copies) = (self.layout.targets(), 0);
        for (view, target) in self.layout.groups.iter_mut().zip(&targets) {
            copies += target.nodes.iter().filter(|it| !view.voters.contains(it) && !view.learners.contains(it)).count();
            *view = GroupView { voters: target.nodes.clone(), leader: target.leader, ..GroupView::default() };
        }
        assert_eq!(self.layout.targets(), targets, "the placement rests");
        copies
    }

    /// The difference between the nodes with the most and the fewest groups for which `has` is true.
    fn spread(&self, nodes: &[NodeKey], has: impl Fn(&GroupView, NodeKey) -> bool) -> usize {
        let counts = || nodes.iter().map(|node| self.layout.groups.iter().filter(|view| has(view, *node)).count());
        counts().max().unwrap() - counts().min().unwrap()
    }

    fn triples(&self) -> usize {
        self.layout.groups.iter().map(|view| &view.voters).collect::<BTreeSet<_>>().len()
    }

    fn racks_of(&self, view: &GroupView) -> usize {
        let has = |rack| self.layout.nodes.iter().any(|it| it.rack == Some(rack) && view.voters.contains(&it.node));
        (0..self.racks).filter(|rack| has(Rack::from_name(&rack.to_string()))).count()
    }
}

#[test]
fn replicas_and_leaders_are_spread_evenly_over_3_to_36_nodes_in_different_racks() {
    for racks in [0, 2, 3, 4] {
        let mut cluster = Cluster::new(racks as u64, racks);
        for count in [3, 4, 5, 6, 7, 9, 12, 18, 24, 36] {
            cluster.join(count - cluster.joined);
            cluster.settle();
            for view in &cluster.layout.groups {
                assert_eq!((view.voters.len(), cluster.racks_of(view)), (3, racks.min(3)), "{count} nodes");
            }
            for own in &cluster.layout.nodes {
                let is_peer = |other: &&Candidate| count.is_multiple_of(racks.max(1)) || other.rack == own.rack;
                let peers: Vec<NodeKey> = cluster.layout.nodes.iter().filter(is_peer).map(|it| it.node).collect();
                assert!(cluster.spread(&peers, |view, node| view.voters.contains(&node)) <= 1, "{count} in {racks}");
            }
            assert!(cluster.spread(&cluster.keys(), |view, node| view.leader == Some(node)) <= 1, "{count} in {racks}");
        }
    }
}

#[test]
fn growth_from_6_to_9_nodes_copies_at_most_1_2_times_the_data() {
    for (seed, racks, step) in (0..4).flat_map(|seed| [(seed, 0, 1), (seed, 0, 3), (seed, 3, 1), (seed, 3, 3)]) {
        let mut cluster = Cluster::new(seed, racks);
        let mut grow = || (0..3 / step).map(|_| (cluster.join(step), cluster.settle()).1).sum::<usize>();
        let (_, copies) = (grow(), grow());
        assert!(10 * copies <= 12 * GROUPS, "{copies} copies with {racks} racks");
    }
}

#[test]
fn nodes_that_join_in_threes_or_in_racks_form_few_triples() {
    for (seed, racks, step) in (0..6).flat_map(|seed| [(seed, 0, 3), (seed, 3, 1), (seed, 3, 3)]) {
        let mut cluster = Cluster::new(seed, racks);
        for triples in [2, 3] {
            for _ in 0..3 / step {
                cluster.join(step);
                cluster.settle();
            }
            assert_eq!(cluster.triples(), triples, "seed {seed}, {racks} racks");
        }
    }
}

#[test]
fn a_division_copies_nothing_because_all_nodes_have_learners() {
    for racks in [0, 3] {
        let mut cluster = Cluster::new(1, racks);
        cluster.join(6);
        let all = cluster.keys();
        for view in &mut cluster.layout.groups {
            view.learners = all.iter().copied().filter(|node| !view.voters.contains(node)).collect();
        }
        assert_eq!((cluster.settle(), cluster.triples()), (0, 3));
    }
}

#[test]
fn the_target_stays_the_same_while_the_groups_move_in_any_order() {
    for seed in 0..6 {
        let mut cluster = Cluster::new(seed, [0, 3, 2][seed as usize % 3]);
        cluster.join(seed as usize % 4);
        cluster.settle();
        cluster.layout.nodes.remove(0);
        cluster.join(1 + seed as usize);
        let nodes = |layout: &Layout| layout.targets().into_iter().map(|target| target.nodes).collect::<Vec<_>>();
        let wanted = nodes(&cluster.layout);
        for _ in 0..400 {
            let group = cluster.dice.next_in_range(0..GROUPS as u64) as usize;
            let (view, wanted_here) = (&mut cluster.layout.groups[group], &wanted[group]);
            if view.voters.len() > 3 {
                let old = view.voters.iter().position(|node| !wanted_here.contains(node)).unwrap();
                view.learners.push(view.voters.remove(old));
            } else if let Some(learner) = view.learners.pop() {
                view.voters.extend(wanted_here.contains(&learner).then_some(learner));
            } else if let Some(new) = wanted_here.iter().find(|node| !view.voters.contains(node)) {
                view.learners.push(*new);
            } else {
                continue;
            }
            assert_eq!(nodes(&cluster.layout), wanted, "seed {seed}");
        }
        assert_eq!(cluster.settle(), 0);
    }
}

#[test]
fn a_node_that_is_away_loses_only_its_leaders() {
    for (state, racks) in [(NodeState::Away, 0), (NodeState::Away, 3), (NodeState::Unheard, 3)] {
        let mut cluster = Cluster::new(7, racks);
        cluster.join(4);
        cluster.settle();
        for at in 0..7 {
            let own = cluster.layout.nodes[at];
            let rack = own.rack.filter(|_| state == NodeState::Away);
            cluster.layout.nodes[at] = Candidate { state, rack, ..own };
            assert_eq!(cluster.settle(), 0);
            assert!(cluster.layout.groups.iter().all(|view| view.leader.is_some_and(|node| node != own.node)));
            cluster.layout.nodes[at] = own;
            assert_eq!(cluster.settle(), 0);
        }
    }
}

#[test]
fn the_groups_follow_a_cluster_that_shrinks_to_one_node() {
    let mut cluster = Cluster::new(3, 3);
    cluster.join(3);
    cluster.settle();
    for count in (1..6).rev() {
        cluster.layout.nodes.pop();
        cluster.settle();
        assert!(cluster.layout.groups.iter().all(|view| view.voters.len() == count.min(3)));
    }
}
