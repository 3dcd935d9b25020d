//! No name leads out of a tenant, and only platform clients get into one.

use std::fs;

use serde_json::json;

use super::{add_platform_user, add_tenant, add_user, await_user, ctl, device, platform};
use crate::client::{Client, Connect, prop};
use crate::client_attributes::{NOT_AUTHORIZED, may_publish, may_subscribe};
use crate::node::{Node, cluster_with};

const ID_NOT_VALID: u8 = 0x85;
const BANNED: u8 = 0x8A;
const NOTHING: [&str; 0] = [];

/// Starts nodes with the users `ann` of `acme`, `bob` of `bolt`, and `root` of the platform. The ACL denies only `closed/#`.
pub fn two_tenants(count: usize, lines: &str) -> Vec<Node> {
    let nodes = cluster_with(count, |node| {
        node.line(&format!("node.shards = 3\n{lines}"));
        fs::write(node.root.join("etc/acl.conf"), "{deny, all, pubsub, [\"closed/#\"]}.\n{allow, all}.\n").unwrap();
        let modules = ["acl_internal", "presence", "delayed", "rewrite", "subscription"];
        fs::write(
            node.root.join("data/loaded_modules"),
            modules.map(|it| format!("{{emqx_mod_{it}, true}}.\n")).concat(),
        )
        .unwrap();
    });
    add_users(&nodes[0]);
    await_user(&nodes, "root");
    nodes
}

pub fn add_users(node: &Node) {
    for (tenant, user) in [("acme", "ann"), ("bolt", "bob")] {
        add_tenant(node, tenant);
        add_user(node, tenant, user);
    }
    add_platform_user(node, "root");
}

/// Returns a platform client that gets the messages of all tenants, and those outside of them.
pub fn overseer(node: &Node) -> Client {
    let mut client = device(node, "root", "overseer").open();
    client.subscribe("$tenants/#", 1).subscribe("#", 1);
    client
}

#[test]
fn no_topic_leads_out_of_a_tenant() {
    let rules = "module.rewrite.rule.1 = to/# ^to/(.+)$ $1\nmodule.rewrite.rule.2 = me ^me$ of/%c\nmodule.subscription.1.topic = for/%c";
    let nodes = two_tenants(1, rules);
    let (mut all, mut ann) = (overseer(&nodes[0]), device(&nodes[0], "ann", "d").open());
    for (topic, expected) in [
        ("$SYS/x", "$SYS/x"),
        ("$tenants/bolt/a", "$tenants/bolt/a"),
        ("$delayed/0/$tenants/bolt/a", "$tenants/bolt/a"),
        ("$tenants/bolt/$delayed/0/a", "$tenants/bolt/$delayed/0/a"),
        ("to/$tenants/bolt/a", "$tenants/bolt/a"),
        ("to/$delayed/0/a", "a"),
        ("me", "of/d"),
    ] {
        ann.publish(topic, "", 1);
        assert_eq!(all.message().topic, format!("$tenants/acme/{expected}"));
    }
    assert!(!may_publish(&mut ann, "closed/a") && !may_publish(&mut ann, "$delayed/0/closed/a"));
    ann.subscribe("to/$tenants/bolt/#", 1).subscribe("$share/g/$tenants/+/#", 1).subscribe("$SYS/#", 1);
    for topic in ["for/d", "$tenants/bolt/for/d", "$SYS/x"] {
        all.publish(topic, "foreign", 1);
    }
    for topic in ["$tenants/acme/for/d", "$delayed/0/$tenants/acme/for/d", "$tenants/acme/$delayed/0/for/d"] {
        all.publish(topic, "own", 1);
        assert_eq!(ann.message().line(), "for/d own");
    }
    device(&nodes[0], "ann", "burst").open().publish_burst("for/d", 1..=50);
    (1..=50).for_each(|_| assert_eq!(ann.message().topic, "for/d"));
    device(&nodes[0], "ann", "dying").expiry(60).will("$delayed/0/for/d", "will", 1, false).open().reset();
    assert_eq!(ann.message().line(), "for/d will");
}

