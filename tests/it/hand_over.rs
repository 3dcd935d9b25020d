//! Tests of the stop of a node in a cluster: its clients, sessions and wills move to the nodes that stay.

use std::sync::atomic::{AtomicBool, Ordering};

use crate::alarms::request;
use crate::client::{Connect, LIMIT, Level, prop};
use crate::node::{Node, cluster_with, stop_together, until, until_within};

fn cluster(count: usize, durability: &str) -> Vec<Node> {
    cluster_with(count, |node| {
        node.set("mqtt.session_durability", durability);
        node.set("node.shards", "2");
    })
}

fn leave_session(node: &Node, id: &str) {
    let mut client = node.connect(id).expiry(600).open();
    client.subscribe("t", 2);
    client.close();
}

/// Resumes a session, and returns the messages before the one with the payload `last`.
fn resume(node: &Node, id: &str) -> Vec<String> {
    let mut client = node.connect(id).expiry(600).open();
    assert!(client.present, "{id} has lost its session");
    client.lines_until("last")
}

#[test]
fn a_rolling_restart_under_traffic_loses_no_session_and_no_message() {
    let mut nodes = cluster(3, "memory");
    let ids: Vec<String> = (0..6).map(|n| format!("device{n}")).collect();
    ids.iter().zip(nodes.iter().cycle()).for_each(|(id, node)| leave_session(node, id));
    let mut sent = Vec::new();
    for at in 0..3 {
        // In the later rounds this is the node that has just started.
        let mut publisher = nodes[(at + 2) % 3].client("publisher");
        let has_stopped = AtomicBool::new(false);
        std::thread::scope(|scope| {
            scope.spawn(|| {
                for n in (0..300).take_while(|_| !has_stopped.load(Ordering::Relaxed)) {
                    publisher.publish("t", &format!("{at}.{n}"), 2);
                    sent.push(format!("t {at}.{n}"));
                    // The wait spreads the messages over the stop.
                    assert_eq!(publisher.packet_within(LIMIT / 12_500), None);
                }
            });
            nodes[at].stop();
            has_stopped.store(true, Ordering::Relaxed);
        });
        nodes[at].logs("the node has handed over");
        nodes[at].start();
        assert_eq!(nodes[at].ctl(&["clients", "list"]).ok().matches("device").count(), 0, "a stale session is back");
    }
    nodes[1].client("publisher").publish("t", "last", 2);
    for id in &ids {
        assert_eq!(resume(&nodes[2], id), sent, "{id}");
    }
}

#[test]
fn a_queue_above_a_lowered_limit_outlives_a_move_and_a_restart() {
    let mut nodes = cluster(2, "local");
    leave_session(&nodes[0], "device");
    let mut publisher = nodes[0].client("publisher");
    for payload in ["1", "2", "3", "last"] {
        publisher.publish("t", payload, 1);
    }
    publisher.close();
    nodes[0].ctl(&["conf", "set", "zone.external.max_mqueue_len", "2"]).ok();
    nodes[0].stop();
    nodes[1].stop();
    nodes[1].start();
    assert_eq!(resume(&nodes[1], "device"), ["t 1", "t 2", "t 3"]);
}

#[test]
fn only_clients_that_stay_away_after_a_stop_have_their_wills_published() {
    check_wills_after_a_stop("memory");
}

#[test]
fn only_clients_that_stay_away_after_a_stop_have_their_wills_published_with_quorum() {
    check_wills_after_a_stop("quorum");
}

