//! The memory, the disk and the threads of one node.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::{Pressure, SessionDurability, Zone};
use control::replica::ReplicaMessage;
use mqtt::{QoS, Reason, Version};
use rand::SeedableRng;
use rand::rngs::StdRng;
use sim::client::{Client, ClientEvent};
use sim::memory::{Memory, MemoryGauge};
use sim::process::Host;
use sim::replicated::Replication;
use sim::world::{Report, World};

const PERCENT: u64 = 10_000;

/// A node with one shard, and its clients by the numbers of their connections.
struct Node {
    world: World,
    clients: BTreeMap<u64, Client>,
}

impl Node {
    fn start(durability: SessionDurability, change: impl FnOnce(&mut Host)) -> Node {
        let mut world = World::empty(0, StdRng::seed_from_u64(0), 1, false);
        world.zone = Arc::new(Zone { session_durability: durability, ..Zone::default() });
        let mut host = Host::new("n@h", 0);
        host.replication = Replication { durability, ..Replication::shipped() };
        host.memory.limit = Some(100 * PERCENT);
        change(&mut host);
        world.hosts.push(host);
        world.start(0);
        world.run_until(3_000);
        Node { world, clients: BTreeMap::new() }
    }

    fn memory(&self) -> &MemoryGauge {
        &self.world.hosts[0].process.as_ref().expect("the node runs").memory
    }

    fn run_for(&mut self, ms: u64) -> Vec<ClientEvent> {
        self.world.drain(0);
        self.world.run_until(self.world.now + ms);
        let arrived = self.world.reports.drain(..).filter_map(|report| match report {
            Report::Arrived { attempt, bytes, .. } => {
                Some(self.clients.get_mut(&attempt)?.receive(&bytes, &mut Vec::new(), &mut Vec::new()))
            }
            _ => None,
        });
        arrived.flatten().collect()
    }

    fn connect(&mut self, mut client: Client) -> (u64, Vec<ClientEvent>) {
        self.world.open(0, self.world.zone.clone(), |attempt| client.connect(attempt, 0, false));
        let attempt = client.conn.as_ref().expect("it connects").attempt;
        self.clients.insert(attempt, client);
        (attempt, self.run_for(50))
    }

    fn send(&mut self, attempt: u64, packet: impl FnOnce(&mut Client) -> Vec<u8>) -> Vec<ClientEvent> {
        let bytes = packet(self.clients.get_mut(&attempt).expect("it has connected"));
        self.world.client_sends(attempt, bytes, false, 0);
        self.run_for(50)
    }

    fn publisher(&mut self, version: Version) -> u64 {
        self.connect(Client::new(format!("{version:?}"), version, false)).0
    }

    fn publish(&mut self, attempt: u64, topic: &str, bytes: u64) -> Vec<ClientEvent> {
        self.send(attempt, |client| client.publish(0, topic, QoS::AtLeastOnce, false, &vec![0; bytes as usize]))
    }

    fn leave_session(&mut self, id: &str, filter: &'static str) {
        let (attempt, _) = self.connect(Client::new(id.into(), Version::V5, true));
        self.send(attempt, |client| client.subscribe(filter, QoS::AtLeastOnce));
        self.send(attempt, Client::disconnect);
    }

    fn use_memory(&mut self, percent: u64) -> Vec<ClientEvent> {
        self.world.hosts[0].memory.base = percent * PERCENT;
        self.run_for(500)
    }
}

#[test]
fn the_peak_of_a_start_refuses_clean_clients_until_it_ends() {
    let peak = |host: &mut Host| host.memory = Memory { start_peak: 82 * PERCENT, start_peak_ms: 5_000, ..host.memory };
    let (mut node, client) =
        (Node::start(SessionDurability::Quorum, peak), || Client::new("c".into(), Version::V5, false));
    assert!(matches!(node.connect(client()).1[..], [ClientEvent::Refused(Reason::ServerBusy)]));
    assert!(node.memory().has_alarm.get());
    node.run_for(2_000);
    assert!(matches!(node.connect(client()).1[..], [ClientEvent::Connected { .. }]));
    assert!(!node.memory().has_alarm.get());
}

