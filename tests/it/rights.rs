//! The ACL with the shipped files: it does what its rules say, and a stricter default destroys nothing (decisions/access.md#the-acl-at-delivery,
//! decisions/access.md#a-stricter-default-destroys-nothing).

use std::fs;

use serde_json::json;

use crate::client::{Client, Connect, Level};
use crate::http_api::{API, send};
use crate::live::{has_alarm, remove_lines};
use crate::node::{Node, cluster_with, until};
use crate::tenants::{PASSWORD, add_api_key, add_tenant, add_user, await_user, ctl, device};
use crate::web_logins::token;

const NOT_AUTHORIZED: u8 = 0x87;

/// Starts a node with the superuser `boss`, and the users `ann` and `bob`.
fn with_users(lines: &str) -> Node {
    let mut node = Node::as_shipped();
    node.line(lines);
    node.start();
    for name in ["boss", "ann", "bob"] {
        ctl(&node, &format!("users add {name} {PASSWORD}")).ok();
    }
    ctl(&node, "users superuser boss on").ok();
    node
}

fn client(node: &Node, user: &str) -> Client {
    device(node, user, user).open()
}

fn persistent(node: &Node, user: &str) -> Connect {
    device(node, user, user).keep().expiry(600)
}

fn may_publish(client: &mut Client, topic: &str) -> bool {
    client.publish_with(topic, "", 1, false, vec![]) != NOT_AUTHORIZED
}

fn may_subscribe(client: &mut Client, filter: &str) -> bool {
    client.subscribe_code(filter, 1, vec![]) != NOT_AUTHORIZED
}

fn send_secret_and_open(boss: &mut Client, qos: u8) {
    boss.publish("plant/secret", "secret", qos);
    boss.publish("plant/open", "open", qos);
}

fn has_open_acl(node: &Node) -> bool {
    node.json(&["security"])["findings"].as_array().unwrap().iter().any(|it| it["id"] == "open_acl")
}

#[test]
fn a_denied_topic_arrives_by_no_wider_filter() {
    for durability in ["memory", "quorum"] {
        let node = with_users(&format!("mqtt.session_durability = {durability}"));
        let (mut boss, mut early) = (client(&node, "boss"), device(&node, "ann", "early").open());
        early.subscribe("+/#", 1);
        boss.retain("plant/secret", "secret");
        assert_eq!(early.message().text(), "secret");
        ctl(&node, "acl add username ann plant/secret sub deny").ok();
        let (mut ann, mut bob) = (persistent(&node, "ann").open(), client(&node, "bob"));
        ann.subscribe("plant/#", 1);
        assert_eq!(bob.subscribe("plant/#", 1).message().text(), "secret");
        for qos in [0, 1] {
            send_secret_and_open(&mut boss, qos);
            assert_eq!([&mut early, &mut ann].map(|it| it.message().text()), ["open"; 2]);
            assert_eq!(bob.lines_until("open").len(), 1);
        }
        ann.close();
        send_secret_and_open(&mut boss, 1);
        assert_eq!(persistent(&node, "ann").open().lines_until("open"), [""; 0]);
        ctl(&node, "acl explain early receive plant/secret").has("deny: An ACL rule of its user name");
    }
}

#[test]
fn a_denied_topic_comes_from_no_stream_and_goes_to_another_worker() {
    let node = with_users("");
    ctl(&node, "acl add username ann plant/secret sub deny").ok();
    ctl(&node, "streams create all plant/#").ok();
    ctl(&node, "queues create jobs plant/#").ok();
    let (mut boss, mut ann, mut bob) = (client(&node, "boss"), client(&node, "ann"), persistent(&node, "bob").open());
    let mut worker = device(&node, "ann", "worker").keep().expiry(600).open();
    worker.subscribe("$share/jobs/plant/#", 1);
    bob.subscribe("$share/jobs/plant/#", 1);
    (0..6).for_each(|_| boss.publish("plant/secret", "secret", 1));
    assert!((0..6).all(|_| bob.message().text() == "secret"));
    bob.unsubscribe("$share/jobs/plant/#");
    boss.publish("plant/open", "open", 1);
    assert_eq!(worker.message().text(), "open");
    assert_eq!(ann.subscribe("$stream/all@earliest", 1).message().text(), "open");
}

