//! Tests of topic rewriting, and of subscriptions that the server makes.

use std::fs;

use serde_json::json;

use crate::node::Node;
use crate::plugins::change;
use crate::rest_of_4_4::ask;

const SETTINGS: &str = r"
module.rewrite.rule.1 = old/# ^old/(.+)$ new/$1
module.rewrite.rule.10 = old/n/# ^old/n/(.+)$ new/never
module.rewrite.rule.2 = old/n/# ^old/n/(\d+)$ new/number/$1
module.rewrite.pub.rule.1 = state ^state$ new/%u/%c
module.rewrite.pub.rule.2 = later ^later$ $delayed/1/new/late
module.rewrite.sub.rule.1 = inbox ^inbox$ new/%c
module.subscription.1.topic = new/for/%c
";

/// Starts a node on which no client may name a topic under `new/`.
fn started(durability: &str) -> Node {
    let mut node = Node::new();
    node.set("mqtt.session_durability", durability);
    node.line(SETTINGS);
    fs::write(node.root.join("etc/acl.conf"), "{deny, all, pubsub, [\"new/#\"]}.\n{allow, all}.\n").unwrap();
    node.env("EMQX_LOADED_MODULES", "emqx_mod_rewrite,emqx_mod_subscription,emqx_mod_delayed");
    node.start();
    node
}

#[test]
fn topics_and_filters_are_rewritten_behind_the_acl() {
    let node = started("memory");
    let (mut reader, mut pump) = (node.client("reader"), node.connect("pump").username("ann").open());
    reader.subscribe("$share/g/old/#", 1).subscribe("+/n/x", 1);
    for (topic, expected) in [
        ("old/a", "new/a"),
        ("old/n/7", "new/number/7"),
        ("old/n/x", "old/n/x"),
        ("state", "new/ann/pump"),
        ("later", "new/late"),
    ] {
        pump.publish(topic, "", 1);
        assert_eq!(reader.message().topic, expected);
    }
    pump.publish_burst("old/burst", 1..=5);
    (1..=5).for_each(|_| assert_eq!(reader.message().topic, "new/burst"));
    ask(&node, "POST mqtt/publish", json!({"topic": "old/rest", "payload": "x"}));
    assert_eq!(reader.message().topic, "new/rest");

    let mut wild = node.client("#");
    assert_eq!(wild.subscribe_code("inbox", 1, vec![]), 0x8F);
    assert_eq!(wild.publish_with("state", "", 1, false, vec![]), 0x90);
    assert_eq!(ask(&node, "GET subscriptions/%23", "")["data"], json!([]));
    reader.unsubscribe("$share/g/old/#");
    assert!(!ask(&node, "GET subscriptions/reader", "").to_string().contains("new/#"));
}

#[test]
fn a_reload_replaces_the_rules_unless_they_are_invalid() {
    let node = started("memory");
    let mut client = node.client("c");
    // The ACL keeps the topics under `new/` out of a wider filter, but not out of the subscription of an operator.
    node.ctl(&["subscriptions", "add", "c", "+/a", "0"]).ok();
    let mut arrives_as = |expected: &str| {
        client.publish("old/a", "", 0);
        assert_eq!(client.message().topic, expected);
    };
    node.set("module.rewrite.rule.3", "old/a ( newer/a");
    change(&node, "reload", "emqx_mod_rewrite").has("module.rewrite.rule.3 has an invalid regular expression");
    arrives_as("new/a");
    node.set("module.rewrite.rule.3", "old/a . newer/a");
    for (verb, expected) in [("reload", "newer/a"), ("unload", "old/a"), ("load", "newer/a")] {
        change(&node, verb, "emqx_mod_rewrite").ok();
        arrives_as(expected);
    }
    node.set("module.subscription.1.qos", "3");
    change(&node, "reload", "emqx_mod_subscription").has("qos must be 0, 1 or 2");
    change(&node, "unload", "emqx_mod_subscription").ok();
    let _late = node.client("late");
    assert_eq!(ask(&node, "GET subscriptions/late", "")["data"], json!([]));
}

#[test]
fn sessions_of_each_durability_keep_their_subscriptions_and_have_their_wills_rewritten() {
    for durability in ["memory", "quorum"] {
        let node = started(durability);
        let connect = |id| node.connect(id).keep().expiry(600);
        let mut office = node.client("office");
        office.subscribe("old/ann/+", 1).retain("old/for/valve", "kept");
        assert_eq!(connect("valve").open().message().text(), "kept", "{durability}");

        let mut pump = connect("pump").username("ann").will("state", "gone", 1, false).open();
        pump.publish("old/for/pump", "first packet", 1);
        assert_eq!(pump.message().text(), "first packet", "{durability}");
        pump.subscribe("inbox", 1);
        pump.reset();
        assert_eq!(office.message().topic, "new/ann/pump", "{durability}");

        office.publish("old/for/pump", "queued", 1);
        let mut pump = connect("pump").open();
        while pump.message().text() != "queued" {}
        office.publish("old/pump", "", 1);
        assert_eq!(pump.message().topic, "new/pump", "{durability}");
    }
}