#[test]
fn no_name_leads_an_ordinary_client_into_a_tenant() {
    let lines = [
        "module.rewrite.rule.1 = to/# ^to/(.+)$ $1",
        "module.subscription.1.topic = $tenants/acme/auto",
        "mqtt.exclusive_subscription = true",
        "listener.tcp.internal.mountpoint = %u",
        "mqtt.clientid_override = user_property.id",
    ];
    let nodes = two_tenants(1, &lines.join("\n"));
    let (node, mut plain) = (&nodes[0], nodes[0].client("plain"));
    plain.subscribe("+/+/+", 1).subscribe("$SYS/brokers/+/clients/#", 1);
    let mut ann = device(node, "ann", "hidden").open();
    ann.subscribe("a", 1).publish("auto", "hidden", 1);
    for before in ["", "$share/g/", "$queue/", "$exclusive/", "to/"] {
        assert_eq!(plain.subscribe_code(&format!("{before}$tenants/#"), 1, vec![]), NOT_AUTHORIZED, "{before}");
    }
    for before in ["", "$delayed/0/", "to/", "to/$delayed/0/"] {
        let topic = format!("{before}$tenants/acme/a");
        assert!(!may_publish(&mut plain, &topic), "{topic}");
        for expiry in [0, 60] {
            node.connect("dying").expiry(expiry).will(&topic, "will", 1, true).open().reset();
        }
    }
    plain.publish("$delayed/0/to/$tenants/acme/a", "late", 1);
    for topic in ["$tenants/acme/a", ""] {
        assert_eq!(plain.publish_with(topic, "alias", 1, false, vec![(0x23, prop::u16(1))]), NOT_AUTHORIZED);
    }
    // This listener has no ACL.
    for (mount, rest) in [
        ("$tenants/acme/", "a"),
        ("$", "tenants/acme/a"),
        ("$delayed/0/", "$tenants/acme/a"),
        ("$queue/$ten", "ants/acme/a"),
    ] {
        let connect = || Connect::new(([127, 0, 0, 1], node.port(1)).into(), "mounted").username(mount);
        node.ctl(&["conf", "set", "listener.tcp.internal.mountpoint", "%u"]).ok();
        assert_eq!(connect().refused(), 0x86, "{mount}");
        node.ctl(&["conf", "set", "listener.tcp.internal.mountpoint", mount]).ok();
        let mut mounted = connect().open();
        assert!(!may_publish(&mut mounted, rest) && !may_subscribe(&mut mounted, rest), "{mount}");
    }
    let id = "$tenants/acme/hidden";
    for connect in [
        node.connect(id),
        device(node, "bob", id),
        device(node, "root", id),
        node.connect("x").prop(prop::USER, prop::pair("id", id)),
    ] {
        assert_eq!(connect.refused(), ID_NOT_VALID);
    }
    platform(node, "POST /api/v4/mqtt/subscribe", r#"{"clientid": "plain", "topic": "$tenants/#"}"#);
    ann.publish("$delayed/1/a", "hidden", 1);
    assert_eq!(ann.lines_until("hidden"), NOTHING);
    plain.publish("the/last/one", "end", 1);
    let seen = plain.lines_until("end").concat();
    assert!(seen.contains("clients/mounted/connected") && !seen.contains("hidden"), "{seen}");
}

#[test]
fn an_ordinary_client_inherits_nothing_of_tenants_with_the_session_of_a_platform_client() {
    for durability in ["quorum", "memory"] {
        let nodes = two_tenants(2, &format!("mqtt.session_durability = {durability}\nmqtt.session_owner = any"));
        let mut ann = device(&nodes[0], "ann", "d").open();
        for (case, node) in nodes.iter().chain(&nodes).enumerate() {
            let id = format!("service-{case}");
            let mut service = device(&nodes[0], "root", &id).expiry(600).prop(prop::RECEIVE_MAX, prop::u16(1)).open();
            service.subscribe("$tenants/#", 1).subscribe(&id, 1).acknowledge_by_hand();
            ann.publish_burst("a", 1..=3);
            assert_eq!(service.message().topic, "$tenants/acme/a");
            if case >= 2 {
                service.unsubscribe("$tenants/#");
            }
            service.close();
            let mut heir = node.connect(&id).expiry(600).open();
            ann.publish("a", "later", 1);
            heir.publish(&id, "end", 1);
            assert_eq!(heir.lines_until("end"), NOTHING, "{durability} {case}");
        }
    }
}

#[test]
fn assigned_subscriptions_of_a_tenant_outlast_checks_and_a_restart() {
    for (durability, check) in [("quorum", "subscribe"), ("quorum", "both"), ("memory", "both")] {
        let mut nodes =
            two_tenants(1, &format!("mqtt.session_durability = {durability}\nzone.external.acl_read_check = {check}"));
        let node = &mut nodes[0];
        let assign = |topic: &str| {
            let body = json!({"clientid": "d", "topic": topic, "qos": 1}).to_string();
            crate::node::until("it is assigned", || {
                platform(node, "POST /api/v4/mqtt/subscribe?_tenant=acme", &body)["code"] == 0
            });
        };
        let [ann, mut bob] = ["ann", "bob"].map(|user| device(node, user, "d").expiry(600).open());
        bob.subscribe("end", 1);
        assign("closed/1");
        assign("$share/g/closed/2");
        [ann, bob].into_iter().for_each(Client::close);
        assign("closed/3");
        // A session in memory ends with its node.
        if durability == "quorum" {
            node.stop();
            node.start();
        }
        let mut root = device(node, "root", "d").expiry(600).open();
        for round in ["absent", "checked"] {
            for tenant in ["bolt", "acme"] {
                (1..=3).for_each(|number| root.publish(&format!("$tenants/{tenant}/closed/{number}"), tenant, 1));
            }
            root.publish("$tenants/bolt/end", "end", 1);
            let [mut ann, mut bob] = ["ann", "bob"].map(|user| device(node, user, "d").expiry(600).open());
            let mut lines = [(); 3].map(|()| ann.message().line());
            lines.sort();
            assert_eq!(lines, ["closed/1 acme", "closed/2 acme", "closed/3 acme"], "{durability} {check} {round}");
            assert_eq!(bob.lines_until("end"), NOTHING);
            ctl(node, &format!("acl add _all {round} pub deny --tenant acme")).ok();
            [ann, bob].into_iter().for_each(Client::close);
        }
    }
}

#[test]
fn bans_of_client_ids_and_flapping_stay_on_their_side() {
    let nodes = two_tenants(1, "zone.external.enable_flapping_detect = on\nflapping_detect_policy = 4, 10m, 10m");
    let node = &nodes[0];
    let [mut ann, mut bob, mut root] = ["ann", "bob", "root"].map(|user| device(node, user, "d").open());
    ctl(node, "banned add clientid d").ok();
    root.ended();
    assert_eq!(node.connect("d").refused(), BANNED);
    ann.ping();
    ctl(node, "banned add clientid d --tenant acme").ok();
    ann.ended();
    assert_eq!(device(node, "ann", "d").refused(), BANNED);
    bob.ping();
    device(node, "bob", "d").open();
    (0..3).for_each(|_| device(node, "ann", "flapping").open().close());
    assert_eq!(device(node, "ann", "flapping").refused(), BANNED);
    crate::node::until("the ban is stored", || ctl(node, "banned list").ok().contains("$tenants/acme/flapping"));
    device(node, "bob", "flapping").open();
    node.client("flapping");
}

#[test]
fn a_device_cannot_steer_a_republished_message_into_another_tenant() {
    let nodes = cluster_with(1, crate::delayed::switch_on);
    let node = &nodes[0];
    add_users(node);
    for (from, target) in [("now", "${topic}/out"), ("later", "$delayed/0/${payload}")] {
        let params = json!({"target_topic": target, "target_qos": 0, "payload_tmpl": "${username}"});
        let actions = json!([{"name": "republish", "params": params}]);
        let sql = format!(r#"SELECT * FROM "{from}", "$tenants/+/{from}""#);
        node.ctl(&["rules", "create", &sql, &actions.to_string()]).ok();
    }
    let mut bob = device(node, "bob", "d").open();
    bob.subscribe("+/out", 0);
    node.client("plain").publish("later", "$tenants/bolt/later/out", 1);
    device(node, "ann", "d").open().publish("later", "$tenants/bolt/later/out", 1);
    for topic in ["later", "now"] {
        bob.publish(topic, "$tenants/bolt/later/out", 0);
        assert_eq!(bob.message().text(), "bob");
    }
}

#[test]
fn published_events_of_rules_leave_out_the_clients_of_tenants() {
    let mut node = Node::new();
    crate::plugins::configure(&node, "emqx_rule_engine", "rule_engine.events.client_connected = on, qos1\n");
    node.set("node.shards", "1");
    add_users(node.start());
    let mut plain = node.client("plain");
    plain.subscribe("$events/#", 1);
    node.ctl(&[
        "rules",
        "create",
        r#"SELECT * FROM "$events/client_connected""#,
        r#"[{"name": "do_nothing", "params": {}}]"#,
    ])
    .ok();
    device(&node, "ann", "hidden").open();
    node.client("shown");
    assert!(plain.message().text().contains("shown"));
}
