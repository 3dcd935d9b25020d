//! Limits of zones and listeners, each exceeded by one: `zone.NAME.*`, `mqtt.*` and the rates of a listener.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use serde_json::json;

use crate::client::{Client, Connect, LIMIT, Level, Packet, prop};
use crate::http_api::{API, send};
use crate::live::reload;
use crate::node::{Node, cluster, until};
use crate::timing::on_a_quiet_machine;
use crate::wire::{V5, V311, Wire, bytes};

/// A node with several listeners. Each has a zone with some limits.
struct Zones(Node);

impl Zones {
    fn start() -> Zones {
        let mut node = Node::new();
        let names = ["tight", "loose", "paced", "mounted"];
        for (i, name) in names.iter().enumerate() {
            node.set(&format!("listener.tcp.{name}"), &format!("127.0.0.1:{}", node.port(6 + i as u16)));
            node.set(&format!("listener.tcp.{name}.zone"), name);
            node.set(&format!("zone.{name}.idle_timeout"), "10m");
        }
        let lines = [
            ("tight.max_packet_size", "2KB"),
            ("tight.max_clientid_len", "12"),
            ("tight.max_topic_levels", "3"),
            ("tight.max_qos_allowed", "1"),
            ("tight.max_topic_alias", "2"),
            ("tight.retain_available", "false"),
            ("tight.wildcard_subscription", "false"),
            ("tight.shared_subscription", "false"),
            ("tight.server_keepalive", "30"),
            ("tight.max_subscriptions", "2"),
            // Limits for each priority, and `force_shutdown_policy`, apply only to sessions in memory.
            ("loose.session_durability", "memory"),
            ("paced.session_durability", "memory"),
            ("loose.upgrade_qos", "on"),
            ("loose.ignore_loop_deliver", "true"),
            ("loose.response_information", "answers/here"),
            ("loose.strict_mode", "true"),
            ("loose.max_inflight", "2"),
            ("loose.max_mqueue_len", "3"),
            ("loose.mqueue_store_qos0", "false"),
            ("loose.mqueue_priorities", "p/high=9,p/low=1"),
            ("loose.mqueue_default_priority", "lowest"),
            ("loose.max_awaiting_rel", "2"),
            ("loose.keepalive_backoff", "0.6"),
            ("paced.quota.conn_messages_routing", "2,1m"),
            ("paced.rate_limit.conn_messages_in", "5,1s"),
            ("paced.max_mqueue_len", "0"),
            ("paced.force_shutdown_policy", "4|1MB"),
            ("mounted.mountpoint", "of/%u/%c/"),
            ("mounted.use_username_as_clientid", "false"),
        ];
        for (key, value) in lines {
            node.set(&format!("zone.{key}"), value);
        }
        node.start();
        Zones(node)
    }

    fn at(&self, zone: &str) -> SocketAddr {
        let port = match zone {
            "tight" => 6,
            "loose" => 7,
            "paced" => 8,
            "mounted" => 9,
            _ => 0,
        };
        SocketAddr::from(([127, 0, 0, 1], self.0.port(port)))
    }

    /// Waits until the node reports these words about a client. An accepted message may still be on its way to it.
    fn shows(&self, id: &str, words: &str) {
        until(&format!("{id} has {words}"), || self.0.ctl(&["clients", "show", id]).out.contains(words));
    }

    /// Shortens a timer to 1 s only while `wait` runs, so that no other step has to be quicker than it.
    fn with_short(&self, timer: &str, wait: impl FnOnce()) {
        reload(&self.0, &format!("zone.{timer} = 1s"));
        wait();
        reload(&self.0, &format!("zone.{timer} = 10m"));
    }

    fn client(&self, zone: &str, id: &str) -> Client {
        Connect::new(self.at(zone), id).open()
    }
}

/// A test that exceeds a limit.
type LimitTest = fn(&Zones);

