//! A cluster in memory for the tests of [`Machine`]: hosts, and links that are slow, break and stall. One seed
//! determines the whole run.

use std::collections::{BTreeSet, VecDeque};

use super::harness_driver::{Driver, RETAINED, ROUTES, TestMap};
use super::*;
use crate::bus::handshake::{self, ConnectionPurpose, Handshake, HandshakeIdentity, HandshakeProgress, Trust};
use crate::discovery::{Candidate, Decision, decide_join, decide_replacement};
use crate::effects::Records;
use crate::id::ClusterRank;

pub(crate) struct Host {
    pub name: NodeName,
    pub node: Option<Machine>,
    pub driver: Driver,
    pub cookie: &'static str,
    /// The node acts as release 0.6 in handshakes.
    pub is_old: bool,
    /// The circumstances of each peer without a proof, as this node sees them.
    pub circumstances: Circumstances,
    /// The node connects from the address of its name.
    pub has_own_address: bool,
    pub autoheal: bool,
    pub discovers: bool,
    pub autoclean: Option<Duration>,
    /// The wipe of its data ends only with [`Harness::end_wipe`].
    pub wipes_slowly: bool,
    /// Milliseconds by which its clock is ahead.
    pub skew: u64,
}

/// A connection: the host and link at each end, and the bytes in transit with their time of arrival.
struct Connection {
    ends: [(usize, LinkId); 2],
    in_flight: [VecDeque<(u64, Vec<u8>)>; 2],
    /// Completed handshakes that have not been reported to their nodes yet.
    pending: [Option<PendingHandshake>; 2],
}

/// A completed handshake that is about to be reported to its node. The node may get a new identity before.
struct PendingHandshake {
    at: u64,
    dial: Option<DialId>,
    peer: handshake::Peer,
    own: NodeId,
}

pub(crate) struct Harness {
    pub hosts: Vec<Host>,
    connections: Vec<Connection>,
    cut: BTreeSet<(usize, usize)>,
    /// Percentage of packets that are lost and sent again.
    pub loss: u32,
    /// Milliseconds by which overloaded hosts delay each handshake and packet at most.
    pub overload: u64,
    /// Bytes that each link carries in a millisecond.
    pub rate: u64,
    pub at: u64,
    /// The seed that repeats this run.
    seed: u64,
    rng: StdRng,
    serial: u64,
    /// Total of the packets and bytes sent by all nodes.
    pub packets: u64,
    pub bytes: u64,
}

impl Harness {
    pub fn new(count: usize, seed: u64) -> Self {
        let mut harness = Self {
            hosts: Vec::new(),
            connections: Vec::new(),
            cut: BTreeSet::new(),
            loss: 0,
            overload: 0,
            rate: u64::MAX,
            at: 0,
            seed,
            rng: StdRng::seed_from_u64(seed),
            serial: 0,
            packets: 0,
            bytes: 0,
        };
        for i in 0..count {
            let host = harness.new_host(NodeName::parse(&format!("n{i}@h")).expect("a name"));
            harness.hosts.push(host);
            harness.start(i);
        }
        harness
    }

    /// A host for a node of that name.
    pub fn new_host(&self, name: NodeName) -> Host {
        Host {
            name,
            node: None,
            driver: Driver::default(),
            cookie: "s",
            is_old: false,
            circumstances: Circumstances::default(),
            has_own_address: true,
            autoheal: true,
            discovers: false,
            autoclean: None,
            wipes_slowly: false,
            skew: self.hosts.len() as u64 * 300,
        }
    }

    fn now(&self, i: usize) -> Now {
        Now::new(self.at, 1_000_000 + self.at + self.hosts[i].skew)
    }

    pub fn start(&mut self, i: usize) {
        let now = self.now(i);
        let seed = self.rng.random();
        let host = &mut self.hosts[i];
        host.driver.own.clear();
        host.driver.received.clear();
        host.driver.stale.clear();
        host.driver.down.clear();
        let setup = Setup {
            name: host.name.clone(),
            state: host.driver.disk.clone(),
            seed,
            tables: vec![ROUTES],
            maps: vec![RETAINED],
            autoclean: host.autoclean,
            autoheal: host.autoheal,
            discovers: host.discovers,
            lineage: None,
        };
        let mut node = Machine::new(setup, now, &mut host.driver).expect("starts");
        for (stamp, _) in host.driver.map.records.values() {
            node.observe_stamp(*stamp);
        }
        node.set_has_data(!host.driver.map.records.is_empty());
        host.node = Some(node);
        self.effects(i);
    }

