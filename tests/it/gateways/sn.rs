//! MQTT-SN on raw sockets. Packets are written without their length.

use std::net::UdpSocket;
use std::time::Duration;

use super::{Device, address, enable, started};
use crate::http_api::{API, send};
use crate::node::{Node, cluster_with, until};

const PLUGIN: &str = "emqx_sn";
const PERSISTENT: u8 = 0;
const CLEAN: u8 = 4;
const WILL: u8 = 8;
const DISCONNECT: &[u8] = b"\x18";

struct Sensor(Device);

impl Sensor {
    fn connecting(node: &Node, id: &str, flags: u8) -> Sensor {
        let sensor = Sensor(Device::new(node));
        sensor.send(&[&[4, flags, 1, 2, 88], id.as_bytes()].concat());
        sensor
    }

    #[track_caller]
    fn connected(node: &Node, id: &str, flags: u8) -> Sensor {
        let sensor = Sensor::connecting(node, id, flags);
        if flags & WILL != 0 {
            sensor.gets(b"\x06").send(b"\x07\x20t/will").gets(b"\x08").send(b"\x09gone");
        }
        sensor.gets(b"\x05\0");
        sensor
    }

    fn send(&self, packet: &[u8]) -> &Self {
        self.0.send(&[&[packet.len() as u8 + 1], packet].concat());
        self
    }

    #[track_caller]
    fn gets(&self, packet: &[u8]) -> &Self {
        assert_eq!(self.0.receive()[1..].escape_ascii().to_string(), packet.escape_ascii().to_string());
        self
    }

    /// Receives and acknowledges a message with QoS 1 or 2.
    #[track_caller]
    fn takes(&self, flags: u8, topic: [u8; 2], payload: &str) -> &Self {
        let got = self.0.receive();
        assert_eq!((&got[1..5], &got[7..]), (&[0x0C, flags, topic[0], topic[1]][..], payload.as_bytes()));
        let with_id = |kind: u8| [kind, got[5], got[6]];
        if flags & 0x40 == 0 {
            return self.send(&[&[0x0D], &got[3..7], &[0]].concat());
        }
        self.send(&with_id(0x0F)).gets(&with_id(0x10)).send(&with_id(0x0E))
    }

    fn register(&self, topic: &str) -> [u8; 2] {
        let got = self.send(&[b"\x0A\0\0\0\x01", topic.as_bytes()].concat()).0.receive();
        assert_eq!((got[1], got[6]), (0x0B, 0));
        [got[2], got[3]]
    }

    /// Publishes with QoS 1 to a registered topic.
    #[track_caller]
    fn publish(&self, [high, low]: [u8; 2], code: u8) -> &Self {
        self.send(&[0x0C, 0x20, high, low, 0, 1, b'x']).gets(&[0x0D, high, low, 0, 1, code])
    }
}

fn client(node: &Node, id: &str) -> serde_json::Value {
    send(node, API, "admin:public", &format!("GET /api/v4/clients/{id}"), "").json()["data"][0].clone()
}

#[test]
fn logins_bans_the_acl_lists_and_kicks_apply_and_garbage_changes_nothing() {
    let node = started(PLUGIN, "");
    let mut watcher = node.client("watcher");
    watcher.subscribe("t/+", 1);
    node.ctl(&["users", "add", "mqtt_sn_user", "another"]).ok();
    Sensor::connecting(&node, "dev", CLEAN).gets(b"\x05\x01");
    node.ctl(&["users", "update", "mqtt_sn_user", "abc"]).ok();
    node.ctl(&["banned", "add", "clientid", "bad"]).ok();
    Sensor::connecting(&node, "bad", CLEAN).gets(b"\x05\x01").send(b"\x0C\x02t/\0\0x").gets(DISCONNECT);
    node.ctl(&["acl", "add", "username", "mqtt_sn_user", "t/secret", "pubsub", "deny"]).ok();

    let first = Sensor::connected(&node, "dev", CLEAN | WILL);
    first.send(b"\x1A\x20t/secret").gets(b"\x1B\0").publish(first.register("t/secret"), 0);
    first.send(b"\x12\0\0\x02t/secret").gets(b"\x13\0\0\x03\0\x02\x03");
    let second = Sensor::connected(&node, "dev", CLEAN | WILL);
    first.gets(DISCONNECT);
    for garbage in [&b""[..], b"\x01", b"\x20\x0C\x02t/\0\0cut", &[0xFE; 60_000]] {
        second.0.send(garbage);
    }
    second.publish(second.register("t/\0"), 3).publish(second.register("t/open"), 0);
    let listed = client(&node, "dev");
    assert_eq!([&listed["proto_name"], &listed["username"]], ["MQTT-SN", "mqtt_sn_user"]);
    assert_eq!([&listed["proto_ver"], &listed["keepalive"]], [1, 600]);
    node.ctl(&["clients", "kick", "dev"]).ok();
    second.gets(DISCONNECT);
    assert_eq!([(); 2].map(|()| watcher.message().line()), ["t/open x", "t/will gone"]);
}

