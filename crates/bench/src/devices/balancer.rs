//! Chooses the node for each connection of a generator, as a load balancer does. It carries no bytes.

use serde::{Deserialize, Serialize};

use crate::dice::Dice;

/// Connections to one node that wait for their CONNACK. With seven generators they fit into the shipped backlog of a listener.
const PENDING_MAX: usize = 128;

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) enum Choice {
    #[default]
    Random,
    /// The node with the fewest connections. Devices queue while each node has its [`share`], or too many attempts.
    Even,
}

/// The state of the nodes, and the orders for all devices.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(crate) struct Steering {
    pub nodes: Vec<NodeState>,
    /// Only nodes that answer `GET /ready` with 200 get connections.
    pub follows_ready: bool,
    pub roaming: Roaming,
    pub has_sleepers: bool,
}

#[derive(Clone, Copy, Default, Serialize, Deserialize)]
pub(crate) struct NodeState {
    pub is_ready: bool,
    /// The operator has taken the node out of the balancer.
    pub is_drained: bool,
}

/// The reasons for which devices end connections that work.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Roaming {
    #[default]
    Never,
    /// Only to leave a node that gets no new connections. Another reconnect would hide a connection that is stuck.
    Reluctantly,
    /// After a random time.
    Freely,
}

impl Steering {
    pub(super) fn new(nodes: usize) -> Steering {
        Steering { nodes: vec![NodeState::default(); nodes], ..Steering::default() }
    }

    pub(super) fn offers(&self, node: usize) -> bool {
        !self.nodes[node].is_drained && (self.nodes[node].is_ready || !self.follows_ready)
    }
}

/// The most devices that a node gets. Without this limit, the first node after a full restart would run out of files.
pub(crate) fn share(devices: usize, nodes: usize) -> usize {
    (devices + devices / 20).div_ceil(nodes - 1)
}

pub(super) struct Balancer {
    choice: Choice,
    /// By node: all connections, and those that wait for their CONNACK.
    connections: Vec<usize>,
    pub pending: Vec<usize>,
}

impl Balancer {
    pub fn new(choice: Choice, nodes: usize) -> Balancer {
        Balancer { choice, connections: vec![0; nodes], pending: vec![0; nodes] }
    }

    /// Counts a new connection for one of the offered nodes, of which there is at least one. Returns `None` if the device has to wait.
    pub fn assign(&mut self, offered: &[usize], devices: usize, dice: &mut Dice) -> Option<usize> {
        let node = match self.choice {
            Choice::Random => offered[dice.roll(0..offered.len() as u64) as usize],
            Choice::Even => {
                let share = share(devices, self.connections.len());
                let has_capacity = |node: &usize| self.connections[*node] < share && self.pending[*node] < PENDING_MAX;
                offered.iter().copied().filter(has_capacity).min_by_key(|node| self.connections[*node])?
            }
        };
        self.connections[node] += 1;
        self.pending[node] += 1;
        Some(node)
    }

    pub fn release(&mut self, node: usize, was_pending: bool) {
        self.connections[node] -= 1;
        self.pending[node] -= usize::from(was_pending);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn six_nodes_take_all_devices_and_one_node_only_its_share() {
        let admitted = |offered: &[usize], answered: usize| {
            let (mut balancer, mut dice) = (Balancer::new(Choice::Even, 7), Dice::new(0, ""));
            let mut connect =
                || balancer.assign(offered, 100_000, &mut dice).map(|at| balancer.pending[at] -= answered);
            (0..100_000).filter_map(|_| connect()).count()
        };
        assert_eq!([admitted(&[0, 1, 3, 4, 5, 6], 1), admitted(&[2], 1)], [100_000, 17_500]);
        assert_eq!(admitted(&[2, 3], 0), 2 * PENDING_MAX);
    }

    #[test]
    fn a_drained_node_is_never_offered_and_an_unready_one_only_without_health_checks() {
        let mut steering = Steering::new(3);
        steering.nodes[0] = NodeState { is_ready: true, is_drained: true };
        steering.nodes[1].is_ready = true;
        assert_eq!([0, 1, 2].map(|node| steering.offers(node)), [false, true, true]);
        steering.follows_ready = true;
        assert_eq!([0, 1, 2].map(|node| steering.offers(node)), [false, true, false]);
    }
}