    pub fn kill(&mut self, i: usize) {
        self.hosts[i].node = None;
        self.break_links(|a, b| a == i || b == i);
    }

    /// The host of a node disappears: its connections neither close nor carry anything.
    pub fn freeze(&mut self, i: usize) {
        self.hosts[i].node = None;
        self.connections.retain(|connection| connection.ends[0].0 != i && connection.ends[1].0 != i);
    }

    pub fn break_links(&mut self, hit: impl Fn(usize, usize) -> bool) {
        let broken: Vec<_> =
            self.connections.extract_if(.., |connection| hit(connection.ends[0].0, connection.ends[1].0)).collect();
        for mut connection in broken {
            for side in 0..2 {
                self.report_end(&mut connection, side);
            }
        }
    }

    /// Reports the end of a connection to one of its ends.
    fn report_end(&mut self, connection: &mut Connection, side: usize) {
        let (host, link) = connection.ends[side];
        if let Some(PendingHandshake { dial, peer, own, .. }) = connection.pending[side].take() {
            if self.hosts[host].node.as_ref().is_none_or(|node| node.identity().id != own) {
                // A handshake that began under the former identity of the node is void.
                if let Some(dial) = dial {
                    self.input(host, |node, now, fx| node.dial_failed(dial, Cause::Closed, now, fx));
                }
                return;
            }
            self.input(host, |node, now, fx| node.link_up(link, dial, &peer, now, fx));
        }
        self.input(host, |node, now, fx| node.link_down(link, now, fx));
    }

    /// Reports completed handshakes to their nodes.
    fn report_handshakes(&mut self) {
        for w in (0..self.connections.len()).rev() {
            for side in 0..2 {
                let at = self.at;
                let Some(connection) = self.connections.get_mut(w) else { break };
                let (host, link) = connection.ends[side];
                let Some(pending) = connection.pending[side].take_if(|pending| pending.at <= at) else {
                    continue;
                };
                if self.hosts[host].node.as_ref().is_some_and(|node| node.identity().id == pending.own) {
                    let PendingHandshake { dial, peer, .. } = pending;
                    self.input(host, |node, now, fx| node.link_up(link, dial, &peer, now, fx));
                } else {
                    connection.pending[side] = Some(pending);
                    let mut connection = self.connections.remove(w);
                    self.report_end(&mut connection, side);
                    self.report_end(&mut connection, 1 - side);
                    break;
                }
            }
        }
    }

    /// Drops all traffic between two groups, in both directions.
    pub fn cut(&mut self, one: &[usize], two: &[usize]) {
        for a in one {
            for b in two {
                self.cut.insert((*a, *b));
                self.cut.insert((*b, *a));
            }
        }
    }

    /// Drops the traffic in one direction.
    pub fn cut_one_way(&mut self, from: usize, to: usize) {
        self.cut.insert((from, to));
    }

    pub fn reconnect(&mut self) {
        self.cut.clear();
    }

    pub fn input(&mut self, i: usize, input: impl FnOnce(&mut Machine, Now, &mut Driver)) {
        let now = self.now(i);
        let host = &mut self.hosts[i];
        if let Some(node) = &mut host.node {
            node.set_has_data(!host.driver.map.records.is_empty());
            input(node, now, &mut host.driver);
            self.effects(i);
        }
    }

