//! The numbers of `/api/v5` follow the events in the node.

use std::io::Write;
use std::net::TcpListener;
use std::process::{Command, Stdio};

use serde_json::{Value, json};

use super::api::Api;
use super::installation::with_conf;
use crate::devices::{EC, authority, issue};
use crate::node::{Node, until};
use crate::rules::{becomes, column, started};

fn started_with(conf: &str) -> (Node, Api) {
    let mut node = with_conf(conf);
    node.start();
    let api = Api::admin(&node);
    (node, api)
}

fn is_positive(number: &Value) -> bool {
    number.as_f64().unwrap() > 0.0
}

#[test]
fn traffic_shows_in_all_rates_and_in_the_history() {
    let remote = started();
    let conf = r#"
        authentication { mechanism = password_based, backend = built_in_database }
        connectors.mqtt.far.server = "SERVER"
        actions.mqtt.up { connector = far, parameters.topic = up }
        sources.mqtt.down { connector = far, parameters { topic = down, qos = 1 } }
        rule_engine.rules.up { sql = "SELECT * FROM t", actions = ["mqtt:up"] }"#;
    let (node, api) = started_with(&conf.replace("SERVER", &remote.mqtt().to_string()));
    let logins = "authentication/password_based:built_in_database";
    api.post(&format!("{logins}/users"), json!({"user_id": "u", "password": "p"})).expect(201);
    let status = format!("{logins}/status");
    let paths = [&status, "authorization/sources/file/status", "actions/mqtt:up/metrics", "sources/mqtt:down/metrics"];
    let rates = || {
        let all = paths.map(|path| api.get(path).expect(200)["metrics"].take());
        json!(all.map(|it| ["rate", "rate_max", "rate_last5m"].map(|name| is_positive(&it[name]))))
    };
    assert_eq!(rates(), json!(vec![[false; 3]; 4]));
    let mut far = remote.client("far");
    becomes(json!(vec![[true; 3]; 4]), || {
        node.connect("c").login("u", "p").open().publish("t", "m", 1);
        far.publish("down", "m", 1);
        rates()
    });
    for path in ["monitor?latest=600".to_owned(), format!("monitor/nodes/{}", node.name)] {
        until(&path, || api.get(&path).expect(200).as_array().unwrap().iter().any(|it| is_positive(&it["received"])));
    }
    api.get("monitor/nodes/no@where").refused(404, "NOT_FOUND");
    api.get("monitor?latest=0").refused(400, "BAD_REQUEST");
    assert!(is_positive(&api.get(&format!("monitor_current/nodes/{}", node.name)).expect(200)["node_uptime"]));
}

#[test]
fn an_action_counts_its_open_requests_and_each_cause_of_a_drop() {
    let silent = TcpListener::bind("127.0.0.1:0").unwrap();
    let conf = r#"
        connectors.http.silent.url = "http://SERVER"
        actions.http.small { connector = silent, parameters.body = "${payload}", resource_opts { buffer_mode = memory_only, max_buffer_bytes = 1MB, request_ttl = 1h } }
        actions.http.brief { connector = silent, parameters.body = "${payload}", resource_opts.request_ttl = 1s }
        rule_engine.rules.small { sql = "SELECT * FROM small", actions = ["http:small"] }
        rule_engine.rules.brief { sql = "SELECT * FROM brief", actions = ["http:brief"] }"#;
    let (node, api) = started_with(&conf.replace("SERVER", &silent.local_addr().unwrap().to_string()));
    let counted = |action: &str| {
        let all = api.get(&format!("actions/http:{action}/metrics")).expect(200)["metrics"].take();
        json!(
            ["inflight", "dropped.queue_full", "dropped.expired", "dropped.other"].map(|name| is_positive(&all[name]))
        )
    };
    let mut client = node.client("c");
    (0..30).for_each(|_| client.publish("small", &"x".repeat(100_000), 1));
    becomes(json!([true, true, false, false]), || counted("small"));
    drop(silent);
    client.publish("brief", "x", 1);
    becomes(json!([false, false, true, false]), || counted("brief"));
}

