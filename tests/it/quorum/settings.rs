//! Settings, and the view of operators.

use std::time::{Duration, Instant};

use super::*;
use crate::client::Connect;
use crate::http_api::{API, send};
use crate::metrics::{scrape, value};
use crate::node::is_divided;

#[test]
fn the_doctor_names_the_voters_of_a_zone_whose_loss_would_cost_the_quorum() {
    let mut nodes = quorum_with(3, |node| node.set("node.rack", "eu-west-1a"));
    let warns = |node: &Node| node.ctl(&["cluster", "doctor"]).out.contains("have the same node.rack");
    until("the doctor warns", || warns(&nodes[0]));
    for (node, zone) in nodes[1..].iter_mut().zip(["eu-west-1b", "eu-west-1c"]) {
        node.stop();
        node.set("node.rack", zone);
        node.start();
    }
    until("the doctor is content", || !warns(&nodes[0]));
}

/// A divided cluster has no permanent learners.
#[test]
fn a_single_voter_goes_on_without_its_learners() {
    let mut nodes = cluster_with(3, |node| {
        replicating(node);
        undivided(node);
        node.set("mqtt.session_replicas", "1");
    });
    let learners = |nodes: &[Node]| nodes.iter().filter(|node| replica(node)["role"] == "learner").count();
    until("two nodes only learn", || learners(&nodes) == 2);
    nodes.sort_by_cached_key(|node| replica(node)["role"] != "leader");
    absent(&nodes[1], "device", "t", 1);
    nodes[1..].iter_mut().for_each(Node::kill);
    publish(&nodes[0], 1..=20);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=20);
}

#[test]
fn one_zone_may_replicate_its_sessions_while_another_does_not() {
    let mut node = Node::new();
    sessions_of_4_4(&node);
    node.set("zone.external.session_durability", "quorum");
    node.start();
    let internal = |node: &Node| Connect::new(([127, 0, 0, 1], node.port(1)).into(), "internal").expiry(600).open();
    internal(&node).subscribe("t", 1);
    absent(&node, "external", "t", 1);
    publish(&node, 1..=5);
    assert_eq!(internal(&node).message().text(), "1");
    node.kill();
    node.start();
    assert!(!internal(&node).present);
    gets(&node, &mut resumed(&node, "external"), 1..=5);
}

#[test]
fn the_api_confirms_a_message_only_with_a_quorum_and_the_metrics_show_the_replicas() {
    // Longer than the default, so a lower bound shows its effect.
    let wait = Duration::from_millis(5500);
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_quorum_wait", "5500ms"));
    absent(&nodes[0], "device", "t", 1);
    let post = |node: &Node| {
        let body = r#"{"topic": "t", "payload": "1", "qos": 1}"#;
        send(node, API, "admin:public", "POST /api/v4/mqtt/publish", body).json()
    };
    assert_eq!(post(&nodes[0])["code"], 0);
    let metric = |node: &Node, name: &str| value(&scrape(node), &format!("emqx_sessions_replicated_{name}"));
    let figures = ["count", "queued", "leader", "voters", "no_quorum"].map(|name| metric(&nodes[0], name));
    assert_eq!(figures, [1.0, 1.0, 1.0, 3.0, 0.0]);
    if is_divided() {
        let leads = |text: &String, group| value(text, &format!("emqx_sessions_group_leader{{group=\"{group}\"}}"));
        until("each group has one leader, and each node leads some", || {
            let texts: Vec<String> = nodes.iter().map(scrape).collect();
            (1..=12).all(|group| texts.iter().filter(|text| leads(text, group) > 0.0).count() == 1)
                && nodes.iter().all(|node| metric(node, "leader") == 1.0)
        });
    } else {
        assert_eq!(metric(&nodes[1], "leader"), 0.0);
    }

    nodes[..2].iter_mut().for_each(Node::kill);
    let began = Instant::now();
    assert_eq!(post(&nodes[2]), serde_json::json!({"message": "no_quorum"}));
    assert!(began.elapsed() >= wait);
    crate::timing::on_a_quiet_machine(began.elapsed(), wait + Duration::from_secs(3));
    until("the leader is missed", || metric(&nodes[2], "no_quorum") == 1.0);
}
