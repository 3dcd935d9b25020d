//! Nodes with disks and a network in memory. Each has the undivided log, or all its subgroups.

use std::collections::BTreeMap;

use super::machine::{END, Numbers};
use crate::id::ReplicaId;
use crate::{
    Bytes, CheckpointStep, Continuity, Effect, Ending, Event, Group, JournalRead, MemberState, NodeKey, Now, Placement,
    RECORD_HEADER_BYTES, Rack, Recovery, Setup, Transfers, Uptime, codec,
};

pub const SUBGROUPS: usize = 4;
/// Milliseconds that a frame or a disk takes.
pub const STEP_MS: u64 = 10;

#[derive(Clone, Default)]
struct Disk {
    records: BTreeMap<u64, Vec<u8>>,
    synced: u64,
    checkpoint: Vec<Vec<u8>>,
    unfinished: Vec<Vec<u8>>,
    /// The running reads: their end, their ticket and their records.
    reads: Vec<(u64, u64, Vec<Bytes>)>,
}

impl Disk {
    fn write(&mut self, step: CheckpointStep) {
        match step {
            CheckpointStep::Begin(piece) => self.unfinished = vec![piece],
            CheckpointStep::Piece(piece) => self.unfinished.push(piece),
            CheckpointStep::End { .. } => self.checkpoint = std::mem::take(&mut self.unfinished),
        }
    }

    fn recover(&self) -> Recovery<Numbers> {
        let end = self.records.last_key_value().map_or(0, |(at, bytes)| at + RECORD_HEADER_BYTES + bytes.len() as u64);
        let end = if self.checkpoint.is_empty() { end } else { end.max(self.synced) };
        let mut recovery = Recovery::new(Numbers::default(), end);
        if let Some(from) = recovery.load_checkpoint(self.checkpoint.iter().cloned()) {
            self.records.range(from..).for_each(|(at, bytes)| recovery.replay_record(*at, bytes));
        }
        recovery.finish(end);
        recovery
    }
}

#[derive(Default)]
pub struct Node {
    /// Empty while the node is down.
    pub groups: Vec<Group<Numbers, u64>>,
    disks: Vec<Disk>,
    placement: Placement,
    run: u64,
    /// The state of a node that is no longer a member.
    removed: Option<MemberState>,
    pub is_cut_off: bool,
    /// True if the node does not open its subgroups yet.
    pub is_slow: bool,
    /// True if the disk completes no checkpoint.
    pub drops_checkpoints: bool,
    pub events: Vec<Event>,
}

#[derive(Default)]
pub struct Cluster {
    pub nodes: Vec<Node>,
    pub now: Now,
    pub racks: usize,
    pub pace_ms: u64,
    /// Milliseconds that a read of records takes.
    pub read_ms: u64,
    /// The sender, the receiver, the subgroup (`None` for the undivided log) and the bytes.
    frames: Vec<(usize, usize, Option<usize>, Bytes)>,
    pub frames_sent: usize,
    proposed: u64,
    /// The numbers that were confirmed, with their subgroups.
    pub confirmed: Vec<(Option<usize>, u64)>,
}

pub fn key(node: usize) -> NodeKey {
    ReplicaId((node as u64 + 1) << 24).node()
}

pub fn number_of(node: NodeKey) -> usize {
    node.number() as usize - 1
}

impl Cluster {
    pub fn undivided(nodes: usize, racks: usize) -> Cluster {
        let mut cluster = Cluster { racks, ..Cluster::default() };
        cluster.join(nodes);
        cluster.run(1_500);
        cluster
    }

    pub fn divided(nodes: usize, racks: usize) -> Cluster {
        let mut cluster = Cluster::undivided(nodes, racks);
        cluster.propose_everywhere();
        cluster.end_log();
        cluster.settle();
        cluster
    }

    pub fn end_log(&mut self) {
        self.nodes[0].groups[0].propose(END, encode(END));
    }

