//! Tests of `emqx_exhook` against `hook_server.py`, a server on Debian's grpcio.

use std::fs;
use std::time::Duration;

use serde_json::{Value, json};

use crate::authority::Authority;
use crate::client::{Client, Packet};
use crate::http_api::{API, send};
use crate::node::{Node, cluster, until_within};
use crate::plugins::{change, configure};
use crate::process::Process;
use crate::web_logins::with_plugin;

const PLUGIN: &str = "emqx_exhook";
const ALL_HOOKS: &str = "client.connect,client.connack,client.connected,client.disconnected,client.authenticate,client.check_acl,\
    client.subscribe,client.unsubscribe,session.created,session.subscribed,session.unsubscribed,session.resumed,session.discarded,\
    session.takeovered,session.terminated,message.publish,message.delivered,message.acked,message.dropped";

fn until(what: &str, done: impl FnMut() -> bool) {
    until_within(Duration::from_secs(60), what, done);
}

fn port(node: &Node, name: &str) -> u16 {
    node.port(if name == "a" { 6 } else { 7 })
}

/// Starts the server `a` or `b`.
pub fn server(node: &Node, name: &str, arguments: &[&str]) -> Process {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/it/hook_server.py");
    let (proto, port) = (concat!(env!("CARGO_MANIFEST_DIR"), "/docs/guide"), port(node, name));
    Process::start(
        "/usr/bin/python3",
        &[&[script, proto, name, &port.to_string()], arguments].concat(),
        &node.root,
        name,
    )
    .listening(port)
}

fn set(node: &Node, servers: &[&str], lines: &str) {
    let url = |name: &&str| format!("exhook.server.{name}.url = http://127.0.0.1:{}\n", port(node, name));
    let urls: String = servers.iter().map(url).collect();
    configure(node, PLUGIN, &format!("{urls}exhook.request_timeout = 60s\nexhook.auto_reconnect = 1s\n{lines}"));
}

pub fn reload(node: &Node, servers: &[&str], lines: &str) {
    set(node, servers, lines);
    change(node, "reload", PLUGIN).ok();
}

fn calls(node: &Node, name: &str) -> Vec<Value> {
    let text = fs::read_to_string(node.root.join(format!("{name}.calls"))).unwrap_or_default();
    text.lines().filter_map(|line| serde_json::from_str(line).ok()).collect()
}

fn includes(whole: &Value, part: &Value) -> bool {
    part.as_object().map_or(whole == part, |fields| fields.iter().all(|(name, value)| includes(&whole[name], value)))
}

/// Waits for a call of the server `a` with these fields. A field with its default value is `null`.
pub fn got(node: &Node, method: &str, mut fields: Value) {
    fields["call"] = method.into();
    until(&fields.to_string(), || calls(node, "a").iter().any(|call| includes(call, &fields)));
}

fn enters(node: &Node, password: &str) -> bool {
    matches!(node.connect("new").login("joe", password).answer().1, Packet::Connack { code: 0, .. })
}

fn has_alarm(node: &Node) -> bool {
    node.ctl(&["alarms", "list"]).out.contains("hook_server_down/a")
}

/// Publishes a message that the server holds until [`release`]. Returns its packet identifier.
fn hold(node: &Node, client: &mut Client, gate: &str, qos: u8) -> u16 {
    let payload = format!("await {gate}");
    let id = client.send_publish("t/1", payload.as_bytes(), qos, false, vec![]);
    got(node, "OnMessagePublish", json!({"message": {"payload": payload}}));
    id
}

fn release(node: &Node, gate: &str) {
    fs::write(node.root.join(gate), "").unwrap();
}

