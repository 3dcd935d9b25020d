//! Tests of `cluster join`, `leave`, `force-leave` and `status`: their texts, their effects on all members, and restarts.

use std::time::{Duration, Instant};

use crate::node::{Node, cluster, cluster_with, copy_folder, quoted, sessions_of_4_4, status_line, until};
use crate::timing::on_a_quiet_machine;

fn two() -> (Node, Node) {
    let (mut a, mut b) = (Node::new(), Node::new());
    a.start();
    b.start();
    (a, b)
}

#[test]
fn a_join_succeeds_and_both_nodes_list_both_members() {
    let (a, b) = two();
    let begin = Instant::now();
    let said = b.ctl(&["cluster", "join", &a.name]);
    let took = begin.elapsed();
    assert_eq!(said.ok(), format!("Join the cluster successfully.\n{}", status_line(&[&a, &b], &[])));
    on_a_quiet_machine(took, Duration::from_secs(2));
    a.sees(&[&a, &b], &[]);
    b.sees(&[&a, &b], &[]);
}

#[test]
fn the_roles_of_a_join_can_be_swapped() {
    let (a, b) = two();
    a.join(&b);
    a.sees(&[&a, &b], &[]);
    b.sees(&[&a, &b], &[]);
}

#[test]
fn any_member_can_be_the_target() {
    let (a, b) = two();
    let mut c = Node::new();
    c.start();
    b.join(&a);
    c.join(&b);
    for node in [&a, &b, &c] {
        node.sees(&[&a, &b, &c], &[]);
    }
}

#[test]
fn a_single_node_lists_itself() {
    let mut a = Node::new();
    a.start();
    assert_eq!(a.ctl(&["cluster", "status"]).ok(), status_line(&[&a], &[]));
}

#[test]
fn a_node_that_joins_gets_the_data_of_the_cluster_and_keeps_a_backup_of_its_own() {
    let (a, b) = two();
    let mut on_a = a.client("on-a");
    let mut on_b = b.client("on-b");
    on_a.retain("from/a", "a");
    on_b.retain("from/b", "b");
    b.join(&a);
    // The clients of the joining node are disconnected, those of the other node are not.
    on_b.ended();
    on_a.ping();
    for node in [&a, &b] {
        node.sees(&[&a, &b], &[]);
        let mut reader = node.client("reader");
        reader.subscribe("from/#", 0);
        assert_eq!(reader.message().line(), "from/a a");
        reader.publish("from/end", "end", 0);
        assert_eq!(reader.lines_until("end"), Vec::<String>::new());
        reader.close();
    }
    let backup = b.root.join("data/backup");
    assert!(
        std::fs::read_dir(&backup).is_ok_and(|mut d| d.next().is_some()),
        "the deleted data has a copy in {}",
        backup.display()
    );
}

#[test]
fn a_dry_run_of_a_join_changes_nothing() {
    let (a, b) = two();
    b.client("x").retain("mine", "1");
    let said = b.ctl(&["cluster", "join", &a.name, "--dry-run"]);
    said.ok();
    a.sees(&[&a], &[]);
    b.sees(&[&b], &[]);
    let mut reader = b.client("reader");
    reader.subscribe("mine", 0);
    assert_eq!(reader.message().line(), "mine 1");
}

#[test]
fn a_failed_join_reports_its_reason_and_changes_nothing() {
    let (a, b) = two();
    let mut client = b.client("stays");
    client.retain("mine", "1");
    assert_eq!(b.ctl(&["cluster", "join", &b.name]).ok(), "Ignore.");
    // A port of this test on which nothing listens.
    let nobody = format!("emqx{}@127.0.0.1", b.port(8) - 4370);
    let said = b.ctl(&["cluster", "join", &nobody]);
    assert_eq!(said.fails(), format!("Failed to join the cluster: {{node_down,'{nobody}'}}"));
    let mut stranger = Node::new();
    stranger.set("node.cookie", "another-cookie");
    stranger.start();
    let said = b.ctl(&["cluster", "join", &stranger.name]);
    assert_eq!(said.fails(), format!("Failed to join the cluster: {{bad_cookie,'{}'}}", stranger.name));
    // The port belongs to `a`, the name does not.
    let other = a.name.replace("emqx", "other");
    let said = b.ctl(&["cluster", "join", &other]);
    assert_eq!(said.fails(), format!("Failed to join the cluster: {{name_mismatch,'{other}'}}"));
    client.ping();
    b.sees(&[&b], &[]);
    b.join(&a);
    let said = b.ctl(&["cluster", "join", &a.name]);
    assert_eq!(said.fails(), format!("Failed to join the cluster: {{already_in_cluster,{}}}", quoted(&a.name)));
}

