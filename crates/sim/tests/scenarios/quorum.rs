//! Stories about sessions on a quorum of disks: `mqtt.session_durability = quorum`. `tests/it/quorum/` has those that need files,
//! the commands of operators, or other parts of a real node.

mod abandoned;
mod copies;
mod crowds;
mod delayed;
mod disks;
mod dividing;
mod failures;
mod gaps;
mod groups;
mod guests;
mod holding;
mod isolation;
mod lagging;
mod limits;
mod lost_frames;
mod members;
mod merged_fields;
mod merging;
mod order;
mod packet_ids;
mod pairs;
pub mod placement;
mod presence;
mod qos0;
mod receipts;
mod relay_order;
mod relays;
mod replacing;
mod rezoning;
mod room;
mod scaling_down;
mod sessions;
mod shortages;
mod splits;
mod stopping;
mod switching_back;
mod tenants;
mod time;
mod versions;
mod waits;
mod wills;

use std::ops::RangeInclusive;

use broker::access::Verdict;
use broker::access::rules::{ClientMatcher, Conditions, Operations, Rule, Rules, Topics};
use broker::replica::{SessionGroup, SessionGroups};
use mqtt::packet::AckKind;
use mqtt::{Property, Reason, Version};

use crate::harness::{Client, Cluster, Config, Node, Packet, SILENT_MIN_MS, SILENT_MS, id_in, main_group};

/// Starts a cluster in which no node goes on alone. Its first node is the leader.
fn quorum(count: usize) -> Cluster {
    quorum_with(count, |_| {})
}

fn quorum_with(count: usize, set: impl FnOnce(&mut Config)) -> Cluster {
    Cluster::with(count, |config| {
        config.alone_after_ms = None;
        set(config);
    })
}

/// Starts two nodes that go on alone after 2 s. Only the undivided group does that, so they have one session group in any case.
fn undivided_pair() -> Cluster {
    Cluster::with(2, |config| (config.alone_after_ms, config.session_groups) = (Some(2_000), 1))
}

/// An ACL that allows everything else.
fn denying(operations: Operations, topic: &str) -> Rules {
    let rule = |verdict, operations, topic| {
        let (clients, conditions) = (ClientMatcher::All, Conditions::default());
        Rule { verdict, clients, operations, conditions, topics: vec![Topics::parse(topic)] }
    };
    let allowed = [Operations::Publish, Operations::Subscribe].map(|it| rule(Verdict::Allow, it, "#"));
    Rules([rule(Verdict::Deny, operations, topic)].into_iter().chain(allowed).collect())
}

/// Connects with a persistent session.
#[track_caller]
pub fn device(node: &Node, id: &str) -> Client {
    node.connect(id).expiry(600).open()
}

#[track_caller]
pub fn resumed(node: &Node, id: &str) -> Client {
    let client = device(node, id);
    assert!(client.is_present, "the node has the session of {id}");
    client
}

/// Leaves a session with one subscription behind.
#[track_caller]
pub fn absent(node: &Node, id: &str, filter: &str, qos: u8) {
    let mut client = device(node, id);
    client.subscribe(filter, qos);
    client.close();
    node.until("the session has no connection", || node.show(id).is_some_and(|client| !client.connected));
}

/// Subscribes with a clean session.
#[track_caller]
pub fn watcher(node: &Node, filter: &str) -> Client {
    let mut client = node.client("watcher");
    client.subscribe(filter, 1);
    client
}

/// Publishes numbers to `t`.
#[track_caller]
pub fn publish(node: &Node, numbers: RangeInclusive<u32>) {
    let mut publisher = node.client("publisher");
    for number in numbers {
        publisher.publish("t", &number.to_string(), 1);
    }
}

/// The client gets these numbers from `t`, each once, and nothing else.
#[track_caller]
fn gets(node: &Node, client: &mut Client, numbers: RangeInclusive<u32>) {
    node.client("last").publish("t", "end", 1);
    assert_eq!(client.lines_until("end"), numbers.map(|number| format!("t {number}")).collect::<Vec<_>>());
}

/// The next messages of the client are these numbers, in any order.
#[track_caller]
fn gets_each_once(client: &mut Client, numbers: RangeInclusive<u32>) {
    let mut got: Vec<u32> = client.texts(numbers.clone().count()).iter().map(|text| text.parse().unwrap()).collect();
    got.sort_unstable();
    assert_eq!(got, Vec::from_iter(numbers));
}

/// A payload of 200 kB, any part of which names its number.
fn large(number: u32) -> String {
    format!("<{number:08}>").repeat(20_000)
}

#[track_caller]
fn publish_large(node: &Node, numbers: RangeInclusive<u32>) {
    let mut publisher = node.client("publisher");
    for number in numbers {
        publisher.publish("t", &large(number), 1);
    }
}

#[track_caller]
fn gets_large(client: &mut Client, numbers: RangeInclusive<u32>) {
    for number in numbers {
        assert!(client.message().text == large(number), "message {number}");
    }
}
