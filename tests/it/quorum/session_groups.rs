//! Twelve session groups, whatever `SESSION_GROUPS` says: their status, their alarms, and the buffers of `at_least_once`.

use std::collections::BTreeSet;

use serde_json::json;

use super::buffers::{numbers, posting, rule, taken, total};
use super::*;
use crate::health::{has_metric, ready};
use crate::rules::{becomes, column, data, get};

/// Enough order keys for most groups.
fn devices() -> impl Iterator<Item = String> {
    (10..40).map(|number| format!("device-{number}"))
}

/// Each device publishes these numbers, on its own node.
fn publish_all(nodes: &[Node], numbers: RangeInclusive<u32>) {
    for (id, node) in devices().zip(nodes.iter().cycle()) {
        assert!(node.client(&id).publish_burst("t", numbers.clone()).iter().all(|reason| *reason < 0x80));
    }
}

fn groups(node: &Node) -> Vec<Value> {
    node.json(&["durable", "status"])["groups"].as_array().cloned().unwrap_or_default()
}

/// Five nodes, so that each is a guest of some groups.
fn five_divided() -> Vec<Node> {
    let nodes = quorum_with(5, |node| {
        node.set("mqtt.session_groups", "12");
        node.set("mqtt.session_quorum_wait", "60s");
    });
    until("the replicas are placed", || {
        let all = groups(&nodes[0]);
        let is_placed = |it: &Value| it["voters"] == it["wanted"] && it["learners"] == json!([]);
        let holds =
            |node: &Node| all.iter().filter(|it| it["voters"].as_array().unwrap().contains(&json!(node.name))).count();
        all.len() == 12 && all.iter().all(is_placed) && nodes.iter().all(|node| (7..=8).contains(&holds(node)))
    });
    is_healthy(&nodes);
    nodes
}