#[test]
fn joining_a_stopped_member_of_the_same_cluster_is_refused() {
    let mut nodes = cluster(2);
    nodes[1].stop();
    nodes[0].sees(&[&nodes[0]], &[&nodes[1]]);
    let said = nodes[0].ctl(&["cluster", "join", &nodes[1].name]);
    assert_eq!(said.fails(), format!("Failed to join the cluster: {{already_in_cluster,{}}}", quoted(&nodes[1].name)));
}

#[test]
fn two_nodes_that_join_each_other_at_once_do_not_both_lose_their_data() {
    let (a, b) = two();
    a.client("x").retain("of/a", "a");
    b.client("x").retain("of/b", "b");
    let (one, two) = std::thread::scope(|s| {
        let one = s.spawn(|| a.ctl(&["cluster", "join", &b.name]));
        let two = s.spawn(|| b.ctl(&["cluster", "join", &a.name]));
        (one.join().unwrap(), two.join().unwrap())
    });
    assert!(one.code == 0 || two.code == 0, "{one:?} {two:?}");
    a.sees(&[&a, &b], &[]);
    b.sees(&[&a, &b], &[]);
    // Both nodes have the data of one of them.
    let mut seen = vec![];
    for node in [&a, &b] {
        let mut reader = node.client("reader");
        reader.subscribe("of/#", 0);
        seen.push(reader.message().line());
        reader.close();
    }
    assert_eq!(seen[0], seen[1]);
}

#[test]
fn a_node_that_leaves_is_alone_and_empty_and_the_others_forget_it() {
    let nodes = cluster(2);
    let (a, b) = (&nodes[0], &nodes[1]);
    a.client("x").retain("shared", "1");
    until("the retained message is on the second node", || b.retained() == ["shared"]);
    let mut client = b.client("of-the-leaver");
    let said = b.ctl(&["cluster", "leave"]);
    assert_eq!(said.ok(), format!("Leave the cluster successfully.\n{}", status_line(&[b], &[])));
    client.ended();
    a.sees(&[a], &[]);
    assert_eq!(b.retained(), Vec::<String>::new());
    assert_eq!(a.retained(), ["shared"]);
    let said = b.ctl(&["cluster", "leave"]);
    assert_eq!(said.fails(), "Failed to leave the cluster: node_not_in_cluster");
    b.join(a);
    a.sees(&[a, b], &[]);
}

#[test]
fn a_node_can_leave_while_all_other_members_are_down() {
    let mut nodes = cluster(2);
    nodes[0].stop();
    let said = nodes[1].ctl(&["cluster", "leave"]);
    assert!(said.ok().starts_with("Leave the cluster successfully.\n"), "{said:?}");
    nodes[0].start();
    nodes[0].sees(&[&nodes[0]], &[]);
    nodes[1].sees(&[&nodes[1]], &[]);
}

#[test]
fn a_running_member_that_is_removed_is_alone_and_empty() {
    let nodes = cluster(3);
    let (a, b, c) = (&nodes[0], &nodes[1], &nodes[2]);
    a.client("x").retain("shared", "1");
    let mut client = b.client("of-the-removed");
    let said = a.ctl(&["cluster", "force-leave", &b.name]);
    assert_eq!(said.ok(), format!("Remove the node from cluster successfully.\n{}", status_line(&[a, c], &[])));
    client.ended();
    c.sees(&[a, c], &[]);
    b.sees(&[b], &[]);
    assert_eq!(b.retained(), Vec::<String>::new());
    let nobody = "nobody@127.0.0.1";
    let said = a.ctl(&["cluster", "force-leave", nobody]);
    assert_eq!(said.fails(), "Failed to remove the node from cluster: node_not_in_cluster");
    assert_eq!(a.ctl(&["cluster", "force-leave", &a.name]).ok(), "Ignore.");
}

