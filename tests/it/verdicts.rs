//! A message trace and `acl explain` tell what the real path decides.

use serde_json::{Value, json};

use crate::client::Client;
use crate::node::{Node, until};
use crate::plugins::{change, configure, service};
use crate::rules::{data, get};

const OWN: &str = r#"own.acl line 1: {allow,all,pubsub,["users/${username}/#"]}"#;
const REST: &str = "own.acl line 2: {deny,all}";

fn ctl(node: &Node, line: &str) -> String {
    node.ctl(&Vec::from_iter(line.split(' '))).ok().to_owned()
}

/// Starts a node with the users `pump` and `root`, and `oven` of the tenant `acme`.
fn closed_node() -> Node {
    let mut node = Node::new();
    let rules = node.conf().with_file_name("own.acl");
    std::fs::write(&rules, "{allow, all, pubsub, [\"users/${username}/#\"]}.\n{deny, all}.\n").unwrap();
    node.set("acl_file", &rules.display().to_string());
    node.set("allow_anonymous", "false");
    node.start();
    ctl(&node, "tenants add acme --max-connections 1");
    for user in ["oven secret --tenant acme", "pump secret", "root secret"] {
        ctl(&node, &format!("users add {user}"));
    }
    ctl(&node, "users superuser root on");
    node
}

fn log_in(node: &Node, name: &str) -> Client {
    node.connect(name).login(name, "secret").expiry(600).open()
}

/// Publishes a message, and returns the step of the ACL in its trace.
fn verdict(node: &Node, client: &mut Client, topic: &str, qos: u8) -> String {
    let messages = || get(node, "messages/trace")["messages"].as_array().unwrap().clone();
    let before = messages().len();
    client.publish_with(topic, "x", qos, false, vec![]);
    let mut text = None;
    until(topic, || {
        text = messages().get(before).and_then(|it| it["steps"][1]["text"].as_str().map(str::to_owned));
        text.is_some()
    });
    text.unwrap()
}

#[test]
fn a_trace_names_the_rule_that_has_decided() {
    let node = &closed_node();
    change(node, "load", "emqx_mod_delayed");
    let [mut oven, mut pump, mut root] = ["oven", "pump", "root"].map(|name| log_in(node, name));
    ctl(node, "message follow-client oven 1 --tenant acme");
    assert_eq!(get(node, "messages/trace")["clientid"], "$tenants/acme/oven");
    ctl(node, "message follow d/# 1 --tenant acme");
    assert_eq!(get(node, "messages/trace")["topic"], "$tenants/acme/d/#");
    data(node, "POST messages/trace", json!({"clientid": "$tenants/acme/oven"}));
    for qos in [1, 1, 2] {
        assert_eq!(verdict(node, &mut oven, "users/oven/a", qos), format!("allowed: {OWN}"));
    }
    assert_eq!(verdict(node, &mut oven, "users/pump/a", 1), format!("denied: {REST}"));
    data(node, "POST messages/trace", json!({"clientid": "pump"}));
    assert_eq!(verdict(node, &mut pump, "$delayed/900/users/oven/a", 1), format!("denied: {REST}"));
    data(node, "POST messages/trace", json!({"clientid": "root"}));
    assert!(verdict(node, &mut root, "any", 1).starts_with("allowed: It logged in as a superuser"));
    assert!(verdict(node, &mut root, "$tenants/acme/a", 1).starts_with("denied: Only a platform client"));
}

#[test]
fn a_trace_tells_the_answer_of_a_back_end_from_its_cache_and_its_failure() {
    let mut node = Node::new();
    let (service, url) = (service(&node, node.port(6)), format!("http://127.0.0.1:{}", node.port(6)));
    let lines = format!(
        "auth.http.auth_req.url = {url}/login\nauth.http.auth_req.params = username=%u,password=%P\n\
         auth.http.acl_req.url = {url}/only/t\nauth.http.acl_req.params = username=%u,topic=%t"
    );
    configure(&node, "emqx_auth_http", &lines);
    let node = &*node.start();
    change(node, "load", "emqx_auth_http").ok();
    let mut joe = node.connect("c").login("joe", "p").open();
    data(node, "POST messages/trace", json!({"topic": "#"}));
    for (topic, expected) in [
        ("t", "allowed: http allows it."),
        ("t", "allowed: The ACL cache has this answer of http."),
        ("u", "denied: http denies it."),
        ("u", "denied: The ACL cache has this answer of http."),
    ] {
        assert_eq!(verdict(node, &mut joe, topic, 1), expected);
    }
    let result = |id| get(node, &format!("explain?action=publish&topic=u&username=joe&clientid={id}"))["result"].take();
    assert_eq!(["c", "absent"].map(result), ["deny", "unknown"], "its login may make it a superuser");
    drop(service);
    assert_eq!(verdict(node, &mut joe, "v", 0), "denied: http has failed.");

    let explain = |more: &str| ctl(node, &format!("acl explain c publish t {more}"));
    assert_eq!(joe.publish_with("t", "x", 1, false, vec![]), 0x10);
    let cached = explain("qos1");
    assert!(cached.starts_with("allow: The ACL cache has") && cached.contains("http has failed"), "{cached}");
    for other in ["qos2", "qos1 --address 10.0.0.7", "qos1 --username ann"] {
        assert!(!explain(other).contains("cache"), "{other}");
    }
    ctl(node, "acl cache-clean c");
    assert!(explain("qos1").starts_with("deny: http has failed"));
}