    fn effects(&mut self, i: usize) {
        for (link, bytes) in std::mem::take(&mut self.hosts[i].driver.sent) {
            self.packets += 1;
            self.bytes += bytes.len() as u64;
            let mut delay = self.rng.random_range(1..4 + self.overload / 8);
            let mut again = 200;
            while self.loss > 0 && self.rng.random_range(0..100) < self.loss {
                delay += again;
                // Six times at a constant interval, then with increasing pauses, as Linux does.
                again = if delay < 1_200 { again } else { 2 * again };
            }
            for connection in &mut self.connections {
                for side in 0..2 {
                    if connection.ends[side] == (i, link) {
                        let at = (self.at + delay).max(connection.in_flight[side].back().map_or(0, |(at, _)| *at));
                        let at = at + bytes.len() as u64 / self.rate;
                        connection.in_flight[side].push_back((at, bytes.clone()));
                    }
                }
            }
        }
        for link in std::mem::take(&mut self.hosts[i].driver.closed) {
            let Some(at) = self.connections.iter().position(|connection| connection.ends.contains(&(i, link))) else {
                continue;
            };
            let mut connection = self.connections.remove(at);
            let side = usize::from(connection.ends[1] == (i, link));
            let (other, other_link) = connection.ends[1 - side];
            // Bytes sent before the close arrive first, unless the network is cut.
            if !self.cut.contains(&(i, other)) {
                if connection.pending[1 - side].is_some() {
                    connection.in_flight[side].clear();
                }
                for (_, bytes) in connection.in_flight[side].drain(..) {
                    self.input(other, |node, now, fx| node.receive(other_link, &bytes, now, fx));
                }
                self.report_end(&mut connection, 1 - side);
            }
        }
        for (dial, name) in std::mem::take(&mut self.hosts[i].driver.dials) {
            self.dial(i, dial, &name);
        }
        for (request, kind, body) in std::mem::take(&mut self.hosts[i].driver.requests) {
            let response = if kind == 404 { Err(Cause::NotSupported) } else { Ok(body.as_slice()) };
            if let Some(node) = &mut self.hosts[i].node {
                node.respond(request, response);
            }
        }
        if !self.hosts[i].wipes_slowly {
            self.end_wipe(i);
        }
    }

    pub fn end_wipe(&mut self, i: usize) {
        if std::mem::take(&mut self.hosts[i].driver.wiping) {
            let driver = &mut self.hosts[i].driver;
            driver.map = TestMap::default();
            driver.own.clear();
            driver.received.clear();
            driver.down.clear();
            self.input(i, |node, now, fx| node.finish_wipe(now, fx));
        }
    }

    fn local(&self, i: usize) -> Option<HandshakeIdentity> {
        let host = &self.hosts[i];
        let Identity { id, name, incarnation, cluster } = host.node.as_ref()?.identity();
        let standing = host.node.as_ref()?.cluster_rank(self.now(i)).standing;
        let capabilities = handshake::REQUIRED_CAPABILITY | if host.is_old { 0 } else { handshake::ENCRYPTS };
        let mut local =
            HandshakeIdentity { id, name, incarnation, cluster, cookies: Vec::new(), capabilities, standing };
        local.set_cookies(&[host.cookie.into()], host.node.as_ref()?.secret().filter(|_| !host.is_old));
        Some(local)
    }

    /// Runs the handshake and the checks of a real driver. Returns the acceptor as the dialler sees it, and the reverse.
    fn shake_hands(
        &self,
        [from, to]: [usize; 2],
        purpose: ConnectionPurpose,
        nonces: [[u8; 32]; 2],
        now: [Now; 2],
    ) -> Result<[handshake::Peer; 2], Cause> {
        let (ours, theirs) = self.local(from).zip(self.local(to)).ok_or(Cause::NodeDown)?;
        let (name, mut there, mut back) = (theirs.name.clone(), Vec::new(), Vec::new());
        let mut a = Handshake::dial(ours, name, purpose, nonces[0], now[0], &mut there);
        let mut b = Handshake::accept(theirs, nonces[1], now[1]);
        let mut peers = loop {
            let of_b = b.receive(&std::mem::take(&mut there), &mut back);
            match (a.receive(&std::mem::take(&mut back), &mut there), of_b) {
                (HandshakeProgress::Done { peer: b, .. }, HandshakeProgress::Done { peer: a, .. }) => break [b, a],
                (HandshakeProgress::Close(cause), _) => return Err(cause),
                (HandshakeProgress::Encrypt, _) => {
                    a.bind_to_tls_channel(b"channel", &mut there);
                    b.bind_to_tls_channel(b"channel", &mut back);
                }
                _ => {}
            }
        };
        for (peer, by) in peers.iter_mut().zip([from, to]).filter(|(peer, _)| peer.trust == Trust::Guest) {
            match self.node(by).admission_of(peer, self.hosts[by].circumstances) {
                _ if self.hosts[by].is_old => peer.trust = Trust::Admitted,
                Admission::Granted => peer.trust = Trust::Admitted,
                Admission::FromOwnAddress if by == from || self.hosts[from].has_own_address => {
                    peer.trust = Trust::Admitted;
                }
                admission
                    if purpose == ConnectionPurpose::Control && (by == from || admission == Admission::AsGuest) => {}
                Admission::Refused(cause) => return Err(cause),
                _ => return Err(Cause::NotInvited),
            }
        }
        Ok(peers)
    }

