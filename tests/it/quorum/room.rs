//! A consumer stays away until a limit is reached, and returns. `restarts.rs` has the peaks that must drop nothing.

use super::*;
use crate::client::Level;

#[test]
fn publishers_are_refused_before_addresses_fill_the_memory_and_a_consumer_gets_in() {
    let mut nodes = quorum_with(2, |node| {
        node.set("zone.external.max_mqueue_len", "0");
        node.set("zone.external.mqueue_overflow", "refuse");
        crate::delayed::switch_on(node);
    });
    // The publisher's node has no limit.
    nodes[1].stop();
    nodes[1].set("node.max_memory", "100MB");
    nodes[1].start();
    let connect = |node: &Node| node.connect("device").level(Level::V311).keep().open();
    connect(&nodes[0]).subscribe("t", 1).subscribe("status", 1);
    let (mut publisher, payload) = (nodes[0].client("publisher"), "x".repeat(200_000));
    let taken = 50;
    (0..taken).for_each(|_| publisher.publish("t", &payload, 1));
    // Each message is in this queue a thousand times.
    let filter = |n: usize| (0..10).map(|level| ["a", "+"][n >> level & 1]).collect::<Vec<_>>().join("/");
    let (mut hoarder, filters) = (device(&nodes[0], "hoarder"), Vec::from_iter((0..1_000).map(filter)));
    let id = hoarder.send_subscribe(&filters.iter().map(String::as_str).collect::<Vec<_>>(), 1, vec![]);
    hoarder.suback(id);
    absent(&nodes[0], "hoarder", "other", 1);
    let bursts = (0..1_000).take_while(|_| publisher.publish_burst(&filters[0], 1..=10) == [0; 10]).count();
    assert!((50..700).contains(&bursts), "{bursts} bursts were taken");
    until("an alarm names the node", || {
        let alarms = nodes[0].ctl(&["alarms", "list"]).out;
        alarms.contains("sessions_memory_full") && alarms.contains(&nodes[1].name)
    });
    let mut live = nodes[0].client("live");
    live.subscribe("live", 1);
    assert_eq!(publisher.publish_with(&format!("$delayed/1/{}", filters[0]), "refused", 1, false, vec![]), 0x97);
    // A will and a message of QoS 0 are never refused.
    nodes[0].connect("dying").will("$delayed/1/t", "held", 1, false).open().reset();
    publisher.publish("$delayed/2/live", "passes", 0);
    assert_eq!(live.message().text(), "passes");

    // Now the queue alone is above the limit.
    nodes[1].stop();
    nodes[1].set("node.max_memory", "32MB");
    nodes[1].start();
    assert_eq!(nodes[1].connect("stranger").expiry(600).refused(), 0x89);
    let mut client = connect(&nodes[1]);
    assert!(client.present);
    // A refusal would end a connection of 3.1.1, again and again.
    let first = client.message();
    client.publish("status", "back", 1);
    assert_eq!(first.payload.len(), payload.len());
    (1..taken).for_each(|_| assert_eq!(client.message().payload.len(), payload.len()));
    nodes[0].ctl(&["clients", "kick", "hoarder", "--yes"]).ok();
    let mut last = [(); 2].map(|()| client.message().text());
    last.sort();
    assert_eq!(last, ["back", "held"]);
    until("messages are taken again", || publisher.publish_with("t", "next", 1, false, vec![]) == 0);
}

#[test]
fn a_node_that_is_short_of_memory_admits_the_consumer_of_a_queue_in_memory() {
    let mut node = Node::new();
    sessions_of_4_4(&node);
    node.set("node.max_memory", "100MB");
    node.set("zone.external.max_mqueue_len", "0");
    node.set("zone.external.force_shutdown_policy", "0|0MB");
    node.start();
    absent(&node, "device", "t", 1);
    absent(&node, "idle", "other", 1);
    let (mut publisher, payload) = (node.client("publisher"), "x".repeat(100_000));
    let mut taken = 0;
    until("memory is full", || {
        let more = (0..5).take_while(|_| publisher.publish_with("t", &payload, 1, false, vec![]) == 0).count();
        taken += more;
        more < 5
    });
    assert_eq!(node.connect("idle").expiry(600).refused(), 0x89);
    // The node stops reading other clients of 3.1.1 that publish.
    let mut client = node.connect("device").level(Level::V311).keep().open();
    for _ in 0..taken {
        client.publish("status", "busy", 1);
        assert_eq!(client.message().payload.len(), payload.len());
    }
}
