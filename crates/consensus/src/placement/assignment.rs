//! Assigns groups to nodes at the lowest cost, as a minimum-cost flow by successive shortest paths. Each unit of flow is a replica:
//! source → group → the group's share of a rack → node → sink.

pub(super) type Cost = i128;

pub(super) struct Problem<'a> {
    pub groups: usize,
    /// The number of nodes that each group gets, if so many may have it.
    pub copies: usize,
    /// The rack of each node, as a number below the number of nodes.
    pub racks: &'a [usize],
    /// The cost of a replica for each other replica of its group in its rack, and for each other replica on its node.
    pub rack_cost: Cost,
    pub load_cost: Cost,
}

/// An edge with a capacity of one. It is turned around while it carries flow.
struct Edge {
    from: usize,
    to: usize,
    cost: Cost,
}

const SOURCE: usize = 0;
const SINK: usize = 1;

impl Problem<'_> {
    /// Returns the nodes of each group in ascending order. `cost` takes a group and a node, and is `None` if that node must not
    /// have the group.
    pub fn solve(&self, cost: impl Fn(usize, usize) -> Option<Cost>) -> Vec<Vec<usize>> {
        let nodes = self.racks.len();
        let (first_node, first_group, first_share) = (2, 2 + nodes, 2 + nodes + self.groups);
        let (mut edges, mut choices) = (Vec::new(), Vec::new());
        for group in 0..self.groups {
            let own = first_group + group;
            edges.extend((0..self.copies.min(nodes)).map(|_| Edge { from: SOURCE, to: own, cost: 0 }));
            let mut in_rack = vec![0; nodes];
            for (node, cost) in (0..nodes).filter_map(|node| Some((node, cost(group, node)?))) {
                let (rack, share) = (self.racks[node], first_share + group * nodes + self.racks[node]);
                edges.push(Edge { from: own, to: share, cost: in_rack[rack] * self.rack_cost });
                in_rack[rack] += 1;
                choices.push((edges.len(), group, node));
                edges.push(Edge { from: share, to: first_node + node, cost });
            }
        }
        for node in first_node..first_group {
            edges.extend((0..self.groups as Cost).map(|load| Edge {
                from: node,
                to: SINK,
                cost: load * self.load_cost,
            }));
        }
        while augment(&mut edges, first_share + self.groups * nodes) {}
        let mut assigned = vec![Vec::new(); self.groups];
        for (_, group, node) in choices.into_iter().filter(|(edge, _, node)| edges[*edge].from == first_node + node) {
            debug_assert!(assigned[group].len() < self.copies, "no group gets more replicas than it should have");
            assigned[group].push(node);
        }
        assigned
    }
}

/// Sends one unit along the cheapest path, which the algorithm of Bellman and Ford finds. Returns false if there is no path.
fn augment(edges: &mut [Edge], vertices: usize) -> bool {
    // The cost of the cheapest known path to each vertex, and its last edge.
    let mut paths: Vec<Option<(Cost, usize)>> = vec![None; vertices];
    paths[SOURCE] = Some((0, 0));
    let mut has_improved = true;
    while std::mem::take(&mut has_improved) {
        for (number, edge) in edges.iter().enumerate() {
            if let Some((before, _)) = paths[edge.from]
                && paths[edge.to].is_none_or(|(known, _)| before + edge.cost < known)
            {
                (paths[edge.to], has_improved) = (Some((before + edge.cost, number)), true);
            }
        }
    }
    let mut at = SINK;
    while let Some((_, number)) = paths[at].filter(|_| at != SOURCE) {
        let Edge { from, to, cost } = edges[number];
        (edges[number], at) = (Edge { from: to, to: from, cost: -cost }, from);
    }
    at == SOURCE
}
