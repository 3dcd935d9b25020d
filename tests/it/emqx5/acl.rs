//! `acl.conf`, client attributes and mountpoints of EMQX 5.

use std::net::Ipv6Addr;
use std::time::{SystemTime, UNIX_EPOCH};

use super::installation;
use crate::client::{Client, Connect};
use crate::client_attributes::{NOT_AUTHORIZED, may_publish, may_subscribe};
use crate::node::Node;
use crate::web_logins::token;

const SHIPPED: &str = r##"
{allow, {username, {re, "^dashboard$"}}, subscribe, ["$SYS/#"]}.
{allow, {ipaddr, "127.0.0.9"}, all, ["$SYS/#", "#"]}.
{deny, all, subscribe, ["$SYS/#", {eq, "#"}, {eq, "+/#"}]}.
{allow, all}.
"##;

fn started(conf: &str, rules: &str) -> Node {
    let mut node = installation::with_conf(conf);
    installation::write(&node, "etc/acl.conf", rules);
    node.start();
    node
}

fn user(node: &Node, name: &str) -> Client {
    node.connect(name).username(name).open()
}

#[test]
fn input_11_has_an_acl_file_with_placeholders_and_serves_both_address_families() {
    let mut node = installation::from_input("11-acl-file-and-ipv6", &[]);
    node.start();
    let mut monitor = user(&node, "monitor");
    monitor.subscribe("$SYS/brokers/+/clients/d1/subscribed", 0);
    let mut device = Connect::new((Ipv6Addr::LOCALHOST, node.port(0)).into(), "d1").open();
    assert!(may_publish(&mut device, "d1/sensors/t") && !may_publish(&mut device, "d2/sensors/t"));
    assert!(!may_subscribe(&mut device, "$SYS/#") && may_subscribe(&mut device, "d1/command/+"));
    assert!(monitor.message().text().contains("d1/command/+"));
}

#[test]
fn the_shipped_rules_hold() {
    let node = started("", SHIPPED);
    for (name, filter, is_allowed) in
        [("dashboard", "$SYS/#", true), ("dashboard2", "$SYS/#", false), ("a", "+/#", false), ("b", "x/#", true)]
    {
        assert_eq!(may_subscribe(&mut user(&node, name), filter), is_allowed, "{name} {filter}");
    }
}

#[test]
fn neither_a_name_nor_a_plus_widens_a_rule_and_percent_signs_are_text() {
    let rules = r#"{allow, all, all, ["chat/${username}/inbox", "a/+", "dev-${clientid}", "old/%u"]}. {deny, all}."#;
    let node = started("", rules);
    let mut plus = user(&node, "+");
    assert!(!may_subscribe(&mut plus, "chat/+/inbox") && !may_publish(&mut plus, "chat/ann/inbox"));
    let mut ann = user(&node, "ann");
    assert!(may_subscribe(&mut ann, "a/+") && !may_subscribe(&mut ann, "a/#"));
    assert!(["chat/ann/inbox", "dev-ann", "old/%u"].iter().all(|topic| may_publish(&mut ann, topic)));
    assert!(!may_publish(&mut ann, "old/ann") && !may_publish(&mut node.client("nameless"), "chat//inbox"));
}

#[test]
fn tenants_stay_apart_by_an_attribute_in_the_mountpoint() {
    let conf = r#"
        mqtt.client_attrs_init = [{ expression = "nth(1, tokens(username, '-'))", set_as_attr = tns }]
        mqtt.clientid_override = "concat([client_attrs.tns, ':', clientid])"
        listeners.tcp.default.mountpoint = "${zone}/${client_attrs.tns}/"
    "#;
    let node = started(conf, "{allow, all}.");
    let [mut acme, mut bolt] = ["acme-ann", "bolt-bob"].map(|name| node.connect("same").username(name).open());
    acme.subscribe("#", 1);
    bolt.publish("t", "of bolt", 1);
    acme.publish("t", "of acme", 1);
    assert_eq!(acme.message().text(), "of acme");
    assert_eq!(node.json(&["clients", "show", "bolt:same"])["mountpoint"], "default/bolt/");
    assert_eq!(node.connect("x").username("+-eve").refused(), NOT_AUTHORIZED);
}

#[test]
fn a_token_brings_attributes_and_rules_and_its_end_disconnects() {
    let conf = r#"
        authentication = [{ mechanism = jwt, use_jwks = false, algorithm = hmac-based, secret = s3cret }]
        mqtt.client_attrs_init = [{ expression = clientid, set_as_attr = site }, { expression = username, set_as_attr = who }]
    "#;
    let node = started(conf, r##"{allow, all, all, ["${client_attrs.site}/${client_attrs.who}/#"]}. {deny, all}."##);
    let rules = r#"[{"permission":"deny","action":"all","topic":"eu/1/ann/x"},{"permission":"allow","action":"all","topic":"own"}]"#;
    let claims = format!(r#"{{"client_attrs":{{"site":"eu/1"}},"acl":{rules}}}"#);
    let mut ann = node.connect("c").login("ann", &token("s3cret", &claims)).open();
    for (topic, is_allowed) in [("own", true), ("eu/1/ann/x", false), ("eu/1/ann/y", true), ("c/ann/y", false)] {
        assert_eq!(may_publish(&mut ann, topic), is_allowed, "{topic}");
    }
    let end = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 5;
    let mut brief = node.connect("d").login("bob", &token("s3cret", &format!(r#"{{"exp":{end}}}"#))).open();
    assert_eq!(brief.ended(), Some(NOT_AUTHORIZED));
    assert!(SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs() + 1 >= end);
    ann.ping();
}

#[test]
fn a_rule_or_an_expression_that_cannot_be_applied_stops_the_start_with_its_line() {
    let node = installation::with_conf("\nmqtt.client_attrs_init = [{ expression = \"first(cn)\", set_as_attr = a }]");
    node.emqx(&["foreground"]).has("emqx.conf").has("there is no function first").fails();
    installation::write(&node, "etc/emqx.conf", "");
    installation::write(&node, "etc/acl.conf", "\n{deny, {username, {re, \"(?<!a)b\"}}, all, all}.");
    node.emqx(&["foreground"]).has("acl.conf: line 2: the regular expression").fails();
}