#[test]
fn a_server_gets_all_21_calls() {
    let mut node = with_plugin(PLUGIN, "");
    let _server = server(&node, "a", &[ALL_HOOKS]);
    set(&node, &["a"], "");
    node.start();
    let connect = || node.connect("meter").login("joe", "a-yes").keep_alive(77);
    let mut client = connect().keep().expiry(300).open();
    client.subscribe("$share/g/t/+", 1).publish("t/1", "hello", 1);
    assert_eq!(client.message().text(), "hello +a");
    client.unsubscribe("$share/g/t/+");
    client.publish("nobody", "lost", 1);
    let _resumed = connect().keep().expiry(300).open();
    connect().open().close();
    node.ctl(&["exhook", "server", "list"])
        .has("Server(name=a, hooks=#{'client.authenticate' => #{},")
        .has("active=true");
    node.ctl(&["exhook", "server", "stats"]).has("a.message.publish                  :2\n");
    node.ctl(&["broker", "metrics"]).has("exhook.a.message.publish");
    let who = json!({"clientid": "meter", "username": "joe", "password": null, "anonymous": null, "sockport": node.mqtt().port()});
    let headers = json!({"username": "joe", "protocol": "mqtt", "peerhost": "127.0.0.1"});
    let expected = json!({
        "OnProviderLoaded": {"broker": {"sysdescr": "FlockMQ"}},
        "OnClientConnect": {"conninfo": {"proto_ver": "5", "keepalive": 77}, "props": [{"name": "Session-Expiry-Interval", "value": "300"}]},
        "OnClientAuthenticate": {"clientinfo": {"password": "a-yes", "anonymous": true}, "result": null},
        "OnClientConnack": {"result_code": "success"},
        "OnClientConnected": {"clientinfo": who},
        "OnClientCheckAcl": {"clientinfo": who, "type": "SUBSCRIBE", "topic": "t/+", "result": true},
        "OnClientSubscribe": {"topic_filters": [{"name": "t/+", "qos": 1}]},
        "OnSessionSubscribed": {"topic": "t/+", "subopts": {"qos": 1, "share": "g"}},
        "OnMessagePublish": {"message": {"from": "meter", "qos": 1, "payload": "hello", "headers": headers}},
        "OnMessageDelivered": {"clientinfo": who, "message": {"payload": "hello +a"}},
        "OnMessageAcked": {"message": {"topic": "t/1"}},
        "OnMessageDropped": {"message": {"topic": "nobody"}, "reason": "no_subscribers"},
        "OnClientUnsubscribe": {"topic_filters": [{"name": "t/+"}]},
        "OnSessionUnsubscribed": {"topic": "t/+"},
        "OnSessionCreated": {}, "OnSessionResumed": {}, "OnSessionTakeovered": {}, "OnSessionDiscarded": {},
        "OnClientDisconnected": {"reason": "normal"},
        "OnSessionTerminated": {"reason": "normal"},
    });
    expected.as_object().unwrap().iter().for_each(|(method, fields)| got(&node, method, fields.clone()));
    node.stop();
    got(&node, "OnProviderUnloaded", json!({}));
    assert!(calls(&node, "a").iter().all(|call| call["meta"]["node"] == node.name));
}

#[test]
fn servers_decide_about_logins_and_the_acl_in_their_order() {
    let node = &cluster(1)[0];
    let _servers = ["a", "b"].map(|name| server(node, name, &["client.authenticate,client.check_acl"]));
    reload(node, &["b", "a"], "");
    let passwords = ["other", "a-yes b-no", "a-no b-yes", "a-maybe b-no", "a-fails b-yes"];
    assert_eq!(passwords.map(|it| enters(node, it)), [true, true, false, false, false]);
    let mut client = node.client("c");
    let filters = ["a-yes/b-no", "a-maybe/b-no", "a-fails", "other"];
    assert_eq!(filters.map(|it| client.subscribe_code(it, 0, vec![])), [0, 0x87, 0x87, 0]);
    assert_eq!(client.publish_with("a-no", "x", 1, false, vec![]), 0x87);

    node.ctl(&["exhook", "server", "disable", "a"]).has("ok");
    node.ctl(&["exhook", "server", "list"]).has("Server(name=a, hooks=#{}, active=false)");
    assert!(enters(node, "a-no"));
    client.publish("a-no", "the cache is empty", 1);
    node.ctl(&["exhook", "server", "enable", "a"]).has("ok");
    node.ctl(&["exhook", "server", "enable", "c"]).has("no hook server c").fails();
    set(node, &[], "exhook.server.a.url = nowhere");
    change(node, "reload", PLUGIN).has("exhook.server.a.url").fails();
    assert!(!enters(node, "a-no"));

    node.ctl(&["user", "add", "joe", "a-no"]).ok();
    std::fs::write(node.root.join("etc/acl.conf"), "{allow, all}.").unwrap();
    node.ctl(&["modules", "reload", "emqx_mod_acl_internal"]).ok();
    reload(node, &["a"], "exhook.hook_priority = -1");
    assert!(enters(node, "a-no"));
    client.publish("a-no", "acl.conf comes first", 1);
    reload(node, &["a", "b"], "exhook.hook_priority = 1\nexhook.request_failed_action = ignore");
    assert!(!enters(node, "a-no") && enters(node, "a-fails b-yes"));
    change(node, "unload", PLUGIN).ok();
    assert!(enters(node, "a-no"));
    change(node, "load", "emqx_lua_hook").has(PLUGIN).fails();
}

#[test]
fn no_verdict_is_cached_after_an_ignored_failure() {
    let mut node = with_plugin(PLUGIN, "");
    node.set("allow_anonymous", "true");
    set(&node, &["a"], "exhook.request_failed_action = ignore");
    let _server = server(&node, "a", &["client.check_acl"]);
    let mut client = node.start().client("device");
    for (topic, requests) in [("a-fails", 2), ("a-yes", 1)] {
        (0..2).for_each(|_| _ = client.publish_with(topic, "x", 1, false, vec![]));
        assert_eq!(calls(&node, "a").iter().filter(|call| call["topic"] == topic).count(), requests, "{topic}");
    }
}