#[test]
fn the_messages_of_a_sleeper_count_as_dropped_at_a_kick() {
    let node = started(PLUGIN, "");
    let mut application = node.client("application");
    let sensor = Sensor::connected(&node, "sleeper", CLEAN);
    sensor.send(b"\x12\x02\0\x01ab").gets(b"\x13\0\0\0\0\x01\0").send(b"\x18\x02\0").gets(DISCONNECT);
    (0..3).for_each(|_| application.publish("ab", "x", 1));
    let metric = |name: &str| crate::rules::get(&node, "metrics")[0]["metrics"][name].take();
    until("the gateway has the messages", || metric("messages.qos0.sent") == 3);
    node.ctl(&["clients", "kick", "sleeper"]).ok();
    until("they are counted", || metric("delivery.dropped.expired") == 3);
}

#[test]
fn a_sleeper_gets_its_messages_behind_a_new_port_and_oversleeps_with_its_will() {
    let node = started(PLUGIN, "");
    let mut application = node.client("application");
    application.subscribe("t/will", 1);
    for (id, flags) in [("clean", CLEAN), ("kept", PERSISTENT)] {
        let sensor = Sensor::connected(&node, id, flags | WILL);
        sensor.send(b"\x12\x42\0\x01ab").gets(b"\x13\x40\0\0\0\x01\0").send(b"\x18\x02\0").gets(DISCONNECT);
        for (payload, qos) in [("0", 0), ("1", 1), (&"x".repeat(70_000), 1), ("2", 2), ("3", 1)] {
            application.publish("ab", payload, qos);
        }
        until("the messages wait", || client(&node, id)["mqueue_len"].as_u64() >= Some(3));
        let woken = Sensor(Device::new(&node));
        woken.send(&[b"\x16", id.as_bytes()].concat()).gets(b"\x0C\x02ab\0\x000");
        woken.takes(0x22, *b"ab", "1").takes(0x42, *b"ab", "2").takes(0x22, *b"ab", "3").gets(b"\x17");
        assert_eq!(client(&node, id)["port"], woken.0.0.local_addr().unwrap().port());
        woken.send(b"\x18\0\x01").gets(DISCONNECT);
        assert_eq!(application.message().line(), "t/will gone");
    }
}

#[test]
fn qos_minus_1_passes_bans_and_the_acl_on_two_nodes_at_once() {
    let nodes = cluster_with(2, |node| enable(node, PLUGIN, "mqtt.sn.enable_qos3 = on"));
    let mut watcher = nodes[0].client("watcher");
    watcher.subscribe("+", 0);
    nodes[0].ctl(&["banned", "add", "peerhost", "127.0.0.2"]).ok();
    nodes[0].ctl(&["acl", "add", "clientid", "NegQoS-Client", "no", "pub", "deny"]).ok();
    let banned = UdpSocket::bind("127.0.0.2:0").unwrap();
    let sensors = [0, 1].map(|index| Sensor(Device::new(&nodes[index])));
    for _ in 0..10 {
        banned.send_to(b"\x08\x0C\x62ip\0\0x", address(&nodes[0])).unwrap();
        sensors[0].send(b"\x0C\x62no\0\0x").send(b"\x0C\x62ok\0\0x");
        sensors[1].send(b"\x0C\x62ok\0\0x");
        assert_eq!([(); 2].map(|()| watcher.message().line()), ["ok x"; 2]);
    }
    assert_eq!(sensors[0].0.receive_within(Duration::from_millis(1)), None);
}

