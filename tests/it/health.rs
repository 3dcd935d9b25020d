//! The health signals agree with what a node does: `/ready`, `cluster status --json`, `cluster doctor`, the metrics, and lists that
//! lack the part of a member.

use serde_json::{Value, json};

use crate::alarms::request;
use crate::disk::with_hanging_syncs;
use crate::http_api::{API, send};
use crate::node::{Node, cluster, cluster_with, status_line, until};

pub fn ready(node: &Node) -> (u16, String) {
    request(node, "GET", "/ready", "")
}

fn get(node: &Node, path: &str) -> Value {
    serde_json::from_str(&request(node, "GET", &format!("/api/v4/{path}"), "").1).unwrap()
}

pub fn has_metric(node: &Node, line: &str) -> bool {
    request(node, "GET", "/metrics", "").1.lines().any(|one| one == line)
}

/// Waits until `asked` reports that `node` has a problem, and checks that the doctor and the signals of `node` agree.
pub fn reports(asked: &Node, node: &Node, alarm: &str) {
    until(&format!("{} reports {alarm} of {}", asked.name, node.name), || {
        let status = asked.json(&["cluster", "status"]);
        let mut problems = status["problems"].as_array().into_iter().flatten();
        problems.any(|one| one["node"] == *node.name && one["name"] == alarm) && status["healthy"] == false
    });
    let family = alarm.split('/').next().unwrap();
    assert!(ready(node).1.contains(family), "{:?}", ready(node));
    assert!(has_metric(node, &format!("emqx_problems{{alarm=\"{family}\"}} 1")));
    asked.ctl(&["cluster", "doctor"]).has(alarm).fails();
}

fn are_healthy(nodes: &[Node]) {
    for node in nodes {
        until(&format!("{} has no problem", node.name), || {
            ready(node) == (200, "ready\n".into())
                && node.json(&["cluster", "status"])["healthy"] == true
                && node.ctl(&["cluster", "doctor"]).code == 0
        });
    }
}

fn replicating(count: usize) -> Vec<Node> {
    let nodes = cluster_with(count, |node| {
        node.set("mqtt.session_durability", "quorum");
        node.set("mqtt.session_alone_after", "off");
    });
    until("all nodes vote", || {
        let all = get(&nodes[0], "durable_sessions")["data"].clone();
        let votes = |one: &Value| one["replica"]["voters"].as_array().is_some_and(|all| all.len() == count);
        all.as_array().unwrap().iter().all(votes)
    });
    nodes
}

#[test]
fn all_signals_show_a_missing_copy_and_a_missing_quorum_until_the_nodes_are_back() {
    let mut nodes = replicating(3);
    nodes[2].kill();
    reports(&nodes[0], &nodes[1], "sessions_copy_missing");
    until("the node with a quorum is ready", || ready(&nodes[1]).0 == 200);
    until("one copy is missing", || has_metric(&nodes[1], "emqx_sessions_replicated_copies_missing 1"));

    nodes[1].kill();
    let last = &nodes[0];
    reports(last, last, "sessions_no_quorum");
    assert_eq!(ready(last).0, 503);
    assert_eq!(request(last, "GET", "/ready?ignore=cluster", "").0, 200);
    for path in ["/status", "/api/v4/load_rebalance/availability_check"] {
        assert_eq!(send(last, API, "", &format!("GET {path}"), "").status, 503, "{path}");
    }
    last.emqx(&["ping"]).ok();
    let plain = last.ctl(&["cluster", "status"]);
    assert_eq!((plain.ok(), &*plain.err), (&*status_line(&[last], &[&nodes[1], &nodes[2]]), ""));
    last.ctl(&["alarms", "deactivate", "sessions_no_quorum"]).ok();
    until("clearing the alarm does not hide the fault", || ready(last).0 == 503);

    nodes[1].start();
    nodes[2].start();
    are_healthy(&nodes);
}

#[test]
fn messages_that_no_quorum_confirms_are_reported_with_their_publisher() {
    let mut nodes = replicating(2);
    nodes[0].connect("device").expiry(600).open().subscribe("t", 1);
    crate::live::reload(&nodes[0], "mqtt.session_quorum_wait = 1s");
    nodes[1].kill();
    let node = &nodes[0];
    assert_eq!(node.client("sensor").publish_with("t", "refused", 1, false, vec![]), 0x97);
    reports(node, node, "messages_refused/no_quorum");
    node.ctl(&["alarms", "list"]).has("\"sensor\" (1)");
    assert!(!ready(node).1.contains("sensor"), "/ready needs no login");
}

