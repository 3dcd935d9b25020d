//! The wills of clean sessions, and the events of clients, when their node fails.

use std::time::Duration;

use super::*;

/// Longer than the time between the loss of a node and its wills.
const QUIET: Duration = Duration::from_secs(9);

/// Connects, and waits until the will is in the journals of these nodes.
fn with_will(nodes: &[Node], id: &str) -> Client {
    let topic = format!("wills/{id}");
    let client = nodes[0].connect(id).will(&topic, "gone", 1, false).open();
    nodes.iter().for_each(|node| is_in_journal(node, &topic));
    client
}

pub fn is_in_journal(node: &Node, text: &str) {
    until("the journal has the copy", || {
        let files = node.root.join("data/replica").read_dir().into_iter().flatten().flatten();
        files
            .filter_map(|file| std::fs::read(file.path()).ok())
            .any(|all| String::from_utf8_lossy(&all).contains(text))
    });
}

fn watcher(node: &Node, filter: &str) -> Client {
    let mut client = node.client(&format!("watcher-{}", filter.len()));
    client.subscribe(filter, 1);
    client
}

/// The sorted topics of so many messages, behind which no other one comes.
fn topics(client: &mut Client, count: usize) -> Vec<String> {
    let mut all: Vec<_> =
        (0..count).map(|_| client.message_within(3 * QUIET).expect("a message").topic).collect();
    all.extend(client.message_within(Duration::from_secs(1)).map(|message| message.topic));
    all.sort();
    all
}

#[test]
fn clients_of_a_dead_node_get_will_and_event_unless_they_have_left_or_returned() {
    let mut nodes = quorum(3);
    absent(&nodes[1], "archive", "wills/#", 1);
    let _others = [nodes[0].client("plain"), device(&nodes[0], "kept")];
    with_will(&nodes, "left").close();
    let _clients = ["back", "persistent", "dead"].map(|id| with_will(&nodes, id));
    let mut wills = watcher(&nodes[1], "wills/#");
    let event = |id: &str| format!("$SYS/brokers/{}/clients/{id}/disconnected", nodes[0].name);
    let (mut events, expected) = (watcher(&nodes[2], &event("+")), ["dead", "kept", "plain"].map(event));
    nodes[0].kill();
    nodes[2].sees(&[&nodes[1], &nodes[2]], &[&nodes[0]]);
    let _returned = [nodes[2].client("back"), device(&nodes[2], "persistent")];
    assert_eq!(topics(&mut wills, 1), ["wills/dead"]);
    assert_eq!(topics(&mut events, 3), expected);
    assert_eq!(topics(&mut resumed(&nodes[2], "archive"), 1), ["wills/dead"]);
}

#[test]
fn a_single_node_publishes_each_will_once_after_a_stop_and_after_a_crash() {
    let mut nodes = quorum(1);
    absent(&nodes[0], "archive", "wills/#", 1);
    let _client = with_will(&nodes, "stopped");
    nodes[0].stop();
    nodes[0].start();
    let _clients = ["back", "dead"].map(|id| with_will(&nodes, id));
    nodes[0].kill();
    nodes[0].start().client("back").close();
    assert_eq!(topics(&mut resumed(&nodes[0], "archive"), 2), ["wills/dead", "wills/stopped"]);
}

#[test]
fn the_will_of_an_evicted_client_outlives_its_short_session_and_a_crash_of_the_other_node() {
    let mut nodes = quorum_with(2, |node| node.set("node.stop_will_delay", "3s"));
    absent(&nodes[1], "archive", "wills/#", 1);
    let _client = nodes[0].connect("short").expiry(1).will("wills/short", "gone", 1, false).open();
    nodes[0].stop();
    nodes[1].kill();
    nodes[1].start();
    assert_eq!(topics(&mut resumed(&nodes[1], "archive"), 1), ["wills/short"]);
}

#[test]
fn a_node_that_returns_late_disconnects_the_clients_whose_wills_were_published() {
    for count in [3, 2] {
        let nodes = quorum_with(count, |node| node.set("mqtt.session_alone_after", "2s"));
        let (mut client, mut wills) = (with_will(&nodes, "cut"), watcher(&nodes[1], "wills/#"));
        nodes[0].signal("STOP");
        assert_eq!(topics(&mut wills, 1), ["wills/cut"]);
        nodes[0].signal("CONT");
        assert_eq!(client.ended(), Some(0x89));
        assert!(topics(&mut wills, 0).is_empty());
    }
}

#[test]
fn a_node_that_returns_in_time_keeps_its_clients_and_their_wills() {
    let nodes = quorum(3);
    let _sign = nodes[0].connect("sign").expiry(600).will("wills/sign", "lost", 1, false).open();
    let (mut client, mut wills) = (with_will(&nodes, "slow"), watcher(&nodes[1], "wills/#"));
    nodes[0].signal("STOP");
    // The will of a replicated session comes sooner, and shows that the log has lost the node.
    assert_eq!(wills.message_within(3 * QUIET).expect("a will").topic, "wills/sign");
    nodes[0].signal("CONT");
    assert!(wills.message_within(QUIET).is_none());
    client.ping();
}

#[test]
fn an_offline_session_gets_the_events_of_clients() {
    let mut nodes = quorum(1);
    let topic = format!("$SYS/brokers/{}/clients/device/connected", nodes[0].name);
    absent(&nodes[0], "archive", &topic, 1);
    // No shard has the filter after a restart.
    nodes[0].stop();
    let _device = nodes[0].start().client("device");
    assert_eq!(topics(&mut resumed(&nodes[0], "archive"), 1), [topic]);
}
