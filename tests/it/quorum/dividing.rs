//! Twelve session groups: the division, nodes without a replica, and their files.

use std::collections::BTreeSet;
use std::fs;
use std::sync::atomic::{AtomicBool, Ordering};

use super::*;
use crate::http_api::{API, send};
use crate::node::{copy_folder, until_within};

const DEVICES: usize = 36;

fn with_groups(count: usize, groups: &str) -> Vec<Node> {
    quorum_with(count, |node| node.set("mqtt.session_groups", groups))
}

fn groups(node: &Node) -> Vec<Value> {
    replica(node)["groups"].as_array().cloned().unwrap_or_default()
}

/// The number of groups that have a directory.
fn journals(node: &Node) -> usize {
    let all = fs::read_dir(node.root.join("data/replica/groups")).into_iter().flatten().flatten();
    all.filter(|entry| entry.path().is_dir()).count()
}

fn ids() -> impl Iterator<Item = String> {
    (0..DEVICES).map(|number| format!("device-{number:02}"))
}

/// Leaves sessions in all groups behind, which subscribe to `t`.
fn absent_fleet(nodes: &[Node]) {
    for (id, node) in ids().zip(nodes.iter().cycle()) {
        let mut client = device(node, &id);
        client.subscribe("t", 1);
        client.close();
    }
    until("all are absent", || nodes[0].json(&["sessions", "end"])["sessions"] == DEVICES);
}

fn fleet_gets(nodes: &[Node], numbers: RangeInclusive<u32>) {
    nodes[0].client("last").publish("t", "end", 1);
    fleet_gets_until_end(nodes, numbers);
}

fn fleet_gets_until_end(nodes: &[Node], numbers: RangeInclusive<u32>) {
    let expected: Vec<_> = numbers.map(|number| format!("t {number}")).collect();
    for (id, node) in ids().zip(nodes.iter().rev().cycle()) {
        assert_eq!(resumed(node, &id).lines_until("end"), expected, "{id}");
    }
}

#[test]
fn a_new_cluster_has_twelve_groups_and_keeps_its_queues_through_a_crash_and_a_stop() {
    let mut nodes = with_groups(3, "12");
    assert!(nodes.iter().all(|node| groups(node).len() == 12 && journals(node) == 12));
    absent_fleet(&nodes);
    publish(&nodes[1], 1..=5);
    assert!(groups(&nodes[0]).iter().filter(|group| group["sessions"] != 0).count() > 9);
    nodes.iter_mut().for_each(Node::kill);
    nodes.iter().for_each(|node| node.set("mqtt.session_groups", "1"));
    nodes.iter_mut().for_each(|node| _ = node.start());
    is_healthy(&nodes);
    nodes[0].stop();
    publish(&nodes[2], 6..=8);
    nodes[0].start();
    fleet_gets(&nodes, 1..=8);
}

#[test]
fn a_division_under_load_loses_and_repeats_nothing_and_keeps_the_connections() {
    let nodes = with_groups(3, "1");
    absent_fleet(&nodes);
    let (mut online, mut publisher) = (device(&nodes[2], "online"), device(&nodes[1], "sensor"));
    online.subscribe("t", 2);
    let (is_over, mut last) = (AtomicBool::new(false), 0);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            while !is_over.load(Ordering::Relaxed) {
                last += 1;
                publisher.publish("t", &last.to_string(), 2);
            }
        });
        assert_eq!(online.message().text(), "1");
        let said = nodes[0].ctl(&["durable", "divide", "--yes"]);
        is_over.store(true, Ordering::Relaxed);
        said.ok();
    });
    publisher.publish("t", &(last + 1).to_string(), 2);
    (2..=last + 1).for_each(|number| assert_eq!(online.message().text(), number.to_string()));
    assert!(nodes.iter().all(|node| journals(node) == 12));
    // A message of another publisher could overtake those that wait in a relay queue.
    publisher.publish("t", "end", 2);
    fleet_gets_until_end(&nodes, 1..=last + 1);
}

#[test]
fn a_crash_at_each_step_of_the_division_loses_nothing() {
    let node = &mut with_groups(1, "1")[0];
    absent_fleet(std::slice::from_ref(node));
    publish(node, 1..=3);
    node.kill();
    node.preload("dying");
    // Each start repeats the division, and gets one step further.
    let steps = [
        "rename */groups.new/05/new-checkpoint-b",
        "rename */replica/groups.new",
        "rename */replica/new-checkpoint-a",
        "rename */replica/new-checkpoint-b",
        "unlink */replica/log-*",
    ];
    node.env("DIE_BEFORE", steps[0]);
    node.start().ctl(&["durable", "divide", "--yes"]);
    until("the node has died", || !node.runs());
    node.kill();
    for step in &steps[1..] {
        node.env("DIE_BEFORE", step);
        assert_eq!(node.emqx(&["foreground"]).code, -1, "{step}");
    }
    node.no_env();
    node.start();
    assert_eq!(journals(node), 12);
    fleet_gets(std::slice::from_ref(node), 1..=3);
}