#[test]
fn a_client_shows_its_backlog_its_work_and_its_unreleased_messages() {
    let (node, api) = started_with("mqtt { max_inflight = 1, await_rel_timeout = 1s }");
    let field = |id: &str, name: &str| api.get(&format!("clients/{id}")).expect(200)[name].take();
    let (mut reader, mut writer) = (node.client("reader"), node.client("writer"));
    reader.subscribe("t", 1).acknowledge_by_hand();
    let work = field("writer", "reductions").as_u64().unwrap();
    (0..3).for_each(|_| writer.publish("t", &"x".repeat(800), 1));
    assert_eq!(field("writer", "reductions"), work + 6);
    becomes(json!(2), || field("reader", "mailbox_len"));
    assert!(field("reader", "heap_size").as_u64().unwrap() >= 200);
    writer.send_publish("other", b"x", 2, false, Vec::new());
    becomes(json!(1), || field("writer", "recv_msg.dropped.await_pubrel_timeout"));
    assert_eq!(api.get("sessions_count").text(), "2");
    assert_eq!(api.get("slow_subscriptions").expect(200), json!({"data": []}));
}

#[test]
fn a_late_acknowledgement_makes_a_subscription_slow() {
    let (node, api) = started_with("slow_subs { enable = true, threshold = 100ms }");
    let mut reader = node.client("reader");
    reader.subscribe("t", 1).acknowledge_by_hand();
    let mut writer = node.client("writer");
    writer.publish("t", "m", 1);
    let message = reader.message();
    writer.subscribe("later", 1).publish("$delayed/2/later", "m", 1);
    writer.message();
    reader.ack(0x40, message.id);
    let slow = || column(&api.get("slow_subscriptions").expect(200)["data"], "clientid");
    until("the reader is listed", || slow().as_array().unwrap().contains(&json!("reader")));
    api.delete("slow_subscriptions").expect(204);
    until("the reader is forgotten", || !slow().as_array().unwrap().contains(&json!("reader")));
}

#[test]
fn listeners_are_listed_also_if_they_are_off_and_summed_by_type() {
    let (node, api) = started_with("listeners.tcp.spare { enable = false, bind = 1999 }");
    let _client = node.client("c");
    let all = api.get("listeners?type=tcp").expect(200);
    assert_eq!(column(&all, "enable"), json!([true, false]));
    assert_eq!(json!([all[1]["bind"], all[1]["status"]["running"]]), json!(["0.0.0.0:1999", false]));
    let types = api.get("listeners_status").expect(200);
    let tcp = types.as_array().unwrap().iter().find(|it| it["type"] == "tcp").unwrap();
    assert_eq!(json!([tcp["ids"], tcp["status"]["current_connections"]]), json!([["tcp:default"], 1]));
    assert_eq!(tcp["node_status"], json!([{"node": node.name, "status": tcp["status"]}]));
}

#[test]
fn a_client_shows_the_names_of_its_certificate() {
    let mut node =
        with_conf(r#"listeners.ssl.default.ssl_options { cacertfile = "etc/own/ca.pem", verify = verify_peer }"#);
    let folder = authority(&node);
    issue(&folder, "pump", EC, "ca", "-days 9", "");
    let api = Api::admin(node.start());
    let arguments = format!(
        "s_client -quiet -servername a.example -connect 127.0.0.1:{} -cert pump.pem -key pump.key",
        node.port(2)
    );
    let mut device =
        Command::new("openssl").args(arguments.split(' ')).current_dir(folder).stdin(Stdio::piped()).spawn().unwrap();
    device.stdin.as_mut().unwrap().write_all(b"\x10\x0d\0\x04MQTT\x04\x02\0\0\0\x01d").unwrap();
    becomes(json!([{"cn": "pump", "dn": "CN=pump"}]), || api.get("clients?fields=cn,dn").expect(200)["data"].take());
    assert_eq!(api.get("clients/d").expect(200)["peersni"], "a.example");
    device.kill().unwrap();
    device.wait().unwrap();
}

#[test]
fn an_answer_names_the_field_whose_value_is_not_kept() {
    let (node, api) = started_with("");
    let mut client = node.client("c");
    client.subscribe("in", 1);
    client.retain("out", "on");
    until("the message is retained", || api.get("mqtt/retainer/message/out").status == 200);
    for (paths, field) in [
        ("subscriptions clients/c/subscriptions", Some("rh")),
        ("mqtt/retainer/messages mqtt/retainer/message/out mqtt/delayed/messages", Some("from_username")),
        ("clients", None),
    ] {
        for path in paths.split(' ') {
            let head = api.get(path).head;
            assert_eq!(head.lines().find_map(|line| line.strip_prefix("x-placeholder-fields: ")), field, "{path}");
        }
    }
}