#[test]
fn a_shortage_refuses_a_message_of_mqtt_5_and_delays_an_older_one() {
    let mut node = Node::start(SessionDurability::Memory, |_| {});
    let (new, old) = (node.publisher(Version::V5), node.publisher(Version::V311));
    node.use_memory(90);
    assert!(matches!(node.publish(new, "t", 1)[..], [ClientEvent::Rejected { .. }]));
    assert!(node.publish(old, "t", 1).is_empty());
    assert!(node.use_memory(88).is_empty());
    assert!(matches!(node.use_memory(86)[..], [ClientEvent::Acknowledged { .. }]));
}

#[test]
fn the_largest_session_is_evicted_only_if_the_queues_still_grow() {
    let mut node = Node::start(SessionDurability::Memory, |_| {});
    node.leave_session("large", "#");
    node.leave_session("small", "both");
    let publisher = node.publisher(Version::V5);
    node.publish(publisher, "both", PERCENT);
    node.publish(publisher, "one", 20 * PERCENT);
    let mut dying = Client::new("dying".into(), Version::V5, false);
    let payload = vec![0; 3 * PERCENT as usize];
    dying.will = Some(sim::client::LastWill { topic: "one".into(), payload, retain: false, delay_secs: 0 });
    let (dying, _) = node.connect(dying);
    node.use_memory(75);
    assert_eq!((node.memory().budget().pressure(), node.memory().evicted()), (Pressure::Evict, Vec::new()));
    node.world.break_client_stream(dying);
    node.run_for(500);
    assert_eq!(node.memory().evicted(), ["large".into()]);
    assert!(node.memory().budget().pressure() < Pressure::Shed);
}

#[test]
fn a_constant_use_of_memory_costs_no_events() {
    let steps = [None, Some(100 * PERCENT)].map(|limit| {
        let mut node = Node::start(SessionDurability::Memory, |host| host.memory.limit = limit);
        node.run_for(10_000);
        node.world.steps
    });
    assert_eq!(steps[0], steps[1]);
}

#[test]
fn a_queue_that_refuses_stops_before_its_journal_fills_the_disk() {
    const SIZE: u64 = 8 << 20;
    let mut node = Node::start(SessionDurability::Quorum, |host| host.disk_space.size = Some(SIZE));
    Arc::make_mut(&mut node.world.zone).mqueue_overflow = config::OverflowPolicy::Refuse;
    node.leave_session("absent", "t");
    let publisher = node.publisher(Version::V5);
    let is_taken = |_: &u32| matches!(node.publish(publisher, "t", SIZE / 100)[..], [ClientEvent::Acknowledged { .. }]);
    let taken = (0..100).take_while(is_taken).count();
    assert!((50..95).contains(&taken), "{taken}");
    assert!((SIZE / 2..SIZE).contains(&node.world.hosts[0].disk.journals.bytes()));
}

#[test]
fn shard_0_serves_clients_during_a_lent_turn_and_queries_wait() {
    for lends_always in [true, false] {
        let mut node = Node::start(SessionDurability::Quorum, |_| {});
        node.leave_session("absent", "t");
        let (slow, other) = (node.publisher(Version::V5), node.publisher(Version::V311));
        let settings = &mut node.world.hosts[0].replicated_mut().unwrap().settings;
        (settings.lends_always, settings.item_micros) = (lends_always, 300_000);
        assert!(node.publish(slow, "t", 1).is_empty());
        let mut answer = node.world.ask_replica(0, ReplicaMessage::IsLeader);
        assert_eq!(node.publish(other, "elsewhere", 1).len(), usize::from(lends_always));
        assert_eq!(answer.try_recv(), Ok(None));
        assert_eq!(node.run_for(300).len(), 2 - usize::from(lends_always));
        assert_eq!(answer.try_recv(), Ok(Some(Some(true))));
    }
}
