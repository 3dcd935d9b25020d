//! Tests of alarms: their list and history over all nodes, and the conditions that raise them.

use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::net::UnixStream;
use std::time::{Duration, SystemTime};

use serde_json::{Value, json};

use crate::authority::Authority;
use crate::node::{Node, cluster, cluster_with, sessions_of_4_4, until};
use crate::wire::Wire;

/// Returns status and body of a request to the node's own socket.
pub fn request(node: &Node, method: &str, path: &str, body: &str) -> (u16, String) {
    exchange(UnixStream::connect(node.root.join("data/ctl.sock")).unwrap(), method, path, body)
}

/// The same over any connection, as the application that exists after the first start.
fn exchange(mut socket: impl Read + Write, method: &str, path: &str, body: &str) -> (u16, String) {
    let length = body.len();
    write!(
        socket,
        "{method} {path} HTTP/1.1\r\nhost: localhost\r\nauthorization: Basic YWRtaW46cHVibGlj\r\nconnection: close\r\ncontent-length: {length}\r\n\r\n{body}"
    )
    .unwrap();
    let mut answer = String::new();
    socket.read_to_string(&mut answer).unwrap();
    let (head, body) = answer.split_once("\r\n\r\n").unwrap();
    (head.split(' ').nth(1).unwrap().parse().unwrap(), body.to_owned())
}

/// Returns the data of a successful answer.
fn data(node: &Node, method: &str, path: &str, body: &str) -> Value {
    let (_, answer) = request(node, method, path, body);
    let answer: Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(answer["code"], 0, "{answer}");
    answer["data"].clone()
}

fn names(alarms: &Value) -> Vec<&str> {
    alarms.as_array().unwrap().iter().map(|alarm| alarm["name"].as_str().unwrap()).collect()
}