#[test]
fn a_full_node_is_ready_only_while_no_other_member_does_better() {
    let mut nodes = cluster(2);
    let restart_full = |node: &mut Node| {
        node.stop();
        node.set("node.max_memory", "4MB");
        node.start();
    };
    let answers = |node: &Node, wanted: u16| {
        until(&format!("{} answers {wanted}", node.name), || {
            let (status, said) = ready(node);
            status == wanted && said.contains("memory is short")
        });
    };
    restart_full(&mut nodes[0]);
    reports(&nodes[1], &nodes[0], "high_memory_usage");
    answers(&nodes[0], 503);
    assert_eq!(ready(&nodes[1]).0, 200);
    nodes[1].signal("STOP");
    answers(&nodes[0], 200);
    nodes[1].signal("CONT");
    answers(&nodes[0], 503);
    restart_full(&mut nodes[1]);
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
    nodes.iter().for_each(|node| answers(node, 200));
}

#[test]
fn a_node_whose_listener_is_full_sends_new_clients_to_the_others() {
    let nodes = cluster_with(2, |node| node.set("listener.tcp.external.max_connections", "1"));
    let only = nodes[0].client("only");
    reports(&nodes[1], &nodes[0], "listener_full/mqtt:tcp:external");
    until("it is not ready", || ready(&nodes[0]).0 == 503);
    only.close();
    are_healthy(&nodes);
}

#[test]
fn a_node_whose_listener_is_stopped_sends_new_clients_to_the_others() {
    let nodes = cluster_with(2, |_| {});
    nodes[0].ctl(&["listeners", "stop", "mqtt:tcp:external"]).ok();
    reports(&nodes[1], &nodes[0], "listener_stopped/mqtt:tcp:external");
    until("it is not ready", || ready(&nodes[0]).0 == 503);
    nodes[0].ctl(&["listeners", "start", "mqtt:tcp:external"]).ok();
    are_healthy(&nodes);
}

#[test]
fn other_stopped_listeners_do_not_hide_the_one_that_clients_need() {
    let nodes = cluster_with(2, |_| {});
    let stop = |at: usize, kind: &str| {
        nodes[at].ctl(&["listeners", "stop", &format!("mqtt:{kind}:external")]).ok();
    };
    let statuses = |path| [0, 1].map(|at: usize| request(&nodes[at], "GET", path, "").0);
    stop(0, "ws");
    stop(1, "ws");
    stop(0, "tcp");
    until("only the second is ready", || statuses("/ready") == [503, 200]);
    stop(1, "ssl");
    until("neither does better", || statuses("/ready") == [200, 200]);
    until("each port has its node", || {
        statuses("/ready?listener=mqtt:tcp:external") == [503, 200]
            && statuses("/ready?listener=mqtt:ssl:external") == [200, 503]
    });
}

#[test]
fn a_node_whose_disk_hangs_sends_new_clients_to_the_others() {
    let mut nodes = cluster(1);
    let mut node = Node::new();
    let switch = with_hanging_syncs(&mut node);
    node.start().join(&nodes[0]);
    std::fs::write(&switch, "").unwrap();
    node.client("p").send_publish("t", b"retained", 0, true, vec![]);
    reports(&nodes[0], &node, "disk_stuck");
    until("it is not ready", || ready(&node).0 == 503);
    std::fs::remove_file(&switch).unwrap();
    nodes.push(node);
    are_healthy(&nodes);
}

#[test]
fn answers_name_the_members_that_are_down_and_state_nothing_about_their_clients() {
    let nodes = cluster(2);
    let (asked, silent) = (&nodes[0], &nodes[1]);
    let mut far = silent.client("far");
    far.subscribe("t", 1);
    let paths = "clients clients/far clients/far/history clients/username/u subscriptions subscriptions/far routes routes/t shared \
                 nodes brokers stats metrics listeners alarms/activated alarms/deactivated durable_sessions delayed monitor cluster";
    for path in paths.split_whitespace() {
        assert!(get(asked, path)["meta"]["silent"].as_array().is_none_or(Vec::is_empty), "{path}");
    }
    asked.ctl(&["clients", "kick", "nobody"]).has("Not Found.");
    silent.signal("STOP");
    // At first the member still counts as running.
    assert_eq!(get(asked, "stats")["meta"]["silent"], json!([silent.name]));
    asked.sees(&[asked], &[silent]);
    for path in paths.split_whitespace() {
        assert_eq!(get(asked, path)["meta"]["silent"], json!([silent.name]), "{path}");
    }
    assert_eq!(get(asked, "clients/far/acl_cache")["error"], "nodedown");
    asked.ctl(&["clients", "kick", "far"]).has("the client may be there").fails();
    asked.ctl(&["subscriptions", "add", "far", "u", "1"]).has("the client may be there").fails();
    let routes = asked.ctl(&["routes", "show", "t"]);
    assert!(routes.ok().is_empty() && routes.err.contains(&format!("No answer from {}", silent.name)), "{routes:?}");
    asked.flockmq(&["alarms", "list"]).has(&format!("No answer from {}", silent.name)).ok();
    asked.ctl(&["durable", "status"]).has(&format!("{}: does not answer", silent.name));
    silent.signal("CONT");
}
