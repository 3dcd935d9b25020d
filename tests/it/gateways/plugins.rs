//! Gateways as plugins: load, unload and reload, new settings, and faults that must not stop a node.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream, UdpSocket};

use serde_json::{Value, json};

use super::{Device, address, configure, dtls_address, enable, started};
use crate::authority::Authority;
use crate::client::LIMIT;
use crate::http_api::{API, send};
use crate::live::{has_alarm, set};
use crate::node::{Node, until};
use crate::plugins::change;

const ALARM: &str = "listener_closed/gateways";

fn get(node: &Node, path: &str) -> Value {
    send(node, API, "admin:public", &format!("GET /api/v4/{path}"), "").json()["data"].take()
}

fn listener(node: &Node, protocol: &str) -> Option<Value> {
    get(node, "listeners")[0]["listeners"].as_array().unwrap().iter().find(|it| it["protocol"] == protocol).cloned()
}

/// Does not bind the port to find out: a process that another test starts just then would keep it for a moment.
fn is_bound(address: SocketAddr) -> bool {
    let local = format!(": 0100007F:{:04X} ", address.port());
    let sockets = ["udp", "tcp"].map(|table| fs::read_to_string(format!("/proc/net/{table}")).unwrap());
    sockets.concat().lines().any(|line| line.contains(&format!("{local}00000000:0000")))
}

fn has_thread(node: &Node, name: &str) -> bool {
    let mut threads = fs::read_dir(format!("/proc/{}/task", node.pid())).unwrap().flatten();
    threads.any(|thread| fs::read_to_string(thread.path().join("comm")).is_ok_and(|its| its.trim() == name))
}

/// Connects by MQTT-SN with the client id `d`.
fn connected(node: &Node) -> Device {
    let device = Device::new(node);
    assert_eq!(device.ask(b"\x07\x04\x04\x01\x0e\x10d"), [3, 5, 0]);
    device
}

/// Subscribes to a short topic, and returns the code of the SUBACK.
fn subscribe(device: &Device, number: u8) -> u8 {
    match device.ask(&[7, 0x12, 2, 0, number, b't', b'0' + number])[..] {
        [8, 0x13, .., code] => code,
        ref other => panic!("no SUBACK: {other:?}"),
    }
}

fn answers_coap_ping(node: &Node) {
    assert_eq!(Device::new(node).ask(&[0x40, 0, 0, 7]), [0x70, 0, 0, 7]);
}

#[test]
fn a_gateway_has_its_port_and_its_thread_only_while_it_is_loaded() {
    let mut node = Node::new();
    node.start();
    for (plugin, name) in
        [("emqx_sn", "mqttsn:udp"), ("emqx_stomp", "stomp:tcp"), ("emqx_coap", "coap:udp"), ("emqx_lwm2m", "lwm2m:udp")]
    {
        let (thread, _) = name.split_once(':').unwrap();
        assert!(listener(&node, name).is_none() && !has_thread(&node, thread));
        configure(&node, plugin, "");
        assert_eq!(change(&node, "load", plugin).ok(), format!("Plugin {plugin} loaded successfully."));
        until("it runs", || has_thread(&node, thread) && is_bound(address(&node)));
        let listed = listener(&node, name).unwrap();
        assert_eq!([&listed["identifier"], &listed["listen_on"]], [&json!(false), &json!(address(&node))]);
        node.ctl(&["listeners"]).has(&format!("\n{name}\n"));
        node.ctl(&["listeners", "stop", name]).has(&format!("plugins unload {plugin}")).fails();
        let plugins = get(&node, "plugins");
        let row = plugins[0]["plugins"].as_array().unwrap().iter().find(|it| it["name"] == plugin).unwrap();
        assert_eq!([&row["type"], &row["active"]], [&json!("protocol"), &json!(true)]);

        change(&node, "unload", plugin).ok();
        assert!(listener(&node, name).is_none());
        assert!(!is_bound(address(&node)) && !is_bound(dtls_address(&node)));
        until("its thread ends", || !has_thread(&node, thread));
    }
    change(&node, "load", "emqx_exproto").has("emqx_exproto is not available").fails();
    node.ctl(&["conf", "set", "plugins.enabled", "emqx_exproto"]).has("emqx_exproto is not available").fails();
}