fn check_wills_after_a_stop(durability: &str) {
    type Kind = (&'static str, fn(Connect) -> Connect);
    let kinds: [Kind; 5] = [
        ("clean3", |connect| connect.level(Level::V311)),
        ("clean5", |connect| connect),
        ("fresh5", |connect| connect.prop(prop::SESSION_EXPIRY, prop::u32(600))),
        ("kept3", |connect| connect.level(Level::V311).keep()),
        ("kept5", |connect| connect.expiry(600)),
    ];
    let mut nodes = cluster(3, durability);
    if durability == "quorum" {
        crate::quorum::is_healthy(&nodes);
    }
    let mut watcher = nodes[2].client("watcher");
    watcher.subscribe("wills", 1);
    let connect = |node: &Node, fate: &str| {
        kinds.map(|(kind, options)| {
            let id = format!("{fate}-{kind}");
            options(node.connect(&id).will("wills", &id, 1, false)).open()
        })
    };
    // These leave first, as they are newer. So their wills would come first too.
    let (_away, mut evicted) = (connect(&nodes[0], "away"), connect(&nodes[0], "back"));
    nodes[0].signal("TERM");
    assert_eq!(evicted.each_mut().map(|client| client.ended()), [None, Some(0x8B), Some(0x8B), None, Some(0x8B)]);
    nodes[0].logs("the node has handed over");
    let back = connect(&nodes[1], "back");
    assert_eq!(back.each_ref().map(|client| client.present), [false, false, false, true, true]);
    until_within(3 * LIMIT, "the node has stopped", || !nodes[0].runs());
    let mut wills = kinds.map(|_| watcher.message_within(3 * LIMIT).expect("a will").text());
    wills.sort();
    assert_eq!(wills, kinds.map(|(kind, _)| format!("away-{kind}")), "{durability}");
    assert_eq!(watcher.message_within(LIMIT / 50), None);
}

#[test]
fn nodes_that_stop_together_hand_over_to_the_one_that_stays() {
    let mut nodes = cluster(3, "memory");
    let ids: Vec<String> = (0..20).map(|n| format!("device{n}")).collect();
    ids.iter().enumerate().for_each(|(n, id)| leave_session(&nodes[n % 2], id));
    nodes[0].client("publisher").publish("t", "before", 1);
    stop_together(&mut nodes[..2]);
    nodes[2].client("publisher").publish("t", "last", 1);
    ids.iter().for_each(|id| assert_eq!(resume(&nodes[2], id), ["t before"]));
}

#[test]
fn all_nodes_stop_together_without_waiting_for_each_other_and_keep_their_sessions_on_disk() {
    let mut nodes = cluster_with(3, |node| {
        node.set("mqtt.session_durability", "local");
        node.set("node.stop_timeout", "1h");
    });
    crate::quorum::is_healthy(&nodes);
    nodes.iter().for_each(|node| leave_session(node, &node.name));
    stop_together(&mut nodes);
    std::thread::scope(|scope| nodes.iter_mut().for_each(|node| _ = scope.spawn(move || node.start().pid())));
    crate::quorum::is_healthy(&nodes);
    nodes[2].client("publisher").publish("t", "last", 1);
    nodes.iter().for_each(|node| assert!(resume(&nodes[2], &node.name).is_empty()));
}

#[test]
fn a_stop_shows_its_progress_and_reports_the_sessions_that_no_node_takes() {
    let [mut node, mut full] = [Node::new(), Node::new()];
    full.set("node.max_memory", "4MB");
    for node in [&mut node, &mut full] {
        node.set("mqtt.session_durability", "memory");
        node.start();
    }
    full.join(&node);
    node.sees(&[&node, &full], &[]);
    leave_session(&node, "device");
    let said = node.emqx(&["stop"]);
    said.has("Handing over: 0 clients, 1 sessions")
        .has("WARNING: sessions in memory are lost (1)")
        .has("short of memory");
    assert_eq!(said.ok(), "ok");
    node.logs("could not move to another node");
}

#[test]
fn the_health_check_fails_first_while_the_node_still_serves() {
    let mut node = Node::new();
    node.set("node.stop_wait_health_check", "10m");
    node.emqx(&["check_conf"]).has("2s more than node.stop_wait_health_check").fails();
    node.set("node.stop_timeout", "11m");
    let mut early = node.start().client("early");
    early.subscribe("t", 1);
    node.signal("TERM");
    until("the node is not ready", || request(&node, "GET", "/ready", "").0 == 503);
    node.client("late").publish("t", "served", 1);
    assert_eq!(early.message().text(), "served");
    assert_eq!(node.emqx(&["ping"]).ok(), "pong");
}
