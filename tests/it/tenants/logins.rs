//! The login decides the tenant, on each kind of listener and gateway.

use std::io::Write;
use std::net::{SocketAddr, TcpStream};

use serde_json::json;

use super::isolation::{add_users, overseer, two_tenants};
use super::{PASSWORD, ctl, device, platform};
use crate::carriers::Web;
use crate::certificates::{config, connected, node_with_client_auth, over_tls};
use crate::client::{Level, prop};
use crate::client_attributes::{NOT_AUTHORIZED, may_subscribe};
use crate::devices;
use crate::gateways::{self, Device, coap, lwm2m_api};
use crate::node::{Node, until};
use crate::scram;
use crate::web_logins::token;
use crate::wire::Wire;

#[test]
fn a_device_sees_its_own_names_and_may_send_before_its_connack() {
    let lines = "zone.internal.bypass_auth_plugins = false\nzone.internal.mountpoint = %c/\nmqtt.max_clientid_len = 60";
    let nodes = two_tenants(1, lines);
    let (node, mut all) = (&nodes[0], overseer(&nodes[0]));
    let mounted =
        |id: &str| crate::client::Connect::new(([127, 0, 0, 1], node.port(1)).into(), id).login("ann", PASSWORD);
    for number in 0..12 {
        let id = format!("{number:060}");
        let mut client = mounted(&id).level([Level::V311, Level::V5][number % 2]).send();
        client.send_publish("t", b"early", 0, false, vec![]);
        assert_eq!(all.message().topic, format!("$tenants/acme/{id}/t"));
    }
    let mut nameless = mounted("").open();
    nameless.publish("t", "", 1);
    let (_, assigned) = nameless.connack.iter().find(|(id, _)| *id == 0x12).unwrap();
    assert_eq!(all.message().topic, format!("$tenants/acme/{}/t", str::from_utf8(&assigned[2..]).unwrap()));
    for (user, tenant) in [("ann", "acme"), ("bob", "bolt")] {
        ctl(node, &format!("users scram {user} {PASSWORD}")).ok();
        let mut client = scram::Device::new(node, "SCRAM-SHA-256", user, PASSWORD);
        assert!(client.log_in() == (0, true) && client.may_publish());
        assert_eq!(all.message().topic, format!("$tenants/{tenant}/t"));
    }
    ctl(node, "tenants suspend bolt").ok();
    assert_eq!(device(node, "bob", "d").refused(), NOT_AUTHORIZED);
    assert_eq!(scram::Device::new(node, "SCRAM-SHA-256", "bob", PASSWORD).log_in().0, NOT_AUTHORIZED);
}

#[test]
fn a_token_names_the_tenant_and_a_claim_of_the_client_does_not() {
    let lines = "tenants.required = false\nmqtt.client_attrs = org=user_property.org\nauth.source.1.type = jwt\nauth.source.1.secret = long-enough-secret";
    let nodes = two_tenants(1, lines);
    nodes[0].set("tenants.attribute", "org");
    ctl(&nodes[0], "conf reload").ok();
    let connect = |id: &str, claims: serde_json::Value| {
        let password = token("long-enough-secret", &claims.to_string());
        nodes[0].connect(id).login("any", &password).prop(prop::USER, prop::pair("org", "bolt"))
    };
    let mut all = connect("all", json!({"is_platform": true})).open();
    all.subscribe("$tenants/#", 1).subscribe("#", 1);
    let mut inside =
        connect("d", json!({"client_attrs": {"org": "acme"}, "is_platform": true, "is_superuser": true})).open();
    inside.publish("$tenants/bolt/t", "", 1);
    assert_eq!(all.message().topic, "$tenants/acme/$tenants/bolt/t");
    let mut outside = connect("d", json!({"is_superuser": true})).open();
    assert!(!may_subscribe(&mut outside, "$tenants/#"));
    outside.publish("t", "", 1);
    assert_eq!(all.message().topic, "t");
    assert_eq!(connect("d", json!({"client_attrs": {"org": "nobody"}})).refused(), NOT_AUTHORIZED);
    inside.ping();
}