fn api(node: &Node, path: &str) -> Value {
    send(node, API, "admin:public", &format!("GET /api/v4/{path}"), "").json()["data"].clone()
}

/// The values of one field in a list of the REST API, sorted.
fn column(node: &Node, path: &str, field: &str) -> Vec<String> {
    let all = api(node, path);
    let mut values: Vec<_> =
        all.as_array().unwrap().iter().map(|row| row[field].as_str().unwrap().to_owned()).collect();
    values.sort();
    values
}

#[test]
fn six_nodes_store_half_of_the_groups_each_and_report_each_session_once() {
    let mut nodes = with_groups(6, "12");
    until_within(3 * crate::client::LIMIT, "the replicas are spread", || nodes.iter().all(|node| journals(node) == 6));
    is_healthy(&nodes);
    absent_fleet(&nodes);
    absent(&nodes[0], "member", "$share/g/work", 1);
    publish(&nodes[3], 1..=3);
    let all: Vec<String> = ids().chain(["member".to_owned()]).collect();
    let mut routes: Vec<_> = nodes.iter().map(|node| format!("t -> {}", node.name)).collect();
    routes.push(format!("work -> {}", nodes[0].name));
    routes.sort();
    for node in &nodes {
        until("the publisher is gone", || column(node, "clients", "clientid") == all);
        assert_eq!(column(node, "subscriptions", "clientid"), all);
        assert_eq!(node.ctl(&["routes", "list"]).ok().lines().collect::<Vec<_>>(), routes);
        assert_eq!(api(node, "shared")[0]["members"].as_array().map(Vec::len), Some(1));
        until("the queue is shown", || node.json(&["clients", "show", "device-07"])["mqueue_len"] == 3);
    }
    let stats = api(&nodes[0], "stats");
    let values =
        |name: &'static str| stats.as_array().unwrap().iter().map(move |row| row["stats"][name].as_u64().unwrap());
    assert_eq!(values("sessions.count").sum::<u64>(), all.len() as u64);
    assert_eq!(values("routes.count").collect::<BTreeSet<_>>(), [2].into());

    for (number, node) in nodes.iter().enumerate() {
        let [kicked, banned] = ["kicked", "banned"].map(|name| format!("{name}-{number}"));
        [&kicked, &banned].into_iter().for_each(|id| absent(node, id, "other", 1));
        node.ctl(&["subscriptions", "add", &kicked, "more", "1"]).ok();
        until("it has subscribed", || column(node, &format!("subscriptions/{kicked}"), "topic") == ["more", "other"]);
        node.ctl(&["clients", "kick", &kicked]).ok();
        let ban = format!(r#"{{"as": "clientid", "who": "{banned}"}}"#);
        assert_eq!(send(node, API, "admin:public", "POST /api/v4/banned", &ban).json()["code"], 0);
    }
    until("these sessions have ended", || column(&nodes[1], "clients", "clientid") == all);

    nodes[5].kill();
    until("others list its sessions", || column(&nodes[1], "clients", "clientid") == all);
    publish(&nodes[0], 4..=5);
    fleet_gets(&nodes[..5], 1..=5);
}

#[test]
fn a_copy_of_a_divided_node_starts_on_another_machine() {
    let node = &mut with_groups(1, "12")[0];
    absent_fleet(std::slice::from_ref(node));
    publish(node, 1..=3);
    node.stop();
    let mut restored = Node::new();
    copy_folder(&node.root.join("data/replica"), &restored.root.join("data/replica"));
    restored.start();
    fleet_gets(&[restored], 1..=3);
}

#[test]
fn a_node_brings_its_sessions_and_follows_the_cluster_that_it_joins() {
    for (of_cluster, of_joiner, expected) in [("12", "1", 12), ("1", "12", 0), ("12", "12", 12)] {
        let nodes = [of_cluster, of_joiner].map(|groups| with_groups(1, groups).remove(0));
        absent(&nodes[0], "host", "other", 1);
        absent_fleet(&nodes[1..]);
        publish(&nodes[1], 1..=3);
        nodes[1].join(&nodes[0]);
        let has_import = || nodes[1].root.join("data/replica.import").read_dir().is_ok_and(|all| all.count() > 0);
        until("all is imported", || !has_import());
        is_healthy(&nodes);
        assert_eq!(journals(&nodes[1]), expected);
        fleet_gets(&nodes, 1..=3);
    }
}

#[test]
fn the_sessions_stay_when_four_nodes_shrink_to_one() {
    let nodes = with_groups(4, "12");
    absent_fleet(&nodes);
    for (node, number) in nodes.iter().zip(1..=3) {
        publish(node, number..=number);
        node.ctl(&["cluster", "leave"]).has("successfully").ok();
        assert!(!device(node, "device-00").present);
    }
    assert_eq!(journals(&nodes[3]), 12);
    assert!(!has_alarm(&nodes[3], "sessions_recovered"));
    fleet_gets(&nodes[3..], 1..=3);
}