#[test]
fn topic_ids_go_on_at_another_node_and_after_a_crash_and_end_with_their_session() {
    let mut nodes = cluster_with(2, |node| {
        node.set("mqtt.session_durability", "local");
        node.set("log.level", "debug");
        enable(node, PLUGIN, "mqtt.sn.idle_timeout = 1s");
    });
    let sensor = Sensor::connected(&nodes[0], "dev", PERSISTENT);
    let up = sensor.register("t/up");
    let suback = sensor.send(b"\x12\x20\0\x02down").0.receive();
    let down = [suback[3], suback[4]];
    sensor.send(DISCONNECT).gets(DISCONNECT);

    // The wait for the end of another record shows that the sweep has spared this one.
    Sensor::connected(&nodes[0], "ended", PERSISTENT).register("t/other");
    nodes[0].ctl(&["clients", "kick", "ended"]).ok();
    let has_swept = |node: &Node| node.console().contains("the topic ids of ended sessions were removed");
    until("a node has swept", || nodes.iter().any(has_swept));
    let swept = nodes.iter().find(|node| has_swept(node)).unwrap();
    assert_eq!(Sensor::connected(swept, "ended", PERSISTENT).register("t/new"), [0, 3]);

    nodes[0].client("application").publish("down", "kept", 1);
    let sensor = Sensor::connected(&nodes[1], "dev", PERSISTENT);
    let later = sensor.takes(0x20, down, "kept").publish(up, 0).register("t/later");
    assert!(up < down && down < later);
    // The SUBACK waits until the session is on the disk.
    sensor.send(b"\x12\x02\0\x02ab").gets(b"\x13\0\0\0\0\x02\0");
    nodes.iter_mut().for_each(Node::kill);
    let node = nodes[1].start();
    let mut watcher = node.client("watcher");
    watcher.subscribe("t/+", 1);
    let sensor = Sensor::connected(node, "dev", PERSISTENT);
    sensor.publish(up, 0).publish(later, 0);
    assert_eq!([(); 2].map(|()| watcher.message().line()), ["t/up x", "t/later x"]);
    assert!(sensor.register("t/in-doubt") > [16, 0], "the stopped member may have given out the next ids");
}

#[test]
fn a_sleeper_wakes_up_at_another_node_and_a_forgotten_device_is_told_so() {
    let mut nodes = cluster_with(3, |node| enable(node, PLUGIN, ""));
    let sensor = Sensor::connected(&nodes[2], "dev", PERSISTENT);
    sensor.send(b"\x12\x22\0\x01ab").gets(b"\x13\x20\0\0\0\x01\0").send(b"\x18\x10\0").gets(DISCONNECT);
    // The records of a node reach the others in their order.
    nodes[2].ctl(&["banned", "add", "clientid", "marker"]).ok();
    until("the record of the sleep has arrived", || nodes[0].ctl(&["banned", "list"]).ok().contains("marker"));
    nodes[0].client("application").publish("ab", "kept", 1);
    nodes[2].stop();

    let woken = Sensor(Device::new(&nodes[0]));
    woken.send(b"\x16").gets(DISCONNECT).send(b"\x16other").gets(DISCONNECT);
    let got = woken.send(b"\x16dev").0.receive();
    assert_eq!((got[1], &got[3..5], &got[7..]), (0x0C, &b"ab"[..], &b"kept"[..]));
    woken.send(&[&[0x0D], &got[3..7], &[0]].concat()).gets(b"\x17");
    nodes[0].ctl(&["clients", "kick", "dev"]).ok();
    woken.gets(DISCONNECT).send(b"\x16dev").gets(DISCONNECT);
    until("no session is left", || client(&nodes[0], "dev").is_null());
}

#[test]
fn a_session_outlasts_a_sleep_beyond_its_expiry_through_a_crash_and_a_stop() {
    let mut node = Node::new();
    node.set("zone.external.session_expiry_interval", "1m");
    enable(&node, PLUGIN, "");
    node.start();
    let expiry = |node: &Node| client(node, "dev")["expiry_interval"].clone();
    for end in [Node::kill, Node::stop] {
        let sensor = Sensor::connected(&node, "dev", PERSISTENT);
        assert_eq!(expiry(&node), 60);
        sensor.send(b"\x12\x22\0\x01ab").gets(b"\x13\x20\0\0\0\x01\0").send(b"\x18\x03\xe8").gets(DISCONNECT);
        until("the session has the duration of the sleep", || expiry(&node) == 1_100);
        // This write to the Raft log comes later.
        node.connect("marker").expiry(1).open().close();
        end(&mut node);
        node.start();
        node.connect("marker").expiry(1).open().close();
        assert_eq!(expiry(&node), 1_100);
    }
}
