//! Client attributes in the ACL and in mountpoints, and the ACL file that is edited for the whole cluster.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpStream;

use serde_json::{Value, json};

use crate::authority::Authority;
use crate::certificates::{config, over_tls};
use crate::client::{Client, LIMIT, prop};
use crate::gateways;
use crate::http_api::{API, send};
use crate::node::{Node, cluster_with, until};
use crate::web_logins::observer;
use crate::wire::Wire;

pub const NOT_AUTHORIZED: u8 = 0x87;

pub fn may_publish(client: &mut Client, topic: &str) -> bool {
    client.publish_with(topic, "x", 1, false, vec![]) < 0x80
}

pub fn may_subscribe(client: &mut Client, filter: &str) -> bool {
    client.subscribe_code(filter, 1, vec![]) < 0x80
}

fn write_rules(node: &Node, rules: &str) {
    let file = node.conf().with_file_name("own.acl");
    fs::write(&file, rules).unwrap();
    node.set("acl_file", &file.display().to_string());
}

fn acl_file(node: &Node, method: &str, body: Value) -> Value {
    let body = if body.is_null() { String::new() } else { body.to_string() };
    send(node, API, "admin:public", &format!("{method} /api/v4/acl_file"), &body).json()
}

#[test]
fn tenants_that_share_a_client_id_and_a_user_name_get_no_session_or_will_of_each_other() {
    for durability in ["quorum", "memory"] {
        let nodes = cluster_with(2, |node| {
            write_rules(node, "{allow, all}.");
            node.set("mqtt.session_durability", durability);
            node.set("mqtt.client_attrs", "tenant=user_property.tenant");
            node.set("listener.tcp.external.mountpoint", "${client_attrs.tenant}/");
        });
        let device = |node: &Node, tenant: &str| {
            node.connect("d").username("u").keep().expiry(600).prop(prop::USER, prop::pair("tenant", tenant))
        };
        let mut all = observer(&nodes[0]);
        let mut first = device(&nodes[0], "acme").will("gone", "will", 1, false).open();
        first.subscribe("in", 1);
        first.reset();
        assert_eq!(all.message().topic, "acme/gone");
        all.publish("acme/in", "for acme", 1);
        all.message();

        let mut other = device(&nodes[1], "bolt").open();
        other.subscribe("#", 1).publish("end", "of bolt", 1);
        assert_eq!((other.message().text(), all.message().topic), ("of bolt".into(), "bolt/end".into()));
        other.close();
        assert!(device(&nodes[0], "bolt").open().present);

        all.subscribe("${client_attrs.tenant}/#", 1);
        nodes[0].client("nobody").publish("acme/in", "x", 1);
        assert_eq!(all.message().topic, "${client_attrs.tenant}/acme/in");
        for tenant in ["+", "#", "acme/in", "$SYS"] {
            assert_eq!(device(&nodes[0], tenant).refused(), NOT_AUTHORIZED, "{tenant}");
        }
    }
}

#[test]
fn the_acl_follows_the_attributes_of_a_resumed_session_and_of_a_will() {
    let mut node = Node::new();
    let rules =
        r##"{deny, {client_attr, "t", {re, "^ex"}}}. {allow, all, all, ["${client_attrs.t}/#"]}. {deny, all}."##;
    write_rules(&node, rules);
    node.set("mqtt.session_durability", "memory");
    node.set("mqtt.client_attrs", "t=nth(1, tokens(username, '-'))");
    node.set("acl_cache_excludes", "+/live/#, x");
    node.start();
    let mut all = observer(&node);
    for (name, topic) in [("ex-1", "ex/w"), ("acme-1", "bolt/w"), ("acme-1", "acme/w")] {
        node.connect("w").username(name).will(topic, "will", 1, false).open().reset();
    }
    assert_eq!(all.message().topic, "acme/w");

    let mut ann = node.connect("c").username("acme-ann").keep().expiry(600).open();
    assert!(may_subscribe(&mut ann, "acme/in") && !may_subscribe(&mut ann, "bolt/in"));
    assert!(may_publish(&mut ann, "acme/live/1") && may_publish(&mut ann, "acme/kept"));
    let cached = send(&node, API, "admin:public", "GET /api/v4/clients/c/acl_cache", "").body;
    assert!(cached.contains("acme/kept") && !cached.contains("acme/live"), "{cached}");
    assert_eq!(node.json(&["clients", "show", "c"])["client_attrs"], json!({"t": "acme"}));
    ann.close();

    let mut bob = node.connect("c").username("bolt-bob").keep().expiry(600).open();
    bob.subscribe("bolt/in", 1);
    all.publish("acme/in", "for acme", 1);
    all.publish("bolt/in", "for bolt", 1);
    assert_eq!(bob.message().text(), "for bolt");
}

