//! A rebalance, its stop, and the failure of each of its nodes.

use serde_json::json;

use super::*;

fn start(coordinator: &Node, options: &str) {
    let words = format!("start --abs-conn-threshold 1 --abs-sess-threshold 1 {options}");
    assert_eq!(ctl(coordinator, &words).ok(), "Rebalance started");
}

fn rebalances(node: &Node) -> Value {
    get(node, "load_rebalance/global_status")["rebalances"].take()
}

/// Starts a rebalance in which the first node refuses clients for a long time, and the second coordinates.
fn with_refusing_donor() -> (Vec<Node>, Vec<Client>) {
    let nodes = cluster_in("memory", 3);
    let clients = devices(&nodes[0], "device", 6);
    start(&nodes[1], "--wait-health-check 1 --wait-takeover 600");
    until("a client has left", || status(&nodes[0])["stats"]["current_connected"] != 6);
    assert_eq!(nodes[0].connect("new").refused(), USE_ANOTHER_SERVER);
    (nodes, clients)
}

fn has_failed(coordinator: &Node, cause: &str) {
    until_within(3 * LIMIT, "the rebalance ends", || rebalances(coordinator) == json!([]));
    coordinator.ctl(&["alarms", "list"]).has("rebalance_failed").has(cause);
}

#[test]
fn a_donor_gives_away_only_its_surplus_of_clients() {
    let nodes = cluster_in("quorum", 2);
    let (donor, recipient) = (&nodes[0], &nodes[1]);
    let mut clients = devices(donor, "device", 12);
    assert_eq!(ctl(donor, "start").fails(), "Rebalance start error: nothing_to_balance");
    start(donor, "--wait-health-check 1 --wait-takeover 600");
    until_within(3 * LIMIT, "the nodes are even", || {
        for client in &mut clients {
            if client.packet_within(std::time::Duration::ZERO).is_some() {
                *client = resumed(recipient, &client.id);
            }
        }
        status(donor)["state"] == "wait_takeover"
    });
    assert_eq!(status(donor)["stats"]["current_connected"], 6);
    assert_eq!(ctl(donor, "stop").ok(), "Rebalance stopped");
    serves(donor);
}

#[test]
fn sessions_move_between_the_named_nodes_and_the_donor_serves_again() {
    let nodes = cluster_in("memory", 3);
    let [donor, recipient, coordinator] = &nodes[..] else { unreachable!() };
    leave_sessions(donor, 12);
    let mut publisher = donor.client("publisher");
    publisher.publish("t", "queued", 1);
    start(coordinator, &format!("{SHORT_WAITS} --nodes {},{}", donor.name, recipient.name));
    until_within(6 * LIMIT, "the rebalance ends", || rebalances(donor) == json!([]));
    until("half of the sessions have moved", || [donor, recipient, coordinator].map(sessions) == [7, 6, 0]);
    assert!(!alarms(coordinator).contains("rebalance_failed"));
    serves(donor);
    publisher.ping();
    (0..12).for_each(|number| assert_eq!(resumed(recipient, &format!("absent-{number}")).message().text(), "queued"));
}

#[test]
fn all_nodes_show_a_rebalance_and_a_donor_can_stop_it() {
    let nodes = cluster_in("memory", 3);
    let (donor, coordinator) = (&nodes[0], &nodes[1]);
    let mut clients = devices(donor, "device", 6);
    start(coordinator, "--wait-health-check 600");
    assert_eq!((checks(donor), checks(coordinator)), ([503; 3], [200; 3]));
    donor.client("late").close();
    for node in &nodes {
        let heading =
            format!("Node '{}': rebalance coordinator\nRebalance state: wait_health_check\n", coordinator.name);
        ctl(node, "status").has(&heading).has(&format!("Donor nodes: ['{}']", donor.name)).ok();
        assert_eq!(ctl(node, "start").fails(), "Rebalance start error: already_started");
    }
    ctl(donor, "node-status").has("Rebalance type: rebalance\n").has("initial_connected: 6");
    assert_eq!(ctl(donor, "start --evacuation").fails(), "Rebalance is already enabled");
    assert_eq!(ctl(donor, "stop").ok(), "Rebalance stopped");
    assert_eq!((checks(donor), rebalances(coordinator)), ([200; 3], json!([])));
    assert!(!alarms(coordinator).contains("rebalance_failed"));
    clients.iter_mut().for_each(Client::ping);
}

#[test]
fn a_coordinator_that_stops_hands_its_sessions_over_to_a_donor() {
    let mut nodes = cluster_in("memory", 2);
    let _clients = devices(&nodes[0], "device", 6);
    leave_sessions(&nodes[1], 1);
    start(&nodes[1], "--wait-health-check 600");
    nodes[1].stop();
    resumed(&nodes[0], "absent-0").close();
}

#[test]
fn a_donor_serves_again_if_the_coordinator_dies() {
    let (mut nodes, _clients) = with_refusing_donor();
    nodes[1].kill();
    serves(&nodes[0]);
    assert_eq!(rebalances(nodes[1].start()), json!([]));
}

#[test]
fn a_donor_serves_again_if_the_coordinator_is_silent_and_ignores_its_late_orders() {
    let (nodes, _clients) = with_refusing_donor();
    nodes[1].signal("STOP");
    serves(&nodes[0]);
    nodes[1].signal("CONT");
    has_failed(&nodes[1], "has ended early");
    assert_eq!(status(&nodes[0]), json!({"status": "disabled"}));
}

#[test]
fn a_silent_recipient_ends_a_rebalance() {
    let (nodes, _clients) = with_refusing_donor();
    nodes[2].signal("STOP");
    serves(&nodes[0]);
    has_failed(&nodes[1], &format!("{} does not answer", nodes[2].name));
}

#[test]
fn an_evacuated_recipient_ends_a_rebalance() {
    let (nodes, _clients) = with_refusing_donor();
    evacuate(&nodes[2], "");
    serves(&nodes[0]);
    has_failed(&nodes[1], &format!("{} no longer takes part", nodes[2].name));
}

#[test]
fn a_donor_that_restarts_serves_at_once() {
    let (mut nodes, _clients) = with_refusing_donor();
    nodes[0].kill();
    nodes[0].start().client("first").ping();
    has_failed(&nodes[1], &nodes[0].name);
}