#[test]
fn a_stopped_member_that_is_removed_does_not_return_by_itself() {
    let mut nodes = cluster(3);
    nodes[2].kill();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[&nodes[2]]);
    nodes[0].ctl(&["cluster", "force-leave", &nodes[2].name]).ok();
    for node in &nodes[..2] {
        node.sees(&[&nodes[0], &nodes[1]], &[]);
    }
    // At its next start it learns of the removal, is alone, and can join again.
    nodes[2].start();
    nodes[2].sees(&[&nodes[2]], &[]);
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
    nodes[2].join(&nodes[1]);
    for node in &nodes {
        node.sees(&[&nodes[0], &nodes[1], &nodes[2]], &[]);
    }
}

#[test]
fn a_node_that_joins_another_cluster_is_forgotten_by_the_old_one() {
    let nodes = cluster(2);
    let mut other = Node::new();
    other.start();
    let (a, b) = (&nodes[0], &nodes[1]);
    other.client("x").retain("of/other", "1");
    a.client("x").retain("of/old", "1");
    b.join(&other);
    a.sees(&[a], &[]);
    b.sees(&[b, &other], &[]);
    other.sees(&[b, &other], &[]);
    assert_eq!(b.retained(), ["of/other"]);
}

#[test]
fn a_member_cannot_start_under_another_name() {
    let mut nodes = cluster(2);
    let number = nodes[1].port(6) - 4370;
    nodes[1].stop();
    let renamed = format!("renamed{number}@127.0.0.1");
    nodes[1].env("EMQX_NODE_NAME", &renamed);
    let said = nodes[1].emqx(&["start"]);
    assert_eq!(said.code, 1, "{said:?}");
    let old = nodes[1].name.clone();
    said.has(&old).has("leave");
    nodes[1].no_env();
    nodes[1].start();
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
}

#[test]
fn a_node_that_is_alone_may_be_renamed_and_keeps_its_data() {
    let mut node = Node::new();
    node.start();
    node.client("x").retain("kept", "1");
    node.stop();
    let renamed = format!("renamed{}@127.0.0.1", node.port(6) - 4370);
    node.env("EMQX_NODE_NAME", &renamed);
    node.start();
    assert_eq!(node.retained(), ["kept"]);
}

#[test]
fn membership_survives_restarts_in_every_order() {
    let mut nodes = cluster(3);
    for order in [[0, 1, 2], [2, 1, 0], [1, 2, 0], [0, 2, 1]] {
        for i in [2, 0, 1] {
            nodes[i].stop();
        }
        for i in order {
            nodes[i].start();
        }
        let all: Vec<&Node> = nodes.iter().collect();
        for node in &nodes {
            node.sees(&all, &[]);
        }
    }
    // The same after some members were killed.
    nodes[0].kill();
    nodes[2].kill();
    nodes[1].sees(&[&nodes[1]], &[&nodes[0], &nodes[2]]);
    nodes[2].start();
    nodes[0].start();
    let all: Vec<&Node> = nodes.iter().collect();
    for node in &nodes {
        node.sees(&all, &[]);
    }
}

#[test]
fn a_member_starts_without_waiting_for_the_others() {
    let mut nodes = cluster_with(2, sessions_of_4_4);
    nodes[1].stop();
    nodes[0].stop();
    nodes[1].set("cluster.join_wait", "1h");
    let begin = Instant::now();
    nodes[1].start();
    on_a_quiet_machine(begin.elapsed(), Duration::from_secs(2));
    nodes[1].sees(&[&nodes[1]], &[&nodes[0]]);
}