#[test]
fn a_subscription_that_is_granted_past_a_denial_keeps_its_messages_but_for_a_narrower_one() {
    let node = with_users("module.subscription.1.topic = news");
    let rules = r##"{deny, all, subscribe, ["plant/secret"]}.
        {allow, all, subscribe, [{eq, "plant/#"}]}.
        {deny, all, subscribe, ["plant/#", "news"]}.
        {deny, all}."##;
    fs::write(node.root.join("etc/acl.conf"), rules).unwrap();
    ctl(&node, "modules reload emqx_mod_acl_internal").has("This cuts off").ok();
    ctl(&node, "modules load emqx_mod_subscription").ok();
    let (mut boss, mut ann) = (client(&node, "boss"), client(&node, "ann"));
    ann.subscribe("plant/#", 1);
    send_secret_and_open(&mut boss, 1);
    boss.publish("news", "news", 1);
    assert_eq!([ann.message().text(), ann.message().text()], ["open", "news"]);

    ctl(&node, "conf set acl_read_check subscribe").ok();
    send_secret_and_open(&mut boss, 1);
    assert_eq!(ann.message().text(), "secret");
}

#[test]
fn only_rules_allow_from_the_first_allowing_rule_on_and_for_good() {
    let mut node = with_users("");
    let mut bob = client(&node, "bob");
    bob.subscribe("news", 1);
    for rule in ["username ann $SYS/# sub allow", "username ann $stream/# sub allow", "_all secret pubsub deny"] {
        assert_eq!(ctl(&node, &format!("acl add {rule}")).err, "");
    }
    assert!(may_publish(&mut bob, "any") && has_open_acl(&node));

    let first = ctl(&node, "acl add username ann ann/# pubsub allow");
    first.has("only ACL rules allow. This cuts off the users bob, and the clients bob.").ok();
    assert_eq!(bob.ended(), Some(NOT_AUTHORIZED));
    assert_eq!(ctl(&node, "acl add username ann more pub allow").err, "");
    let mut ann = client(&node, "ann");
    assert!(may_publish(&mut ann, "ann/a") && !may_publish(&mut ann, "any") && !may_subscribe(&mut ann, "$foo/x"));
    assert!(!has_open_acl(&node));

    for topic in ["ann/#", "more"] {
        ctl(&node, &format!("acl del username ann {topic}")).ok();
    }
    assert!(!may_publish(&mut ann, "ann/a"));
    node.stop();
    assert!(!may_publish(&mut client(node.start(), "ann"), "ann/a"));
    ctl(&node, "conf set acl_nomatch allow").ok();
    assert!(may_publish(&mut client(&node, "ann"), "ann/a"));
}

#[test]
fn the_shipped_rules_keep_only_sys_to_this_host() {
    let node = with_users("listener.tcp.external.proxy_protocol = on");
    for (address, is_local) in [("192.0.2.7", false), ("127.0.0.1", true)] {
        let mut ann = device(&node, "ann", "ann").proxied_for(address).open();
        assert!(may_publish(&mut ann, "any") && may_publish(&mut ann, "$foo/x") && may_subscribe(&mut ann, "#"));
        assert_eq!([may_publish(&mut ann, "$SYS/a"), may_subscribe(&mut ann, "$SYS/#")], [is_local; 2]);
    }
}

#[test]
fn the_report_knows_that_a_denial_of_all_leaves_the_topics_with_a_dollar() {
    let node = with_users("");
    ctl(&node, "acl add _all # pubsub deny").ok();
    assert!(may_publish(&mut client(&node, "ann"), "$foo/x"));
    ctl(&node, "security").has("else ALLOW").has("for topics that begin with $");
}

#[test]
fn the_rule_of_a_tenant_closes_that_tenant_until_it_is_deleted() {
    let node = with_users("");
    for (tenant, user) in [("acme", "amy"), ("bolt", "ben")] {
        add_tenant(&node, tenant);
        add_user(&node, tenant, user);
    }
    let first = ctl(&node, "acl add username other own pub allow --tenant acme");
    first.has("for the tenants acme. This cuts off the users amy.").ok();
    assert_eq!(["amy", "ben", "ann"].map(|user| may_publish(&mut client(&node, user), "any")), [false, true, true]);
    ctl(&node, "tenants delete acme --yes").ok();
    until("the name is free", || ctl(&node, "tenants add acme").out.starts_with("ok"));
    add_user(&node, "acme", "amy");
    assert!(may_publish(&mut client(&node, "amy"), "any"));
}

