//! Computes the nodes on which the twelve groups should have their replicas, from the statuses of the members, and gives each
//! group its target.

use super::Group;
use crate::placed::{CopyPace, StopRisk};
use crate::placement::{Candidate, GroupView, Layout, NodeState, Target};
use crate::timing::STATUS_MS;
use crate::{Machine, NodeKey, Now};

/// Decides where the replicas and the leaders of all placed groups belong. Each node has one, and all come to the same result.
#[derive(Default)]
pub struct Placement {
    /// The interval of [`STATUS_MS`] of the last update.
    interval: Option<u64>,
    layout: Layout,
    targets: Vec<Target>,
}

impl Placement {
    /// Gives each group its target. `groups` are all placed groups of this node, in the same order on all nodes. Most calls
    /// return at once.
    pub fn update<'a, M: Machine + 'a, T: 'a>(&mut self, groups: impl Iterator<Item = &'a mut Group<M, T>>, now: Now) {
        if self.interval.replace(now.at / STATUS_MS) == self.interval {
            return;
        }
        let mut groups: Vec<&mut Group<M, T>> = groups.collect();
        let began_empty = groups.iter().all(|group| group.began_empty);
        groups.iter_mut().for_each(|group| group.began_empty = began_empty);
        set_copy_paces(&mut groups, now);
        let Some(first) = groups.first() else { return };
        debug_assert!(first.setup.is_placed, "every node keeps its replica of a group that is not placed");
        let heard = first.peers.members().filter_map(|node| first.peers.last_status(node));
        let (mut nodes, surplus) = (first.candidates(now), first.surplus_replicants(now));
        nodes.retain(|candidate| !surplus.contains(&candidate.node));
        let copies = heard.map(|status| status.placed.copies.into()).fold(first.setup.voters, usize::max);
        let layout = Layout {
            copies: if surplus.is_empty() { copies } else { copies.min(nodes.len()) },
            nodes,
            groups: groups.iter().map(|group| group.view(now)).collect(),
        };
        if layout != self.layout {
            (self.targets, self.layout) = (layout.targets(), layout);
        }
        for (group, target) in groups.into_iter().zip(&self.targets).filter(|(group, it)| group.placed.target != **it) {
            if group.placed.target.nodes != target.nodes || group.placed.target.leader != target.leader {
                group.placed.unsettle(now);
            }
            group.placed.target.clone_from(target);
        }
    }
}

/// Gives the disks and the network to the groups that stops endanger most. A copy that does not fit holds up no other one.
fn set_copy_paces<M: Machine, T>(groups: &mut [&mut Group<M, T>], now: Now) {
    let fitting = groups.iter().filter(|group| {
        !group.lacks_room_for_snapshot() && group.peers.recent_statuses(now.at).all(|it| !it.placed.lacks_room)
    });
    let worst = fitting.map(|group| group.copy_urgency(now)).max().unwrap_or_default();
    for group in groups {
        group.placed.copy_pace = match group.copy_urgency(now) {
            own if own < worst => CopyPace::Yielding,
            StopRisk::None => CopyPace::Limited,
            _ => CopyPace::Full,
        };
    }
}

impl<M: Machine, T> Group<M, T> {
    /// The members that may have replicas, sorted by key.
    fn candidates(&self, now: Now) -> Vec<Candidate> {
        let other = |node| match self.peers.last_status(node) {
            _ if self.is_retiring(node, now) => None,
            None => Some(Candidate { node, rack: None, state: NodeState::Unheard }),
            Some(status) if status.placed.is_leaving => None,
            Some(status) => {
                let is_available = self.is_running(node, now) && !status.is_stopping;
                let state = if is_available { NodeState::Available } else { NodeState::Away };
                Some(Candidate { node, rack: status.rack, state })
            }
        };
        let state = if self.is_stopping { NodeState::Away } else { NodeState::Available };
        let own =
            (!self.placed.is_leaving).then_some(Candidate { node: self.setup.node, rack: self.setup.rack, state });
        let mut all: Vec<Candidate> = self.peers.members().filter_map(other).chain(own).collect();
        all.sort_unstable_by_key(|candidate| candidate.node);
        all
    }

    fn view(&self, now: Now) -> GroupView {
        let voters: Vec<NodeKey> = self.voter_nodes().collect();
        let listed = self.known_replicas().into_iter().flat_map(|replicas| &replicas.learners).copied();
        // A replica that has taken a new id is not listed, but has the state.
        let with_state = self.peers.recent_statuses(now.at).filter(|it| it.group.is_some()).map(|it| it.replica);
        let all = listed.chain(with_state).chain(self.has_replica().then_some(self.replica));
        let mut learners: Vec<NodeKey> = all.map(|id| id.node()).filter(|node| !voters.contains(node)).collect();
        learners.sort_unstable();
        learners.dedup();
        let unfit = self.peers.recent_statuses(now.at).filter(|it| it.group.is_none() && it.tail.room.is_unfit);
        let unfit = unfit.map(|it| it.replica.node()).chain(self.declines_replica(now).then_some(self.setup.node));
        GroupView { voters, learners, leader: self.leader(now), unfit: unfit.collect() }
    }
}
