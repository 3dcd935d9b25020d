//! Tests of the lists of modules and plugins, and of changes of those that do not decide about access.

use std::fs;
use std::io::{Read, Write};
use std::net::{TcpListener, TcpStream};

use serde_json::json;

use crate::http_api::{API, DASHBOARD, send};
use crate::node::{Node, cluster};
use crate::plugins::{change, configure};

#[test]
fn each_plugin_and_module_is_switched_at_once_and_stays_so_after_a_restart() {
    let mut node = Node::new();
    configure(&node, "emqx_prometheus", &format!("prometheus.push.gateway.server = http://127.0.0.1:{}", node.port(6)));
    configure(&node, "emqx_auth_jwt", "auth.jwt.secret = secret-of-the-test");
    configure(&node, "emqx_web_hook", &format!("web.hook.url = http://127.0.0.1:{}", node.port(6)));
    // The shipped files name ports that are not this test's.
    configure(&node, "emqx_exhook", "");
    for (plugin, line) in [
        ("emqx_sn", "mqtt.sn.port = 127.0.0.1"),
        ("emqx_stomp", "stomp.listener = 127.0.0.1"),
        ("emqx_coap", "coap.bind.udp.1 = 127.0.0.2"),
        ("emqx_lwm2m", "lwm2m.bind.udp.1 = 127.0.0.3"),
    ] {
        configure(&node, plugin, &format!("{line}:{}", node.port(7)));
    }
    node.start();
    let states = |node: &Node| {
        let text = node.ctl(&["plugins", "list"]).out + "\n" + &node.ctl(&["modules", "list"]).out;
        let state = |line: &str| Some((line.split(['(', ',']).nth(1)?.to_owned(), line.ends_with("active=true)")));
        text.lines().filter_map(state).collect::<Vec<_>>()
    };
    assert_eq!(states(&node).len(), 30);
    let mut client = node.client("stays");
    for (name, is_on) in states(&node) {
        if !is_on {
            change(&node, "load", &name).ok();
            change(&node, "load", &name).has("already_started").fails();
        }
        assert!(change(&node, "reload", &name).ok().ends_with("reloaded successfully."));
    }
    for (name, is_on) in states(&node) {
        assert!(is_on, "{name}");
        change(&node, "unload", &name).ok();
        change(&node, "unload", &name).has("not_started").fails();
    }
    client.ping();
    change(&node, "reload", "emqx_retainer").ok();
    let before = states(&node);
    assert!(before.iter().all(|(name, is_on)| *is_on == (name == "emqx_retainer")), "{before:?}");
    node.stop();
    node.start();
    assert_eq!(states(&node), before);
}

#[test]
fn retained_delayed_and_presence_messages_follow_their_switches() {
    let mut node = Node::new();
    node.start();
    let mut client = node.client("c");
    change(&node, "unload", "emqx_retainer").ok();
    client.retain("r/off", "1");
    configure(&node, "emqx_retainer", "retainer.max_payload_size = 2");
    change(&node, "load", "emqx_retainer").ok();
    client.publish_with("r/long", "123", 1, true, vec![]);
    client.retain("r/short", "1");
    assert_eq!(node.retained(), ["r/short"]);

    client.subscribe("d", 1).subscribe("$SYS/brokers/+/clients/+/connected", 1);
    change(&node, "load", "emqx_mod_delayed").ok();
    change(&node, "unload", "emqx_mod_presence").ok();
    let mut unseen = node.client("unseen");
    unseen.publish("$delayed/1/d", "later", 1);
    assert_eq!(client.message().line(), "d later");
    node.set("module.presence.qos", "0");
    change(&node, "load", "emqx_mod_presence").ok();
    let _seen = node.client("seen");
    let message = client.message();
    assert!(message.topic.ends_with("/seen/connected") && message.qos == 0, "{message:?}");
}

#[test]
fn a_retained_message_is_stored_or_refused() {
    let mut node = Node::new();
    node.set("mqtt.max_packet_size", "10MB");
    configure(&node, "emqx_retainer", "retainer.max_retained_messages = 1000");
    node.start();
    let (mut client, large) = (node.client("c"), "n".repeat(2_000_000));
    ["old", large.as_str()].into_iter().for_each(|payload| client.retain("firmware", payload));
    let value = || node.client("reader").subscribe("firmware", 1).message().text();
    assert!(value() == large);

    let post = |topics: &str, payload: &str| {
        let body = json!({"topics": topics, "payload": payload, "qos": 1, "retain": true}).to_string();
        send(&node, API, "admin:public", "POST /api/v4/mqtt/publish", &body).json()["code"] == 0
    };
    assert!(!post(&Vec::from_iter((0..1000).map(|n| n.to_string())).join(","), "x"), "together they are too many");
    crate::live::set(&node, "retainer.max_payload_size", "4");
    assert!(post("firmware", "fits") && !post("firmware", "too long"));
    assert_eq!([1, 2].map(|qos| client.publish_with("firmware", "too long", qos, true, vec![])), [0x97; 2]);
    let mut old = node.connect("old").level(crate::client::Level::V311).open();
    old.send_publish("firmware", b"too long", 1, true, vec![]);
    assert!(matches!(old.packet(), crate::client::Packet::Closed));
    assert_eq!(value(), "fits");
    assert_eq!(node.retained(), ["firmware"]);
}