#[test]
fn a_session_that_a_default_denies_keeps_its_subscriptions_and_messages() {
    for durability in ["memory", "quorum"] {
        let nodes = cluster_with(2, |node| {
            remove_lines(node, "acl_nomatch");
            node.set("mqtt.session_durability", durability);
        });
        for name in ["ann", "bob"] {
            ctl(&nodes[0], &format!("users add {name} {PASSWORD}")).ok();
        }
        await_user(&nodes, "bob");
        let [mut ann, mut bob] = ["ann", "bob"].map(|user| persistent(&nodes[0], user).open());
        ann.subscribe("news", 1).subscribe("more", 1);
        ann.close();
        bob.subscribe("news", 1);
        ctl(&nodes[0], "acl add clientid source # pub allow").has("the clients ann, bob").ok();
        assert_eq!(bob.ended(), Some(NOT_AUTHORIZED));
        until("the rule has arrived", || ctl(&nodes[1], "acl list").out.contains("source"));
        let mut source = nodes[0].client("source");
        source.publish("news", "waits", 1);
        for node in &nodes {
            assert_eq!(["ann", "bob"].map(|user| persistent(node, user).refused()), [NOT_AUTHORIZED; 2]);
        }
        until("an alarm names them", || has_alarm(&nodes[1], "acl_denies_session"));

        for topic in ["news", "more"] {
            ctl(&nodes[1], &format!("acl add _all {topic} sub allow")).ok();
        }
        until("the rules have arrived", || ctl(&nodes[0], "acl list").out.contains("more"));
        for user in ["ann", "bob"] {
            let mut back = persistent(&nodes[1], user).open();
            assert_eq!(back.message().text(), "waits", "{durability}");
            back.close();
        }
        until("the alarm ends", || !has_alarm(&nodes[1], "acl_denies_session"));

        // The removal of a rule is a decision of the operator, and ends only its subscription.
        ctl(&nodes[0], "acl del _all news").ok();
        until("the removal has arrived", || !ctl(&nodes[1], "acl list").out.contains("news"));
        let mut ann = persistent(&nodes[0], "ann").open();
        source.publish("news", "denied", 1);
        source.publish("more", "last", 1);
        assert!(ann.lines_until("last").iter().all(|line| line != "news denied"), "{durability}");
    }
}

#[test]
fn a_stored_session_remembers_the_acl_of_its_last_login() {
    let mut node = with_users("acl_nomatch = allow");
    ctl(&node, "acl add _all other pubsub allow").ok();
    persistent(&node, "ann").open().subscribe("news", 1);
    node.stop();
    remove_lines(&node, "acl_nomatch");
    client(node.start(), "boss").publish("news", "waits", 1);
    assert_eq!(persistent(&node, "ann").refused(), NOT_AUTHORIZED);
    ctl(&node, "acl add _all news sub allow").ok();
    assert_eq!(persistent(&node, "ann").open().message().text(), "waits");
    node.stop();
    ctl(node.start(), "acl del _all news").ok();
    persistent(&node, "ann").open().ping();
}

#[test]
fn a_denied_message_is_not_acknowledged_as_if_it_had_arrived() {
    let node = with_users("");
    ctl(&node, "acl add _all secret pub deny").ok();
    let old = || device(&node, "ann", "old-pump").level(Level::V311).open();
    for qos in [1, 2] {
        let mut pump = old();
        pump.publish("secret", "", 0);
        pump.ping();
        pump.send_publish("secret", b"", qos, false, vec![]);
        assert!(matches!(pump.packet(), crate::client::Packet::Closed));
    }
    let mut new = client(&node, "bob");
    assert!(!may_publish(&mut new, "secret") && may_publish(&mut new, "open"));
    until("the alarm is raised", || has_alarm(&node, "acl_denies_messages"));
    let alarms = node.json(&["alarms", "list"]).to_string();
    assert!(["old-pump (secret)", "Add a rule", "acl_deny_action = ignore"].iter().all(|it| alarms.contains(it)));
    ctl(&node, "conf set acl_deny_action ignore").ok();
    old().publish("secret", "", 1);
}

