//! The routes of `/api/v5` about nodes, clients, messages and metrics.

use serde_json::{Value, json};

use super::accounts::{two_nodes, with_keys};
use super::api::Api;
use super::installation;
use crate::node::until;

/// Returns one field of each item of a page.
fn column(api: &Api, path: &str, field: &str) -> Value {
    api.get(path).expect(200)["data"].as_array().unwrap().iter().map(|item| item[field].clone()).collect()
}

#[test]
fn one_node_answers_for_the_clients_of_both() {
    let mut nodes = two_nodes();
    nodes[1].join(&nodes[0]);
    let (api, far) = (Api::admin(&nodes[0]), nodes[1].name.clone());
    let _near = nodes[0].connect("near").username("ann").open();
    let mut client = nodes[1].connect("far/ü").username("joe").open();
    let path = "clients/far%2F%C3%BC";
    assert_eq!(api.get(path).expect(200)["node"], far);
    for (filter, expected) in [
        ("username=joe&username=nobody", json!(["far/ü"])),
        ("clientid=near&clientid=other&conn_state=connected", json!(["near"])),
        (&format!("node={far}"), json!(["far/ü"])),
        ("like_username=an&gte_connected_at=2020-01-01T00:00:00%2B01:00", json!(["near"])),
        ("lte_connected_at=1000", json!([])),
    ] {
        assert_eq!(column(&api, &format!("clients?{filter}"), "clientid"), expected, "{filter}");
    }

    api.post(&format!("{path}/subscribe/bulk"), json!([{"topic": "ok"}, {"topic": "a/#/b"}]))
        .refused(400, "BAD_REQUEST");
    api.post(&format!("{path}/subscribe"), json!({"topic": "cmd/+", "qos": 1, "nl": 1})).expect(200);
    let listed = api.get(&format!("{path}/subscriptions")).expect(200);
    assert_eq!(json!([listed[0]["topic"], listed[0]["qos"], listed[0]["nl"], listed[1]]), json!(["cmd/+", 1, 1, null]));
    until("the route has come", || api.get("topics/cmd%2F%2B").status == 200);
    let message = json!({"topic": "cmd/a", "payload": "AP8=", "payload_encoding": "base64", "qos": "1"});
    until("the message has a subscriber", || api.post("publish", message.clone()).status == 200);
    assert_eq!(client.message().payload, [0, 255]);

    assert_eq!(api.get("stats?aggregate=true").expect(200)["connections.count"], 2);
    assert_eq!(api.get(&format!("nodes/{far}/stats")).expect(200)["connections.count"], 1);
    assert_eq!(api.get("monitor_current").expect(200)["live_connections"], 2);
    let page = |mode: &str| Api::open(&nodes[0]).get(&format!("prometheus/stats?mode={mode}")).text();
    assert!(page("node").contains("\nemqx_connections_count 1\n"));
    assert!(page("all_nodes_aggregated").contains("\nemqx_connections_count 2\n"));
    assert!(page("all_nodes_unaggregated").contains(&format!("\nemqx_connections_count{{node=\"{far}\"}} 1\n")));
    let listeners = api.get("listeners?type=tcp").expect(200);
    let status = json!({"running": true, "max_connections": "infinity", "current_connections": 2});
    assert_eq!((&listeners[0]["status"], &listeners[0]["number"]), (&status, &json!(2)));

    api.post("clients/kickout/bulk", json!(["nobody", "far/ü"])).expect(204);
    client.ended();
    nodes[1].stop();
    let stopped = json!({"node": far, "node_status": "stopped", "role": "core"});
    until("the node is listed as stopped", || api.get("nodes").expect(200)[1] == stopped);
}