    pub fn join(&mut self, count: usize) {
        for _ in 0..count {
            self.nodes.push(Node { disks: vec![Disk::default()], ..Node::default() });
            self.start(self.nodes.len() - 1);
        }
    }

    pub fn start(&mut self, node: usize) {
        (self.nodes[node].run, self.nodes[node].removed) = (self.nodes[node].run + 1, None);
        self.open(node);
    }

    fn open(&mut self, node: usize) {
        let own = &mut self.nodes[node];
        let open = |(subgroup, disk): (usize, &Disk)| {
            let setup = Setup {
                node: key(node),
                run: own.run,
                seed: xxhash_rust::xxh3::xxh3_64(format!("{node} {subgroup} {} {}", own.run, self.now.at).as_bytes()),
                is_wanted: true,
                voters: 3,
                rack: node.checked_rem(self.racks).map(|rack| Rack::from_name(&rack.to_string())),
                log_bytes: 4_096,
                slice: u64::MAX,
                move_rate: None,
                alone_after: None,
                is_replicant: false,
                machine_version: 0,
                uptime: Uptime::default(),
                is_placed: own.disks.len() > 1,
                pace_ms: self.pace_ms,
            };
            Group::new(setup, disk.recover(), self.now)
        };
        (own.groups, own.placement) = (own.disks.iter().enumerate().map(open).collect(), Placement::default());
        self.tell_members();
    }

    pub fn cut_power(&mut self, node: usize) {
        self.nodes[node].groups.clear();
        self.nodes[node].disks.iter_mut().for_each(|disk| _ = disk.records.split_off(&disk.synced));
        self.tell_members();
    }

    pub fn remove(&mut self, node: usize, state: MemberState) {
        self.nodes[node].removed = Some(state);
        self.cut_power(node);
    }

    /// Stops nodes gracefully, or lets them leave. Each exits as soon as all its groups agree.
    pub fn stop(&mut self, nodes: &[usize], is_leaving: bool) {
        for group in
            self.nodes.iter_mut().enumerate().filter(|it| nodes.contains(&it.0)).flat_map(|it| &mut it.1.groups)
        {
            group.set_stopping(true);
            group.set_leaving(is_leaving);
        }
        self.run_until("the stop", |cluster| {
            for &node in nodes {
                if cluster.nodes[node].groups.iter().all(|group| group.is_ready_to_stop(cluster.now)) {
                    cluster.nodes[node].removed = is_leaving.then_some(MemberState::Gone);
                    cluster.cut_power(node);
                }
            }
            nodes.iter().all(|node| cluster.nodes[*node].groups.is_empty())
        });
    }

    fn tell_members(&mut self) {
        let state = |it: &Node| {
            it.removed.unwrap_or(if it.groups.is_empty() { MemberState::Down } else { MemberState::Running })
        };
        let states: Vec<_> = self.nodes.iter().enumerate().map(|(node, it)| (key(node), state(it))).collect();
        for (node, own) in self.nodes.iter_mut().enumerate() {
            let others = || states.iter().copied().filter(|(other, _)| *other != key(node));
            own.groups.iter_mut().for_each(|group| group.set_nodes(others(), self.now));
        }
    }

    pub fn propose(&mut self, node: usize, subgroup: usize) {
        self.proposed += 1;
        self.nodes[node].groups[subgroup].propose(self.proposed, encode(self.proposed));
    }

    /// Makes a proposal in each group of each running node, and returns their number.
    pub fn propose_everywhere(&mut self) -> usize {
        let participants = self
            .nodes
            .iter()
            .enumerate()
            .flat_map(|(node, it)| (0..it.groups.len()).map(move |subgroup| (node, subgroup)));
        participants.collect::<Vec<_>>().into_iter().map(|(node, subgroup)| self.propose(node, subgroup)).count()
    }

    pub fn run(&mut self, ms: u64) {
        (0..ms / STEP_MS).for_each(|_| self.step());
    }

