//! Bridges that have only an address and topics, with a node as the other broker.

use serde_json::json;

use super::{PLUGIN, new_node, next, reaches, subscribed};
use crate::client::Client;
use crate::node::{Node, until};
use crate::plugins::configure;
use crate::quorum::is_healthy;
use crate::rules::{column, get, started};

fn with_bridge(hub: &Node) -> Node {
    let node = new_node();
    let lines = [&format!("address = {}", hub.mqtt()), "forwards = up", "subscription.1.topic = down"];
    configure(&node, PLUGIN, &lines.map(|line| format!("bridge.mqtt.b.{line}\n")).concat());
    node
}

fn join_all(nodes: &mut [Node]) {
    nodes.iter_mut().for_each(|node| _ = node.start());
    nodes[1..].iter().for_each(|node| node.join(&nodes[0]));
    is_healthy(nodes);
}

/// Returns the client ids of the connected bridges, which have all subscribed.
fn connected(hub: &Node) -> Vec<String> {
    let ids = |path| serde_json::from_value::<Vec<String>>(column(&get(hub, path), "clientid")).unwrap();
    let (online, mut all) = (ids("clients?conn_state=connected"), ids("subscriptions?topic=down"));
    all.retain(|id| online.contains(id));
    all
}

/// A copy of one message would arrive before the next.
fn each_arrives_once(writer: &mut Client, topic: &str, reader: &mut Client) {
    for qos in [2, 1, 0, 1] {
        let text = format!("{} {qos}", writer.id);
        writer.publish(topic, &text, qos);
        assert_eq!(next(reader).text(), text);
    }
}

#[test]
fn three_nodes_carry_one_copy_in_each_direction() {
    let hub = started();
    let mut nodes = [(); 3].map(|()| with_bridge(&hub));
    join_all(&mut nodes);
    until("one node is connected", || connected(&hub).len() == 1);
    reaches(&nodes[0], "/status", json!("connected"));
    let (mut there, mut here) = (subscribed(hub.connect("there"), "up"), subscribed(nodes[1].connect("here"), "down"));
    for node in &nodes {
        each_arrives_once(&mut node.client(&node.name), "up", &mut there);
    }
    each_arrives_once(&mut there, "down", &mut here);
}

#[test]
fn a_bridge_on_one_node_forwards_the_messages_of_the_others() {
    let hub = started();
    let mut nodes = [with_bridge(&hub), new_node()];
    join_all(&mut nodes);
    nodes[1].routes("up", &nodes[0]);
    let mut there = subscribed(hub.connect("there"), "up");
    for node in &nodes {
        each_arrives_once(&mut node.client(&node.name), "up", &mut there);
    }
}

#[test]
fn the_other_broker_confirms_each_message_and_keeps_the_session() {
    let hub = started();
    let mut node = with_bridge(&hub);
    subscribed(node.start().connect("pump").expiry(600), "down").close();
    until("the bridge has subscribed", || connected(&hub).len() == 1);
    let mut there = subscribed(hub.connect("there"), "up");
    node.client("plc").publish("up", "birth", 0);
    assert_eq!(next(&mut there).qos, 1);

    node.stop();
    there.publish("down", "while the node was away", 1);
    assert_eq!(next(&mut node.start().connect("pump").expiry(600).open()).text(), "while the node was away");
}