    /// The rank of a node as another one learns it in a handshake.
    fn rank_seen(&self, by: usize, of: usize) -> Option<ClusterRank> {
        let peers =
            self.shake_hands([by, of], ConnectionPurpose::Probe, [[1; 32], [2; 32]], [self.now(by), self.now(of)]);
        peers.ok().map(|[peer, _]| peer.rank())
    }

    /// Runs a whole handshake at once, with the real state machine.
    fn dial(&mut self, from: usize, dial: DialId, name: &NodeName) {
        let to = self.hosts.iter().position(|host| host.name == *name && host.node.is_some());
        let Some((to, theirs)) = to.and_then(|to| self.local(to).map(|local| (to, local))) else {
            return self.input(from, |node, now, fx| node.dial_failed(dial, Cause::NodeDown, now, fx));
        };
        if self.cut.contains(&(from, to)) || self.cut.contains(&(to, from)) {
            return self.input(from, |node, now, fx| node.dial_failed(dial, Cause::TimedOut, now, fx));
        }
        let ours = self.local(from).expect("the dialling node runs");
        let owns = [ours.id, theirs.id];
        let (now, nonces) = (Now::new(self.at, 0), self.rng.random());
        let [b_seen, a_seen] = match self.shake_hands([from, to], ConnectionPurpose::Control, nonces, [now; 2]) {
            Ok(peers) => peers,
            Err(cause) => return self.input(from, |node, now, fx| node.dial_failed(dial, cause, now, fx)),
        };
        self.serial += 1;
        let link = LinkId(self.serial);
        let mut pending = |dial, peer: handshake::Peer, own| {
            // Usually reported at once; sometimes the thread is busy.
            let longest = self.overload + if self.rng.random_ratio(1, 8) { 60 } else { 2 };
            Some(PendingHandshake { at: self.at + self.rng.random_range(0..longest), dial, peer, own })
        };
        let pending = [pending(Some(dial), b_seen, owns[0]), pending(None, a_seen, owns[1])];
        let ends = [(from, link), (to, link)];
        self.connections.push(Connection { ends, in_flight: Default::default(), pending });
    }

    /// Advances the time, one millisecond at a time.
    pub fn run(&mut self, millis: u64) {
        let end = self.at + millis;
        while self.at < end {
            self.at += 1;
            self.report_handshakes();
            for w in 0..self.connections.len() {
                for side in 0..2 {
                    while let Some(connection) = self.connections.get_mut(w) {
                        let (from, to) = (connection.ends[side].0, connection.ends[1 - side]);
                        if connection.pending[1 - side].is_some()
                            || connection.in_flight[side].front().is_none_or(|(at, _)| *at > self.at)
                        {
                            break;
                        }
                        if self.cut.contains(&(from, to.0)) {
                            break;
                        }
                        let Some((_, bytes)) = connection.in_flight[side].pop_front() else { break };
                        self.input(to.0, |node, now, fx| node.receive(to.1, &bytes, now, fx));
                    }
                }
            }
            for i in 0..self.hosts.len() {
                let due = |node: &Machine| node.wake_at().is_some_and(|wake| wake <= self.at);
                if self.hosts[i].node.as_ref().is_some_and(due) {
                    self.input(i, |node, now, fx| node.expire(now, fx));
                }
            }
        }
    }

    /// Runs one round of discovery on each running node. The strategy returns all other running nodes.
    pub fn discover(&mut self) {
        for i in 0..self.hosts.len() {
            let Some(node) = &self.hosts[i].node else { continue };
            let (own, discovery) = (node.identity(), node.discovery_mode());
            let others = self.hosts.iter().enumerate().filter(|(_, host)| host.name != own.name);
            let found: Vec<_> = others
                .filter_map(|(j, host)| Some(Candidate { name: host.name.clone(), rank: self.rank_seen(i, j)? }))
                .collect();
            let decision = match node.replaced_member().filter(|_| discovery == DiscoveryMode::On) {
                Some(replaced_member) => decide_replacement(replaced_member.cluster, &found),
                None => decide_join(node.cluster_rank(self.now(i)), discovery != DiscoveryMode::On, &found),
            };
            for candidate in found.iter().filter(|found| found.rank.cluster == own.cluster) {
                self.input(i, |node, now, fx| node.dial_discovered(&candidate.name, now, fx));
            }
            if let Decision::Join(target) = decision {
                self.command(i, Command::Join(target));
            }
        }
    }

