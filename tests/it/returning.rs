//! Tests of nodes that return: after a leave, with another address, or without their disk. And of the time limit of a stop.

use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use crate::node::{Node, cluster, cluster_with, copy_folder, until};
use crate::timing::on_a_quiet_machine;

/// Starts nodes that find each other by static discovery.
fn discovered_cluster(count: usize) -> Vec<Node> {
    let mut nodes: Vec<Node> = (0..count).map(|_| Node::new()).collect();
    let seeds: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
    for node in &mut nodes {
        node.set("cluster.discovery", "static");
        node.set("cluster.static.seeds", &seeds.join(","));
        node.start();
    }
    all_see_all(&nodes);
    nodes
}

fn all_see_all(nodes: &[Node]) {
    let all: Vec<&Node> = nodes.iter().collect();
    nodes.iter().for_each(|node| node.sees(&all, &[]));
}

/// Changes the host address of a node. The part of its name before the `@`, and so its port, stay the same.
fn change_address(node: &mut Node, address: &str) {
    let short = node.name.split('@').next().expect("a name").to_owned();
    node.name = format!("{short}@{address}");
    let name = node.name.clone();
    node.env("EMQX_NODE_NAME", &name);
}

#[test]
fn a_rolling_restart_with_a_leave_before_each_stop_keeps_the_cluster() {
    let mut nodes = discovered_cluster(3);
    nodes[0].client("x").retain("kept", "1");
    for i in [2, 1, 0] {
        nodes[i].ctl(&["cluster", "leave"]).ok();
        nodes[i].ctl(&["cluster", "discovery"]).has("(static) is off.");
        nodes[i].stop();
        nodes[i].start();
        all_see_all(&nodes);
    }
    assert!(nodes.iter().all(|node| node.retained() == ["kept"]));
}

#[test]
fn a_node_with_discovery_switched_off_stays_alone_after_a_restart() {
    let mut nodes = discovered_cluster(2);
    nodes[1].ctl(&["cluster", "discovery", "off"]).ok();
    nodes[1].ctl(&["cluster", "leave"]).ok();
    nodes[1].stop();
    nodes[1].start();
    nodes[1].sees(&[&nodes[1]], &[]);
    nodes[1].ctl(&["cluster", "doctor"]).has("is switched off by `flockmq cluster discovery off`");
    nodes[1].ctl(&["cluster", "discovery", "on"]).ok();
    all_see_all(&nodes);
}

#[test]
fn a_node_that_was_removed_while_it_was_down_joins_again_and_keeps_a_backup() {
    let mut nodes = discovered_cluster(2);
    nodes[0].client("x").retain("kept", "1");
    nodes[1].kill();
    nodes[0].sees(&[&nodes[0]], &[&nodes[1]]);
    nodes[0].ctl(&["cluster", "force-leave", &nodes[1].name]).ok();
    nodes[1].start();
    all_see_all(&nodes);
    until("it has the data of the cluster", || nodes[1].retained() == ["kept"]);
    assert!(nodes[1].root.join("data/backup").is_dir());
    until("the log says what happens", || nodes[1].console().contains("Automatic discovery joins it again"));
}

#[test]
fn members_keep_their_data_when_all_addresses_change() {
    let mut nodes = discovered_cluster(3);
    nodes[0].client("x").retain("kept", "1");
    // There is a backup for each join so far.
    let copies = |node: &Node| std::fs::read_dir(node.root.join("data/backup")).map_or(0, |found| found.count());
    let before: Vec<_> = nodes.iter().map(copies).collect();
    until("all have it", || nodes.iter().all(|node| node.retained() == ["kept"]));
    nodes.iter_mut().for_each(Node::stop);
    for (i, node) in nodes.iter_mut().enumerate() {
        change_address(node, &format!("127.0.1.{}", i + 1));
    }
    let seeds: Vec<_> = nodes.iter().map(|node| node.name.clone()).collect();
    for node in &mut nodes {
        node.env("EMQX_CLUSTER__STATIC__SEEDS", &seeds.join(","));
        node.start();
    }
    all_see_all(&nodes);
    assert!(nodes.iter().all(|node| node.retained() == ["kept"]));
    assert_eq!(nodes.iter().map(copies).collect::<Vec<_>>(), before, "no node has deleted its data");
    nodes[2].client("x").publish("t", "x", 1);
}

