//! The features of the node work for the clients of gateways, which have no code for them.

use std::io::Write;
use std::net::{TcpStream, UdpSocket};
use std::time::Duration;

use serde_json::{Value, json};

use super::{Device, address, enable, started};
use crate::metrics::{scrape, value};
use crate::node::{Node, cluster_with, until};
use crate::plugins::{change, configure};
use crate::quorum::is_healthy;
use crate::quorum::wills::is_in_journal;
use crate::rules::receiver::Receiver;
use crate::rules::{becomes, column, data, get};
use crate::{hook_servers, web_hooks, web_logins};

// Codes of CoAP.
const CHANGED: u8 = 0x44;
const FORBIDDEN: u8 = 0x83;
const UNAVAILABLE: u8 = 0xa3;
// Flags and packets of MQTT-SN.
const CLEAN: u8 = 4;
const PERSISTENT: u8 = 0;
const DISCONNECT: [u8; 2] = [2, 0x18];

/// A device with another loopback address.
fn device_at(node: &Node, host: u8) -> Device {
    let socket = UdpSocket::bind(format!("127.0.0.{host}:0")).unwrap();
    socket.connect(address(node)).unwrap();
    Device(socket)
}

/// A CON of the client `d` for a topic of one letter.
fn coap_put(id: u8, topic: char, payload: &str) -> Vec<u8> {
    [&[0x40, 3, 0, id][..], b"\xb4mqtt\x01", &[topic as u8], b"\x43c=d\xff", payload.as_bytes()].concat()
}

/// The code of the next response, which may follow an empty ACK.
fn coap_code(device: &Device) -> u8 {
    loop {
        let answer = device.receive();
        if answer[0] == 0x40 {
            device.send(&[0x60, 0, answer[2], answer[3]]);
        }
        if answer[1] != 0 {
            return answer[1];
        }
    }
}

/// Each request has a port of its own, so that no repeated response passes for the next one.
fn put(node: &Node, id: u8, topic: char, payload: &str) -> u8 {
    let device = Device::new(node);
    device.send(&coap_put(id, topic, payload));
    coap_code(&device)
}

fn sn_packet(head: &[u8], text: &str) -> Vec<u8> {
    [&[(1 + head.len() + text.len()) as u8], head, text.as_bytes()].concat()
}

fn sn_connect(node: &Node, id: &str, flags: u8) -> Device {
    let device = Device::new(node);
    assert_eq!(device.ask(&sn_packet(&[4, flags, 1, 0x0e, 0x10], id)), [3, 5, 0]);
    device
}

/// Subscribes to `tt` with QoS 1, and returns the code. All earlier requests have reached the shard then.
fn sn_subscribe(device: &Device) -> u8 {
    device.ask(&sn_packet(&[0x12, 0x22, 0, 1], "tt"))[7]
}

fn sn_set_will(device: &Device, topic: &str, text: &str) {
    assert_eq!(device.ask(&sn_packet(&[0x1a, 0x20], topic)), [3, 0x1b, 0]);
    assert_eq!(device.ask(&sn_packet(&[0x1c], text)), [3, 0x1d, 0]);
}

fn rule(node: &Node, sql: &str, action: &str, params: Value) {
    data(node, "POST rules", json!({"rawsql": sql, "actions": [{"name": action, "params": params}]}));
}

fn replicating(plugin: &str) -> Node {
    let mut node = Node::new();
    enable(&node, plugin, "");
    node.set("mqtt.session_durability", "quorum");
    node.start();
    is_healthy(std::slice::from_ref(&node));
    node
}