#[test]
fn alarms_of_all_nodes_are_listed_and_their_history_survives_a_restart() {
    // Replicated sessions would add their alarms a moment after those of the split.
    let mut nodes = cluster_with(2, sessions_of_4_4);
    let [first, second] = &mut nodes[..] else { panic!("two nodes") };
    let of_first = format!("/api/v4/nodes/{}/alarms", first.name);
    let mut watcher = first.client("watcher");
    // The second node may have an alarm of its own when it wakes up.
    watcher.subscribe(&format!("$SYS/brokers/{}/alarms/#", first.name), 0);
    second.signal("STOP");
    let down = format!("node_down/{}", second.name);
    until("the alarms are active", || names(&data(first, "GET", &of_first, "")) == [&down, "partition"]);
    second.signal("CONT");
    first.sees(&[first, second], &[]);
    second.sees(&[first, second], &[]);
    until("the alarm is past", || {
        names(&data(second, "GET", &format!("{of_first}/deactivated"), "")) == ["partition", &down]
    });
    let all = [("activate", &*down), ("activate", "partition"), ("deactivate", "partition"), ("deactivate", &down)];
    for (word, name) in all {
        let message = watcher.message();
        assert!(message.topic.ends_with(&format!("/alarms/{word}")), "{}", message.topic);
        assert_eq!(serde_json::from_str::<Value>(&message.text()).unwrap()["name"], name);
    }

    first.kill();
    first.start();
    first.sees(&[first, second], &[]);
    let past = data(second, "GET", "/api/v4/alarms/deactivated", "");
    let of_first = past.as_array().unwrap().iter().find(|node| node["node"] == first.name).unwrap();
    let alarm = &of_first["alarms"][0];
    assert_eq!((&alarm["name"], &alarm["activated"]), (&json!("partition"), &json!(false)));
    assert_eq!(alarm["details"]["occurred"], second.name);
    let time = |field: &str| alarm[field].as_u64().unwrap();
    assert_eq!(time("deactivate_at") - time("activate_at"), time("duration"));
    first.ctl(&["alarms", "history"]).has(&format!("Partition occurs at node {}", second.name)).ok();

    data(second, "DELETE", "/api/v4/alarms/deactivated", "");
    assert_eq!(first.json(&["alarms", "history"]), json!([]));
    let (_, refused) = request(first, "POST", "/api/v4/alarms/deactivated", r#"{"name":"partition"}"#);
    assert!(refused.contains("not_found"), "{refused}");
}

#[test]
fn a_listener_whose_port_is_taken_opens_when_the_port_is_free() {
    let mut node = Node::new();
    let http = ("127.0.0.1", node.port(8));
    let taken = [6, 7, 8].map(|i| TcpListener::bind(("127.0.0.1", node.port(i))).unwrap());
    let at = [0, 1].map(|i: usize| taken[i].local_addr().unwrap());
    node.set("listener.tcp.first", &at[0].to_string());
    node.set("listener.tcp.second", &at[1].to_string());
    let why = format!("port {} is in use", at[0].port());
    node.emqx(&["start"]).has(&why).ok();
    node.emqx(&["stop"]).ok();
    node.start();
    let alarm = || data(&node, "GET", "/api/v4/nodes/self/alarms/activated", "")[0].clone();
    assert_eq!(alarm()["name"], "listener_closed");
    assert_eq!(alarm()["details"]["mqtt:tcp:first"], why);
    let active = data(&node, "GET", "/api/v4/nodes/self/alarms/activated", "");
    assert_eq!(names(&active), ["listener_closed", "listener_closed/http:management"]);
    node.client("c").ping();
    // A listener that an operator has stopped stays closed.
    node.ctl(&["listeners", "stop", "mqtt:tcp:second"]).ok();
    node.ctl(&["alarms", "deactivate", "listener_stopped/mqtt:tcp:second"]).ok();
    drop(taken);
    until("the alarm is over", || alarm().is_null());
    assert!(TcpStream::connect(at[0]).is_ok() && TcpStream::connect(at[1]).is_err());
    // On the port the list has the past alarms too, as in 4.4.
    let (_, all) = exchange(TcpStream::connect(http).unwrap(), "GET", "/api/v4/alarms", "");
    let all: Value = serde_json::from_str(&all).unwrap();
    assert_eq!(
        (&all["data"][0]["node"], &all["data"][0]["alarms"][0]["activated"]),
        (&json!(node.name), &json!(false))
    );
    let name = r#"{"name": "partition"}"#;
    let (_, refused) = exchange(TcpStream::connect(http).unwrap(), "POST", "/api/v4/alarms/deactivated", name);
    assert_eq!(refused, r#"{"message":"not_found"}"#);
}

#[test]
fn a_certificate_is_reported_before_it_expires_until_it_is_replaced() {
    let mut node = Node::new();
    let folder = node.root.join("etc/certs");
    std::fs::create_dir_all(&folder).unwrap();
    let authority = Authority::new(&folder, "ca");
    let put = |days: u64| {
        let pair = authority.issue_with("server", &["localhost"], |params| {
            params.not_after = (SystemTime::now() + Duration::from_secs(days * 86_400 + 3600)).into();
        });
        std::fs::rename(&pair.cert, folder.join("cert.pem")).unwrap();
        std::fs::rename(&pair.key, folder.join("key.pem")).unwrap();
    };
    put(9);
    node.start();
    let active = || data(&node, "GET", "/api/v4/nodes/self/alarms/activated", "");
    let both = ["certificate_expires/mqtt:ssl:external", "certificate_expires/mqtt:wss:external"];
    until("the alarms are active", || names(&active()) == both);
    put(99);
    node.ctl(&["pem_cache", "clean", "all"]).ok();
    until("the alarms are over", || names(&active()).is_empty());
}

#[test]
fn a_node_is_ready_only_while_it_should_get_new_clients() {
    let mut node = Node::new();
    // The clients wait for the first round of discovery, and this server does not answer.
    let _silent = TcpListener::bind(("127.0.0.1", node.port(6))).unwrap();
    node.set("cluster.discovery", "etcd");
    node.set("cluster.etcd.server", &format!("http://127.0.0.1:{}", node.port(6)));
    node.set("cluster.join_wait", "1s");
    let path = node.root.join("data/ctl.sock");
    let until_unready = |reason: &str| {
        until(reason, || {
            let Ok(socket) = UnixStream::connect(&path) else { return false };
            let (status, said) = exchange(socket, "GET", "/ready", "");
            status == 503 && said.contains(reason)
        });
    };
    std::thread::scope(|scope| {
        scope.spawn(|| until_unready("the node starts"));
        node.start();
    });
    let ready = |node: &Node| request(node, "GET", "/ready", "");
    until_unready("sessions_not_founded");
    node.ctl(&["durable", "found"]).ok();
    until("the node is ready", || ready(&node) == (200, "ready\n".to_owned()));
    let (status, said) = request(&node, "GET", "/status", "");
    assert_eq!((status, said), (200, format!("Node {} is started\nemqx is running", node.name)));
    // The stop waits for clients to take their last bytes.
    let mut lazy = Wire::on(TcpStream::connect(node.mqtt()).unwrap()).login("lazy");
    lazy.send("82 * 0001 't' 00").gets("90 03 0001 00");
    let mut publisher = node.client("p");
    for _ in 0..20 {
        publisher.publish("t", &"x".repeat(1_000_000), 1);
    }
    let all = ["tcp:external", "tcp:internal", "ssl:external", "ws:external", "wss:external"];
    for id in all {
        assert_eq!(ready(&node).0, 200);
        node.ctl(&["listeners", "stop", &format!("mqtt:{id}")]).ok();
    }
    assert_eq!(ready(&node), (503, "not ready: all listeners are closed\n".to_owned()));
    std::thread::scope(|scope| {
        scope.spawn(|| until_unready("the node stops"));
        node.stop();
    });
    node.set("cluster.discovery", "manual");
    node.set("node.max_memory", "4MB");
    node.start();
    let (status, said) = ready(&node);
    assert!(status == 200 && said.contains("memory is short"), "no other node would do better: {said}");
}

#[test]
fn clocks_that_are_far_apart_are_reported() {
    let mut nodes = cluster(1);
    let mut ahead = Node::new();
    ahead.preload("wrong_clock");
    ahead.env("WRONG_CLOCK", "300");
    ahead.start();
    ahead.join(&nodes[0]);
    let first = nodes.pop().unwrap();
    let clock = |node: &Node| {
        let active = data(node, "GET", "/api/v4/nodes/self/alarms/activated", "");
        let clock = active.as_array().unwrap().iter().find(|alarm| alarm["name"] == "clock_skew").cloned();
        clock.map(|alarm| alarm["message"].as_str().unwrap().to_owned()).unwrap_or_default()
    };
    until("both nodes say so", || {
        clock(&first).contains("ahead of that of this node") && clock(&ahead).contains("behind that of this node")
    });
    ahead.stop();
    until("the alarm is over", || clock(&first).is_empty());
}

#[test]
fn a_client_that_does_not_read_is_reported_as_congested() {
    let mut node = Node::new();
    node.set("zone.external.conn_congestion.alarm", "on");
    node.set("zone.external.conn_congestion.min_alarm_sustain_duration", "1s");
    node.start();
    let mut lazy = Wire::on(TcpStream::connect(node.mqtt()).unwrap()).login("lazy");
    lazy.send("82 * 0001 't' 00").gets("90 03 0001 00");
    let mut publisher = node.client("p");
    let payload = "x".repeat(500_000);
    let names = || -> Vec<String> {
        let active = data(&node, "GET", "/api/v4/nodes/self/alarms/activated", "");
        active.as_array().unwrap().iter().map(|alarm| alarm["name"].as_str().unwrap().to_owned()).collect()
    };
    until("the alarm is active", || {
        publisher.publish("t", &payload, 1);
        names().iter().any(|name| name == "conn_congestion/lazy/unknown_user")
    });
    drop(lazy);
    until("the alarm is over", || !names().iter().any(|name| name.starts_with("conn_congestion")));
}