#[test]
fn the_doctor_finds_a_wrong_cookie_and_no_fault_between_healthy_members() {
    let nodes = cluster(2);
    let (a, b) = (&nodes[0], &nodes[1]);
    a.ctl(&["cluster", "doctor", &b.name]).ok();
    let mut stranger = Node::new();
    stranger.set("node.cookie", "another-cookie");
    stranger.start();
    let said = a.ctl(&["cluster", "doctor", &stranger.name]);
    assert_eq!(said.code, 1, "{said:?}");
    said.has("cookie");
}

#[test]
fn a_copy_of_an_installation_under_another_name_joins_its_original() {
    let mut original = Node::new();
    original.start();
    original.client("c").retain("t", "x");
    original.stop();
    let mut copy = Node::new();
    let (from, to) = (original.conf().with_file_name("../data"), copy.conf().with_file_name("../data"));
    let copied = std::process::Command::new("cp").arg("-a").arg(from.join(".")).arg(&to).status();
    assert!(copied.expect("cp runs").success());
    original.start();
    copy.start();
    copy.join(&original);
    original.sees(&[&original, &copy], &[]);
    copy.sees(&[&original, &copy], &[]);
    assert_eq!(copy.retained(), ["t"]);
}

#[test]
fn silent_connections_to_the_cluster_port_do_not_block_a_join() {
    let (a, b) = two();
    let _silent: Vec<_> = (0..600)
        .map(|_| std::net::TcpStream::connect(("127.0.0.1", a.port(5))).expect("the port for peers is open"))
        .collect();
    b.join(&a);
}

#[test]
fn a_member_that_lost_its_disk_joins_again_and_gets_all_data() {
    let mut nodes = cluster(2);
    nodes[0].ctl(&["users", "add", "joe", "secret"]).ok();
    nodes[0].client("c").retain("t", "kept");
    nodes[1].kill();
    nodes[0].sees(&[&nodes[0]], &[&nodes[1]]);
    std::fs::remove_dir_all(nodes[1].root.join("data")).unwrap();
    nodes[1].start();
    assert!(nodes[1].ctl(&["users", "list"]).ok().is_empty(), "it is alone and empty");
    nodes[1].join(&nodes[0]);
    for node in &nodes {
        node.sees(&[&nodes[0], &nodes[1]], &[]);
    }
    until("it has the data of the others", || {
        nodes[1].ctl(&["users", "list"]).ok() == "joe" && nodes[1].retained().contains(&"t".to_owned())
    });
}

#[test]
fn a_backup_of_one_member_restores_a_lost_cluster() {
    let mut nodes = cluster(2);
    nodes[0].ctl(&["users", "add", "joe", "secret"]).ok();
    nodes[0].client("c").retain("t", "kept");
    let (data, copy) = (nodes[0].root.join("data"), nodes[0].root.join("copy"));
    nodes[0].stop();
    copy_folder(&data, &copy);
    nodes[1].kill();
    std::fs::remove_dir_all(&data).unwrap();
    std::fs::rename(copy, data).unwrap();
    nodes[0].start();
    nodes[0].ctl(&["cluster", "force-leave", &nodes[1].name]).ok();
    nodes[0].sees(&[&nodes[0]], &[]);
    assert_eq!(nodes[0].ctl(&["users", "list"]).ok(), "joe");
    assert!(nodes[0].retained().contains(&"t".to_owned()));
    let mut fresh = Node::new();
    fresh.start();
    fresh.join(&nodes[0]);
    until("the new member has them too", || fresh.ctl(&["users", "list"]).ok() == "joe");
}

#[test]
fn a_member_with_a_wrong_cookie_causes_a_warning_on_both_sides() {
    let mut nodes = cluster(2);
    nodes[1].stop();
    nodes[1].set("node.cookie", "mistyped");
    nodes[1].start();
    for (node, other) in [(0, 1), (1, 0)] {
        let words = format!("node={} cause=bad_cookie", nodes[other].name);
        until("the log has the reason", || {
            nodes[node].console().lines().any(|line| line.contains("[warning]") && line.contains(&words))
        });
    }
}