#[test]
fn every_limit_of_a_zone_is_enforced() {
    let zones = Zones::start();
    let all: [(&str, LimitTest); 15] = [
        ("availability", unavailable_features_are_announced_and_refused),
        ("size", a_packet_that_is_too_large_ends_the_connection),
        ("client id", a_client_id_has_a_maximum_length),
        ("subscriptions", a_client_has_a_maximum_number_of_subscriptions),
        ("idle", a_connection_without_connect_is_closed),
        ("upgrade", upgrade_qos_delivers_with_the_greater_qos),
        ("strict", strict_mode_refuses_control_characters),
        ("window", the_inflight_window_limits_unacknowledged_messages),
        ("queue", a_full_queue_keeps_the_newest_messages_and_no_qos_0),
        ("priorities", messages_of_topics_with_a_priority_go_first),
        ("await-rel", the_number_of_unreleased_qos_2_messages_is_limited),
        ("expiry", a_session_of_3_1_1_expires_after_the_interval_of_its_zone),
        ("keep-alive", a_silent_client_is_disconnected_after_the_keep_alive_backoff),
        ("rates", a_rate_limit_slows_a_publisher_and_a_quota_refuses_messages),
        ("mountpoint", a_mountpoint_is_invisible_to_its_clients),
    ];
    for (name, test) in all {
        let from = Instant::now();
        test(&zones);
        eprintln!("{name}: {:?}", from.elapsed());
    }
    clients_with_too_many_waiting_messages_are_ended(&zones);
    a_listener_limits_bytes_and_connections_per_second();
}

/// [MQTT-3.1.4-2] [MQTT-3.2.2-10], [MQTT-3.8.3-2] (3.1.1) [MQTT-3.9.3-2] (3.1.1)
fn unavailable_features_are_announced_and_refused(zones: &Zones) {
    let at = zones.at("tight");
    let mut wire = Wire::greet(at, V5, "avail", "");
    // Keep-alive 30, 2 aliases, no retain, 2,048 bytes, the default window, maximum QoS 1, no wildcards, no shared subscriptions.
    wire.gets("20 * 00 00 {13 001e 22 0002 25 00 27 00000800 21 0064 24 01 28 00 2a 00}");
    wire.send("34 * 'a' 0001 {} \"x\"").gets("e0 01 9b").ends();
    for (id, packet, answer) in [
        ("retain", "31 * 'a' {} \"x\"", "e0 01 9a"),
        ("alias", "30 * 'a' {23 0003} \"x\"", "e0 01 94"),
        ("levels", "32 * 'a/b/c/d' 0001 {} \"x\"", "e0 01 90"),
        ("wildcard", "82 * 0001 {} 'a/+' 00", "90 * 0001 {} a2"),
        ("shared", "82 * 0001 {} '$share/g/a' 00", "90 * 0001 {} 9e"),
        ("filter", "82 * 0001 {} 'a/b/c/d' 00", "90 * 0001 {} 8f"),
        // Subscriptions get at most the QoS that publishers may use.
        ("granted", "82 * 0001 {} 'a/b/c' 02", "90 * 0001 {} 01"),
    ] {
        Wire::v5(at, id).send(packet).gets(answer);
    }
    // 3.1.1 has only one error code.
    Wire::v3(at, "wildcard").send("82 * 0001 'a/+' 00").gets("90 03 0001 80");
    Wire::v3(at, "qos 2").send("34 * 'a' 0001 \"x\"").ends();
    // The limits also apply to wills.
    let will = |flags: &str, topic: &str| {
        let connect = format!("10 * 'MQTT' 05 {flags} 003c {{}}");
        Wire::greet(at, &connect, "will", &format!("{{}} '{topic}' 'bye'"))
    };
    will("16", "w").gets("20 * 00 9b {}").ends();
    will("26", "w").gets("20 * 00 9a {}").ends();
    will("06", "w/x/y/z").gets("20 * 00 90 {}").ends();
}

fn a_packet_that_is_too_large_ends_the_connection(zones: &Zones) {
    let at = zones.at("tight");
    let payload = "61".repeat(2048 - 3 - 3 - 1);
    let mut wire = Wire::v5(at, "size");
    wire.send(&format!("30 * 't' {{}} {payload}")).alive();
    wire.send(&format!("30 * 't' {{}} {payload} 61")).gets("e0 01 95").ends();
    Wire::v3(at, "size 3").send(&format!("30 * 't' {payload} 6161")).ends();
    // The client's own maximum packet size holds too: larger messages are not sent to it.
    let mut small = Wire::greet(at, "10 * 'MQTT' 05 02 003c {27 00000020}", "small", "");
    small.packet();
    small.send("82 * 0001 {} 's' 00").gets("90 * 0001 {} 00");
    let mut publisher = Wire::v5(at, "p");
    publisher.send(&format!("30 * 's' {{}} {}", "62".repeat(40)));
    publisher.send("30 * 's' {} \"fits\"");
    small.gets("30 * 's' {} \"fits\"");
}

