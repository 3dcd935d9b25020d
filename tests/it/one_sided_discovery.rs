//! Only one of two nodes, the finder, has the name of the other. `tests/lab/discover-dns.sh` does the same with DNS.

use std::net::TcpListener;

use crate::client::LIMIT;
use crate::node::{Node, until, until_within};
use crate::quorum::is_healthy;

fn set_seeds(node: &Node, seeds: &[&str]) {
    node.set("cluster.discovery", "static");
    node.set("cluster.static.seeds", &seeds.join(","));
}

/// Returns a running finder, and a younger node with a retained message. The finder has not met it yet.
fn finder_and_younger(set: impl Fn(&Node)) -> [Node; 2] {
    let [mut finder, mut other] = [Node::new(), Node::new()];
    set_seeds(&finder, &[&other.name]);
    finder.start().ctl(&["cluster", "discovery", "off"]).ok();
    set(&other);
    other.start().client("x").retain("younger", "1");
    [finder, other]
}

/// The same twice: the other node has manual discovery, or has switched it off.
fn finders_of_unwilling_nodes() -> impl Iterator<Item = [Node; 2]> {
    [false, true].into_iter().map(|is_manual| {
        if is_manual {
            return finder_and_younger(|_| {});
        }
        let nodes = finder_and_younger(|other| set_seeds(other, &[&other.name]));
        nodes[1].ctl(&["cluster", "discovery", "off"]).ok();
        nodes
    })
}

fn search(finder: &Node) {
    finder.ctl(&["cluster", "discovery", "on"]).ok();
}

fn are_one_cluster_with(nodes: &[Node; 2], retained: &[&str]) {
    nodes.iter().for_each(|node| node.sees(&[&nodes[0], &nodes[1]], &[]));
    until("both have the data that wins", || nodes.iter().all(|node| node.retained() == retained));
}

fn advises_join(finder: &Node, joiner: &Node, target: &Node) -> bool {
    let command = format!("Run `flockmq cluster join {}` on {}", target.name, joiner.name);
    finder.ctl(&["alarms", "list"]).out.contains(&command)
}

fn needs_join([finder, other]: &[Node; 2]) -> bool {
    advises_join(finder, other, finder)
}

#[test]
fn two_new_nodes_beside_a_silent_seed_serve_whichever_of_them_finds_the_other() {
    let dead = Node::new();
    let _silent = TcpListener::bind(("127.0.0.1", dead.port(5))).unwrap();
    for finder in 0..2 {
        let mut nodes = [Node::new(), Node::new()];
        set_seeds(&nodes[finder], &[&dead.name, &nodes[1 - finder].name]);
        set_seeds(&nodes[1 - finder], &[&dead.name]);
        nodes.iter_mut().for_each(|node| _ = node.start());
        are_one_cluster_with(&nodes, &[]);
        is_healthy(&nodes);
        nodes.iter().for_each(|node| node.client("device").publish("t", "taken", 1));
    }
}

#[test]
fn a_node_with_data_is_not_wiped_for_a_finder_and_can_import_what_a_join_sets_aside() {
    let nodes = finder_and_younger(|other| set_seeds(other, &[&other.name]));
    nodes[0].client("x").retain("older", "1");
    nodes[1].ctl(&["users", "add", "ann", "secret"]).ok();
    [0, 1].into_iter().for_each(|n| _ = nodes[n].ctl(&["users", "add", "bob", &format!("of-node-{n}")]).ok());
    search(&nodes[0]);
    until_within(3 * LIMIT, "both name the command", || {
        needs_join(&nodes) && advises_join(&nodes[1], &nodes[1], &nodes[0])
    });
    assert_eq!(nodes.each_ref().map(Node::retained), [["older"], ["younger"]]);
    nodes[1].join(&nodes[0]);
    are_one_cluster_with(&nodes, &["older"]);

    let dir = std::fs::read_dir(nodes[1].root.join("data/backup")).unwrap().next().unwrap().unwrap().path();
    nodes[1].logs(&format!("flockmq data import {}", dir.display()));
    nodes[1].ctl(&["data", "import", dir.to_str().unwrap()]).ok();
    are_one_cluster_with(&nodes, &["older", "younger"]);
    until("the cluster has the user", || nodes[0].ctl(&["users", "list"]).ok().contains("ann"));
    nodes[1].connect("bob").login("bob", "of-node-0").open();
}

#[test]
fn the_doctor_of_an_older_node_does_not_count_as_a_finder() {
    let [mut older, mut other] = [Node::new(), Node::new()];
    older.start().client("x").retain("older", "1");
    set_seeds(&other, &[&other.name]);
    other.start();
    older.ctl(&["cluster", "doctor", &other.name]).has(&other.name);
    // The first probe of the doctor has started a round, which would name a finder.
    assert!(!other.ctl(&["cluster", "discovery", "on"]).ok().contains(&older.name));
    other.sees(&[&other], &[]);
}

#[test]
fn a_finder_without_data_joins_a_node_whose_discovery_is_manual_or_off() {
    for nodes in finders_of_unwilling_nodes() {
        search(&nodes[0]);
        are_one_cluster_with(&nodes, &["younger"]);
    }
    let mut nodes = [Node::new(), Node::new()];
    set_seeds(&nodes[0], &[&nodes[1].name]);
    nodes.iter_mut().for_each(|node| _ = node.start());
    are_one_cluster_with(&nodes, &[]);
    assert!(!nodes[1].root.join("data/backup").exists(), "the manual node was not wiped");
}

#[test]
fn a_finder_with_data_names_the_join_command_for_such_a_node() {
    for nodes in finders_of_unwilling_nodes() {
        nodes[0].client("x").retain("older", "1");
        search(&nodes[0]);
        until("an alarm names the command", || needs_join(&nodes));
        assert_eq!(nodes.each_ref().map(Node::retained), [["older"], ["younger"]]);
        nodes[1].join(&nodes[0]);
        are_one_cluster_with(&nodes, &["older"]);
        until("the alarm ends", || !needs_join(&nodes));
    }
}

#[test]
fn a_node_with_another_cluster_name_is_not_wiped_for_a_finder() {
    let nodes = finder_and_younger(|other| {
        set_seeds(other, &[&other.name]);
        other.set("cluster.name", "another");
    });
    nodes[0].client("x").retain("older", "1");
    search(&nodes[0]);
    until_within(3 * LIMIT, "an alarm names the command", || needs_join(&nodes));
    assert_eq!(nodes[1].retained(), ["younger"]);
}

#[test]
fn an_old_empty_node_without_discovery_is_not_joined_while_a_seed_is_down() {
    let [mut parked, mut finder, down] = [(); 3].map(|()| Node::new());
    set_seeds(&parked, &[&parked.name]);
    parked.start().ctl(&["cluster", "discovery", "off"]).ok();
    set_seeds(&finder, &[&parked.name, &down.name]);
    finder.start();
    until("an alarm names the command", || advises_join(&finder, &parked, &finder));
    [&finder, &parked].iter().for_each(|node| node.client("x").retain("t", "1"));
    until("the command keeps the older data", || advises_join(&finder, &finder, &parked));
}
