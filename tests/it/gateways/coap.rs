//! CoAP on raw sockets.

use std::sync::atomic::{AtomicU16, Ordering};

use serde_json::json;

use super::{Device, enable, started};
use crate::http_api::{API, send};
use crate::node::{Node, until};

const PLUGIN: &str = "emqx_coap";

/// A CON with format 42 and without a token, from a line such as `PUT mqtt/a?c=d`. Each word has at most 12 bytes.
pub fn request(line: &str, payload: &[u8]) -> Vec<u8> {
    static ID: AtomicU16 = AtomicU16::new(0);
    let (method, uri) = line.split_once(' ').unwrap();
    let (path, query) = uri.split_once('?').unwrap();
    let code = ["OBSERVE", "GET", "POST", "PUT", "DELETE"].iter().position(|name| *name == method).unwrap() as u8;
    let mut datagram = [[0x40, code.max(1)], ID.fetch_add(1, Ordering::Relaxed).to_be_bytes()].concat();
    let options = (code == 0).then_some((6, "")).into_iter().chain(path.split('/').map(|word| (11, word)));
    let mut last = 0;
    for (number, value) in options.chain([(12, "\x2A")]).chain(query.split('&').map(|word| (15, word))) {
        datagram.push((number - last) * 16 + value.len() as u8);
        datagram.extend(value.bytes());
        last = number;
    }
    datagram.extend((!payload.is_empty()).then_some(0xFF));
    datagram.extend(payload);
    datagram
}

/// Returns the code of the response, as 204 for 2.04.
pub fn ask(device: &Device, line: &str, payload: &[u8]) -> u16 {
    let code = u16::from(device.ask(&request(line, payload))[1]);
    code / 32 * 100 + code % 32
}

#[test]
fn logins_bans_and_the_acl_apply() {
    let mut node = Node::new();
    enable(&node, PLUGIN, "");
    node.set("allow_anonymous", "false");
    let rules = "{deny, {client, \"guest\"}, pubsub, [\"a/own\"]}.\n{allow, all}.\n";
    std::fs::write(node.conf().with_file_name("acl.conf"), rules).unwrap();
    node.start();
    node.ctl(&["users", "add", "joe", "secret"]).ok();
    node.ctl(&["banned", "add", "clientid", "thief"]).ok();
    let (observer, device) = (Device::new(&node), Device::new(&node));
    assert_eq!(ask(&observer, "OBSERVE mqtt/news?c=d&u=joe&p=secret", b""), 205);
    for query in ["c=d", "c=d&u=joe&p=wrong", "c=thief&u=joe&p=secret"] {
        assert_eq!(ask(&device, &format!("PUT mqtt/news?{query}"), b"refused"), 401, "{query}");
    }
    for (line, code) in [
        ("PUT ps/a/own?c=guest", 403),
        ("PUT ps/a/own?c=d", 201),
        ("GET ps/a/own?c=guest", 403),
        ("OBSERVE ps/a/own?c=guest", 403),
        ("DELETE ps/a/own?c=guest", 403),
        ("PUT mqtt/a/own?c=guest", 403),
        ("OBSERVE mqtt/a/own?c=guest", 403),
        ("PUT ps/a?c=guest", 201),
        ("DELETE ps/a?c=guest", 202),
        ("GET ps/a/own?c=d", 205),
        ("PUT mqtt/news?c=d", 204),
    ] {
        assert_eq!(ask(&device, &format!("{line}&u=joe&p=secret"), b"allowed"), code, "{line}");
    }
    assert!(observer.receive().ends_with(b"\xFFallowed"));
}

#[test]
fn an_observer_gets_retained_messages_is_listed_and_can_be_kicked() {
    let node = started(PLUGIN, "");
    let api = |line: &str| send(&node, API, "admin:public", line, "").json()["data"].take();
    let mut publisher = node.client("publisher");
    publisher.retain("a/b", "kept");
    until("the message is retained", || node.retained().iter().any(|topic| topic.contains("a/b")));
    let device = Device::new(&node);
    assert_eq!(ask(&device, "OBSERVE mqtt/a/+?c=d", b""), 205);
    let notification = device.receive();
    assert_eq!(&notification[4..], b"\x61\x01\x61\x2A\xFFkept");
    device.send(&[0x60, 0, notification[2], notification[3]]);
    let client = api("GET /api/v4/clients/d");
    assert_eq!([&client[0]["proto_name"], &client[0]["proto_ver"]], [&json!("CoAP"), &json!(1)]);
    assert_eq!(api("GET /api/v4/subscriptions/d")[0]["topic"], "a/+");
    api("DELETE /api/v4/clients/d");
    node.routes_nowhere("a/+");
    until("the client logs in again", || ask(&Device::new(&node), "PUT mqtt/x?c=d", b"") == 204);
}

#[test]
fn cut_repeated_and_oversized_datagrams_publish_nothing() {
    let mut node = Node::new();
    enable(&node, PLUGIN, "");
    node.set("mqtt.max_packet_size", "20KB");
    node.start();
    let mut subscriber = node.client("subscriber");
    subscriber.subscribe("a", 0);
    let (device, longest) = (Device::new(&node), "x".repeat(20 * 1024 - 11));
    let datagram = request("PUT mqtt/a?c=d", longest.as_bytes());
    for length in [6, 15, datagram.len() - longest.len()] {
        assert_eq!(device.ask(&datagram[..length])[..2], [0x70, 0]);
    }
    assert_eq!(device.ask(&datagram), device.ask(&datagram));
    assert_eq!(ask(&device, "PUT mqtt/a?c=d", format!("{longest}x").as_bytes()), 413);
    for line in ["PUT mqtt/#?c=d", "PUT mqtt/\0?c=d", "PUT mqtt/a?c=\0"] {
        assert_eq!(ask(&device, line, b"bad"), 400);
    }
    assert_eq!(ask(&device, "PUT mqtt/a?c=d", b"end"), 204);
    assert_eq!(subscriber.lines_until("end"), [format!("a {longest}")]);
}

#[test]
fn values_stay_within_the_mount_point_that_the_broker_has_chosen_also_after_a_restart() {
    let mut node = Node::new();
    enable(&node, PLUGIN, "coap.zone = external");
    node.set("zone.external.mountpoint", "%c/");
    node.set("zone.external.use_username_as_clientid", "true");
    let device = Device::new(node.start());
    assert_eq!(ask(&device, "PUT ps/door?c=d&u=acme", b"open"), 201);
    assert_eq!(ask(&device, "GET ps/door?c=d&u=bolt", b""), 404);
    assert_eq!(ask(&device, "GET ps/door?c=d&u=acme", b""), 205);

    let read = |query: &str| device.ask(&request(&format!("GET ps/door?c=d&{query}"), b""));
    until("the value is saved", || node.root.join("data/coap.values").exists());
    node.kill();
    node.start();
    assert!(read("u=acme").ends_with(b"\xffopen") && read("u=bolt")[1] == 0x84);
    assert_eq!(ask(&device, "PUT ps/door?c=d&u=acme", b"shut"), 204);
    node.stop();
    node.start();
    assert!(read("u=acme").ends_with(b"\xffshut"));
}