/// [MQTT-3.1.3-8] [MQTT-3.1.4-2], [MQTT-3.1.3-9] (3.1.1)
fn a_client_id_has_a_maximum_length(zones: &Zones) {
    Wire::v3(zones.at("tight"), "123456789012").bye();
    Wire::greet(zones.at("tight"), V311, "1234567890123", "").gets("20 02 00 02").ends();
    Wire::greet(zones.at("tight"), V5, "1234567890123", "").gets("20 * 00 85 {}").ends();
}

fn a_client_has_a_maximum_number_of_subscriptions(zones: &Zones) {
    let mut wire = Wire::v5(zones.at("tight"), "subs");
    wire.send("82 * 0001 {} 'a' 00 'b' 00 'c' 00").gets("90 * 0001 {} 00 00 97");
    // An existing subscription can be changed at the limit.
    wire.send("82 * 0002 {} 'a' 01").gets("90 * 0002 {} 01");
    wire.send("a2 * 0003 {} 'b'").gets("b0 * 0003 {} 00");
    wire.send("82 * 0004 {} 'c' 00").gets("90 * 0004 {} 00");
}

fn a_connection_without_connect_is_closed(zones: &Zones) {
    zones.with_short("tight.idle_timeout", || {
        let from = Instant::now();
        let mut silent = Wire::bare(zones.at("tight"));
        let mut half = Wire::bare(zones.at("tight"));
        half.send("10 0f 00 04");
        silent.ends();
        half.ends();
        assert!(from.elapsed() >= Duration::from_millis(900));
        on_a_quiet_machine(from.elapsed(), Duration::from_secs(4));
    });
}

fn upgrade_qos_delivers_with_the_greater_qos(zones: &Zones) {
    let mut subscriber = zones.client("loose", "upgrade");
    subscriber.subscribe("u", 1);
    zones.client("", "p").publish("u", "low", 0);
    assert_eq!(subscriber.message().qos, 1);
    // With `ignore_loop_deliver` clients of 3.1.1 do not get their own messages. Clients that ask for response information get
    // it.
    let mut echo = Connect::new(zones.at("loose"), "echo").level(Level::V311).open();
    echo.subscribe("e", 1);
    echo.publish("e", "own", 1);
    zones.client("", "p").publish("e", "other", 1);
    assert_eq!(echo.message().text(), "other");
    let asked = Connect::new(zones.at("loose"), "asks").prop(0x19, vec![1]).open();
    let told = asked.connack.iter().find(|(id, _)| *id == 0x1a).map(|(_, v)| v.clone());
    assert_eq!(told, Some(prop::text("answers/here")));
}

fn strict_mode_refuses_control_characters(zones: &Zones) {
    Wire::v5(zones.at("loose"), "s1").send("30 * 0002 6101 {} \"x\"").gets("e0 01 81").ends();
    Wire::v5(zones.at(""), "s2").send("30 * 0002 6101 {} \"x\"").gets("e0 01 81").ends();
    Wire::bare(zones.at("loose")).send("10 * 'MQTT' 05 02 003c {} 0002 6101").gets("20 * 00 85 {}").ends();
}

fn the_inflight_window_limits_unacknowledged_messages(zones: &Zones) {
    let mut subscriber = Wire::v5(zones.at("loose"), "window");
    subscriber.send("82 * 0001 {} 'i' 01").gets("90 * 0001 {} 01");
    let mut publisher = zones.client("", "p");
    for n in 1..=4 {
        publisher.publish("i", &n.to_string(), 1);
    }
    subscriber.gets("32 * 'i' 0001 {} \"1\" | 32 * 'i' 0002 {} \"2\"").silent();
    subscriber.send("40 * 0002").gets("32 * 'i' 0003 {} \"3\"").silent();
    subscriber.send("40 * 0001 | 40 * 0003").gets("32 * 'i' 0004 {} \"4\"");
}

fn a_full_queue_keeps_the_newest_messages_and_no_qos_0(zones: &Zones) {
    let connect = || Connect::new(zones.at("loose"), "queue").expiry(60);
    let mut away = connect().open();
    away.subscribe("q", 1);
    away.close();
    let mut publisher = zones.client("", "p");
    publisher.publish("q", "none", 0);
    for n in 0..6 {
        publisher.publish("q", &n.to_string(), 1);
    }
    zones.shows("queue", "dropped_msgs=4,");
    let mut back = connect().open();
    let got: Vec<String> = (0..3).map(|_| back.message().text()).collect();
    assert_eq!((got, back.message_within(Duration::from_millis(50))), (vec!["3".into(), "4".into(), "5".into()], None));
}

