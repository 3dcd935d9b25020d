//! Clients that want the session of another protocol or user. `scenarios/ownership.rs` of `sim` has all places of a session.

use std::cell::Cell;

use super::coap::ask;
use super::{Device, enable};
use crate::node::{Node, cluster_with};

/// Client Identifier not valid.
const REFUSED: u8 = 0x85;

#[test]
fn only_its_user_gets_a_session_and_refused_logins_do_not_count_as_flapping() {
    let plugins = Cell::new(["emqx_lwm2m", "emqx_coap"]);
    let nodes = cluster_with(2, |node| {
        let [own, next] = plugins.get();
        plugins.set([next, own]);
        enable(node, own, "");
        node.set("mqtt.session_owner", "any");
        node.set("zone.external.enable_flapping_detect", "on");
        node.set("flapping_detect_policy", "5, 1h, 1h");
    });
    let shop = |node: &Node, id| node.connect(id).username("shop").expiry(600).open();
    shop(&nodes[1], "absent").subscribe("t", 1);
    let mut present = shop(&nodes[1], "present");
    present.subscribe("t", 1);
    nodes[0].routes("t", &nodes[1]);
    nodes[0].client("publisher").publish("t", "kept", 1);
    nodes[1].ctl(&["users", "add", "joe", "secret"]).ok();

    let devices = [0, 1].map(|at| Device::new(&nodes[at]));
    for id in ["absent", "present"] {
        assert_eq!(ask(&devices[0], &format!("POST rd?ep={id}&lwm2m=1.1"), b"</3/0>"), 403);
        assert_eq!(ask(&devices[1], &format!("PUT mqtt/a?c={id}&u=shop&p=x"), b"x"), 400);
    }
    // A password of its own makes a CoAP client equal to one of MQTT.
    let mut other = nodes[1].client("other");
    assert_eq!(ask(&devices[1], "PUT mqtt/a?c=other&u=joe&p=secret", b"x"), 204);
    assert_eq!(other.ended(), Some(0x8e));

    nodes[1].ctl(&["conf", "set", "mqtt.session_owner", "username"]).ok();
    for id in ["absent", "present"] {
        assert_eq!(ask(&devices[1], &format!("PUT mqtt/a?c={id}&u=joe&p=secret"), b"x"), 400);
        for node in nodes.iter().cycle().take(12) {
            assert_eq!(node.connect(id).username("thief").refused(), REFUSED);
        }
    }
    // A device without credentials reserves its id against anonymous clients only.
    assert_eq!(ask(&devices[0], "POST rd?ep=unused&lwm2m=1.1", b"</3/0>"), 201);
    nodes[1].routes("lwm2m/unused/dn/#", &nodes[0]);
    assert_eq!(nodes[1].connect("unused").username("thief").refused(), REFUSED);
    nodes[1].connect("unused").login("joe", "secret").open().ping();
    nodes[0].logs("has a session of another user or protocol");
    assert_eq!(present.message().text(), "kept");
    present.ping();
    assert_eq!(shop(&nodes[0], "absent").message().text(), "kept");

    (0..4).for_each(|_| nodes[1].client("flapping").close());
    assert_eq!(nodes[1].connect("flapping").refused(), 0x8a);
}