#[test]
fn a_copy_of_a_running_member_does_not_start() {
    let mut nodes = discovered_cluster(2);
    nodes[1].stop();
    let mut copy = Node::new();
    copy_folder(&nodes[1].root.join("data"), &copy.root.join("data"));
    nodes[1].start();
    copy.set("cluster.discovery", "static");
    copy.set("cluster.static.seeds", &nodes[0].name);
    let said = copy.emqx(&["start"]);
    assert_eq!(said.code, 1, "{said:?}");
    said.has("is a copy of that of").has(&nodes[1].name).has("empty data directory");
    all_see_all(&nodes);
    // Follow the advice of the message.
    std::fs::remove_dir_all(copy.root.join("data")).expect("a directory of this test");
    copy.start();
    nodes.push(copy);
    all_see_all(&nodes);
}

#[test]
fn a_node_that_lost_its_disk_can_join_again_as_soon_as_it_runs() {
    let mut nodes = cluster(2);
    for _ in 0..3 {
        nodes[1].kill();
        std::fs::remove_dir_all(nodes[1].root.join("data")).expect("a directory of this test");
        nodes[1].start();
        nodes[1].join(&nodes[0]);
        all_see_all(&nodes);
    }
}

#[test]
fn a_join_reports_if_no_member_of_the_former_cluster_was_reached() {
    let mut nodes = cluster(3);
    let mut other = Node::new();
    other.start();
    // One member of the former cluster is up, and learns of it. The output does not mention that.
    nodes[0].stop();
    let said = nodes[2].ctl(&["cluster", "join", &other.name]);
    assert!(!said.ok().contains("could not be told"), "{said:?}");
    // No member of the former cluster is up.
    let former = nodes[0].name.clone();
    let said = nodes[1].ctl(&["cluster", "join", &other.name]);
    said.has("could not be told that this node has left it").has(&former).ok();
    assert!(said.out.starts_with("Join the cluster successfully.\nCluster status: "), "{said:?}");
    nodes[0].start();
    nodes[0].sees(&[&nodes[0]], &[]);
}

/// Stops a node, which takes less than ten seconds.
fn stops_in_time(node: &mut Node) {
    let began = Instant::now();
    node.stop();
    on_a_quiet_machine(began.elapsed(), Duration::from_secs(10));
    assert!(!node.console().contains("did not stop in time"), "{}", node.console());
}

#[test]
fn a_node_stops_in_time_while_discovery_waits_for_an_answer() {
    // This socket accepts connections and never answers. It takes the part of a server of discovery, and of a node.
    let ports = Node::new();
    let silent = TcpListener::bind(("127.0.0.1", ports.port(5))).expect("a port of this test");
    let url = format!("http://{}", silent.local_addr().expect("a port"));
    let settings: [&[(&str, &str)]; 3] = [
        &[("cluster.discovery", "etcd"), ("cluster.etcd.server", &url)],
        &[
            ("cluster.discovery", "k8s"),
            ("cluster.k8s.apiserver", &url),
            ("cluster.k8s.service_name", "mq"),
            ("cluster.k8s.app_name", "emqx"),
            ("cluster.k8s.namespace", "default"),
        ],
        &[("cluster.discovery", "static"), ("cluster.static.seeds", &ports.name)],
    ];
    for settings in settings {
        let mut node = Node::new();
        settings.iter().for_each(|(key, value)| node.set(key, value));
        node.set("cluster.join_wait", "100ms");
        node.start();
        stops_in_time(&mut node);
    }
}

#[test]
fn a_node_stops_in_time_while_a_member_hangs() {
    let mut nodes = cluster_with(2, |_| {});
    nodes[1].signal("STOP");
    stops_in_time(&mut nodes[0]);
    nodes[1].signal("CONT");
}

#[test]
fn a_node_that_hangs_during_its_start_stops_in_time() {
    let node = Node::new();
    // Nothing is ever written to this pipe, so the node waits for its rules for ever.
    let rules = node.root.join("etc/acl.conf");
    std::fs::remove_file(&rules).expect("the release has rules");
    assert!(Command::new("mkfifo").arg(&rules).status().expect("runs").success());
    let mut child = node.command("emqx").arg("foreground").stdout(Stdio::null()).spawn().expect("runs");
    let pid = child.id().to_string();
    until("its process is known", || node.emqx(&["pid"]).out.trim() == pid);
    // If the signal arrives before the node handles signals, the node ends at once.
    let began = Instant::now();
    node.emqx(&["stop"]).has("before its stop was complete").fails();
    on_a_quiet_machine(began.elapsed(), Duration::from_secs(10));
    child.wait().expect("it has ended");
}

#[test]
fn a_new_node_with_a_slow_clock_and_data_does_not_win_over_the_cluster() {
    let mut nodes = discovered_cluster(2);
    nodes[0].client("x").retain("kept", "1");
    let mut slow = Node::new();
    slow.preload("wrong_clock");
    slow.env("WRONG_CLOCK", "-86400");
    slow.start();
    slow.client("x").retain("new", "1");
    slow.stop();
    slow.set("cluster.discovery", "static");
    slow.set("cluster.static.seeds", &nodes[0].name);
    slow.start();
    nodes.push(slow);
    all_see_all(&nodes);
    until("all have the data of the cluster", || nodes.iter().all(|node| node.retained() == ["kept"]));
}