#[test]
fn a_login_without_its_tenant_is_refused_unless_a_setting_allows_it() {
    let source = "tenants.attribute = org\nauth.source.1.type = built_in\nauth.source.2.type = jwt\nauth.source.2.secret = long-enough-secret";
    let node = &two_tenants(1, source)[0];
    let connect =
        |claims: serde_json::Value| node.connect("d").login("any", &token("long-enough-secret", &claims.to_string()));
    ctl(node, &format!("users add plain {PASSWORD}")).ok();
    let mut all = device(node, "root", "all").open();
    all.subscribe("$tenants/#", 1).subscribe("#", 1);
    let mut topic_of = |connect: crate::client::Connect| {
        connect.open().publish("t", "", 1);
        all.message().topic
    };
    assert_eq!([device(node, "plain", "d"), connect(json!({"is_platform": true}))].map(&mut topic_of), ["t"; 2]);
    for claims in [json!({}), json!({"client_attrs": {"Org": "acme"}}), json!({"org": null}), json!({"org": "nobody"})]
    {
        assert_eq!(connect(claims).refused(), NOT_AUTHORIZED);
    }
    assert_eq!(topic_of(connect(json!({"org": "acme"}))), "$tenants/acme/t");
    assert_eq!(topic_of(connect(json!({"org": "acme", "client_attrs": {"org": "bolt"}}))), "$tenants/bolt/t");
    assert_eq!(
        [device(node, "plain", "d"), connect(json!({"org": "acme", "is_platform": true}))].map(&mut topic_of),
        ["t"; 2]
    );
    ctl(node, "conf set tenants.required false").ok();
    assert_eq!([json!({}), json!({"org": "acme"})].map(|claims| topic_of(connect(claims))), ["t"; 2]);
}

#[test]
fn a_certificate_or_a_user_names_the_tenant_over_tls_websocket_and_quic() {
    let (node, authority) = node_with_client_auth(&[]);
    add_users(&node);
    let own = authority.issue("quic", &["localhost"]);
    let quic = SocketAddr::from(([127, 0, 0, 1], node.port(6)));
    node.set("listener.quic.external", &quic.to_string());
    node.set("listener.quic.external.certfile", own.cert());
    node.set("listener.quic.external.keyfile", own.key());
    crate::live::reload(&node, "tenants.attribute = org\nmqtt.client_attrs = org=cn");
    let (mut all, of_bolt) = (overseer(&node), config(&authority.file, &authority.issue("bolt", &[])));
    let as_ann = |mut wire: Wire, id: &str, code: &str| {
        wire.send(&format!("10 * 'MQTT' 04 c2 0000 '{id}' 'ann' '{PASSWORD}'")).gets(&format!("20 02 00 {code}"));
        wire
    };
    for number in 0..6 {
        for (mut wire, tenant) in [
            (Wire::on(over_tls(&node, 2, &of_bolt)).login(&format!("a{number}")), "bolt"),
            (Wire::on(Web::upgrade(over_tls(&node, 4, &of_bolt))).login(&format!("b{number}")), "bolt"),
            (as_ann(Wire::on(Web::upgrade(connected(&node, 3))), &format!("a{number}"), "00"), "acme"),
            (as_ann(Wire::on(crate::quic::stream(&authority.file, quic)), &format!("b{number}"), "00"), "acme"),
        ] {
            wire.send("30 * 't'");
            assert_eq!(all.message().topic, format!("$tenants/{tenant}/t"));
        }
    }
    as_ann(Wire::on(over_tls(&node, 2, &of_bolt)), "both", "05");
}

#[test]
fn the_identity_of_a_pre_shared_key_names_the_tenant() {
    let mut node = Node::new();
    std::fs::write(node.root.join("etc/psk.txt"), "acme.pump:1\nbolt.pump:2\nnobody.pump:3\n").unwrap();
    devices::listener(&node, &[("psk_ciphers", "PSK-AES128-CBC-SHA"), ("psk_is_login", "true")]);
    node.line("tenants.attribute = org\nmqtt.client_attrs = org=nth(1, tokens(cn, '.'))");
    add_users(node.start());
    let connack = |tenant: &str, key: u8| {
        let options = format!("-tls1_2 -cipher PSK-AES128-CBC-SHA -psk_identity {tenant}.pump -psk 3{key}");
        devices::answer(&node.root, node.port(2), &options)
    };
    for (tenant, key) in [("acme", 1), ("bolt", 2)] {
        let has_come = || {
            platform(&node, &format!("GET /api/v4/clients/device/history?_tenant={tenant}"), "")["data"][0].is_object()
        };
        assert!(!has_come());
        assert_eq!(connack(tenant, key), devices::ACCEPTED);
        until("the device was in its tenant", has_come);
    }
    assert_eq!(connack("bolt", 1), b"", "the key of another tenant");
    assert_eq!(connack("nobody", 3), [0x20, 2, 0, 5]);
}

