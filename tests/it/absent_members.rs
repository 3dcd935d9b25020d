//! Tests of members that go: the alarms and the log of the others, a machine that takes the place of one, and a member whose
//! record of the cluster is damaged.

use std::fs;
use std::path::Path;

use crate::alarms::request;
use crate::node::{Node, cluster, cluster_with, until};

/// Returns the names of the alarms of `emqx_ctl alarms list` or `history`.
fn alarms(node: &Node, which: &str) -> Vec<String> {
    let all = node.json(&["alarms", which]);
    // The active alarms are listed by node.
    let all = if which == "list" { &all[0]["alarms"] } else { &all };
    all.as_array().unwrap().iter().map(|alarm| alarm["name"].as_str().unwrap().to_owned()).collect()
}

fn has_alarm(node: &Node, which: &str, name: &str) -> bool {
    alarms(node, which).iter().any(|alarm| alarm == name)
}

fn until_logged(node: &Node, words: &[&str]) {
    let has_all = |line: &str| words.iter().all(|word| line.contains(word));
    until(&format!("the log has {words:?}"), || node.console().lines().any(has_all));
}

fn replace(node: &mut Node) {
    node.kill();
    fs::remove_dir_all(node.root.join("data")).unwrap();
    node.start();
}

fn assert_refuses(node: &Node) {
    assert_eq!(node.connect("refused").refused(), 0x88);
    assert_eq!(request(node, "GET", "/ready", "").0, 503);
    let (_, said) = request(node, "POST", "/api/v4/mqtt/publish", r#"{"topic":"t","payload":"x","qos":1}"#);
    assert!(said.contains("has published nothing"), "{said}");
}

fn until_serves(node: &Node) {
    until("the node is ready", || request(node, "GET", "/ready", "").0 == 200);
    node.client("served").publish("t", "x", 1);
    until("the alarm is over", || !has_alarm(node, "list", "node_not_joined"));
}

#[test]
fn a_replaced_node_serves_nobody_from_the_first_contact_until_it_joins() {
    let mut nodes = cluster(2);
    let [member, replaced] = &mut nodes[..] else { panic!("two nodes") };
    member.signal("STOP");
    replace(replaced);
    let mut early = replaced.client("early");
    member.signal("CONT");
    assert!(early.ended().is_some());
    assert_refuses(replaced);
    let join = format!("flockmq cluster join {}", member.name);
    until_logged(replaced, &["[warning]", "node_not_joined", &join, "force-leave"]);

    member.signal("STOP");
    replaced.kill();
    replaced.start();
    assert_refuses(replaced);
    until("the alarm is back", || has_alarm(replaced, "list", "node_not_joined"));
    member.signal("CONT");
    replaced.join(member);
    until_serves(replaced);
}

#[test]
fn a_replaced_node_serves_alone_when_an_operator_says_so_on_either_side() {
    for is_removed in [true, false] {
        let mut nodes = cluster(2);
        replace(&mut nodes[1]);
        until("it waits", || has_alarm(&nodes[1], "list", "node_not_joined"));
        if is_removed {
            nodes[0].ctl(&["cluster", "force-leave", &nodes[1].name]).ok();
        } else {
            nodes[1].ctl(&["cluster", "leave"]).ok();
        }
        until_serves(&nodes[1]);
    }
}

#[test]
fn a_killed_member_raises_an_alarm_that_outlasts_autoclean_and_a_stopped_one_wakes_nobody() {
    let mut nodes = cluster_with(3, |node| node.set("cluster.autoclean", "4s"));
    let [stays, stopped, killed] = &mut nodes[..] else { panic!("three nodes") };
    let mut watcher = stays.client("watcher");
    watcher.subscribe(&format!("$SYS/brokers/{}/alarms/activate", stays.name), 0);
    stopped.stop();
    killed.kill();
    let down = format!("node_down/{}", killed.name);
    until("the alarm is published", || {
        let alarm = watcher.message().text();
        assert!(!alarm.contains(&stopped.name), "{alarm}");
        alarm.contains(&down)
    });
    stays.sees(&[stays], &[]);
    until("the alarm is past", || has_alarm(stays, "history", &down));
    assert!(has_alarm(stays, "history", &format!("node_stopped/{}", stopped.name)));
    assert!(!has_alarm(stays, "history", &format!("node_down/{}", stopped.name)));
}

#[test]
fn the_shipped_log_has_the_start_and_members_that_go_and_return_in_plain_words() {
    let mut nodes = cluster(2);
    let [first, second] = &mut nodes[..] else { panic!("two nodes") };
    second.kill();
    until_logged(first, &["a member is down", &second.name, "its process has ended"]);
    second.emqx(&["start"]).ok();
    until("the return is logged", || first.console().matches("a member is up").count() >= 2);
    second.emqx(&["stop"]).ok();
    until_logged(first, &["a member was stopped", &second.name]);
    for (node, log) in [(&*first, first.console()), (second, read(&second.root.join("log/emqx.log.1")))] {
        let version = format!("version={} node={}", env!("CARGO_PKG_VERSION"), node.name);
        for words in [&version, &format!("address={}", node.mqtt()), "the cluster has these members"] {
            assert!(log.contains(words), "no {words} in {log}");
        }
        assert!(["::", "how=", "Some(", "[\\\""].iter().all(|form| !log.contains(form)), "{log}");
    }
}

fn read(path: &Path) -> String {
    fs::read_to_string(path).unwrap()
}

#[test]
fn a_member_whose_record_of_the_cluster_is_damaged_goes_on_from_the_copy() {
    let mut nodes = cluster(2);
    nodes[0].client("c").retain("t", "kept");
    until("both have it", || nodes[1].retained() == ["t"]);
    nodes[0].stop();
    let path = nodes[1].root.join("data/cluster.state");
    for damage in ["missing", "empty", "cut", "zeroed", "one bit"] {
        nodes[1].stop();
        let mut bytes = fs::read(&path).unwrap();
        match damage {
            "cut" => bytes.truncate(bytes.len() - 13),
            "zeroed" => bytes.fill(0),
            "one bit" => bytes[20] ^= 1,
            _ => bytes.clear(),
        }
        if damage == "missing" { fs::remove_file(&path) } else { fs::write(&path, bytes) }.unwrap();
        nodes[1].start();
        nodes[1].sees(&[&nodes[1]], &[&nodes[0]]);
        assert_eq!(nodes[1].retained(), ["t"], "{damage}");
        until_logged(&nodes[1], &["cluster_state_damaged", "restored from its copy"]);
    }
    nodes[0].start();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
}

#[test]
fn a_node_without_any_readable_record_of_its_cluster_keeps_its_data_and_says_so() {
    let mut nodes = cluster(2);
    nodes[1].client("c").retain("t", "kept");
    until("both have it", || nodes[0].retained() == ["t"]);
    nodes.iter_mut().for_each(Node::stop);
    for file in ["data/cluster.state", "data/cluster.copy"] {
        fs::write(nodes[1].root.join(file), [0; 300]).unwrap();
    }
    nodes[1].start();
    assert!(has_alarm(&nodes[1], "list", "cluster_state_damaged"));
    assert_eq!(nodes[1].retained(), ["t"]);
    nodes[0].start();
    until("it waits", || has_alarm(&nodes[1], "list", "node_not_joined"));
    nodes[1].join(&nodes[0]);
    until_serves(&nodes[1]);
    assert!(!has_alarm(&nodes[1], "list", "cluster_state_damaged"));
}
