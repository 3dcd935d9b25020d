//! The events of a client reach a resource in their order, also through two rules.

use std::sync::Arc;

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{becomes, data, get};
use crate::client::Client;
use crate::node::{Node, cluster, until};

const DEVICES: usize = 12;
const MODES: [(&str, &str); 3] = [("buffer_mode", "memory"), ("buffer_mode", "disk"), ("delivery", "at_least_once")];

/// Creates a receiver, and a rule for each event that posts `CLIENT connected` or `CLIENT disconnected` with this parameter.
fn online_table(node: &Node, id: &str, modes: [(&str, &str); 2]) -> Arc<Receiver> {
    let receiver = Receiver::start();
    let config = json!({"url": receiver.url, "request_timeout": "60s", "connect_timeout": "60s"});
    data(node, "POST resources", json!({"id": id, "type": "web_hook", "config": config}));
    for (event, (name, value)) in ["connected", "disconnected"].into_iter().zip(modes) {
        let params = json!({"$resource": id, "body": format!("${{clientid}} {event}"), name: value});
        let rawsql = format!("SELECT clientid FROM \"$events/client_{event}\"");
        let actions = [json!({"name": "data_to_webserver", "params": params})];
        data(node, "POST rules", json!({"id": format!("{id}-{event}"), "rawsql": rawsql, "actions": actions}));
    }
    receiver
}

/// One table for each kind of buffer, and one whose two actions differ.
fn tables(node: &Node) -> Vec<Arc<Receiver>> {
    let pairs = MODES.map(|mode| [mode; 2]).into_iter().chain([[MODES[0], MODES[2]]]);
    pairs.enumerate().map(|(at, modes)| online_table(node, &format!("table{at}"), modes)).collect()
}

/// Every other device has a persistent session.
fn connect_all(node: &Node) -> Vec<Client> {
    let connect = |n| {
        if n % 2 == 0 { node.client(&format!("d{n}")) } else { node.connect(&format!("d{n}")).expiry(600).open() }
    };
    (0..DEVICES).map(connect).collect()
}

/// Waits until each device has so many events, which have to alternate. A repeated record does not count.
#[track_caller]
fn alternate(receiver: &Receiver, count: usize) {
    let expected = Vec::from_iter(["connected", "disconnected"].into_iter().cycle().take(count));
    becomes(json!(vec![expected; DEVICES]), || {
        let bodies = receiver.accepted();
        let of_device = |n| {
            let prefix = format!("d{n} ");
            let mut events = Vec::from_iter(bodies.iter().filter_map(|body| body.strip_prefix(&prefix)));
            events.dedup();
            json!(events)
        };
        (0..DEVICES).map(of_device).collect::<Value>()
    });
}

/// The devices connect five times, to these nodes in turn, while their old connections stand. For the last three the receivers are away.
fn take_over(nodes: &[Node]) {
    let receivers = tables(&nodes[0]);
    for node in nodes {
        becomes(json!(8), || json!(get(node, "rules").as_array().map(Vec::len)));
    }
    let mut connections = Vec::new();
    let mut round = |n: usize| connections.push(connect_all(&nodes[n % nodes.len()]));
    (0..2).for_each(&mut round);
    receivers.iter().for_each(|receiver| alternate(receiver, 3));
    receivers.iter().for_each(|receiver| receiver.answer_with(503));
    (2..5).for_each(&mut round);
    for receiver in &receivers {
        receiver.gets(&["503 ", " disconnected"]);
        receiver.answer_with(200);
    }
    receivers.iter().for_each(|receiver| alternate(receiver, 9));
    let successes = |rule: &str| {
        let metrics = get(&nodes[0], &format!("rules/{rule}"))["actions"][0]["metrics"].take();
        json!(metrics.as_array().unwrap().iter().filter_map(|it| it["success"].as_u64()).sum::<u64>())
    };
    becomes(json!([5 * DEVICES, 4 * DEVICES]), || json!(["table0-connected", "table0-disconnected"].map(successes)));
}

#[test]
fn events_keep_their_order_after_take_overs_and_an_outage() {
    take_over(&cluster(1));
}

#[test]
fn events_keep_their_order_when_clients_change_nodes() {
    let nodes = cluster(2);
    crate::quorum::is_healthy(&nodes);
    take_over(&nodes);
}

#[test]
fn stored_events_keep_their_order_after_a_restart() {
    let mut node = super::started();
    let receivers = [1, 2].map(|at| online_table(&node, &format!("table{at}"), [MODES[at]; 2]));
    receivers.iter().for_each(|receiver| receiver.answer_with(503));
    for _ in 0..2 {
        connect_all(&node).into_iter().for_each(Client::close);
    }
    let queued = |node: &Node| {
        get(node, "buffers").as_array().unwrap().iter().filter_map(|it| it["queued"].as_u64()).sum::<u64>()
    };
    until("all events are in their buffers", || queued(&node) == 8 * DEVICES as u64);
    node.stop();
    receivers.iter().for_each(|receiver| receiver.answer_with(200));
    node.start();
    receivers.iter().for_each(|receiver| alternate(receiver, 4));
}