fn messages_of_topics_with_a_priority_go_first(zones: &Zones) {
    let connect = || Connect::new(zones.at("loose"), "ranked").expiry(60);
    let mut away = connect().open();
    away.subscribe("p/+", 1);
    away.close();
    let mut publisher = zones.client("", "p");
    for topic in ["p/other", "p/low", "p/high", "p/low", "p/high"] {
        publisher.publish(topic, "", 1);
    }
    zones.shows("ranked", "enqueued_msgs=5,");
    let mut back = connect().open();
    let got: Vec<String> = (0..5).map(|_| back.message().topic).collect();
    assert_eq!(got, ["p/high", "p/high", "p/low", "p/low", "p/other"]);
}

fn the_number_of_unreleased_qos_2_messages_is_limited(zones: &Zones) {
    let at = zones.at("loose");
    let mut wire = Wire::greet(at, V5, "rel", "");
    // The limit is announced as Receive Maximum.
    wire.gets("20 * 00 00 {22 ffff 27 00100000 21 0002}");
    for id in 1..=2 {
        wire.send(&format!("34 * 'r' 000{id} {{}}")).gets(&format!("50 * 000{id}"));
    }
    wire.send("34 * 'r' 0003 {}").gets("e0 01 93").ends();
    // An unreleased message expires and makes room.
    let mut wire = Wire::v5(at, "rel 2");
    wire.send("34 * 'r' 0001 {} | 34 * 'r' 0002 {}").gets("50 * 0001 | 50 * 0002");
    zones.shows("rel 2", "awaiting_rel=2,");
    zones.with_short("loose.await_rel_timeout", || zones.shows("rel 2", "awaiting_rel=0,"));
    wire.send("34 * 'r' 0003 {}").gets("50 * 0003").send("62 * 0001").gets("70 * 0001 92");
}

fn a_session_of_3_1_1_expires_after_the_interval_of_its_zone(zones: &Zones) {
    let connect = || Connect::new(zones.at("loose"), "short").level(Level::V311).keep();
    connect().open().close();
    assert!(connect().open().present);
    zones.with_short("loose.session_expiry_interval", || {
        until("the session has ended", || zones.0.ctl(&["clients", "show", "short"]).out.contains("Not Found"));
    });
    assert!(!connect().open().present);
}

fn a_silent_client_is_disconnected_after_the_keep_alive_backoff(zones: &Zones) {
    let from = Instant::now();
    let mut client = Connect::new(zones.at("loose"), "silent").keep_alive(1).open();
    assert_eq!(client.ended(), Some(0x8d));
    // 1 s × 2 × 0.6
    assert!(from.elapsed() >= Duration::from_millis(1150));
    on_a_quiet_machine(from.elapsed(), Duration::from_secs(3));
    // A client that sends a packet slowly is not silent.
    let mut slow = Wire::bare(zones.at("loose"));
    slow.send("10 * 'MQTT' 04 02 0001 'slow'").gets("20 * 0000");
    for byte in bytes("32 * 'slow' 0001 \"abc\"") {
        slow.send_raw(&[byte]);
        std::thread::sleep(Duration::from_millis(150));
    }
    slow.gets("40 * 0001");
    // The zone's `server_keepalive` applies only to 5.0, which announces it.
    let told = zones.client("tight", "told").connack;
    assert!(told.contains(&(0x13, vec![0, 30])), "{told:?}");
}

fn a_rate_limit_slows_a_publisher_and_a_quota_refuses_messages(zones: &Zones) {
    let mut wire = Wire::v5(zones.at("paced"), "quota");
    let from = Instant::now();
    wire.send("32 * 'no' 0001 {} | 32 * 'no' 0002 {} | 32 * 'no' 0003 {}");
    wire.gets("40 * 0001 10 | 40 * 0002 10 | 40 * 0003 97");
    wire.send("34 * 'no' 0004 {}").gets("50 * 0004 97");
    // The rate allows five messages a second, and this is the fifth.
    for id in 5..=8 {
        wire.send(&format!("32 * 'no' 000{id} {{}}"));
    }
    for id in 5..=8 {
        wire.gets(&format!("40 * 000{id} 97"));
    }
    assert!(from.elapsed() >= Duration::from_millis(300), "{:?}", from.elapsed());
    // The quota is counted per connection.
    Wire::v5(zones.at("paced"), "quota 2").send("32 * 'no' 0001 {}").gets("40 * 0001 10");
}