#[test]
fn messages_are_published_whole_and_can_be_listed_and_deleted() {
    let node = with_keys("tool:tool-secret");
    let (api, mut client) = (Api::key(&node, "tool:tool-secret"), node.client("c1"));
    client.subscribe("state/#", 1);
    let message = |topic: &str, payload: &str| json!({"topic": topic, "payload": payload, "qos": 1, "retain": true});
    let refused = api.post("publish/bulk", json!([message("state/a", "lost"), message("state/#", "x")]));
    assert_eq!(refused.expect(400)["reason_code"], 144);
    assert_eq!(api.post("publish", message("state/a", &"x".repeat(1 << 20))).expect(400)["reason_code"], 151);
    let mut with_type = message("state/a", "on");
    with_type["properties"] = json!({"content_type": "text"});
    api.post("publish/bulk", json!([with_type, message("state/b", "off")])).expect(200);
    let first = client.message();
    assert_eq!((first.line().as_str(), first.prop(0x03).is_some()), ("state/a on", true));

    assert_eq!(
        column(&api, "mqtt/retainer/messages?topic=state/%2B", "from_clientid"),
        json!(["http_api", "http_api"])
    );
    assert_eq!(api.get("mqtt/retainer/message/state%2Fa").expect(200)["payload"], "b24=");
    api.delete("mqtt/retainer/message/state%2Fa").expect(204);
    api.delete("mqtt/retainer/message/state%2Fa").refused(404, "NOT_FOUND");
    assert_eq!(column(&api, "mqtt/retainer/messages?topic=state/%23", "topic"), json!(["state/b"]));

    client.publish("$delayed/3600/later", "x", 1);
    let delayed = api.get("mqtt/delayed/messages").expect(200)["data"][0].take();
    assert_eq!((&delayed["topic"], &delayed["delayed_interval"]), (&json!("later"), &json!(3_600)));
    api.delete(&format!("mqtt/delayed/messages/{}/{}", node.name, delayed["msgid"].as_str().unwrap())).expect(204);
    assert_eq!(column(&api, "mqtt/delayed/messages", "topic"), json!([]));
}

#[test]
fn prometheus_gets_the_names_of_version_5() {
    let node = with_keys("tool:tool-secret");
    let (open, key) = (Api::open(&node), Api::key(&node, "tool:tool-secret"));
    key.post("authentication", json!({"mechanism": "password_based", "backend": "built_in_database"})).expect(200);
    key.post("rules", json!({"id": "all", "sql": "SELECT * FROM \"t\"", "actions": []})).expect(201);
    key.post("publish", json!({"topic": "t", "payload": "x"})).expect(202);
    node.connect("stranger").login("joe", "wrong").refused();
    let has = |page: &str, line: &str| {
        until(line, || open.get(&format!("prometheus/{page}")).text().lines().any(|it| it.starts_with(line)));
    };
    for line in [
        "emqx_authentication_failure 1",
        "emqx_authorization_cache_miss 0",
        "emqx_session_takenover 0",
        "emqx_cluster_sessions_count 0",
        "emqx_cluster_nodes_running 1",
        r#"emqx_cert_expiry_at{listener_type="ssl",listener_name="default"} "#,
        r#"emqx_client_disconnected_reason{listener_type="tcp",listener_name="default",reason="#,
    ] {
        has("stats", line);
    }
    has("auth", r#"emqx_authn_total{id="password_based:built_in_database"} 1"#);
    has("auth", r#"emqx_authz_enable{type="file"} 1"#);
    has("data_integration", r#"emqx_rule_matched{id="all"} 1"#);
    has("data_integration", "emqx_rules_count 1");
    let json =
        |page: &str| open.with_header("Accept", "application/json").get(&format!("prometheus/{page}")).expect(200);
    let stats = json("stats");
    assert_eq!(
        [&stats["authn"]["emqx_authentication_failure"], &stats["messages"]["emqx_messages_publish"]]
            .map(Value::is_u64),
        [true; 2]
    );
    assert_eq!(stats["certs"][0]["listener_name"], "default");
    assert_eq!(json("data_integration")["rules"][0]["emqx_rule_matched"], 1);

    // EMQX's exporter asks for version 4 first.
    let exporter = key.with_header("User-Agent", "EMQX-Exporter");
    assert_eq!([exporter.get("/api/v4/nodes").status, exporter.get("nodes").status], [404, 200]);
}

#[test]
fn metrics_need_a_login_if_the_installation_says_so() {
    let mut node = installation::with_conf("prometheus.enable_basic_auth = true");
    node.start();
    let (open, admin) = (Api::open(&node), Api::admin(&node));
    for path in ["prometheus/stats", "prometheus/auth", "/metrics", "/api/v4/emqx_prometheus"] {
        assert_eq!([open.get(path).status, admin.get(path).status], [401, 200], "{path}");
    }
    assert_eq!(open.get("/status").text(), format!("Node {} is started\nemqx is running", node.name));
}