#[test]
fn a_tenant_undoes_no_ban_and_no_denial_of_the_platform() {
    let mut node = Node::new();
    let rules = "{deny, all, pubsub, [\"by/file\"]}.\n{deny, all}.";
    fs::write(node.root.join("etc/acl.conf"), rules).unwrap();
    let node = &*node.start();
    add_tenant(node, "acme");
    add_user(node, "acme", "amy");
    let key = add_api_key(node, "acme", "key", "administrator");
    let ask = |request: &str, body: serde_json::Value| send(node, API, &key, request, &body.to_string()).body;
    let denied = ["by/user", "by/all", "by/tenant", "by/file"];
    for rule in
        ["username amy by/user pubsub deny", "_all by/all pubsub deny", "_all by/tenant pubsub deny --tenant acme"]
    {
        ctl(node, &format!("acl add {rule}")).ok();
    }
    let allow = |topic: &str| json!({"topic": topic, "action": "pubsub", "access": "allow"});
    for (request, body) in [
        ("DELETE /api/v4/acl/$all/topic/by%2Ftenant", json!({})),
        ("POST /api/v4/acl", allow("by/tenant")),
        ("DELETE /api/v5/authorization/sources/built_in_database/rules/all", json!({})),
    ] {
        ask(request, body);
        ctl(node, "acl list --tenant acme").has("deny");
    }
    for (request, body) in
        [("POST /api/v4/acl", allow("#")), ("PUT /api/v4/auth_username/amy", json!({"is_superuser": true}))]
    {
        assert!(ask(request, body).contains(r#""code":0"#));
        let mut amy = client(node, "amy");
        assert!(denied.iter().all(|topic| !may_publish(&mut amy, topic) && !may_subscribe(&mut amy, topic)));
        let assigned = ask("POST /api/v4/mqtt/subscribe", json!({"clientid": "amy", "topic": "by/+"}));
        assert!(assigned.contains("the platform denies"), "{assigned}");
        amy.subscribe("by/#", 1);
        for topic in denied.into_iter().chain(["by/nobody"]) {
            ask("POST /api/v4/mqtt/publish", json!({"topic": topic, "payload": topic, "qos": 1}));
        }
        assert_eq!(amy.message().topic, "by/nobody");
        assert!(may_publish(&mut amy, "own"));
    }

    let ban = |who: &str| json!({"as": "clientid", "who": who, "until": 4_000_000_000u64, "reason": "unpaid"});
    crate::tenants::platform(node, "POST /api/v4/banned?_tenant=acme", &ban("theirs").to_string());
    assert!(!ask("GET /api/v4/banned", json!({})).contains("unpaid"));
    ask("POST /api/v4/banned", ban("own"));
    assert!(ask("POST /api/v4/banned", ban("theirs")).contains("only the platform"));
    for who in ["own", "theirs"] {
        ask(&format!("DELETE /api/v4/banned/clientid/{who}"), json!({}));
    }
    device(node, "amy", "own").open();
    assert_eq!(device(node, "amy", "theirs").refused(), 0x8A);
    ctl(node, "banned del clientid theirs --tenant acme").ok();
    device(node, "amy", "theirs").open();
}

#[test]
fn a_name_that_the_login_has_not_proved_gains_no_topic() {
    let node = with_users(
        "auth.source.1.type = built_in\nauth.source.2.type = jwt\nauth.source.2.secret = long-enough-secret",
    );
    ctl(&node, "acl add _all of/${username} pub allow").ok();
    ctl(&node, "acl add username eve eves pub allow").ok();
    for (claims, is_proved) in [("{}", false), (r#"{"sub": "joe"}"#, false), (r#"{"sub": "eve"}"#, true)] {
        let mut eve = node.connect("").login("eve", &token("long-enough-secret", claims)).open();
        assert_eq!(["of/eve", "eves"].map(|topic| may_publish(&mut eve, topic)), [is_proved; 2], "{claims}");
    }

    let node = with_users("");
    ctl(&node, "acl add _all of/${username} pub allow").ok();
    ctl(&node, "clientid add pump secret").ok();
    for (name, is_proved) in [("ann", false), ("nobody", false), ("pump", true)] {
        let mut pump = node.connect("pump").login(name, "secret").open();
        assert_eq!(may_publish(&mut pump, &format!("of/{name}")), is_proved, "{name}");
    }
}

#[test]
fn a_slash_in_a_name_widens_no_mount_point() {
    let node = with_users("mqtt.mountpoint = %c/");
    device(&node, "ann", "pump").open();
    for id in ["pump/cmd", "$SYS"] {
        assert_eq!(device(&node, "ann", id).refused(), 0x85);
    }
    node.logs("acl_placeholder_slashes = on");
    ctl(&node, "conf set acl_placeholder_slashes on").ok();
    device(&node, "ann", "pump/cmd").open();
}