fn a_mountpoint_is_invisible_to_its_clients(zones: &Zones) {
    let at = zones.at("mounted");
    let hello = |id: &str, user: &str| {
        let mut wire = Wire::greet(at, "10 * 'MQTT' 05 82 003c {}", id, &format!("'{user}'"));
        assert_eq!(wire.packet()[3], 0, "{id}");
        wire
    };
    let mut outside = zones.client("", "outside");
    outside.subscribe("of/#", 1);
    let mut inside = hello("c", "ann");
    inside.send("82 * 0001 {} 'in/+' 01").gets("90 * 0001 {} 01");
    inside.send("32 * 'in/1' 0001 {} \"x\"").gets("40 * 0001 | 32 * 'in/1' 0001 {} \"x\"");
    assert_eq!(outside.message().topic, "of/ann/c/in/1");
    outside.publish("of/ann/c/in/2", "y", 1);
    inside.gets("32 * 'in/2' 0002 {} \"y\"");
    // A name that is a wildcard must not widen the mountpoint.
    Wire::greet(at, "10 * 'MQTT' 05 82 003c {}", "+", "'ann'").gets("20 * 00 85 {}").ends();
    Wire::greet(at, "10 * 'MQTT' 05 82 003c {}", "c", "'#'").gets("20 * 00 86 {}").ends();
}

fn clients_with_too_many_waiting_messages_are_ended(zones: &Zones) {
    let connect = || Connect::new(zones.at("paced"), "full").expiry(600);
    let mut away = connect().open();
    away.subscribe("full", 1);
    away.close();
    let mut publisher = zones.client("", "p");
    for n in 0..4 {
        publisher.publish("full", &n.to_string(), 1);
    }
    assert!(zones.0.ctl(&["clients", "show", "full"]).out.contains("full"));
    publisher.publish("full", "one too many", 1);
    until("the session has ended", || zones.0.ctl(&["clients", "show", "full"]).out.contains("Not Found"));
    // The limit in bytes also ends a connected client that does not acknowledge.
    let mut slow = Connect::new(zones.at("paced"), "slow").prop(prop::RECEIVE_MAX, prop::u16(1)).open();
    slow.acknowledge_by_hand();
    slow.subscribe("slow", 1);
    for _ in 0..3 {
        publisher.publish("slow", &"x".repeat(600_000), 1);
    }
    loop {
        match slow.packet() {
            Packet::Publish(_) => {}
            Packet::Disconnect { code, .. } => break assert_eq!(code, 0x97),
            other => panic!("{other:?}"),
        }
    }
}

fn a_listener_limits_bytes_and_connections_per_second() {
    let mut node = Node::new();
    node.set("listener.tcp.external.rate_limit", "10KB,1s");
    node.set("listener.tcp.internal.max_conn_rate", "5");
    node.set("zone.external.quota.overall_messages_routing", "3,1m");
    node.start();
    let mut wire = Wire::v3(node.mqtt(), "bytes");
    let from = Instant::now();
    let packet = format!("30 * 't' {}", "61".repeat(5000));
    for _ in 0..4 {
        wire.send(&packet);
    }
    wire.alive();
    assert!(from.elapsed() >= Duration::from_millis(700), "{:?}", from.elapsed());
    // Eleven connections at a rate of five per second: all are accepted, but not at once.
    let from = Instant::now();
    let internal = SocketAddr::from(([127, 0, 0, 1], node.port(1)));
    for n in 0..11 {
        Wire::v3(internal, &format!("rate {n}")).bye();
    }
    assert!(from.elapsed() >= Duration::from_secs(1));
    on_a_quiet_machine(from.elapsed(), Duration::from_secs(5));
    // The quota of the whole zone is used up, also for other clients.
    Wire::v5(node.mqtt(), "other").send("32 * 't' 0001 {}").gets("40 * 0001 97");
}

