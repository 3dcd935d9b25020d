//! The states of an evacuation, its stop, and restarts.

use std::time::{Duration, Instant};

use serde_json::json;

use super::*;
use crate::client::{Level, Packet, prop};
use crate::health::{has_metric, reports};
use crate::http_api::{API, exchange_with};

const SERVER_REFERENCE: u8 = 0x1c;

/// The Server Reference of a packet that sends the client to another server.
fn reference(packet: Packet) -> Option<String> {
    let (Packet::Connack { code: USE_ANOTHER_SERVER, props, .. }
    | Packet::Disconnect { code: USE_ANOTHER_SERVER, props }) = packet
    else {
        panic!("{packet:?} sends the client nowhere");
    };
    let (_, text) = props.into_iter().find(|(id, _)| *id == SERVER_REFERENCE)?;
    String::from_utf8(text[2..].to_vec()).ok()
}

fn stop(node: &Node) {
    assert_eq!(ctl(node, "stop").ok(), "Rebalance(evacuation) stopped");
    serves(node);
    assert!(!alarms(node).contains("node_evacuated"));
}

#[test]
fn the_checks_turn_first_without_a_login_and_clients_still_come() {
    let nodes = cluster_in("memory", 2);
    let (node, other) = (&nodes[0], &nodes[1]);
    let anonymous = |path: &str| {
        let stream = std::net::TcpStream::connect(("127.0.0.1", node.port(API))).unwrap();
        exchange_with(stream, "Accept: */*", &format!("GET {path}"), "").status
    };
    let paths = ["/api/v4/load_rebalance/availability_check", "/ready", "/status", "/api/v4/load_rebalance/status"];
    assert_eq!(paths.map(anonymous), [200, 200, 200, 401]);
    let mut early = node.client("early");
    leave_sessions(node, 1);
    evacuate(node, "--wait-health-check 600");
    assert_eq!(paths.map(anonymous), [503, 503, 200, 401]);
    assert_eq!((checks(node), checks(other)), ([503; 3], [200; 3]));
    assert_eq!((node.emqx(&["ping"]).code, node.ctl(&["status"]).code), (0, 0));
    let _late = node.client("late");

    until("the other node is a recipient", || status(node)["session_recipients"] == json!([other.name]));
    let lines = format!(
        "Rebalance state: waiting_health_check\nConnection eviction rate: 500 connections/second\n\
         Session eviction rate: 500 sessions/second\nConnection goal: 0\nSession goal: 0\nSession recipient nodes: ['{}']\n\
         Channel statistics:\n  current_connected: 2\n  current_sessions: 3\n  initial_connected: 1\n  initial_sessions: 2",
        other.name
    );
    for asked in &nodes {
        assert_eq!(
            ctl(asked, &format!("node-status {}", node.name)).ok(),
            format!("Rebalance type: evacuation\n{lines}")
        );
        assert_eq!(ctl(asked, "status").ok(), format!("{:-<68}\nNode '{}': evacuation\n{lines}", "", node.name));
    }
    assert_eq!(
        get(node, "node_eviction/status"),
        json!({"status": "enabled", "stats": {"connections": 2, "sessions": 3}})
    );
    assert_eq!(node.ctl(&["eviction", "status"]).ok(), "Eviction status: enabled");
    assert!(has_metric(node, r#"emqx_eviction_state{process="evacuation",state="waiting_health_check"} 1"#));
    reports(other, node, "node_evacuated");
    assert_eq!(ctl(node, "start --evacuation").fails(), "Rebalance is already enabled");

    stop(node);
    early.ping();
    assert_eq!(node.ctl(&["eviction", "status"]).ok(), "Eviction status: disabled");
    assert_eq!(ctl(node, "stop").fails(), "Rebalance is already disabled");
}

#[test]
fn clients_leave_at_the_rate_with_the_reference_and_new_ones_are_refused() {
    let node = &cluster_in("memory", 1)[0];
    let (clients, mut old) = (devices(node, "device", 9), node.connect("old").level(Level::V311).open());
    let began = Instant::now();
    let options = ["--wait-health-check=1", "--conn-evict-rate", "5", "--redirect-to", "a:1883 b:1883", "--evacuation"];
    node.ctl(&[&["rebalance", "start"], &options[..]].concat()).ok();
    reaches(node, "waiting_takeover");
    assert!(began.elapsed() >= Duration::from_millis(2_900), "the wait takes 1 s, and ten clients 2 s");
    for mut client in clients {
        assert_eq!(reference(client.packet()).unwrap(), "a:1883 b:1883");
    }
    assert_eq!(old.packet(), Packet::Closed);
    assert_eq!(reference(node.connect("new").answer().1).unwrap(), "a:1883 b:1883");
    assert_eq!([Level::V31, Level::V311].map(|level| node.connect("new").level(level).refused()), [3, 3]);
    stop(node);
    resumed(node, "device-0");
}

#[test]
fn a_stop_during_an_eviction_leaves_the_rest_where_it_is() {
    let nodes = cluster_in("memory", 2);
    let node = &nodes[0];
    let _clients = devices(node, "device", 60);
    evacuate(node, &format!("{SHORT_WAITS} --conn-evict-rate 1"));
    until("a client has left", || status(node)["stats"]["current_connected"] != 60);
    assert_eq!(status(node)["state"], "evicting_conns");
    stop(node);

    evacuate(node, &format!("{SHORT_WAITS} --sess-evict-rate 1"));
    assert_ne!(status(node)["stats"]["initial_connected"], 0);
    reaches(node, "evicting_sessions");
    until("a session has moved", || sessions(&nodes[1]) > 0);
    stop(node);
    assert_ne!(sessions(node), 0);
    (0..60).for_each(|number| resumed(node, &format!("device-{number}")).close());
}

#[test]
fn an_evacuation_outlives_restarts_and_a_damaged_file_until_it_is_stopped() {
    let node = &mut cluster_in("memory", 1)[0];
    evacuate(node, "--wait-health-check 600 --wait-takeover 1 --redirect-to b:1883");
    node.kill();
    node.start();
    assert_eq!(reference(node.connect("first").answer().1).unwrap(), "b:1883");
    assert_eq!(checks(node), [503; 3]);
    assert!(alarms(node).contains("node_evacuated") && node.console().contains("The node is evacuated"));
    assert_eq!(ctl(node, "wait").ok(), "The node is empty");

    node.stop();
    std::fs::write(node.root.join("data/.evacuation"), b"{\"form\xff").unwrap();
    node.start();
    assert_eq!(reference(node.connect("first").answer().1), None);
    stop(node);
    node.kill();
    serves(node.start());
}

#[test]
fn sessions_without_a_recipient_stay_with_an_alarm_and_move_when_it_is_back() {
    let mut nodes = cluster_in("memory", 3);
    let [node, named, other] = &mut nodes[..] else { unreachable!() };
    // The expiry decides whether a session moves, and not Clean Start.
    node.connect("clean-start").prop(prop::SESSION_EXPIRY, prop::u32(600)).open().close();
    leave_sessions(node, 59);
    evacuate(node, &format!("{SHORT_WAITS} --sess-evict-rate 20 --migrate-to {}", named.name));
    node.signal("STOP");
    evacuate(named, "--wait-health-check 600");
    node.signal("CONT");
    ctl(node, "wait").has("sessions could not move").fails();
    assert_eq!(status(node)["state"], "prohibiting");
    ctl(node, "node-status").has(&format!("unmoved_sessions: {}", sessions(node)));
    reports(other, node, "sessions_not_moved");

    stop(named);
    until_within(6 * LIMIT, "all have moved", || status(node)["stats"]["current_sessions"] == 0);
    until("the alarm ends", || !alarms(node).contains("sessions_not_moved"));
    assert_eq!((sessions(named), sessions(other)), (60, 0));
    node.kill();
    resumed(named, "clean-start");
}

#[test]
fn an_evacuation_ends_although_its_recipient_is_silent() {
    let nodes = cluster_in("memory", 2);
    leave_sessions(&nodes[0], 3);
    nodes[1].signal("STOP");
    evacuate(&nodes[0], SHORT_WAITS);
    until_within(9 * LIMIT, "the evacuation ends", || status(&nodes[0])["state"] == "prohibiting");
    assert_eq!(status(&nodes[0])["stats"]["current_sessions"], 3);
    assert_eq!(get(&nodes[0], "load_rebalance/global_status")["silent"], json!([nodes[1].name]));
}

#[test]
fn the_checks_turn_during_a_stop_while_the_node_is_alive() {
    let nodes = cluster_with(2, |node| {
        node.set("node.stop_timeout", "700s");
        node.set("node.stop_wait_health_check", "600s");
    });
    let mut client = nodes[0].client("stays");
    nodes[0].signal("TERM");
    until("the checks turn", || checks(&nodes[0]) == [503; 3]);
    client.ping();
    nodes[0].emqx(&["ping"]).ok();
    assert_eq!(ctl(&nodes[0], "start --evacuation").fails(), "Rebalance start error: the node stops");
}