#[test]
fn a_certificate_and_the_host_name_of_tls_give_attributes_and_placeholders() {
    let mut node = Node::new();
    let authority = Authority::new(&node.root.join("etc"), "root");
    let own = authority.issue("server", &["localhost"]);
    for (key, value) in
        [("certfile", own.cert()), ("keyfile", own.key()), ("cacertfile", authority.file()), ("verify", "verify_peer")]
    {
        node.set(&format!("listener.ssl.external.{key}"), value);
    }
    node.set("zone.external.client_attrs", "host=peersni, org=nth(1, regex_extract(dn, 'O=(.+)'))");
    write_rules(
        &node,
        r#"{allow, all, all, ["${client_attrs.host}/${client_attrs.org}/${cert_common_name}"]}. {deny, all}."#,
    );
    node.start();
    let mut truck = Wire::on(over_tls(&node, 2, &config(&authority.file, &authority.issue("truck", &[])))).login("c");
    truck.send("82 * 0001 'localhost/Tests/truck' 00 'localhost/Tests/bus' 00").gets("90 04 0001 00 80");
}

#[test]
fn the_client_of_a_gateway_gets_attributes_and_their_mountpoint() {
    let mut node = Node::new();
    node.set("zone.tenants.client_attrs", "t=upper(protocol)");
    node.set("zone.tenants.mountpoint", "${client_attrs.t}/");
    gateways::enable(&node, "emqx_stomp", "stomp.zone = tenants");
    node.start();
    let mut all = observer(&node);
    let mut stomp = TcpStream::connect(gateways::address(&node)).unwrap();
    stomp.set_read_timeout(Some(LIMIT)).unwrap();
    stomp.write_all(b"CONNECT\naccept-version:1.2\n\n\0").unwrap();
    BufReader::new(&stomp).read_until(0, &mut Vec::new()).unwrap();
    stomp.write_all(b"SEND\ndestination:t\n\nx\0").unwrap();
    assert_eq!(all.message().topic, "STOMP/t");
}

#[test]
fn an_edited_acl_file_holds_on_all_nodes_and_after_a_restart_until_it_is_reset() {
    let on_disk = "{allow, all}.\n";
    let mut nodes = cluster_with(2, |node| write_rules(node, on_disk));
    let mut client = nodes[1].client("c");
    client.subscribe("secret/1", 1);
    let shown = acl_file(&nodes[0], "GET", Value::Null);
    assert_eq!((&shown["data"]["text"], &shown["data"]["edited"]), (&json!(on_disk), &json!(false)));

    let refused = acl_file(&nodes[0], "PUT", json!({"text": "{deny, all}.\n{may, all}."}));
    assert!(refused["message"].as_str().unwrap().contains("line 2: may is neither"), "{refused}");
    assert_ne!(acl_file(&nodes[0], "PUT", json!({"text": "%".repeat(1_100_000)}))["code"], 0);
    assert_eq!(acl_file(&nodes[0], "PUT", json!({"text": "{deny, all}.", "dry_run": true}))["code"], 0);
    assert!(may_publish(&mut nodes[0].client("a"), "secret/2"));

    let text = format!("%{}\n{{deny, all, all, [\"secret/#\"]}}.\n{{allow, all}}.\n", "x".repeat(1_000_000));
    assert_eq!(acl_file(&nodes[0], "PUT", json!({"text": text}))["data"]["edited"], true);
    assert!(!may_publish(&mut nodes[0].client("a"), "secret/2"));
    until("the other node has the rules", || !may_publish(&mut client, "secret/2"));
    nodes[1].routes_nowhere("secret/1");

    nodes[1].stop();
    nodes[1].start();
    assert!(!may_publish(&mut nodes[1].client("b"), "secret/2"));
    assert!(acl_file(&nodes[1], "GET", Value::Null)["data"]["text"] == text);

    let mut new = Node::new();
    new.set("cluster.discovery", "static");
    new.set("cluster.static.seeds", &format!("{},{}", nodes[0].name, new.name));
    assert!(!may_publish(&mut new.start().client("n"), "secret/2"));

    assert_eq!(acl_file(&nodes[1], "DELETE", Value::Null)["data"]["text"], on_disk);
    until("the file counts again", || may_publish(&mut nodes[0].client("a"), "secret/2"));
    assert_eq!(fs::read_to_string(nodes[0].conf().with_file_name("own.acl")).unwrap(), on_disk);
}