#[test]
fn publishers_that_race_for_the_last_retained_topics_are_stored_or_refused() {
    let mut node = Node::new();
    configure(&node, "emqx_retainer", "retainer.max_retained_messages = 200");
    node.start();
    let mut clients = Vec::from_iter((0..8).map(|n| node.client(&n.to_string())));
    let fill = |n: usize, client: &mut crate::client::Client| {
        let topics = (0..50).map(|at| format!("{n}/{at}"));
        Vec::from_iter(topics.filter(|topic| client.publish_with(topic, "x", 1, true, vec![]) != 0x97))
    };
    let mut taken: Vec<String> = std::thread::scope(|scope| {
        let threads = Vec::from_iter(clients.iter_mut().enumerate().map(|(n, it)| scope.spawn(move || fill(n, it))));
        threads.into_iter().flat_map(|thread| thread.join().unwrap()).collect()
    });
    taken.sort();
    assert!((100..=200).contains(&taken.len()), "{}", taken.len());
    assert_eq!(node.retained(), taken);
}

#[test]
fn http_ports_and_their_accounts_follow_their_plugins() {
    let mut node = Node::new();
    node.start();
    let connect = |port| TcpStream::connect(("127.0.0.1", node.port(port)));
    let lines =
        format!("management.listener.http = 127.0.0.1:{}\nmanagement.default_application.secret = new", node.port(6));
    configure(&node, "emqx_management", &lines);
    let reload = || send(&node, API, "admin:public", "PUT /api/v4/plugins/emqx_management/reload", "").json();
    let taken = TcpListener::bind(("127.0.0.1", node.port(6))).unwrap();
    assert!(reload()["message"].as_str().unwrap().contains(&node.port(6).to_string()));
    drop(taken);
    assert_eq!(reload(), json!({"code": 0, "data": {"result": "ok"}}), "the old port answers its last request");
    assert!(connect(API).is_err());
    let status = |port, login| send(&node, port, login, "GET /api/v4/nodes", "").status;
    assert_eq!((status(6, "admin:new"), status(6, "admin:public")), (200, 401));

    let mut open = connect(DASHBOARD).unwrap();
    open.set_read_timeout(Some(crate::client::LIMIT)).unwrap();
    open.write_all(b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n").unwrap();
    open.read_exact(&mut [0]).unwrap();
    change(&node, "unload", "emqx_dashboard").ok();
    assert!(connect(DASHBOARD).is_err());
    open.read_to_end(&mut Vec::new()).expect("an open connection ends too");
    change(&node, "load", "emqx_dashboard").ok();
    assert_eq!(status(DASHBOARD, "admin:public"), 200);

    fs::write(node.root.join("data/loaded_plugins"), "{broken").unwrap();
    change(&node, "unload", "emqx_dashboard").has("loaded_plugins").fails();
    assert_eq!(status(DASHBOARD, "admin:public"), 200);
}

#[test]
fn modules_and_http_ports_of_all_nodes_are_listed_as_in_4_4() {
    let nodes = cluster(2);
    let ask = |request: &str| send(&nodes[0], API, "admin:public", request, "").json();
    let all = ask("GET /api/v4/modules");
    let mut names: Vec<_> = all["data"].as_array().unwrap().iter().map(|one| one["node"].clone()).collect();
    names.sort_by_key(ToString::to_string);
    let mut expected = vec![json!(nodes[0].name), json!(nodes[1].name)];
    expected.sort_by_key(ToString::to_string);
    assert_eq!(names, expected);
    assert!(all["data"][0]["modules"][0]["active"].is_boolean());
    assert_eq!(ask("PUT /api/v4/modules/emqx_mod_none/load"), json!({"message": "not_found"}));
    let path = format!("PUT /api/v4/nodes/{}/plugins/emqx_management/load", nodes[1].name);
    assert_eq!(ask(&path), json!({"message": "already_started"}));
    assert_eq!(ask("GET /api/v4/telemetry/status"), json!({"code": 0, "data": {"enabled": false}}));

    let listeners = ask("GET /api/v4/nodes/self/listeners");
    let all = listeners["data"].as_array().unwrap();
    let http = all.iter().find(|one| one["protocol"] == "http:management").unwrap();
    assert_eq!((&http["current_conns"], &http["max_conns"]), (&json!(1), &json!(512)), "this request");
    assert_eq!(http["shutdown_count"], json!([]));
    assert!(!nodes[0].ctl(&["listeners"]).ok().contains("http:"));
}
