//! LwM2M on raw sockets.

use super::coap::{ask, request};
use super::{Device, enable, started};
use crate::http_api::{API, send};
use crate::node::{Node, cluster_with, until};

const PLUGIN: &str = "emqx_lwm2m";
const READ: &str = r#"{"msgType":"read","data":{"path":"/3/0/0"}}"#;

fn register(device: &Device, name: &str) -> u16 {
    ask(device, &format!("POST rd?ep={name}&lwm2m=1.1"), b"</3/0>")
}

fn get(node: &Node, path: &str) -> serde_json::Value {
    send(node, API, "admin:public", &format!("GET /api/v4/{path}"), "").json()["data"].take()
}

#[test]
fn a_device_without_a_login_is_refused() {
    let mut node = Node::new();
    enable(&node, PLUGIN, "");
    node.set("allow_anonymous", "false");
    node.start();
    assert_eq!(register(&Device::new(&node), "d"), 403);
}

#[test]
fn bans_the_acl_lists_and_kicks_apply() {
    let node = started(PLUGIN, "");
    node.ctl(&["banned", "add", "clientid", "thief"]).ok();
    node.ctl(&["acl", "add", "_all", "lwm2m/deaf/#", "sub", "deny"]).ok();
    node.ctl(&["acl", "add", "_all", "lwm2m/mute/#", "pub", "deny"]).ok();
    let (mut application, device) = (node.client("application"), Device::new(&node));
    application.subscribe("lwm2m/+/up/#", 0);
    assert_eq!(["thief", "deaf", "mute", "+", "d"].map(|name| register(&device, name)), [403, 403, 403, 400, 201]);
    assert!(application.message().line().starts_with("lwm2m/d/up/resp "));

    assert_eq!(device.ask(b"\x4f\x02\0\x01\xff"), b"\x70\0\0\x01");
    assert_eq!(ask(&device, "POST rd/d?b=U", &[b'<'; 60_000]), 400);
    let moved = Device::new(&node);
    assert_eq!(ask(&moved, "POST rd/d?b=U", b"</4/0>"), 204);
    let client = get(&node, "clients/d")[0].take();
    assert_eq!([&client["proto_name"], &client["proto_ver"]], ["LwM2M", "1.1"]);
    assert_eq!(client["port"], moved.0.local_addr().unwrap().port());
    assert_eq!(get(&node, "subscriptions/d")[0]["topic"], "lwm2m/d/dn/#");

    application.publish("lwm2m/d/dn", r#"{"msgType":"read"}"#, 1);
    node.logs("data is missing");
    until("the command is counted", || get(&node, "metrics")[0]["metrics"]["delivery.dropped.rejected"] == 1);
    node.ctl(&["clients", "kick", "d"]).ok();
    until("the registration has ended", || ask(&moved, "POST rd/d?b=U", b"") == 403);
}

#[test]
fn a_registration_on_another_node_ends_the_first_and_gets_the_retained_command() {
    let nodes = cluster_with(2, |node| enable(node, PLUGIN, ""));
    let [first, second] = [0, 1].map(|at| Device::new(&nodes[at]));
    assert_eq!(register(&first, "d&Q"), 201);
    nodes[1].client("application").retain("lwm2m/d/dn", READ);
    until("the command is stored", || nodes[1].retained().iter().any(|line| line.contains("lwm2m/d/dn")));
    assert_eq!(register(&second, "d"), 201);
    assert!(second.receive().ends_with(b"\xb13\x010\x010"));
    // A registered address would get 4.04.
    until("the first has ended", || first.ask(&request("POST bs?ep=d", b""))[0] == 0x70);
}