#[test]
fn nobody_comes_in_while_a_server_that_may_decide_is_down() {
    let mut node = with_plugin(PLUGIN, "");
    node.set("allow_anonymous", "true");
    set(&node, &["a"], "");
    node.start();
    assert_eq!(node.connect("early").refused(), 0x87);
    let sources = send(&node, API, "admin:public", "GET /api/v4/back_ends", "").body;
    assert!(sources.contains(r#""failed":1"#) && !sources.contains(r#""denied":1"#), "{sources}");
    until("the alarm", || has_alarm(&node));
    let mut first = server(&node, "a", &["client.authenticate,session.subscribed,message.publish"]);
    until("the server is loaded", || enters(&node, "a-yes") && !has_alarm(&node));
    let mut client = node.client("stays");

    first.kill();
    assert!(!enters(&node, "a-yes"));
    let filters = ["1", "2", "3", "4"];
    filters.iter().for_each(|filter| _ = client.subscribe(filter, 0));
    client.publish("1", "unchanged", 1);
    assert_eq!(client.message().text(), "unchanged");
    let second = server(&node, "a", &["session.subscribed"]);
    until("its new hooks count", || enters(&node, "a-no"));
    got(&node, "OnSessionSubscribed", json!({"topic": "4"}));
    let mut heard: Vec<_> = calls(&node, "a").iter().filter_map(|call| call.get("topic").cloned()).collect();
    heard.dedup();
    assert_eq!(heard, filters);

    second.signal("STOP");
    node.client("waits-for-no-notification").subscribe("5", 0).ping();
}

#[test]
fn a_server_changes_and_drops_messages() {
    let node = &cluster(1)[0];
    let _servers = [server(node, "a", &["message.publish=t/#"]), server(node, "b", &["message.publish=+/b"])];
    reload(node, &["a", "b"], "");
    change(node, "load", "emqx_mod_delayed").ok();
    let mut reader = node.connect("reader").keep().expiry(300).open();
    reader.subscribe("+/+", 2);
    for mut writer in [node.client("clean"), node.connect("kept").keep().expiry(300).open()] {
        for (topic, payload, qos, code, expected) in [
            ("t/1", "drop", 1, 0x10, None),
            ("t/1", "drop", 2, 0, None),
            ("t/1", "move u/+ 1", 1, 0x83, None),
            ("t/1", "move u/1 3", 2, 0x83, None),
            ("t/1", "move u/1 0", 2, 0, Some(("u/1 move u/1 0 +a", 0))),
            ("t/1", "move u/1 2", 0, 0, Some(("u/1 move u/1 2 +a", 2))),
            ("t/b", "both", 2, 0, Some(("t/b both +a +b", 2))),
            ("t/b", "stop", 1, 0, Some(("t/b stop +a", 1))),
            ("u/b", "second", 1, 0, Some(("u/b second +b", 1))),
            ("u/1", "none", 1, 0, Some(("u/1 none", 1))),
            ("$delayed/1/t/1", "late", 1, 0, Some(("t/1 late +a", 1))),
        ] {
            assert_eq!(writer.publish_with(topic, payload, qos, false, vec![]), code, "{payload}");
            if let Some(expected) = expected {
                let message = reader.message();
                assert_eq!((&*message.line(), message.qos), expected);
            }
        }
        assert_eq!(writer.publish_burst("t/1", 1..=10), [0; 10]);
        (1..=10).for_each(|number| assert_eq!(reader.message().text(), format!("{number} +a")));
    }
    let batch = json!([{"topic": "t/1", "payload": "drop"}, {"topic": "t/1", "payload": "rest", "retain": true}]);
    assert_eq!(
        send(node, API, "admin:public", "POST /api/v4/mqtt/publish_batch", &batch.to_string()).json()["code"],
        0
    );
    assert_eq!(reader.message().text(), "rest +a");
    assert_eq!(node.client("later").subscribe("t/1", 0).message().text(), "rest +a");
    let action = json!({"name": "republish", "params": {"target_topic": "t/copy", "target_qos": 1, "payload_tmpl": "${payload}"}});
    let rule = json!({"rawsql": "SELECT payload FROM \"t/ruled/1\"", "actions": [action]});
    assert_eq!(send(node, API, "admin:public", "POST /api/v4/rules", &rule.to_string()).json()["code"], 0);
    node.client("ruled").publish("t/ruled/1", "x", 1);
    assert_eq!(reader.message().line(), "t/copy x +a");
    got(node, "OnMessagePublish", json!({"message": {"topic": "t/copy"}}));
    node.connect("replicated").keep().expiry(300).will("t/1", "gone", 1, false).open().reset();
    got(node, "OnMessagePublish", json!({"message": {"payload": "gone"}}));
}

#[test]
fn only_the_publisher_waits_and_the_end_of_its_connection_loses_nothing() {
    let node = &cluster(1)[0];
    let _server = server(node, "a", &["message.publish=t/#"]);
    reload(node, &["a"], "");
    let mut reader = node.client("reader");
    reader.subscribe("+/1", 1);
    let mut reads = |texts: &[&str]| texts.iter().for_each(|text| assert_eq!(reader.message().text(), *text));

    // Its keep-alive ends before that of `silent`.
    let mut writer = node.connect("slow").will("t/1", "will", 0, false).open();
    hold(node, &mut writer, "first", 0);
    writer.ping();
    assert_eq!(
        send(node, API, "admin:public", "PUT /api/v4/clients/slow/keepalive", r#"{"interval":1}"#).json()["code"],
        0
    );
    let _silent = node.connect("silent").keep_alive(2).will("t/1", "silent", 0, false).open();
    reads(&["silent +a"]);
    writer.ping();
    drop(writer);
    release(node, "first");
    reads(&["await first +a", "will +a"]);

    // The PUBACKs meet a closed socket.
    let mut writer = node.connect("hasty").will("t/1", "no will", 0, false).open();
    hold(node, &mut writer, "second", 1);
    for (topic, payload) in [("u/1", b"1"), ("t/1", b"2"), ("t/1", b"3"), ("t/1", b"4")] {
        writer.send_publish(topic, payload, 1, false, vec![]);
    }
    writer.send_raw(&[0xe0, 0]);
    drop(writer);
    release(node, "second");
    reads(&["await second +a", "1", "2 +a", "3 +a", "4 +a"]);

    // The client is back before the answer, and repeats its QoS 2 message.
    let connect = || node.connect("twice").keep().expiry(300);
    let mut earlier = connect().open();
    let id = hold(node, &mut earlier, "third", 2);
    let mut writer = connect().send();
    release(node, "third");
    assert!(matches!(writer.packet(), Packet::Connack { present: true, .. }));
    assert_eq!(writer.send_publish("t/1", b"await third", 2, false, vec![]), id);
    writer.publish("t/1", "last", 1);
    reads(&["await third +a", "last +a"]);

    // The node ends the connection during the review.
    hold(node, &mut writer, "fourth", 2);
    node.ctl(&["clients", "kick", "twice"]).ok();
    release(node, "fourth");
    let mut writer = connect().open();
    ["await fourth", "last"].iter().for_each(|payload| writer.publish("t/1", payload, 2));
    reads(&["await fourth +a", "last +a"]);

    // The client is back while its message still waits for the ACL.
    let _second = server(node, "b", &["client.check_acl"]);
    reload(node, &["a", "b"], "");
    writer.send_publish("gate/1", b"kept", 0, false, vec![]);
    until("the ACL is asked", || calls(node, "b").iter().any(|call| call["topic"] == "gate/1"));
    let _successor = connect().send();
    node.client("meanwhile").ping();
    release(node, "gate");
    reads(&["kept"]);
}

#[test]
fn tls_presents_a_certificate_and_checks_that_of_the_server_on_request() {
    let node = &cluster(1)[0];
    let [authority, other] = ["hooks", "other"].map(|name| Authority::new(&node.root, name));
    let (its, own) = (authority.issue("server", &["127.0.0.1"]), authority.issue("node", &[]));
    let _server = server(node, "a", &["client.authenticate", its.key(), its.cert(), authority.file()]);
    for (trusted, verify, works) in [(&other, false, true), (&other, true, false), (&authority, true, true)] {
        let lines = [
            format!("url = https://127.0.0.1:{}", port(node, "a")),
            format!("ssl.certfile = {}", own.cert()),
            format!("ssl.keyfile = {}", own.key()),
            format!("ssl.cacertfile = {}", trusted.file()),
            format!("ssl.verify = {verify}"),
            "socket_options.sndbuf = 64KB".to_owned(),
        ];
        reload(node, &[], &lines.map(|line| format!("exhook.server.a.{line}\n")).concat());
        assert_eq!(enters(node, "a-yes"), works, "{} {verify}", trusted.file());
    }
}

#[test]
fn a_server_that_restarts_between_two_calls_is_asked_for_its_hooks() {
    let node = &cluster(1)[0];
    let mut first = server(node, "a", &["session.subscribed"]);
    reload(node, &["a"], "");
    assert!(enters(node, "a-no"));
    first.kill();
    let _second = server(node, "a", &["client.authenticate"]);
    until("its new hook counts", || !enters(node, "a-no") && enters(node, "a-yes"));
}
