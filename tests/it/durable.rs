//! Tests of a single node with `mqtt.session_durability = local`, which means `quorum`.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::client::{Client, Packet, prop};
use crate::disk::with_failing_syncs;
use crate::node::{Node, until};

/// Subscribers of the tests. Their home shards differ.
const SUBSCRIBERS: usize = 8;

fn with_stored_sessions() -> Node {
    let mut node = Node::new();
    node.set("mqtt.session_durability", "local");
    node.start();
    node
}

fn subscriber(node: &Node, number: usize) -> Client {
    node.connect(&format!("subscriber-{number}")).expiry(600).open()
}

/// Returns the numbers of the messages before `end`.
fn numbers(client: &mut Client) -> Vec<u32> {
    client.lines_until("end").iter().map(|line| line["t ".len()..].parse().expect("a number")).collect()
}

#[test]
fn a_killed_node_has_all_acknowledged_messages_for_its_sessions() {
    let mut node = with_stored_sessions();
    let mut connected = Vec::new();
    for number in 0..SUBSCRIBERS {
        let mut client = subscriber(&node, number);
        client.subscribe("t", 1);
        client.acknowledge_by_hand();
        // Some are away, others have not acknowledged anything.
        if number % 2 == 0 { client.close() } else { connected.push(client) }
    }
    let mut acknowledged = 0;
    for round in 0..3 {
        let mut publisher = node.client("publisher");
        for _ in 0..100 {
            acknowledged += 1;
            publisher.publish("t", &acknowledged.to_string(), 1);
        }
        // This one may have come or not.
        publisher.send_publish("t", b"0", 1, false, vec![]);
        node.kill();
        node.start();
        assert_eq!(node.ctl(&["clients", "show", "subscriber-0"]).code, 0, "round {round}");
    }
    node.client("publisher").publish("t", "end", 1);
    for number in 0..SUBSCRIBERS {
        let mut client = subscriber(&node, number);
        assert!(client.present);
        let mut got = numbers(&mut client);
        got.retain(|number| *number > 0);
        let mut seen = BTreeSet::new();
        got.retain(|number| seen.insert(*number));
        assert_eq!(got, (1..=acknowledged).collect::<Vec<_>>(), "subscriber {number}");
    }
}

#[test]
fn exchanges_of_qos_2_go_on_with_their_packet_identifiers_after_a_crash() {
    let mut node = with_stored_sessions();
    let publisher = |node: &Node| node.connect("publisher").expiry(600).open();
    let (mut to, mut from) = (subscriber(&node, 0), publisher(&node));
    to.subscribe("t", 2).acknowledge_by_hand();
    from.publish("t", "1", 2);
    let unreleased = from.send_publish("t", b"2", 2, false, vec![]);
    assert!(matches!(from.packet(), Packet::Pubrec { id, code: 0 } if id == unreleased));
    let (received, unanswered) = (to.message().id, to.message().id);
    to.ack(0x50, received);
    assert!(matches!(to.packet(), Packet::Pubrel { id, .. } if id == received));
    node.kill();
    node.start();

    let mut from = publisher(&node);
    from.ack(0x62, unreleased);
    assert!(matches!(from.packet(), Packet::Pubcomp { id, .. } if id == unreleased));
    // These have the packet identifiers of the first two.
    from.publish("t", "3", 2);
    from.publish("t", "4", 2);
    let mut to = subscriber(&node, 0);
    let mut again = [(); 4].map(|()| match to.packet() {
        Packet::Pubrel { id, .. } => format!("PUBREL {id}"),
        Packet::Publish(message) if message.dup => format!("{} again as {}", message.text(), message.id),
        Packet::Publish(message) => message.text(),
        other => panic!("{other:?}"),
    });
    again.sort();
    assert_eq!(again, [format!("2 again as {unanswered}"), "3".into(), "4".into(), format!("PUBREL {received}")]);
}

#[test]
fn a_stored_will_replaces_no_value_from_after_the_crash() {
    let mut node = with_stored_sessions();
    let ids = ["replaced", "dead"];
    let _devices = ids.map(|id| {
        let mut device = node.connect(id).expiry(600).will(id, "offline", 1, true).will_delay(600).open();
        device.retain(id, "online");
        device
    });
    node.kill();
    node.start();
    node.client("successor").retain("replaced", "online again");
    // The end of a session publishes its will.
    ids.into_iter().for_each(|id| node.client(id).close());
    let state = |id: &str| node.client("watcher").subscribe(id, 0).message().line();
    until("the will is retained", || state("dead") == "dead offline");
    assert_eq!(state("replaced"), "replaced online again");
}

#[test]
fn a_restarted_node_has_its_sessions_and_publishes_their_wills_when_they_are_due() {
    let mut node = with_stored_sessions();
    subscriber(&node, 1).subscribe("t", 2).subscribe("will", 1);
    let will = node.connect("late").expiry(600).will("will", "bye", 1, false).will_delay(5);
    drop(will.open());
    let mut clean = node.client("clean");
    clean.subscribe("t", 1);
    node.client("publisher").publish("t", "1", 2);
    node.stop();
    node.start();
    let mut client = subscriber(&node, 1);
    assert!(client.present);
    assert_eq!(client.message().line(), "t 1");
    assert_eq!(client.message().line(), "will bye");
    assert!(!node.connect("clean").prop(prop::SESSION_EXPIRY, prop::u32(9)).open().present);
    // The session ends for good.
    client.close();
    node.connect("subscriber-1").open().close();
    node.kill();
    node.start();
    until("the node lists its clients", || node.ctl(&["clients", "list"]).code == 0);
    assert_eq!(node.ctl(&["clients", "show", "subscriber-1"]).code, 1);
}

#[test]
fn the_status_shows_stored_sessions_and_clients_that_wait_for_the_disk() {
    let mut node = Node::new();
    node.set("mqtt.session_durability", "local");
    node.set("mqtt.session_quorum_wait", "10m");
    let switch = with_failing_syncs(&mut node);
    node.start();
    subscriber(&node, 1).subscribe("t", 1);
    let status = || node.ctl(&["durable", "status"]).out;
    until("the session is stored", || status().contains("1 replicated session"));
    assert!(status().contains("no client waits for the disk"), "{}", status());
    std::fs::write(&switch, "").expect("written");
    let mut publisher = node.client("publisher");
    publisher.send_publish("t", b"1", 1, false, vec![]);
    until("the publisher waits", || status().contains("1 client has waited"));
    std::fs::remove_file(&switch).expect("removed");
    assert!(publisher.packet_within(Duration::from_secs(30)).is_some());
    until("nobody waits", || status().contains("no client waits"));
}

#[test]
fn a_message_that_cannot_be_stored_is_not_acknowledged() {
    let mut node = Node::new();
    node.set("mqtt.session_durability", "local");
    let switch = with_failing_syncs(&mut node);
    node.start();
    subscriber(&node, 1).subscribe("t", 1);
    crate::live::reload(&node, "mqtt.session_quorum_wait = 1s");
    std::fs::write(&switch, "").expect("written");
    let mut publisher = node.client("publisher");
    publisher.publish("nobody", "1", 1);
    assert_eq!(publisher.publish_with("t", "2", 1, false, vec![]), 0x97);
    // Others go on.
    let mut clean = node.client("clean");
    clean.subscribe("live", 1);
    node.client("other").publish("live", "3", 1);
    assert_eq!(clean.message().line(), "live 3");
    std::fs::remove_file(&switch).expect("removed");
    until("the disk works again", || {
        let mut publisher = node.client("publisher");
        publisher.publish_with("t", "4", 1, false, vec![]) == 0
    });
}
