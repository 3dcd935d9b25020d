//! The events of clients when their node fails.

use std::time::Duration;

use super::*;

/// Longer than the time between the loss of a node and the events of its clients.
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
        let files = node.journal_files().into_iter();
        files.filter_map(|file| std::fs::read(file).ok()).any(|all| String::from_utf8_lossy(&all).contains(text))
    });
}

fn watcher(node: &Node, filter: &str) -> Client {
    let mut client = node.client(&format!("watcher-{}", filter.len()));
    client.subscribe(filter, 1);
    client
}

/// The sorted topics of so many messages, behind which no other one comes.
fn topics(client: &mut Client, count: usize) -> Vec<String> {
    let mut all: Vec<_> = (0..count).map(|_| client.message_within(3 * QUIET).expect("a message").topic).collect();
    all.extend(client.message_within(Duration::from_secs(1)).map(|message| message.topic));
    all.sort();
    all
}

#[test]
fn clients_of_a_dead_node_get_an_event_unless_they_have_left_or_returned() {
    let mut nodes = quorum(3);
    let _others = [nodes[0].client("plain"), device(&nodes[0], "kept")];
    with_will(&nodes, "left").close();
    let _clients = ["back", "persistent", "dead"].map(|id| with_will(&nodes, id));
    let event = |id: &str| format!("$SYS/brokers/{}/clients/{id}/disconnected", nodes[0].name);
    let (mut events, expected) = (watcher(&nodes[2], &event("+")), ["dead", "kept", "plain"].map(event));
    nodes[0].kill();
    nodes[2].sees(&[&nodes[1], &nodes[2]], &[&nodes[0]]);
    let _returned = [nodes[2].client("back"), device(&nodes[2], "persistent")];
    assert_eq!(topics(&mut events, 3), expected);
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

#[test]
fn a_crash_shows_only_the_devices_as_offline_that_have_not_returned() {
    let mut nodes = quorum(1);
    let online = |node: &Node, id: &str, topic: &str| {
        let mut device = node.connect(id).will(topic, &format!("will of {topic}"), 1, true).open();
        device.retain(topic, "online");
        device
    };
    absent(&nodes[0], "archive", "state/#", 1);
    let _old = [online(&nodes[0], "first-id", "state/back"), online(&nodes[0], "gone", "state/gone")];
    ["will of state/back", "will of state/gone"].into_iter().for_each(|will| is_in_journal(&nodes[0], will));
    nodes[0].kill();
    nodes[0].start();
    let _new = online(&nodes[0], "second-id", "state/back");
    let mut archive = resumed(&nodes[0], "archive");
    let texts = [(); 5].map(|()| archive.message_within(3 * QUIET).expect("a message").text());
    assert_eq!(texts.iter().filter(|text| text.starts_with("will")).count(), 2, "both wills are published");
    let shown = |topic: &str| watcher(&nodes[0], topic).message().text();
    until("the will is retained", || shown("state/gone") == "will of state/gone");
    assert_eq!(shown("state/back"), "online");
}

#[test]
fn a_will_comes_before_the_first_message_of_the_next_connection() {
    let nodes = quorum(1);
    let mut dashboard = device(&nodes[0], "dashboard");
    dashboard.subscribe("plant/#", 1);
    for (id, expiry) in [("clean", 0), ("persistent", 600)] {
        let connect = || nodes[0].connect(id).expiry(expiry).will("plant/death", "death", 1, false).open();
        let mut connections = vec![connect()];
        for _ in 0..10 {
            connections.push(connect());
            connections.last_mut().expect("a connection").publish("plant/birth", "birth", 0);
            assert_eq!([(); 2].map(|()| dashboard.message().text()), ["death", "birth"], "{id}");
        }
        connections.pop().expect("a connection").close();
    }
}
