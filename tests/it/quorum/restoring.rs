//! Nodes start with an empty disk, or with an old copy of their data.

use std::fs;

use super::*;
use crate::node::copy_folder;

#[derive(PartialEq)]
enum Backup {
    /// Files that were copied.
    Files,
    /// A snapshot of the volume, which its node cannot tell from the original.
    Volume,
}

/// Kills the first two nodes. The second one starts on its backup, together with the third one, which is down.
fn restore(nodes: &mut [Node], backup: Backup) {
    nodes[..2].iter_mut().for_each(Node::kill);
    let data = nodes[1].root.join("data");
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(nodes[1].root.join("saved"), &data).expect("restored");
    if backup == Backup::Volume {
        let of_groups = (1..=12).map(|group| data.join(format!("replica/groups/{group:02}.stamp")));
        let stamps = of_groups.chain([data.join("replica.stamp")]);
        assert!(stamps.filter(|stamp| fs::remove_file(stamp).is_ok()).count() > 0);
    }
    nodes[1..].iter_mut().for_each(|node| _ = node.start());
}

fn is_refused_until_the_first_node_returns(nodes: &mut [Node], last: u32) {
    nodes[1].sees(&[&nodes[1], &nodes[2]], &[&nodes[0]]);
    assert_eq!(nodes[1].client("early").publish_with("t", "refused", 1, false, vec![]), 0x97);
    nodes[0].start();
    is_healthy(nodes);
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=last);
    assert!(nodes.iter().all(|node| !has_alarm(node, "sessions_diverged")));
}

#[test]
fn a_voter_on_a_backup_makes_no_quorum_with_a_node_that_is_behind() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[2].kill();
    copy_folder(&nodes[1].root.join("data"), &nodes[1].root.join("saved"));
    publish(&nodes[0], 1..=100);
    restore(&mut nodes, Backup::Files);
    is_refused_until_the_first_node_returns(&mut nodes, 100);
}

#[test]
fn messages_that_a_volume_snapshot_has_hidden_come_when_their_last_node_returns() {
    let mut nodes = quorum(3);
    absent(&nodes[0], "device", "t", 1);
    nodes[2].kill();
    publish(&nodes[0], 1..=1);
    copy_folder(&nodes[1].root.join("data"), &nodes[1].root.join("saved"));
    publish(&nodes[0], 2..=100);
    restore(&mut nodes, Backup::Volume);
    publish(&nodes[2], 101..=110);
    nodes[0].start();
    until("an alarm says so", || nodes.iter().any(|node| has_alarm(node, "sessions_diverged")));
    is_healthy(&nodes);
    until("all nodes have all messages", || nodes.iter().all(|node| replica(node)["queued"] == 110));
    let mut client = resumed(&nodes[1], "device");
    let mut numbers: Vec<u32> = (0..110).map(|_| client.message().text().parse().expect("a number")).collect();
    numbers.sort_unstable();
    assert!(numbers.into_iter().eq(1..=110));
}

/// Returns the nodes that remain of a cluster after autoclean has forgotten one. They are down, and have a copy of their data.
fn restored_after_autoclean(count: usize, groups: &str) -> Vec<Node> {
    let mut nodes = quorum_with(count + 1, |node| {
        node.set("mqtt.session_groups", groups);
        node.set("cluster.autoclean", "3s");
    });
    absent(&nodes[0], "device", "t", 1);
    nodes.pop().unwrap().stop();
    nodes.iter().for_each(|node| node.sees(&Vec::from_iter(&nodes), &[]));
    is_healthy(&nodes);
    publish(&nodes[0], 1..=3);
    until("all nodes have the messages", || nodes.iter().all(|node| replica(node)["queued"] == 3));
    nodes.iter_mut().for_each(Node::kill);
    for node in &nodes {
        node.set("cluster.autoclean", "5m");
        fs::rename(node.root.join("data"), node.root.join("lost")).unwrap();
        copy_folder(&node.root.join("lost"), &node.root.join("data"));
    }
    nodes
}

#[test]
fn one_backup_serves_although_autoclean_had_forgotten_a_node() {
    let mut nodes = restored_after_autoclean(2, "1");
    nodes[0].start();
    let (node, waiting) = (&nodes[0], format!("no quorum without {}.", nodes[1].name));
    until("an alarm names the other member", || has_alarm(node, &waiting));
    node.ctl(&["durable", "status"]).has(&format!("waiting for {}", nodes[1].name));
    node.ctl(&["cluster", "doctor"]).has(&waiting);
    // After a restart the journal is no longer known as a copy.
    nodes[0].kill();
    nodes[0].start();
    nodes[0].ctl(&["cluster", "force-leave", &nodes[1].name]).has("go on now");
    is_healthy(&nodes[..1]);
    gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=3);
}

#[test]
fn the_backups_of_twelve_groups_serve_although_autoclean_had_forgotten_a_node() {
    let mut nodes = restored_after_autoclean(3, "12");
    std::thread::scope(|all| nodes.iter_mut().for_each(|node| _ = all.spawn(|| _ = node.start())));
    is_healthy(&nodes);
    gets(&nodes[0], &mut resumed(&nodes[1], "device"), 1..=3);
}

