//! Tests of `emqx_ctl rebalance` and `/api/v4/load_rebalance`. A wait of 600 s holds a process in one state.

mod evacuation;
mod rebalance;
mod requests;
mod traffic;

use serde_json::Value;

use crate::alarms::request;
use crate::client::{Client, LIMIT};
use crate::node::{CommandOutput, Node, cluster_with, until, until_within};

const SHORT_WAITS: &str = "--wait-health-check 1 --wait-takeover 1";
const USE_ANOTHER_SERVER: u8 = 0x9c;

fn cluster_in(mode: &str, count: usize) -> Vec<Node> {
    let nodes = cluster_with(count, |node| node.set("mqtt.session_durability", mode));
    if mode == "quorum" {
        crate::quorum::is_healthy(&nodes);
    }
    nodes.iter().for_each(serves);
    nodes
}

/// Runs `emqx_ctl rebalance WORDS`.
fn ctl(node: &Node, words: &str) -> CommandOutput {
    node.ctl(&["rebalance"].into_iter().chain(words.split_whitespace()).collect::<Vec<_>>())
}

fn evacuate(node: &Node, options: &str) {
    assert_eq!(ctl(node, &format!("start --evacuation {options}")).ok(), "Rebalance(evacuation) started");
}

fn get(node: &Node, path: &str) -> Value {
    serde_json::from_str(&request(node, "GET", &format!("/api/v4/{path}"), "").1).unwrap()
}

fn status(node: &Node) -> Value {
    get(node, "load_rebalance/status")
}

fn reaches(node: &Node, state: &str) {
    until_within(6 * LIMIT, &format!("{} is in {state}", node.name), || status(node)["state"] == state);
}

/// The statuses of the checks for load balancers.
fn checks(node: &Node) -> [u16; 3] {
    ["/ready", "/ready?ignore=cluster", "/api/v4/load_rebalance/availability_check"]
        .map(|path| request(node, "GET", path, "").0)
}

fn serves(node: &Node) {
    until_within(6 * LIMIT, &format!("{} is ready", node.name), || checks(node) == [200; 3]);
    assert_eq!(ctl(node, "node-status").ok(), "Rebalance disabled");
    until("it takes a client", || node.connect("").attempt().map(Client::close).is_some());
}

fn alarms(node: &Node) -> String {
    node.ctl(&["alarms", "list"]).out
}

/// Connects persistent clients that subscribe to `t`.
fn devices(node: &Node, prefix: &str, count: usize) -> Vec<Client> {
    let device = |number| {
        let mut client = node.connect(&format!("{prefix}-{number}")).expiry(600).open();
        client.subscribe("t", 1);
        client
    };
    (0..count).map(device).collect()
}

/// Leaves the sessions `absent-0`, `absent-1`, … on a node.
fn leave_sessions(node: &Node, count: usize) {
    devices(node, "absent", count).into_iter().for_each(Client::close);
}

fn resumed(node: &Node, id: &str) -> Client {
    let client = node.connect(id).expiry(600).open();
    assert!(client.present, "{} finds the session of {id}", node.name);
    client
}

fn sessions(node: &Node) -> u64 {
    get(node, "nodes/self/stats")["data"]["sessions.count"].as_u64().unwrap()
}