    pub fn run_until(&mut self, what: &str, mut is_done: impl FnMut(&mut Cluster) -> bool) {
        let until = self.now.at + 30_000;
        while !is_done(self) {
            assert!(self.now.at < until, "{what} takes too long:\n{}", self.describe());
            self.step();
        }
    }

    fn describe(&self) -> String {
        let groups =
            self.nodes.iter().enumerate().flat_map(|(node, it)| it.groups.iter().map(move |group| (node, group)));
        groups.map(|(node, group)| format!("{:?} {:?}\n", key(node), group.report(self.now))).collect()
    }

    /// Runs until all running nodes have their subgroups, and no replica or leader has moved for a while.
    pub fn settle(&mut self) {
        let mut last = (Vec::new(), 0);
        self.run_until("the placement", |cluster| {
            let groups = || cluster.nodes.iter().flat_map(|node| &node.groups);
            let facts = |group: &Group<Numbers, u64>| {
                let report = group.report(cluster.now);
                let is_done = report.voters == report.wanted && group.is_served() != group.has_replica();
                report.leader.filter(|_| is_done).map(|leader| (leader, report.voters, report.role))
            };
            let all: Vec<_> = groups().map(facts).collect();
            if all != last.0 || all.contains(&None) {
                last = (all, cluster.now.at);
            }
            cluster.now.at > last.1 + 1_500
        });
    }

    pub fn step(&mut self) {
        self.now = Now { at: self.now.at + STEP_MS, unix: self.now.unix + STEP_MS };
        for (from, to, subgroup, bytes) in std::mem::take(&mut self.frames) {
            if self.nodes[from].is_cut_off || self.nodes[to].is_cut_off {
                continue;
            }
            let groups = &mut self.nodes[to].groups;
            if groups.len() == subgroup.map_or(1, |_| SUBGROUPS) {
                let transfers = transfers(groups);
                groups[subgroup.unwrap_or(0)].set_node_transfers(transfers);
                groups[subgroup.unwrap_or(0)].receive(key(from), &bytes, self.now);
            } else if subgroup.is_none() {
                self.frames.extend(groups.iter().find_map(Group::end_frame).map(|end| (to, from, None, end.into())));
            }
        }
        for node in 0..self.nodes.len() {
            let Node { groups, placement, .. } = &mut self.nodes[node];
            placement.update(groups.iter_mut().filter(|group| group.is_placed()), self.now);
            (0..groups.len()).for_each(|subgroup| self.turn(node, subgroup));
            self.divide_if_due(node);
            let busy =
                |is: fn(Transfers) -> bool| self.nodes[node].groups.iter().filter(|it| is(it.transfers())).count();
            assert!(
                self.nodes[node].groups.len() == 1 || busy(|it| it.is_sending).max(busy(|it| it.is_receiving)) <= 1
            );
        }
    }

    fn turn(&mut self, node: usize, subgroup: usize) {
        self.follow_upstream(node, subgroup);
        let Node { groups, disks, events, drops_checkpoints, .. } = &mut self.nodes[node];
        let transfers = transfers(groups);
        let (group, disk) = (&mut groups[subgroup], &mut disks[subgroup]);
        let name = group.is_placed().then_some(subgroup);
        group.set_node_transfers(transfers);
        group.turn(self.now);
        self.confirmed.extend(group.take_confirmed().into_iter().filter(|it| *it != END).map(|number| (name, number)));
        for effect in group.take_effects() {
            match effect {
                Effect::Send(to, bytes) => {
                    self.frames.push((node, number_of(to), name, bytes.into()));
                    self.frames_sent += 1;
                }
                Effect::Append(at, pieces) => _ = disk.records.insert(at, pieces.concat()),
                Effect::Sync(address) => {
                    disk.synced = address;
                    group.synced(address);
                }
                Effect::Read(ticket, JournalRead::Records(range)) => {
                    let records = disk.records.range(range).map(|it| it.1.clone().into()).collect();
                    disk.reads.push((self.now.at + self.read_ms, ticket, records));
                }
                Effect::Checkpoint(..) if *drops_checkpoints => {}
                Effect::Checkpoint(ticket, step) => {
                    disk.write(step);
                    group.checkpoint_written(ticket, true, self.now);
                }
                Effect::Clear => *disk = Disk::default(),
                Effect::Event(event) => events.push(event),
                Effect::Read(..) | Effect::Repair(..) | Effect::SetAside(_) => {}
            }
        }
        for (_, ticket, records) in disk.reads.extract_if(.., |(end, ..)| *end <= self.now.at) {
            group.complete_read(ticket, records);
        }
    }