/// A node with an empty disk whose only seed does not answer.
fn beside_silent(seed: &Node) -> Node {
    seed.signal("STOP");
    let mut node = Node::new();
    replicating(&node);
    node.set("cluster.discovery", "static");
    node.set("cluster.static.seeds", &seed.name);
    node.set("mqtt.session_quorum_wait", "1s");
    node.start();
    assert_eq!(node.client("early").publish_with("t", "refused", 1, false, vec![]), 0x97);
    until("an alarm says why", || has_alarm(&node, "sessions_not_founded"));
    node
}

#[test]
fn a_new_node_acknowledges_nothing_while_its_seeds_are_silent() {
    let seed = &quorum(1)[0];
    absent(seed, "device", "t", 1);
    let node = beside_silent(seed);
    crate::live::reload(&node, "mqtt.session_quorum_wait = 10m");
    seed.signal("CONT");
    until("the node has joined", || {
        let replica = replica(&node);
        // The leaders of twelve groups spread over both nodes.
        (replica["role"] == "voter" || replica["role"] == "leader") && replica["is_waiting"] == false
    });
    publish(&node, 1..=3);
    gets(&node, &mut resumed(seed, "device"), 1..=3);
}

#[test]
fn two_new_nodes_acknowledge_nothing_while_a_seed_is_silent() {
    let seed = &quorum(1)[0];
    let nodes = [beside_silent(seed), beside_silent(seed)];
    nodes[1].join(&nodes[0]);
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
    for node in &nodes {
        assert_eq!(node.client("later").publish_with("t", "refused", 1, false, vec![]), 0x97);
    }
    nodes[1].ctl(&["durable", "found"]).has("begins the replicated sessions");
    is_healthy(&nodes);
    seed.signal("CONT");
}

#[test]
fn a_voter_that_has_lost_its_list_of_members_acknowledges_nothing_while_its_seeds_are_silent() {
    let mut nodes = quorum(2);
    absent(&nodes[0], "device", "t", 1);
    nodes[0].signal("STOP");
    nodes[1].kill();
    for file in ["cluster.state", "cluster.copy"] {
        fs::write(nodes[1].root.join("data").join(file), "garbage").expect("written");
    }
    nodes[1].set("cluster.discovery", "static");
    nodes[1].set("cluster.static.seeds", &nodes[0].name);
    nodes[1].start();
    assert_eq!(nodes[1].client("early").publish_with("t", "refused", 1, false, vec![]), 0x97);
    until("an alarm says why", || has_alarm(&nodes[1], "sessions_not_founded"));
    nodes[0].signal("CONT");
}

#[test]
fn an_operator_lets_a_new_node_begin_without_its_seeds() {
    let seed = &quorum(1)[0];
    seed.ctl(&["durable", "found"]).has("Ignore.");
    let node = beside_silent(seed);
    node.ctl(&["durable", "found"]).has("begins the replicated sessions");
    until("the alarm ends", || !has_alarm(&node, "sessions_not_founded"));
    absent(&node, "device", "t", 1);
    publish(&node, 1..=3);
    gets(&node, &mut resumed(&node, "device"), 1..=3);
    seed.signal("CONT");
}

#[test]
fn a_divided_cluster_that_is_restored_from_one_copy_names_the_groups_that_it_has_lost() {
    let mut nodes = quorum_with(4, |node| node.set("mqtt.session_groups", "12"));
    let numbers = |node: &Node, is_guest: bool| {
        let groups = replica(node)["groups"].as_array().cloned().unwrap_or_default();
        let selected = groups.iter().filter(|it| (it["role"] == "guest") == is_guest);
        Vec::from_iter(selected.map(|it| it["group"].to_string()))
    };
    until("the replicas are spread", || nodes.iter().all(|node| numbers(node, false).len() == 9));
    is_healthy(&nodes);
    let [held, lacking] = [false, true].map(|is_guest| numbers(&nodes[0], is_guest).join(", "));
    nodes.iter_mut().for_each(Node::kill);
    let (data, saved) = (nodes[0].root.join("data"), nodes[0].root.join("saved"));
    copy_folder(&data, &saved);
    fs::remove_dir_all(&data).expect("removed");
    fs::rename(saved, data).expect("restored");
    nodes[0].start();
    let node = &nodes[0];
    node.ctl(&["durable", "status"]).has(", 9 replicas");
    for dead in &nodes[1..] {
        let warning = format!("No running node has a copy of the groups {lacking}.");
        node.ctl(&["cluster", "force-leave", &dead.name]).has(&warning);
    }
    until("the alarm names all groups", || {
        let alarms = node.ctl(&["alarms", "list"]).out;
        alarms.contains(&format!("groups {lacking} had no copy left"))
            && alarms.contains(&format!("groups {held} go on"))
    });
}