#[test]
fn clients_stay_unless_a_reload_has_new_settings_for_their_protocol() {
    let mut node = started("emqx_sn", "");
    let device = connected(&node);
    change(&node, "reload", "emqx_sn").ok();
    assert_eq!(subscribe(&device, 1), 0);

    let _taken = UdpSocket::bind(dtls_address(&node)).unwrap();
    for (line, why) in [
        (format!("mqtt.sn.port = {}", dtls_address(&node)), "is in use"),
        ("mqtt.sn.gateway_id = 256".to_owned(), "mqtt.sn.gateway_id invalid"),
        ("mqtt.sn.zone = extrenal".to_owned(), "there is no zone extrenal"),
    ] {
        configure(&node, "emqx_sn", &line);
        change(&node, "reload", "emqx_sn").has(why).has("Nothing has changed").fails();
        node.ctl(&["conf", "reload"]).has(why).fails();
    }
    set(&node, "mqtt.sn.max_connections", "7");
    let listed = listener(&node, "mqttsn:udp").unwrap();
    assert_eq!([&listed["max_conns"], &listed["current_conns"]], [7, 1]);
    set(&node, "zone.external.max_subscriptions", "2");
    assert_eq!(subscribe(&device, 2), 0);
    assert_ne!(subscribe(&device, 3), 0);

    configure(&node, "emqx_sn", "mqtt.sn.gateway_id = 9");
    change(&node, "reload", "emqx_sn").ok();
    assert_eq!(device.receive(), [2, 0x18]);
    assert_eq!(Device::new(&node).ask(&[3, 1, 0]), [3, 2, 9]);

    let device = connected(&node);
    node.stop();
    assert_eq!(device.receive(), [2, 0x18]);
}

#[test]
fn of_two_gateways_with_one_port_the_first_serves_and_the_node_is_ready() {
    let mut node = Node::new();
    configure(&node, "emqx_coap", "");
    configure(&node, "emqx_lwm2m", "");
    node.set("plugins.enabled", "emqx_coap,emqx_lwm2m");
    node.emqx(&["check_conf"]).has("coap:udp has this address too");
    node.start();
    node.logs("Failed to start lwm2m:udp listener");
    assert!(has_alarm(&node, ALARM));
    until("it is ready", || send(&node, API, "admin:public", "GET /ready", "").status == 200);
    answers_coap_ping(&node);
    change(&node, "reload", "emqx_lwm2m").has("is in use").fails();
    set(&node, "zone.external.max_subscriptions", "2");

    change(&node, "unload", "emqx_coap").ok();
    until("the other one has the ports", || !has_alarm(&node, ALARM));
    answers_coap_ping(&node);
    change(&node, "load", "emqx_coap").has("lwm2m:udp has this address too").fails();
}

#[test]
fn invalid_settings_close_only_their_gateway() {
    let mut node = Node::new();
    enable(&node, "emqx_sn", "mqtt.sn.port = localhost");
    configure(&node, "emqx_coap", "coap.dtls.verify = verify_peer");
    node.emqx(&["check_conf"]).has("mqtt.sn.port invalid");
    node.start();
    assert!(has_alarm(&node, ALARM));
    change(&node, "load", "emqx_coap").has("needs a cacertfile").fails();
    change(&node, "reload", "emqx_sn").has("mqtt.sn.port invalid").fails();
    set(&node, "zone.external.max_subscriptions", "2");
    set(&node, "mqtt.sn.port", &address(&node).to_string());
    connected(&node);
    until("the alarm ends", || !has_alarm(&node, ALARM));
}

#[test]
fn a_dtls_listener_opens_when_its_certificate_arrives() {
    let node = started("emqx_coap", "coap.dtls.certfile = etc/both.pem\ncoap.dtls.keyfile = etc/both.pem");
    assert_eq!(listener(&node, "coap:dtls").unwrap()["running"], false);
    answers_coap_ping(&node);
    let pair = Authority::new(&node.root, "authority").issue("gateway", &["localhost"]);
    fs::write(node.root.join("etc/both.pem"), [pair.cert(), pair.key()].map(|file| fs::read(file).unwrap()).concat())
        .unwrap();
    until("it opens", || is_bound(dtls_address(&node)) && !has_alarm(&node, ALARM));
    assert!(get(&node, "certificates").to_string().contains("coap:dtls"));
}

#[test]
fn stomp_switches_tls_off_on_its_port_and_warns_about_the_logins_of_4_4() {
    let tls = "stomp.listener.ssl = on\nstomp.listener.certfile = etc/certs/cert.pem\nstomp.listener.keyfile = etc/certs/key.pem";
    let node = started("emqx_stomp", &format!("{tls}\nstomp.allow_anonymous = true"));
    assert!(listener(&node, "stomp:ssl").is_some());
    node.ctl(&["conf", "set", "allow_anonymous", "false"]).has("STOMP admits everybody").ok();
    set(&node, "stomp.listener.ssl", "off");
    let said = node.ctl(&["conf", "set", "stomp.default_user.passcode", "s3cret"]);
    assert!(!said.ok().contains("s3cret"));

    let mut client = TcpStream::connect(address(&node)).unwrap();
    client.set_read_timeout(Some(LIMIT)).unwrap();
    client.write_all(b"CONNECT\nlogin:guest\npasscode:s3cret\n\n\0").unwrap();
    assert_eq!(BufReader::new(client).lines().next().unwrap().unwrap(), "CONNECTED");
}
