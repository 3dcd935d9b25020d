//! Tests of traces (`emqx_ctl trace` and `traces`).

use std::io::{Read, Write};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use crate::client::Level;
use crate::node::{Node, cluster, until};

/// Starts a node on which no client may publish to `secret`. Returns it with the path for a trace.
fn node() -> (Node, PathBuf) {
    let mut node = Node::new();
    let rules = node.conf().with_file_name("own.acl");
    std::fs::write(&rules, "{deny, all, publish, [\"secret\"]}.\n{allow, all}.\n").unwrap();
    node.set("acl_file", &rules.display().to_string());
    node.start();
    let file = node.conf().with_file_name("traces").join("one.log");
    (node, file)
}

/// Waits for the last line of a trace. Returns all lines, without times and ports.
fn written(file: &Path, last: &str) -> Vec<String> {
    let text = || std::fs::read_to_string(file).unwrap_or_default();
    until(last, || text().lines().last().is_some_and(|line| line.ends_with(last)));
    let bare = |line: &str| {
        let (_, line) = line.split_once("] ").unwrap();
        let (who, what) = line.split_once(' ').unwrap();
        format!("{} {what}", who.split_once('@').unwrap().0)
    };
    text().lines().map(bare).collect()
}

#[test]
fn a_trace_of_a_client_has_all_its_packets_and_the_end_of_its_connection() {
    let (node, file) = node();
    let name = file.display().to_string();
    let mut early = node.client("me");
    let said = node.ctl(&["trace", "start", "client", "me", &name]);
    assert_eq!(said.ok(), "trace clientid me successfully");
    let listed = format!("Trace(clientid=me, level=all, destination=\"{name}\")");
    assert_eq!(node.ctl(&["trace", "list"]).ok(), listed);
    assert_eq!(std::fs::metadata(&file).unwrap().mode() & 0o777, 0o600);
    early.ping();
    early.close();
    written(&file, "closed: normal");
    let mut me = node.connect("me").level(Level::V311).login("u", "hidden").open();
    me.subscribe("a/+", 1);
    node.client("other").publish("a/b", "x\ny", 1);
    me.message();
    me.publish("secret", "s", 0);
    me.ping();
    drop(me);
    let expected = [
        "me [MQTT] RECV PINGREQ(Q0, R0, D0)",
        "me [MQTT] SEND PINGRESP(Q0, R0, D0)",
        "me [MQTT] RECV DISCONNECT(Q0, R0, D0, ReasonCode=0)",
        "me [CONN] closed: normal",
        "me [MQTT] RECV CONNECT(Q0, R0, D0, ClientId=me, ProtoName=MQTT, ProtoVsn=4, CleanStart=true, KeepAlive=600, Username=u, Password=******)",
        "me [MQTT] SEND CONNACK(Q0, R0, D0, AckFlags=0, ReasonCode=0)",
        "me [MQTT] RECV SUBSCRIBE(Q1, R0, D0, PacketId=1, TopicFilters=[a/+(Q1)])",
        "me [MQTT] SEND SUBACK(Q0, R0, D0, PacketId=1, ReasonCodes=[1])",
        "me [MQTT] SEND PUBLISH(Q1, R0, D0, Topic=a/b, PacketId=1, Payload=\"x\\ny\")",
        "me [MQTT] RECV PUBACK(Q0, R0, D0, PacketId=1, ReasonCode=0)",
        "me [MQTT] RECV PUBLISH(Q0, R0, D0, Topic=secret, PacketId=undefined, Payload=\"s\")",
        "me [ACL] may not publish to secret",
        "me [MQTT] RECV PINGREQ(Q0, R0, D0)",
        "me [MQTT] SEND PINGRESP(Q0, R0, D0)",
        "me [CONN] closed: tcp_closed",
    ];
    assert_eq!(written(&file, "closed: tcp_closed"), expected);
    assert_eq!(node.ctl(&["trace", "stop", "client", "me"]).ok(), "stop tracing clientid me successfully");
    assert_eq!(node.ctl(&["trace", "list"]).ok(), "");
    node.client("me").ping();
    assert_eq!(written(&file, "closed: tcp_closed").len(), expected.len(), "the trace has ended");
}

#[test]
fn traces_of_a_topic_and_of_an_address_include_all_clients() {
    let (node, file) = node();
    let other = file.with_file_name("other.log");
    let mut taker = node.client("taker");
    node.ctl(&["trace", "start", "topic", "a/#", &file.display().to_string()]).ok();
    let from = ["trace", "start", "ip_address", "127.0.0.1", &other.display().to_string(), "info"];
    node.ctl(&from).ok();
    taker.subscribe("+/b", 0);
    taker.subscribe("a/+", 0);
    let mut giver = node.client("giver");
    giver.publish("c/b", "elsewhere", 0);
    giver.publish("a/b", "here", 0);
    assert_eq!([taker.message().text(), taker.message().text()], ["elsewhere", "here"]);
    let expected = [
        "taker [MQTT] RECV SUBSCRIBE(Q1, R0, D0, PacketId=2, TopicFilters=[a/+(Q0)])",
        "giver [MQTT] RECV PUBLISH(Q0, R0, D0, Topic=a/b, PacketId=undefined, Payload=\"here\")",
        "taker [MQTT] SEND PUBLISH(Q0, R0, D0, Topic=a/b, PacketId=undefined, Payload=\"here\")",
    ];
    // A copy for the second filter follows.
    let sent = expected[2].strip_prefix("taker").unwrap();
    assert_eq!(written(&file, sent)[..3], expected);
    giver.close();
    assert_eq!(
        written(&other, "closed: normal"),
        ["giver [CONN] closed: normal"],
        "packets have a lower level than info"
    );
    // The trace of an address includes connections without a client id.
    let stranger = |bytes: &[u8]| std::net::TcpStream::connect(node.mqtt()).unwrap().write_all(bytes).unwrap();
    stranger(b"GET / HTTP/1.1\r\n\r\n");
    assert_eq!(written(&other, "closed: malformed_packet").last().unwrap(), " [CONN] closed: malformed_packet");
    stranger(b"\x10");
    assert_eq!(written(&other, "closed: tcp_closed").last().unwrap(), " [CONN] closed: tcp_closed");
}