#[test]
fn a_node_that_left_and_got_data_is_not_joined_by_the_rest_of_its_cluster() {
    let nodes = discovered_cluster(2);
    nodes[1].ctl(&["cluster", "leave"]).ok();
    nodes[1].client("x").retain("new", "1");
    until("the other node leaves it alone", || {
        nodes[0].ctl(&["cluster", "discovery", "on"]).ok().contains("not joined: its discovery is off")
    });
    nodes.iter().for_each(|node| node.sees(&[node], &[]));
}

#[test]
fn discovery_shows_a_query_that_has_no_answer_yet() {
    let mut node = Node::new();
    let _silent = TcpListener::bind(("127.0.0.1", node.port(6))).unwrap();
    node.set("cluster.discovery", "k8s");
    node.set("cluster.k8s.apiserver", &format!("http://127.0.0.1:{}", node.port(6)));
    node.set("cluster.k8s.service_name", "emqx");
    node.set("cluster.k8s.app_name", "emqx");
    node.set("cluster.k8s.namespace", "default");
    node.set("cluster.join_wait", "100ms");
    node.start();
    node.ctl(&["cluster", "discovery"]).has("default/emqx").has("no answer yet").ok();
}

/// Starts the nodes with clocks that are a month ahead. They look for old tombstones once a second.
fn start_a_month_later(nodes: &mut [Node]) {
    std::thread::scope(|scope| {
        for node in nodes {
            node.preload("wrong_clock");
            node.env("WRONG_CLOCK", &(30 * 86_400).to_string());
            scope.spawn(move || node.start());
        }
    });
    let began = Instant::now();
    until("the nodes have looked for old tombstones", || began.elapsed() > Duration::from_secs(3));
}

#[test]
fn a_node_that_was_away_for_weeks_brings_nothing_back_that_an_operator_has_deleted() {
    let mut nodes = cluster_with(2, |node| {
        node.set("mqtt.session_durability", "memory");
        node.set("allow_anonymous", "false");
    });
    let run = |node: &Node, command: &str| node.ctl(&Vec::from_iter(command.split(' '))).ok().to_owned();
    let lists = |node: &Node| ["users list", "acl list", "banned list", "mgmt list"].map(|it| run(node, it)).concat();
    for name in ["gone", "kept"] {
        for command in [
            "users add NAME secret",
            "acl add username NAME t pub allow",
            "banned add clientid NAME",
            "mgmt insert NAME Key",
        ] {
            run(&nodes[0], &command.replace("NAME", name));
        }
    }
    let before = lists(&nodes[0]);
    until("both nodes have the entries", || lists(&nodes[1]) == before);
    nodes[1].stop();
    for command in ["users del gone", "acl del username gone t", "banned del clientid gone", "mgmt delete gone"] {
        run(&nodes[0], command);
    }
    let after = lists(&nodes[0]);
    assert!(!after.contains("gone") && after.matches("kept").count() >= 4, "{after}");
    nodes[0].stop();

    start_a_month_later(&mut nodes[..1]);
    start_a_month_later(&mut nodes[1..]);
    all_see_all(&nodes);
    until("the returning node has the deletions", || !lists(&nodes[1]).contains("gone"));
    for node in &nodes {
        assert_eq!(run(node, "users list"), "kept");
        assert!(!lists(node).contains("gone"));
        assert!(node.connect("device").login("gone", "secret").attempt().is_none());
    }
}

#[test]
fn a_full_stop_of_a_month_loses_nothing_and_sets_nothing_aside() {
    let mut nodes = cluster(2);
    nodes[0].client("x").retain("kept", "1");
    for command in
        [&["users", "add", "gone", "secret"][..], &["users", "del", "gone"], &["users", "add", "kept", "secret"]]
    {
        nodes[0].ctl(command).ok();
    }
    let has_all = |node: &Node| node.ctl(&["users", "list"]).ok() == "kept" && node.retained() == ["kept"];
    until("both nodes have the data", || nodes.iter().all(has_all));
    let backups = |node: &Node| std::fs::read_dir(node.root.join("data/backup")).map_or(0, Iterator::count);
    let before = Vec::from_iter(nodes.iter().map(backups));
    crate::node::stop_together(&mut nodes);
    start_a_month_later(&mut nodes);
    all_see_all(&nodes);
    assert!(nodes.iter().all(has_all) && nodes.iter().map(backups).eq(before));
}