#[test]
fn a_group_without_a_quorum_is_named_and_stops_only_its_own_records() {
    let mut nodes = five_divided();
    devices().for_each(|id| absent(&nodes[0], &id, "none", 1));
    for node in &nodes {
        becomes(json!(30), || replica(node)["sessions"].take());
        assert!(
            has_metric(node, "emqx_sessions_replicated_groups 12")
                && has_metric(node, "emqx_sessions_replicated_voters 3")
        );
    }
    nodes[0].ctl(&["durable", "status"]).has("30 replicated sessions").has("(12 groups)").has("REPLICAS").ok();
    let receiver = posting(&nodes[0], 503, json!({"order_key": "${payload}"}));
    publish(&nodes[0], 1..=60);

    let voters = groups(&nodes[0])[0]["voters"].take();
    nodes.sort_by_key(|node| voters.as_array().unwrap().contains(&json!(node.name)));
    nodes[3..].iter_mut().for_each(Node::kill);
    let node = &nodes[0];
    until("/ready names the group", || ready(node).1.contains("some session groups have no quorum: 1"));
    assert_eq!(ready(node).0, 200);
    assert!(has_metric(node, r#"emqx_sessions_group_no_quorum{group="1"} 1"#));
    node.ctl(&["durable", "status"]).has("NO QUORUM: those of the groups 1").ok();
    node.ctl(&["cluster", "doctor"]).has("persistent sessions of the session groups 1").fails();

    receiver.answer_with(200);
    let sent = || {
        BTreeSet::from_iter(
            receiver.accepted().iter().map(|body| body.split(' ').nth(1).unwrap().parse::<u32>().unwrap()),
        )
    };
    until("the groups with a quorum send their records", || {
        let working = groups(node).into_iter().filter(|it| it["copies"].as_array().unwrap().len() >= 2);
        working.map(|it| it["queued"].as_u64().unwrap()).max() == Some(0)
    });
    nodes[3].start();
    until("all records arrive", || sent().len() == 60);
    until("the alarm ends", || !has_alarm(&nodes[0], "sessions_group_no_quorum"));
}

#[test]
fn a_guest_that_has_reached_no_replica_of_a_group_is_not_ready() {
    let mut nodes = five_divided();
    let voters = groups(&nodes[0])[0]["voters"].take();
    nodes.sort_by_key(|node| voters.as_array().unwrap().contains(&json!(node.name)));
    nodes[1..].iter_mut().for_each(Node::kill);
    nodes[1].start();
    assert_eq!(ready(&nodes[1]).0, 503);
    nodes[1].ctl(&["alarms", "list"]).has("sessions_no_copy").ok();
    nodes[2].start();
    until("one replica gives the guest its routes", || !has_alarm(&nodes[1], "sessions_no_copy"));
}

#[test]
fn the_limits_and_the_dead_letters_of_a_buffer_are_those_of_all_groups_on_each_node() {
    let nodes = five_divided();
    let receiver = posting(&nodes[0], 422, json!({}));
    publish_all(&nodes, 1..=2);
    becomes(json!(60), || total(&nodes[1], "dead_letters"));
    let page = |number| column(&get(&nodes[2], &format!("rules/r/dead_letters?_limit=25&_page={number}")), "payload");
    let listed =
        (1..=3).flat_map(|number| page(number).as_array().cloned().unwrap()).map(|payload| payload.to_string());
    assert_eq!(listed.collect::<BTreeSet<_>>().len(), 60);
    receiver.answer_with(200);
    assert_eq!(data(&nodes[3], "POST rules/r/dead_letters/resend", Value::Null)["count"], 60);
    devices().for_each(|id| becomes(numbers(1..=2), || taken(&receiver, &id)));

    receiver.answer_with(422);
    data(&nodes[0], "PUT rules/r", rule(json!({"max_dead_letter_bytes": "1KB", "max_buffer_bytes": "64KB"})));
    nodes[0].client("bad").publish("t", &"x".repeat(2_000), 1);
    becomes(json!(1), || total(&nodes[0], "refused_keys"));
    for node in &nodes {
        let (mut bad, before) = (node.client("bad"), total(node, "dropped").as_u64());
        until("each node knows the refused key", || {
            bad.publish("t", "x", 0);
            total(node, "dropped").as_u64() > before
        });
    }
    assert!(data(&nodes[4], "DELETE rules/r/dead_letters?yes=true", Value::Null)["count"].as_u64() >= Some(1));
    becomes(json!(0), || total(&nodes[0], "dead_letters"));

    // Only the sum of the groups reaches the limit.
    receiver.answer_with(503);
    devices().take(22).for_each(|id| nodes[0].client(&id).publish("t", &"x".repeat(2_500), 1));
    nodes[0].client("last").publish("t", &"x".repeat(11_000), 1);
    until("the sum has reached the limit", || total(&nodes[0], "queued_bytes").as_u64() >= Some(64 << 10));
    nodes.iter().for_each(|node| crate::live::reload(node, "mqtt.session_quorum_wait = 2s"));
    std::thread::scope(|scope| {
        for mut client in nodes.iter().map(|node| node.client(&node.name)) {
            scope.spawn(move || until("each node refuses", || client.publish_with("t", "x", 1, false, vec![]) == 0x97));
        }
    });
    data(&nodes[1], "DELETE rules/r", Value::Null);
    data(&nodes[1], "DELETE resources/web?yes=true", Value::Null);
    becomes(json!(0), || replica(&nodes[0])["queued"].take());
}

#[test]
fn records_from_before_the_division_are_sent_before_the_later_ones_of_their_keys() {
    let mut nodes = quorum_with(3, |node| node.set("mqtt.session_groups", "1"));
    let receiver = posting(&nodes[0], 503, json!({}));
    publish_all(&nodes, 1..=10);
    nodes[0].ctl(&["durable", "divide"]).has("no way back").has("--yes").fails();
    nodes[2].stop();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[&nodes[2]]);
    nodes[0].ctl(&["durable", "divide", "--yes"]).has("needs all members").fails();
    nodes[2].start();
    is_healthy(&nodes);
    assert_eq!(groups(&nodes[0]).len(), 0);

    nodes[1].ctl(&["durable", "divide", "--yes"]).has("are divided into twelve groups").ok();
    assert_eq!(nodes[2].json(&["durable", "divide"])["had_begun"], true);
    publish_all(&nodes, 11..=20);
    becomes(json!(600), || total(&nodes[0], "queued"));
    assert!(groups(&nodes[0]).iter().filter(|group| group["queued"] != 0).count() > 6);
    receiver.answer_with(200);
    devices().for_each(|id| becomes(numbers(1..=20), || taken(&receiver, &id)));
    becomes(json!(0), || replica(&nodes[0])["queued"].take());
}