fn with_gateway(plugin: &str, plugin_lines: &str, lines: &str) -> Node {
    let mut node = Node::new();
    gateways::enable(&node, plugin, plugin_lines);
    node.line(&format!("node.shards = 3\n{lines}"));
    add_users(node.start());
    node
}

#[test]
fn stomp_and_coap_keep_tenants_apart() {
    let node = with_gateway("emqx_stomp", "stomp.allow_anonymous = false", "");
    let mut all = overseer(&node);
    for (user, tenant) in [("ann", "acme"), ("bob", "bolt")].repeat(3) {
        let mut stream = TcpStream::connect(gateways::address(&node)).unwrap();
        write!(
            stream,
            "CONNECT\naccept-version:1.2\nlogin:{user}\npasscode:{PASSWORD}\n\n\0SEND\ndestination:t\n\nx\0"
        )
        .unwrap();
        assert_eq!(all.message().topic, format!("$tenants/{tenant}/t"));
    }
    let node = with_gateway("emqx_coap", "", "");
    let (mut all, socket) = (overseer(&node), Device::new(&node));
    for tenant in ["acme", "bolt"] {
        ctl(&node, &format!("users add {tenant} secret --tenant {tenant}")).ok();
        let ask = |method: &str| coap::ask(&socket, &format!("{method} ps/t?c=d&u={tenant}&p=secret"), b"x");
        assert_eq!(["GET", "PUT", "GET"].map(ask), [404, 201, 205]);
        assert_eq!(all.message().topic, format!("$tenants/{tenant}/t"));
    }
    assert_eq!(coap::ask(&socket, "GET ps/t?c=d", b""), 404);
    for command in ["tenants delete acme --yes", "tenants add acme", "users add heir secret --tenant acme"] {
        ctl(&node, command).ok();
    }
    assert_eq!(coap::ask(&socket, "GET ps/t?c=d&u=heir&p=secret", b""), 404, "a new tenant inherits no value");
}

#[test]
fn mqtt_sn_and_lwm2m_devices_join_a_tenant() {
    let login = format!("mqtt.sn.username = ann\nmqtt.sn.password = {PASSWORD}\nmqtt.sn.enable_qos3 = on");
    let mut node = with_gateway("emqx_sn", &login, "");
    let (mut all, sensor) = (overseer(&node), Device::new(&node));
    sensor.send(b"\x08\x0c\x62ab\0\0x");
    assert_eq!(all.message().line(), "$tenants/acme/ab x");
    assert_eq!(sensor.ask(b"\x07\x04\0\x01\x02\x58d"), b"\x03\x05\0");
    assert_eq!(sensor.ask(b"\x04\x18\x02\x58"), b"\x02\x18");
    node.stop();
    node.start();
    assert_eq!(Device::new(&node).ask(b"\x03\x16d"), b"\x02\x17", "the sleeper has its session");

    let lines = "tenants.attribute = org\nmqtt.client_attrs = org=iif(str_eq(protocol, 'lwm2m'), 'bolt', '')";
    let mut node = with_gateway("emqx_lwm2m", "", lines);
    let mut all = overseer(&node);
    let meter = lwm2m_api::register(&node, "d", "</3/0>");
    assert!(all.message().topic.starts_with("$tenants/bolt/lwm2m/d/up"));
    node.stop();
    node.start();
    assert_eq!(meter.ask(b"\x40\x02\0\x02\xb2rd\x01d")[1], 0x44, "the registration is restored");
    ctl(&node, "clients list").has("$tenants/bolt/d");
}