#[test]
fn a_refused_node_looks_for_its_cluster_less_often_once_its_listeners_are_open() {
    let mut nodes = cluster_with(2, |node| node.set("node.dist_use_interface", "127.0.0.1"));
    let mut twin = Node::new();
    // The name belongs to another running node.
    twin.set("node.name", &nodes[1].name);
    twin.set("node.dist_use_interface", "127.0.0.2");
    twin.set("cluster.discovery", "static");
    twin.set("cluster.static.seeds", &nodes[0].name);
    twin.set("cluster.join_wait", "100ms");
    twin.start();
    let round = || twin.json(&["cluster", "discovery"]);
    until("it is refused", || round().to_string().contains("not joined: name_mismatch"));
    until("it waits longer", || round()["answer"]["age_ms"].as_u64() > Some(1500));
    assert!(nodes[1].runs());
}

/// The node is killed at different moments of the join.
#[test]
fn data_deleted_by_a_join_does_not_return_if_the_node_is_killed_meanwhile() {
    let (a, mut b) = two();
    a.client("x").retain("of/a", "1");
    for after_ms in [0, 10, 20, 30, 50, 80, 150] {
        b.client("x").retain("of/b", "1");
        let mut join = b.command("emqx_ctl").args(["cluster", "join", &a.name]).spawn().unwrap();
        std::thread::sleep(Duration::from_millis(after_ms));
        b.kill();
        join.wait().unwrap();
        b.start();
        // The first join may have succeeded.
        b.ctl(&["cluster", "join", &a.name]);
        a.sees(&[&a, &b], &[]);
        b.sees(&[&a, &b], &[]);
        until("both have what the cluster had", || a.retained() == ["of/a"] && b.retained() == ["of/a"]);
        b.ctl(&["cluster", "leave"]).ok();
        a.sees(&[&a], &[]);
    }
}

#[test]
fn the_doctor_reports_a_member_that_runs_twice_on_both_sides() {
    // With replicated sessions the twin takes the vote of the member, which has alarms of its own.
    let mut nodes = cluster_with(2, |node| {
        sessions_of_4_4(node);
        node.set("node.dist_use_interface", "127.0.0.1");
    });
    nodes[1].stop();
    let mut twin = Node::new();
    sessions_of_4_4(&twin);
    copy_folder(&nodes[1].root.join("data"), &twin.root.join("data"));
    twin.set("node.name", &nodes[1].name);
    twin.set("node.dist_use_interface", "127.0.0.2");
    twin.start();
    nodes[1].start();
    until("the others know", || nodes[0].ctl(&["cluster", "doctor"]).out.contains("two processes run as this member"));
    twin.ctl(&["cluster", "doctor", &nodes[0].name]).has("another process runs under its name").fails();
    until("its log says so", || twin.console().contains("does another process run as this node"));
    until("the later process is healthy", || nodes[1].ctl(&["cluster", "doctor", &nodes[0].name]).code == 0);
    twin.stop();
    until("it is over", || nodes[0].ctl(&["cluster", "doctor"]).code == 0);
}

#[test]
fn a_new_replicant_serves_only_when_it_has_found_a_core() {
    let (mut core, mut replicant) = (Node::new(), Node::new());
    for node in [&core, &replicant] {
        node.set("cluster.discovery", "static");
        node.set("cluster.static.seeds", &core.name);
    }
    replicant.set("node.role", "replicant");
    core.start().connect("pump").keep().expiry(3600).open().subscribe("commands", 1);
    core.stop();
    let console = replicant.root.join("log/test-stdout");
    std::thread::scope(|scope| {
        scope.spawn(|| replicant.start().client("office").publish("commands", "stop", 1));
        until("it waits", || std::fs::read_to_string(&console).is_ok_and(|it| it.contains("replicant waits")));
        core.start();
    });
    assert_eq!(core.connect("pump").keep().expiry(3600).open().message().text(), "stop");
}