#[test]
fn other_nodes_list_and_filter_a_version_that_is_a_text() {
    let nodes = cluster_with(2, |node| enable(node, "emqx_stomp", ""));
    let _mqtt = nodes[0].client("mqtt");
    let mut stream = TcpStream::connect(address(&nodes[0])).unwrap();
    stream.write_all(b"CONNECT\naccept-version:1.1\nlogin:guest\npasscode:guest\n\n\0").unwrap();
    let versions = |query: &str| column(&get(&nodes[1], &format!("clients?{query}")), "proto_ver");
    becomes(json!(["1.1"]), || versions("proto_name=STOMP"));
    let found = ["proto_ver=1.1", "proto_ver=1.2", "proto_ver=5", "_sort=proto_ver"].map(versions);
    assert_eq!(found, [json!(["1.1"]), json!([]), json!([5]), json!(["1.1", 5])]);
    let client = &get(&nodes[1], "clients?proto_name=STOMP")[0];
    let id = client["clientid"].as_str().unwrap();
    assert!(
        id.len() == 47 && id.chars().all(char::is_alphanumeric) && client.get("proto_ver_text").is_none(),
        "{client}"
    );
    nodes[0].ctl(&["clients", "show", id]).has("username=guest");
}

#[test]
fn rules_web_hooks_presence_traces_and_metrics_know_the_protocol() {
    let node = started("emqx_coap", "");
    let hook = Receiver::start();
    web_hooks::load(&node, &hook.url, "client.connected client.disconnected", "");
    for (from, text) in
        [("$events/client_connected", "${proto_name} ${proto_ver}"), ("t", "${headers.protocol} ${qos}")]
    {
        let sql = format!("SELECT * FROM \"{from}\" WHERE clientid = 'd'");
        rule(&node, &sql, "republish", json!({"target_topic": "seen", "target_qos": 0, "payload_tmpl": text}));
    }
    let file = node.root.join("d.log");
    node.ctl(&["trace", "start", "client", "d", file.to_str().unwrap()]).ok();
    let (mut watcher, mut presence) = (node.client("watcher"), node.client("presence"));
    watcher.subscribe("seen", 0);
    presence.subscribe("$SYS/brokers/+/clients/d/connected", 0);
    let device = Device::new(&node);
    device.send(&coap_put(1, 't', "x"));
    assert_eq!(coap_code(&device), CHANGED);
    assert_eq!(watcher.lines_until("coap 1"), ["seen CoAP 1"]);
    assert!(presence.message().text().contains(r#""proto_name":"CoAP""#));
    hook.gets(&["client_connected", r#""clientid":"d""#, r#""proto_ver":1"#]);
    let metrics = scrape(&node);
    assert_eq!([0, 1].map(|qos| value(&metrics, &format!("emqx_messages_qos{qos}_received"))), [0.0, 1.0]);
    // The first port stays in use, so this request comes from another one.
    assert_eq!(put(&node, 2, 't', "y"), CHANGED);
    change(&node, "unload", "emqx_coap").ok();
    hook.gets(&["client_disconnected", r#""clientid":"d""#]);
    until("the trace has the login and the new address", || {
        let text = std::fs::read_to_string(&file).unwrap();
        text.contains("ProtoName=CoAP, ProtoVsn=1") && text.contains("RECV GATEWAY(Moved(")
    });
}

#[test]
fn a_rate_limit_delays_a_device_until_it_is_lifted() {
    let node = started("emqx_sn", "");
    let (device, mut watcher) = (sn_connect(&node, "d", CLEAN), node.client("watcher"));
    watcher.subscribe("tt", 0);
    data(&node, "POST clients/d/ratelimit", json!({"conn_messages_in": "1,1h"}));
    for text in ["1", "2", "3"] {
        device.send(&sn_packet(b"\x0c\x02tt\0\0", text));
    }
    assert_eq!(watcher.lines_until("2"), ["tt 1"]);
    assert!(watcher.message_within(Duration::from_millis(200)).is_none());
    data(&node, "DELETE clients/d/ratelimit", Value::Null);
    assert_eq!(watcher.message().text(), "3");
}

#[test]
fn senders_without_a_connection_share_one_client_id_for_rules_and_bans() {
    let node = started("emqx_sn", "mqtt.sn.enable_qos3 = on");
    let params = json!({"target_topic": "seen", "target_qos": 0, "payload_tmpl": "${clientid} ${peerhost}"});
    rule(&node, "SELECT * FROM \"tt\"", "republish", params);
    let mut watcher = node.client("watcher");
    watcher.subscribe("seen", 0);
    for host in [2, 3] {
        device_at(&node, host).send(&sn_packet(b"\x0c\x62tt\0\0", "x"));
        assert_eq!(watcher.message().text(), format!("NegQoS-Client 127.0.0.{host}"));
    }
    data(&node, "POST banned", json!({"as": "clientid", "who": "NegQoS-Client"}));
    until("the ban has ended both sessions", || get(&node, "clients?proto_name=MQTT-SN") == json!([]));
}

/// Loads a web service that is asked about logins and the ACL.
fn back_end(node: &Node) -> std::sync::Arc<Receiver> {
    let service = Receiver::start();
    let request = |name| {
        format!(
            "auth.http.{name}.url = {}/{name}\nauth.http.{name}.params = by=%r,at=%a,qos=%Q,topic=%t\n",
            service.url
        )
    };
    configure(node, "emqx_auth_http", &["auth_req", "acl_req"].map(request).concat());
    change(node, "load", "emqx_auth_http").ok();
    service
}

#[test]
fn back_ends_and_bans_go_by_the_present_address_of_a_device() {
    let node = started("emqx_coap", "");
    let service = back_end(&node);
    assert_eq!(put(&node, 1, 't', "x"), CHANGED);
    service.gets(&["/auth_req", "by=coap"]);
    let put_from = |host: u8| {
        let device = device_at(&node, host);
        device.send(&coap_put(host, 't', "x"));
        coap_code(&device)
    };
    assert_eq!(put_from(2), CHANGED);
    service.gets(&["/acl_req", "by=coap", "at=127.0.0.2", "qos=1"]);
    service.answer_with(403);
    assert_eq!(put_from(3), FORBIDDEN);
    service.answer_with(200);
    data(&node, "POST banned", json!({"as": "peerhost", "who": "127.0.0.4"}));
    assert_ne!(put_from(4), CHANGED);
}

#[test]
fn a_back_end_that_is_loaded_later_judges_a_new_will() {
    let node = started("emqx_sn", "");
    let mut watcher = web_logins::observer(&node);
    let devices = [("denied", 403, 3), ("allowed", 200, 0)].map(|case| (sn_connect(&node, case.0, CLEAN), case));
    let service = back_end(&node);
    for (device, (id, status, code)) in devices {
        service.answer_with(status);
        sn_set_will(&device, "will", id);
        assert_eq!(sn_subscribe(&device), code);
        data(&node, &format!("DELETE clients/{id}"), Value::Null);
        assert_eq!(device.receive(), DISCONNECT);
    }
    assert_eq!(watcher.message().line(), "will allowed");
    service.gets(&["by=mqtt-sn", "topic=will"]);
}

#[test]
fn a_message_is_confirmed_after_its_review_and_its_sync_action() {
    let node = started("emqx_coap", "");
    let _server = hook_servers::server(&node, "a", &["client.connect,message.publish"]);
    hook_servers::reload(&node, &["a"], "");
    let database = Receiver::start();
    data(
        &node,
        "POST resources",
        json!({"id": "db", "type": "backend_clickhouse", "config": {"server": database.url}}),
    );
    let params = json!({"$resource": "db", "sql": "insert into t values (${payload})", "insert_mode": "sync", "sync_timeout": 60_000});
    rule(&node, "SELECT * FROM \"t\"", "data_to_clickhouse", params);
    for id in 1..=5 {
        assert_eq!(put(&node, id, 't', "row"), CHANGED);
        assert_eq!(database.accepted().iter().filter(|body| body.contains("row +a")).count(), usize::from(id));
    }
    hook_servers::got(&node, "OnClientConnect", json!({"conninfo": {"proto_name": "CoAP", "proto_ver": "1"}}));
    hook_servers::got(&node, "OnMessagePublish", json!({"message": {"qos": 1, "headers": {"protocol": "coap"}}}));
}

#[test]
fn a_message_is_refused_if_its_record_finds_no_capacity() {
    let node = replicating("emqx_coap");
    crate::live::set(&node, "coap.publish_qos", "0");
    let sink = Receiver::start();
    sink.answer_with(503);
    data(&node, "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": sink.url}}));
    let params =
        json!({"$resource": "web", "delivery": "at_least_once", "body": "${payload}", "max_buffer_bytes": "64KB"});
    rule(&node, "SELECT * FROM \"t\" WHERE qos = 0", "data_to_webserver", params);
    node.client("large").publish("t", &"x".repeat(70_000), 0);
    becomes(json!(1), || get(&node, "rules")[0]["actions"][0]["metrics"][0]["queued"].take());
    crate::live::set(&node, "mqtt.session_quorum_wait", "1s");
    assert_eq!(put(&node, 1, 't', "refused"), UNAVAILABLE);
}

#[test]
fn one_wake_up_brings_the_whole_queue_of_a_replicated_session() {
    const COUNT: u32 = 400;
    let node = replicating("emqx_sn");
    let device = sn_connect(&node, "d", PERSISTENT);
    assert_eq!(sn_subscribe(&device), 0);
    assert_eq!(device.ask(&[4, 0x18, 0x0e, 0x10])[1], DISCONNECT[1]);
    let mut publisher = node.client("publisher");
    for first in (1..COUNT).step_by(50) {
        assert_eq!(publisher.publish_burst("tt", first..=first + 49), [0; 50]);
    }
    device.send(&sn_packet(&[0x16], "d"));
    let mut payloads = Vec::new();
    while let [_, 0x0c, _, a, b, c, d, ref payload @ ..] = device.receive()[..] {
        payloads.push(String::from_utf8_lossy(payload).parse::<u32>().unwrap());
        device.send(&[7, 0x0d, a, b, c, d, 0]);
    }
    assert_eq!(payloads, Vec::from_iter(1..=COUNT));
    assert_eq!(device.ask(&DISCONNECT), DISCONNECT);
    becomes(json!(["d"]), || {
        column(&get(&node, "clients?proto_name=MQTT-SN&proto_ver=1&conn_state=disconnected"), "clientid")
    });
}

#[test]
fn a_new_will_reaches_the_raft_log() {
    let node = replicating("emqx_sn");
    for (id, flags) in [("clean", CLEAN), ("persistent", PERSISTENT)] {
        let device = sn_connect(&node, id, flags);
        for text in [format!("first will of {id}"), format!("second will of {id}")] {
            sn_set_will(&device, "will", &text);
            is_in_journal(&node, &text);
        }
    }
}

#[test]
fn an_evacuation_moves_the_session_of_a_device_and_a_stop_tells_it() {
    let mut nodes = cluster_with(2, |node| {
        enable(node, "emqx_sn", "");
        node.set("mqtt.session_durability", "memory");
    });
    let device = sn_connect(&nodes[0], "d", PERSISTENT);
    assert_eq!(sn_subscribe(&device), 0);
    nodes[0].ctl(&["rebalance", "start", "--evacuation", "--wait-health-check", "1", "--wait-takeover", "1"]).ok();
    assert_eq!(device.receive(), DISCONNECT);
    assert_eq!(device.ask(&sn_packet(&[4, CLEAN, 1, 0, 60], "late")), [3, 5, 1]);
    becomes(json!([nodes[1].name]), || column(&get(&nodes[1], "clients?proto_name=MQTT-SN"), "node"));
    let device = sn_connect(&nodes[1], "d", PERSISTENT);
    nodes[1].client("publisher").publish("tt", "moved", 0);
    assert!(device.receive().ends_with(b"moved"));
    nodes[1].stop();
    assert_eq!(device.receive(), DISCONNECT);
}