#[test]
fn a_trace_includes_a_refused_connect() {
    let (mut node, file) = node();
    node.stop();
    node.set("allow_anonymous", "false");
    node.start();
    node.ctl(&["trace", "start", "client", "me", &file.display().to_string(), "debug"]).ok();
    assert_eq!(node.connect("me").login("u", "wrong").refused(), 0x86);
    let lines = written(&file, "closed: bad_username_or_password");
    assert!(lines[0].starts_with("me [MQTT] RECV CONNECT(Q0, R0, D0, ClientId=me, ProtoName=MQTT, ProtoVsn=5"));
    assert_eq!(lines[1], "me [MQTT] SEND CONNACK(Q0, R0, D0, AckFlags=0, ReasonCode=134)");
}

#[test]
fn a_trace_that_cannot_start_reports_its_reason() {
    let (node, file) = node();
    let name = &*file.display().to_string();
    let folder = &*file.parent().unwrap().display().to_string();
    node.ctl(&["trace", "start", "client", "me", name]).ok();
    let pipe = &*file.with_file_name("pipe").display().to_string();
    assert!(std::process::Command::new("mkfifo").arg(pipe).status().unwrap().success());
    for (words, why) in [
        (["client", "me", name, "all"], "me is traced already"),
        (["client", "you", folder, "all"], "directory"),
        (["client", "you", pipe, "all"], pipe),
        (["client", "you", name, "loud"], "\"loud\" is not a valid enum value"),
        (["topic", "a/#/b", name, "all"], "\"a/#/b\" is no topic"),
        (["ip_address", "here", name, "all"], "here is no address of a client"),
    ] {
        node.ctl(&[&["trace", "start"][..], &words].concat()).has(why).fails();
    }
    node.ctl(&["trace", "stop", "client", "you"]).has("there is no trace of clientid you").fails();
}

/// Returns the body of an answer of the HTTP API.
fn get(node: &Node, path: &str) -> Vec<u8> {
    let mut stream = std::net::TcpStream::connect(("127.0.0.1", node.port(8))).unwrap();
    let login = "Authorization: Basic YWRtaW46cHVibGlj";
    write!(stream, "GET {path} HTTP/1.0\r\nHost: localhost\r\n{login}\r\n\r\n").unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).unwrap();
    let end = answer.windows(4).position(|part| part == b"\r\n\r\n").unwrap();
    answer.split_off(end + 4)
}

#[test]
fn a_trace_on_all_nodes_has_a_file_on_each_and_goes_on_after_a_restart() {
    let mut nodes = cluster(2);
    let said = nodes[0].ctl(&["traces", "start", "door", "client", "c1", "600"]);
    assert_eq!(said.ok(), "Cluster_trace clientid c1 door successfully");
    let again = nodes[1].ctl(&["traces", "start", "door", "client", "c2"]);
    assert_eq!(again.fails(), "[error] Cluster_trace door clientid=c2 {already_existed,<<\"door\">>}");
    for node in &nodes {
        node.client("c1").ping();
    }
    let log = |asked: &Node, of: &Node| {
        let answer = get(asked, &format!("/api/v4/trace/door/log?bytes=100000&node={}", of.name));
        let answer: serde_json::Value = serde_json::from_slice(&answer).unwrap();
        answer["data"]["items"].as_str().unwrap_or_default().to_owned()
    };
    for (asked, of) in [(0, 0), (0, 1), (1, 0)] {
        until("PINGREQ is in the file", || log(&nodes[asked], &nodes[of]).contains("c1@127.0.0.1"));
    }
    let missing: serde_json::Value = serde_json::from_slice(&get(&nodes[0], "/api/v4/trace/none/log")).unwrap();
    assert_eq!(missing, serde_json::json!({"code": "NOT_FOUND", "message": "none NOT FOUND"}));
    nodes[0].ctl(&["modules", "list"]).has("Module(emqx_mod_trace, description=EMQ X Trace Module, active=true)");
    let archive = get(&nodes[0], "/api/v4/trace/door/download");
    for node in &nodes {
        let name = format!("{}-trace_door_", node.name);
        assert!(archive.windows(name.len()).any(|part| part == name.as_bytes()), "{name}");
    }
    nodes[1].stop();
    nodes[1].start();
    let before = log(&nodes[1], &nodes[1]).len();
    until("the trace goes on", || {
        nodes[1].client("c1").ping();
        log(&nodes[1], &nodes[1]).len() > before
    });
    nodes[0].sees(&[&nodes[0], &nodes[1]], &[]);
    nodes[0].ctl(&["traces", "list"]).has("Trace(door: clientid=c1, running, LogSize:#{'emqx");
    assert_eq!(nodes[1].ctl(&["traces", "stop", "door"]).ok(), "Stop cluster_trace door successfully");
    nodes[0].ctl(&["traces", "list"]).has("Trace(door: clientid=c1, stopped, ");
    assert_eq!(nodes[0].ctl(&["traces", "delete", "door"]).ok(), "Del cluster_trace door successfully");
    for node in &nodes {
        until("the file is deleted", || node.root.join("data/trace").read_dir().unwrap().next().is_none());
        assert_eq!(node.ctl(&["traces", "list"]).ok(), "Cluster Trace is empty");
    }
}