    /// Stands in for the stream from an upstream to its guest.
    fn follow_upstream(&mut self, node: usize, subgroup: usize) {
        let group = &mut self.nodes[node].groups[subgroup];
        if !group.is_served() || group.follow_own_replica(self.now) != Continuity::Refused {
            return;
        }
        let group = &self.nodes[node].groups[subgroup];
        let upstreams = group.replica_views(self.now).map(|view| &self.nodes[number_of(view.node)]);
        let upstreams = upstreams.filter(|upstream| !upstream.is_cut_off && !self.nodes[node].is_cut_off);
        let position = upstreams
            .filter_map(|it| it.groups.get(subgroup)?.position_of(key(node), self.now))
            .max_by_key(|it| it.index);
        position.into_iter().for_each(|position| _ = self.nodes[node].groups[subgroup].follow(position, self.now));
    }

    fn divide_if_due(&mut self, node: usize) {
        let Node { groups, disks, is_slow: false, .. } = &mut self.nodes[node] else { return };
        let [undivided] = &groups[..] else { return };
        let Some(end) = undivided.log_end().filter(|_| matches!(undivided.ending(), Ending::Reached | Ending::Missed))
        else {
            return;
        };
        *disks = vec![disks[0].clone(); SUBGROUPS];
        if let Some(division) = undivided.division(self.now) {
            let image = Numbers(undivided.machine().0.iter().copied().filter(|number| *number != END).collect());
            for (subgroup, disk) in disks.iter_mut().enumerate() {
                division.checkpoint(subgroup, image.clone()).for_each(|step| disk.write(step));
            }
        }
        self.open(node);
        self.nodes[node].groups.iter_mut().for_each(|subgroup| subgroup.learn_end(&end, self.now));
    }

    /// The running nodes that have a replica of a subgroup.
    pub fn holders(&self, subgroup: usize) -> Vec<usize> {
        (0..self.nodes.len())
            .filter(|node| self.nodes[*node].groups.get(subgroup).is_some_and(Group::has_replica))
            .collect()
    }

    pub fn count_events(&self, is_it: impl Fn(&Event) -> bool) -> usize {
        self.nodes.iter().flat_map(|node| &node.events).filter(|event| is_it(event)).count()
    }

    /// Checks that all running nodes can commit in all subgroups, and that each confirmed number is in its subgroup exactly once.
    pub fn check(&mut self) {
        let first = self.proposed;
        let count = self.propose_everywhere();
        self.run_until("a commit", |it| it.confirmed.iter().filter(|(_, number)| *number > first).count() == count);
        self.run(500);
        for subgroup in 0..SUBGROUPS {
            let states: Vec<_> =
                self.holders(subgroup).iter().map(|node| self.nodes[*node].groups[subgroup].machine()).collect();
            assert!(states.iter().all(|state| *state == states[0]), "{}", self.describe());
            for (_, number) in self.confirmed.iter().filter(|(of, _)| of.is_none_or(|of| of == subgroup)) {
                assert_eq!(
                    states[0].0.iter().filter(|it| *it == number).count(),
                    1,
                    "number {number} in subgroup {subgroup}"
                );
            }
        }
    }
}

fn transfers(groups: &[Group<Numbers, u64>]) -> Transfers {
    groups.iter().fold(Transfers::default(), |all, group| all | group.transfers())
}

fn encode(number: u64) -> Vec<u8> {
    let mut bytes = Vec::new();
    codec::put(&mut bytes, &number);
    bytes
}