#[test]
fn clients_from_denied_addresses_are_disconnected() {
    let mut node = Node::new();
    node.set("listener.tcp.external.access.1", "allow 10.0.0.0/8");
    node.set("listener.tcp.external.access.2", "deny 127.0.0.0/8");
    node.set("listener.ws.external.access.1", "allow 127.0.0.1");
    node.set("listener.ws.external.access.2", "deny all");
    node.start();
    Wire::bare(node.mqtt()).send("10 * 'MQTT' 04 02 003c 'c'").ends();
    let at = SocketAddr::from(([127, 0, 0, 1], node.port(3)));
    Wire::on(crate::carriers::Web::upgrade(std::net::TcpStream::connect(at).unwrap())).login("c");
}

#[test]
fn a_client_that_reads_nothing_is_disconnected_after_the_send_timeout() {
    let mut node = Node::new();
    for listener in ["tcp.external", "tcp.internal"] {
        node.set(&format!("listener.{listener}.send_timeout"), "1s");
        node.set(&format!("listener.{listener}.sndbuf"), "64KB");
        node.set(&format!("listener.{listener}.max_conn_rate"), "1000");
    }
    node.set("listener.tcp.internal.send_timeout_close", "off");
    node.start();
    let inside = SocketAddr::from(([127, 0, 0, 1], node.port(1)));
    let [mut deaf, mut kept] = [("deaf", node.mqtt()), ("kept", inside)].map(|(id, at)| {
        let mut wire = Wire::v3(at, id);
        wire.send("82 * 0001 't' 00").gets("90 03 0001 00");
        wire
    });
    let mut writer = Wire::v3(node.mqtt(), "writer");
    let payload = "x".repeat(60_000);
    let from = Instant::now();
    until("the deaf one is closed", || {
        // The kernel takes megabytes, and a busy machine runs few commands within the limit.
        (0..10).for_each(|_| _ = writer.send(&format!("30 * 't' \"{payload}\"")).alive());
        node.ctl(&["listeners"]).ok().contains("{send_timeout,1}")
    });
    assert!(from.elapsed() >= Duration::from_secs(1));
    // The client gets the output that the kernel had taken, and then the end.
    while !deaf.packet().is_empty() {}
    // A client that reads is not disconnected. `send_timeout_close = off` keeps the others too.
    assert!(kept.packet().len() > 60_000);
    assert!(node.ctl(&["clients", "list"]).ok().contains("Client(kept,"));
    writer.alive();
}

#[test]
fn operators_limit_a_single_client_on_any_node() {
    let nodes = cluster(2);
    let ask = |request: &str, body: &str| {
        let (method, path) = request.split_once(' ').unwrap();
        send(&nodes[1], API, "admin:public", &format!("{method} /api/v4/clients/{path}"), body).json()
    };
    let done = json!({"code": 0});
    let mut client = nodes[0].client("flood");
    let publish = |client: &mut Client| client.publish_with("t", "x", 1, false, vec![]);
    assert_eq!(ask("POST flood/quota", r#"{"conn_messages_routing": "2,1h"}"#), done);
    assert_eq!([publish(&mut client), publish(&mut client), publish(&mut client)], [0x10, 0x10, 0x97]);
    assert_eq!(ask("DELETE flood/quota", ""), done);
    assert_eq!(publish(&mut client), 0x10);

    assert_eq!(ask("POST flood/ratelimit", r#"{"conn_messages_in": "1,1h"}"#), done);
    publish(&mut client);
    // The second one exceeds the limit, and is the last one that is read.
    publish(&mut client);
    client.send_publish("t", b"x", 1, false, vec![]);
    assert!(client.packet_within(Duration::from_millis(300)).is_none(), "the client is still read");
    assert_eq!(ask("DELETE flood/ratelimit", ""), done);
    assert!(client.packet_within(LIMIT).is_some(), "the client is read again");

    // The shipped rules depend on the topic for subscriptions only.
    client.subscribe("mine", 0);
    let cached = ask("GET flood/acl_cache", "");
    let decision = &cached["data"][0];
    assert_eq!(
        (&decision["access"], &decision["topic"], &decision["result"]),
        (&json!("subscribe"), &json!("mine"), &json!("allow")),
        "{cached}"
    );
    assert_eq!(ask("POST flood/quota", r#"{"conn_messages_routing": "many"}"#)["code"], 108);
    assert_eq!(ask("PUT nobody/keepalive?interval=1", ""), json!({"code": 112, "message": "not_found"}));
    assert_eq!(ask("PUT flood/keepalive?interval=70000", "")["code"], 102);
    assert_eq!(ask("PUT flood/keepalive?interval=1", ""), done);
    assert_eq!(client.ended(), Some(0x8d), "no packet came in time");
}