#[test]
fn an_explanation_knows_the_login_of_an_absent_client_and_the_limits_of_its_tenant() {
    let node = &closed_node();
    let result = |query: &str| -> Value { get(node, &format!("explain?{query}"))["result"].take() };
    ctl(node, "acl add _all open pub allow");
    log_in(node, "root").close();
    until("it is absent", || get(node, "clients/root")[0]["connected"] == false);
    for (query, expected) in [
        ("clientid=root&topic=any", "allow"),
        ("clientid=new&username=root&topic=any", "allow"),
        ("clientid=new&username=pump&topic=any", "deny"),
        ("clientid=new&topic=open", "unknown"),
        ("clientid=new&topic=open&anonymous=true", "deny"),
        ("clientid=new&topic=open&username=nobody", "deny"),
        ("clientid=new&topic=open&username=pump", "allow"),
    ] {
        assert_eq!(result(&format!("action=publish&{query}")), expected, "{query}");
    }
    ctl(node, "users superuser root off");
    assert_eq!(result("action=publish&clientid=root&topic=any"), "deny");

    assert_eq!(result("action=connect&clientid=second&username=oven"), "allow");
    let _oven = log_in(node, "oven");
    assert_eq!(node.connect("second").login("oven", "secret").refused(), 0x97);
    assert_eq!(result("action=connect&clientid=second&username=oven"), "deny");
    assert_eq!(result("action=connect&clientid=oven&username=oven"), "allow", "it replaces its connection");
    assert!(ctl(node, "acl explain oven publish users/oven/a --tenant acme").starts_with(&format!("allow: {OWN}")));
}

#[test]
fn an_explanation_names_what_it_has_assumed_and_the_real_cause_of_a_refusal() {
    let node = &closed_node();
    let mut root = log_in(node, "root");
    let explain = |words: &str, start: &str| {
        let text = ctl(node, &format!("acl explain {words}"));
        assert!(text.starts_with(start), "{words}: {text}");
        text
    };
    let assumed = explain("root publish t", "allow");
    assert!(assumed.contains("QoS 0 was assumed") && assumed.contains("not retained was assumed"), "{assumed}");
    assert!(!explain("root publish t qos1,retained", "allow").contains("assumed"));

    change(node, "load", "emqx_mod_delayed");
    for (topic, is_valid) in [("5/x", true), ("abc/x", false), ("5", false), ("5/$delayed/5/x", false)] {
        let topic = format!("$delayed/{topic}");
        assert_eq!(root.publish_with(&topic, "x", 1, false, vec![]) < 0x80, is_valid, "{topic}");
        explain(&format!("root publish {topic}"), if is_valid { "allow" } else { "deny: The topic is not $delayed/" });
    }
    explain("root subscribe $exclusive/a", "deny: exclusive_subscription is off");

    // Another user does not get the rights of the session.
    let other = explain("root publish t --username pump", &format!("deny: {REST}"));
    assert!(other.contains("judged as asked, with the user name pump"), "{other}");
    assert!(explain("root publish t --anonymous", "deny").contains("judged as asked, with no user name"));

    explain("new publish users/nobody/a --username nobody", "deny: It cannot log in");
    explain("new publish users/pump/a --username pump", "allow");
    ctl(node, "banned add username pump");
    explain("new publish users/pump/a --username pump", "deny: It cannot log in: Its user name is banned");
}

#[test]
fn the_history_names_the_tenant_as_the_cause_of_a_refusal() {
    let node = &closed_node();
    ctl(node, "tenants suspend acme");
    assert_eq!(node.connect("c").login("oven", "secret").refused(), 0x87);
    assert!(ctl(node, "clients history c --tenant acme").contains("Its tenant is suspended"));
}
