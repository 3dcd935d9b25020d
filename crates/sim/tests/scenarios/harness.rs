//! The handles by which a story uses the simulated world. A story reads like a test of `tests/it`. Each call that waits lets
//! simulated time pass, and fails after 30 s of it. With `SESSION_GROUPS=12` in the environment, all clusters are divided.

mod client;
mod config;
mod node;
mod stage;

use std::ops::Deref;

use broker::replica::{DivisionStage, ReplicaMetrics, SessionGroup};
use consensus::{GroupReport, Role};
use sim::world::AfterStop;

pub use self::config::Config;
pub use client::{Client, Connect, Packet};
pub use node::Node;
use stage::SharedStage;

/// Milliseconds within which a silent node counts as down.
pub const SILENT_MS: u64 = 2_000;
/// The shortest such time. The last heartbeat may precede the silence by 400 ms.
pub const SILENT_MIN_MS: u64 = 1_250;
/// Milliseconds without a change after which the groups count as placed.
const REST_MS: u64 = 1_500;

/// The subgroup that has the session `device`, which most stories use. With twelve groups, the order of the nodes of a new
/// cluster, [`Cluster::leader`] and [`Node::role`] refer to this subgroup.
pub fn main_group() -> SessionGroup {
    SessionGroup::subgroup_for(b"device")
}

/// A client id that begins with `name`, and belongs to this subgroup.
pub fn id_in(subgroup: SessionGroup, name: &str) -> String {
    let mut ids = (0..).map(|n| format!("{name}-{n}"));
    ids.find(|id| SessionGroup::subgroup_for(id.as_bytes()) == subgroup).expect("each part has ids")
}

/// The nodes of a story, by index.
pub struct Cluster {
    stage: SharedStage,
    nodes: Vec<Node>,
}

impl Cluster {
    /// Starts a cluster with the shipped settings. Its first node is the leader, and its learners or guests come last.
    pub fn new(count: usize) -> Cluster {
        Cluster::with(count, |_| {})
    }

    /// The same; `set` changes the settings of all nodes.
    pub fn with(count: usize, set: impl FnOnce(&mut Config)) -> Cluster {
        let mut cluster = Cluster::form(&vec![None; count], set);
        let roles = [Role::Leader, Role::Voter, Role::Learner, Role::Guest];
        cluster.nodes.sort_by_cached_key(|node| roles.iter().position(|role| node.role() == *role));
        cluster
    }