    /// Runs one round of discovery per second.
    pub fn discover_for(&mut self, seconds: u64) {
        for _ in 0..seconds {
            self.discover();
            self.run(1_000);
        }
    }

    pub fn command(&mut self, i: usize, command: Command) -> CommandId {
        self.serial += 1;
        let id = CommandId(self.serial);
        self.input(i, |node, now, fx| node.run_command(id, command, now, fx));
        id
    }

    /// Runs a command and waits for its outcome.
    pub fn command_and_wait(&mut self, i: usize, command: Command) -> Outcome {
        let id = self.command(i, command);
        for _ in 0..400 {
            if let Some(outcome) = self.hosts[i].driver.replies.get(&id) {
                return outcome.clone();
            }
            self.run(50);
        }
        panic!("no outcome")
    }

    pub fn join(&mut self, i: usize, to: usize) -> Outcome {
        let name = self.hosts[to].name.clone();
        self.command_and_wait(i, Command::Join(name))
    }

    pub fn route(&mut self, i: usize, key: &str, value: Option<&str>) {
        let driver = &mut self.hosts[i].driver;
        let key = key.as_bytes();
        let was = match value {
            Some(value) => driver.own.insert(key.to_vec(), value.as_bytes().to_vec()),
            None => driver.own.remove(key),
        };
        if let Some(node) = &mut self.hosts[i].node {
            node.record_table_change(ROUTES, key, was.as_deref(), value.map(str::as_bytes));
        }
    }

    pub fn retain(&mut self, i: usize, key: &str, value: Option<&str>) {
        self.input(i, |node, now, fx| {
            node.write_map_record(RETAINED, key.as_bytes(), value.map(str::as_bytes), now, fx)
        });
    }

    pub fn retained(&self, i: usize, key: &str) -> Option<String> {
        let (_, value) = self.hosts[i].driver.map.records.get(key.as_bytes())?;
        value.as_ref().map(|value| String::from_utf8_lossy(value).into_owned())
    }

    /// Number of records that a node holds, tombstones included.
    pub fn records_len(&self, i: usize) -> usize {
        self.hosts[i].driver.map.records.len()
    }

    /// Purges a tombstone on one node.
    pub fn purge(&mut self, i: usize, key: &str) {
        self.hosts[i].driver.map.purge(key.as_bytes());
    }

    pub fn node(&self, i: usize) -> &Machine {
        self.hosts[i].node.as_ref().expect("runs")
    }

    /// The routes of node `of` that node `i` would use.
    pub fn routes_seen(&self, i: usize, of: usize) -> Vec<String> {
        let (driver, id) = (&self.hosts[i].driver, self.node(of).identity().id);
        if driver.down.contains_key(&id) {
            return Vec::new();
        }
        let received = driver.received.get(&id).cloned().unwrap_or_default();
        received.keys().map(|key| String::from_utf8_lossy(key).into_owned()).collect()
    }

    /// Asserts that these nodes see each other running and no others, and hold the same data.
    pub fn assert_one_cluster(&self, of: &[usize]) {
        let mut names: Vec<_> = of.iter().map(|i| self.hosts[*i].name.clone()).collect();
        names.sort();
        let first = self.node(of[0]);
        for i in of {
            let node = self.node(*i);
            assert_eq!(
                node.status(),
                Status { running: names.clone(), stopped: vec![] },
                "as seen by n{i} at {}, seed {}",
                self.at,
                self.seed
            );
            assert_eq!(node.members_digest(), first.members_digest(), "members of n{i}, seed {}", self.seed);
            assert_eq!(node.table_digests(), first.table_digests(), "tables of n{i}, seed {}", self.seed);
            let digest = |i: usize| self.hosts[i].driver.map.buckets.digest();
            assert_eq!(digest(*i), digest(of[0]), "maps of n{i}, seed {}", self.seed);
            for j in of.iter().filter(|j| *j != i) {
                let own: Vec<_> =
                    self.hosts[*j].driver.own.keys().map(|k| String::from_utf8_lossy(k).into_owned()).collect();
                assert_eq!(self.routes_seen(*i, *j), own, "routes of n{j} at n{i}");
            }
        }
    }
}