    /// Starts a cluster with one node for each entry, in this order and in that rack.
    pub fn in_racks(racks: &[&'static str], set: impl FnOnce(&mut Config)) -> Cluster {
        Cluster::form(&Vec::from_iter(racks.iter().copied().map(Some)), set)
    }

    fn form(racks: &[Option<&'static str>], set: impl FnOnce(&mut Config)) -> Cluster {
        let mut config = Config::shipped();
        set(&mut config);
        // The members meet without a Raft log, so that no join leaves an import or a move behind.
        let mut meeting = config.clone();
        meeting.in_memory();
        let mut cluster = Cluster::start(racks.len(), &meeting);
        cluster[1..].iter().for_each(|node| node.join(&cluster[0]));
        cluster.until("all nodes know each other", || cluster.iter().all(|node| node.running_members() == racks.len()));
        // The first node founds the Raft log, as it has the lowest key.
        cluster.nodes.sort_by_key(Node::key);
        for (node, rack) in cluster.iter().zip(racks) {
            node.kill();
            node.configure(|next| *next = Config { rack: rack.or(config.rack), ..config.clone() });
        }
        cluster.start_all();
        if config.is_quorum() {
            cluster.is_healthy();
            if config.is_divided() {
                cluster.is_at_rest();
            }
        }
        cluster
    }

    /// Starts single nodes, which can join each other.
    pub fn apart(count: usize) -> Cluster {
        Cluster::apart_with(count, |_| {})
    }

    pub fn apart_with(count: usize, set: impl FnOnce(&mut Config)) -> Cluster {
        let mut config = Config::shipped();
        set(&mut config);
        Cluster::start(count, &config)
    }

    fn start(count: usize, config: &Config) -> Cluster {
        let stage = SharedStage::new(count, config);
        let cluster = Cluster { nodes: (0..count).map(|number| Node::new(stage.clone(), number)).collect(), stage };
        cluster.start_all();
        cluster
    }

    /// Starts all nodes at once, and waits until they admit clients.
    #[track_caller]
    pub fn start_all(&self) {
        self.start_together(&Vec::from_iter(0..self.len()));
        self.iter().for_each(Node::is_ready);
    }

    /// The simulated time in milliseconds.
    pub fn now(&self) -> u64 {
        self.stage.now()
    }

    /// Lets so many milliseconds pass.
    pub fn wait(&self, ms: u64) {
        self.stage.within(ms, || false);
    }

    /// Lets time pass until a condition holds.
    #[track_caller]
    pub fn until(&self, what: &str, holds: impl FnMut() -> bool) {
        self.stage.until(what, holds);
    }

    /// Waits until exactly one node leads, and returns its index.
    #[track_caller]
    pub fn leader(&self) -> usize {
        let leaders = || Vec::from_iter((0..self.len()).filter(|n| self[*n].role() == Role::Leader));
        self.until("one node leads", || leaders().len() == 1);
        leaders()[0]
    }

    /// Waits until exactly one node leads this group, and returns its index.
    #[track_caller]
    pub fn leader_of(&self, group: SessionGroup) -> usize {
        let leaders =
            || Vec::from_iter((0..self.len()).filter(|n| self[*n].participant(group).group.role == Role::Leader));
        self.until("one node leads the group", || leaders().len() == 1);
        leaders()[0]
    }

    /// The indexes of the voters of a group, as its leader knows them.
    #[track_caller]
    pub fn voters_of(&self, group: SessionGroup) -> Vec<usize> {
        let voters = self[self.leader_of(group)].participant(group).group.voters;
        (0..self.len()).filter(|n| voters.contains(&self[*n].key())).collect()
    }

    /// Waits until all running nodes serve and follow all groups, and the voters are as many of them as the settings ask for.
    #[track_caller]
    pub fn is_healthy(&self) {
        let running: Vec<&Node> = self.iter().filter(|node| node.runs()).collect();
        for node in &running {
            let wanted = running.len().min(node.config().voters);
            let is_healthy = |group: SessionGroup| {
                let (is_subgroup, ReplicaMetrics { group, is_waiting, .. }) =
                    (group.is_subgroup(), node.participant(group));
                // A node that has dropped its state is still listed as a voter, under its former replica id.
                let are_intact = !is_subgroup || group.copies.len() == wanted;
                let are_running = group.voters.iter().all(|key| running.iter().any(|node| node.key() == *key));
                let is_current = !is_waiting && group.role != Role::Waiting && group.lag == 0;
                group.leader.is_some() && is_current && are_running && are_intact && group.voters.len() == wanted
            };
            self.until("all replicas are healthy", || {
                let is_settled = matches!(node.division_stage(), DivisionStage::Undivided | DivisionStage::Divided);
                let serves = self.stage.world().admits_clients(node.number) && node.running_members() == running.len();
                serves && is_settled && node.groups().iter().all(is_healthy)
            });
        }
    }

    /// Waits until no replica has to move, and no leader has changed for a second.
    #[track_caller]
    pub fn is_at_rest(&self) {
        let (mut leaders, mut since) = (Vec::new(), self.now());
        self.until("the replicas and the leaders rest", || {
            let participants =
                self.iter().flat_map(|node| node.groups().iter().map(|group| node.participant(group).group));
            let rests = |it: &GroupReport| it.wanted.iter().all(|key| it.voters.contains(key)) && it.moves.is_empty();
            let now: Vec<_> = participants
                .map(|it| it.leader.filter(|_| rests(&it) && (it.wanted.is_empty() || it.learners.is_empty())))
                .collect();
            if now != leaders || now.contains(&None) {
                (leaders, since) = (now, self.now());
            }
            self.now() >= since + REST_MS
        });
    }

    /// Divides the sessions, and waits until all running nodes serve them again.
    #[track_caller]
    pub fn divide(&self) {
        self.iter().find(|node| node.runs()).expect("a node runs").divide().expect("the cluster can be divided");
        self.is_divided();
    }

    /// Waits until all running nodes have opened the twelve groups.
    #[track_caller]
    pub fn is_divided(&self) {
        let is_done = |node: &Node| node.division_stage() == DivisionStage::Divided && !node.replica().is_waiting;
        self.until("all nodes are divided", || self.iter().all(|node| !node.runs() || is_done(node)));
    }

    /// Cuts these nodes off from the others. Both sides notice that within [`SILENT_MS`].
    pub fn cut(&self, indexes: &[usize]) {
        let side = Vec::from_iter(indexes.iter().map(|n| self[*n].number));
        self.stage.act(|world| world.isolate(&side));
    }

    /// Cuts two nodes off from each other. Both still reach the others.
    pub fn cut_link(&self, a: usize, b: usize) {
        let (a, b) = (self[a].number, self[b].number);
        self.stage.act(|world| world.network.cuts.extend([(a, b), (b, a)]));
    }

    /// Holds back the frames of the replicas of one node to another. Both nodes still count each other as running.
    pub fn delay_frames(&self, from: usize, to: usize) {
        self.stage.act(|world| world.hold_frames(self[from].number, self[to].number));
    }

    pub fn release_frames(&self) {
        self.stage.act(|world| self.iter().for_each(|node| world.release_frames(node.number)));
    }

    pub fn release_frames_from(&self, index: usize) {
        self.stage.act(|world| world.release_frames(self[index].number));
    }

    pub fn heal_from(&self, index: usize) {
        self.stage.act(|world| world.end_cuts_from(self[index].number));
    }

    /// Ends all cuts so that the replicas hear each other again at one moment, and get no frame from before it.
    pub fn heal_at_once(&self) {
        let cuts = self.stage.world().network.cuts.clone();
        self.stage.act(|world| cuts.iter().for_each(|(from, to)| world.hold_frames(*from, *to)));
        self.heal();
        self.until("all nodes reach each other", || self.iter().all(|node| node.running_members() == self.len()));
        self.stage.act(|world| world.hosts.iter_mut().for_each(|host| host.holds.frames.clear()));
    }

    /// Drops the frames of all replicas to a node, or ends that.
    pub fn lose_frames_to(&self, index: usize, is_lost: bool) {
        self.stage.act(|world| world.hosts[self[index].number].frame_loss = is_lost.into());
    }

    /// Breaks the connections of all data lanes.
    pub fn break_lanes(&self) {
        self.stage.act(|world| world.break_streams(|end| end.role != sim::network::Role::Control));
    }

    /// Ends all cuts. Each link returns with its next dial, and may bring old frames.
    pub fn heal(&self) {
        self.stage.act(|world| world.end_cuts());
    }

    /// Starts these nodes at once, and does not wait until they admit clients.
    pub fn start_together(&self, indexes: &[usize]) {
        self.stage.change(|stage| indexes.iter().for_each(|n| stage.start(self[*n].number)));
    }

    /// Gives the shards of a starting node no further routes for this time, and waits until it admits clients.
    #[track_caller]
    pub fn finish_start_without_routes(&self, index: usize, ms: u64) {
        self[index].delay_routes(ms);
        self[index].is_ready();
    }

    /// Sends SIGTERM to these nodes.
    pub fn begin_stops(&self, indexes: &[usize]) {
        self.stage.act(|world| indexes.iter().for_each(|n| world.stop_in_steps(self[*n].number, AfterStop::Exit)));
    }

    /// Stops these nodes at once, in good order.
    #[track_caller]
    pub fn stop_together(&self, indexes: &[usize]) {
        self.begin_stops(indexes);
        self.until("the nodes have stopped", || indexes.iter().all(|n| !self[*n].runs()));
    }
}

impl Deref for Cluster {
    type Target = [Node];

    fn deref(&self) -> &[Node] {
        &self.nodes
    }
}
