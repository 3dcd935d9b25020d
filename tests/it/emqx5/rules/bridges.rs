//! Actions, sources and bridges that exchange messages with a second broker.

use serde_json::json;

use super::started_with;
use crate::emqx5::api::Api;
use crate::rules::receiver::Receiver;
use crate::rules::{becomes, column, started};

#[test]
fn an_action_sends_to_another_broker_and_a_source_reads_from_it() {
    let remote = started();
    let conf = r#"
        connectors.mqtt.far { server = "SERVER", proto_ver = v5, username = u, password = p, clientid_prefix = plant, pool_size = 1 }
        actions.mqtt.whole { connector = far, parameters.topic = "far/${topic}" }
        actions.mqtt.part { connector = far, parameters { topic = "far/part", qos = "${qos}", retain = true, payload = "<${payload}>" } }
        sources.mqtt.orders { connector = far, parameters { topic = "orders/#", qos = 1 } }
        rule_engine.rules.whole { sql = "SELECT topic, payload FROM a", actions = ["mqtt:whole"] }
        rule_engine.rules.part { sql = "SELECT * FROM b", actions = ["mqtt:part"] }
        rule_engine.rules.orders {
          sql = "SELECT * FROM \"$bridges/mqtt:orders\""
          actions = [{function = republish, args {topic = "local/${topic}", payload = "${event} ${qos} ${payload}"}}]
        }"#;
    let node = started_with(&conf.replace("SERVER", &remote.mqtt().to_string()));
    let (mut near, mut far) = (node.client("near"), remote.client("far"));
    far.subscribe("far/#", 2);
    near.publish("a", "1", 0);
    let message = far.message();
    assert_eq!((message.line().as_str(), message.qos), (r#"far/a {"topic":"a","payload":"1"}"#, 1));
    near.publish("b", "2", 0);
    let message = far.message();
    assert_eq!((message.line().as_str(), message.qos), ("far/part <2>", 0));
    assert!(remote.client("late").subscribe("far/part", 0).message().retain);

    near.subscribe("orders/#", 1).subscribe("local/#", 1);
    remote.routes("orders/#", &remote);
    far.publish("orders/1", "first", 1);
    far.publish("orders/2", "second", 1);
    let lines = [near.message().line(), near.message().line()];
    assert_eq!(lines, ["local/orders/1 $bridges/mqtt:orders 1 first", "local/orders/2 $bridges/mqtt:orders 1 second"]);
    let api = Api::admin(&node);
    let connector = api.get("connectors/mqtt:far").expect(200);
    assert_eq!(
        json!([connector["status"], connector["actions"], connector["sources"]]),
        json!(["connected", ["part", "whole"], ["orders"]])
    );
    becomes(json!(2), || api.get("sources/mqtt:orders/metrics").expect(200)["metrics"]["received"].take());
    assert_eq!(api.get("sources/mqtt:orders").expect(200)["rules"], json!(["orders"]));
    api.put("connectors/mqtt:far/enable/false", json!({})).expect(204);
    remote.routes_nowhere("orders/#");
}

#[test]
fn bridges_of_the_older_form_work_without_rules() {
    let (remote, receiver) = (started(), Receiver::start());
    let conf = r#"
        bridges.webhook.hook { url = "URL/in/${clientid}", body = "${payload}", local_topic = "web/#", request_timeout = 15s }
        bridges.mqtt.far {
          server = "SERVER", mode = cluster_shareload
          egress { local.topic = "up/#", remote { topic = "far/${topic}", qos = 1, payload = "${payload}" } }
          ingress { remote { topic = "down/#", qos = 1 }, local { topic = "near/${topic}", payload = "${payload}" } }
        }"#;
    let node = started_with(&conf.replace("SERVER", &remote.mqtt().to_string()).replace("URL", &receiver.url));
    let (mut near, mut far) = (node.client("near"), remote.client("far"));
    far.subscribe("far/#", 1);
    near.subscribe("near/#", 1).subscribe("down/#", 1).publish("up/1", "out", 1);
    assert_eq!(far.message().line(), "far/up/1 out");
    remote.routes("down/#", &remote);
    far.publish("down/1", "in", 1);
    assert_eq!(near.message().line(), "near/down/1 in");
    near.publish("web/1", r#"{"a": "b"}"#, 1);
    receiver.gets(&["POST /in/near ", r#"{"a": "b"}"#]);

    let api = Api::admin(&node);
    becomes(json!(["connected", "connected"]), || column(&api.get("bridges").expect(200), "status"));
    let all = api.get("bridges").expect(200);
    assert_eq!(
        json!([column(&all, "type"), all[1]["ingress"]["remote"]["topic"]]),
        json!([["webhook", "mqtt"], "down/#"])
    );
    becomes(json!(1), || api.get("bridges/webhook:hook/metrics").expect(200)["metrics"]["success"].take());
    assert_eq!(api.get("rules").expect(200)["data"], json!([]));
    api.delete("bridges/mqtt:far").expect(204);
    remote.routes_nowhere("down/#");
    assert_eq!(column(&api.get("connectors").expect(200), "name"), json!(["hook"]));
}

#[test]
fn an_action_and_two_sources_share_the_only_client_id() {
    for (version, is_clean) in [("v4", true), ("v4", false), ("v5", false)] {
        let (remote, mut node) = (started(), started_with(""));
        let api = Api::admin(&node);
        let ids = json!([{"node": node.name, "ids": ["registered"]}]);
        let connector = json!({"type": "mqtt", "name": "far", "server": remote.mqtt().to_string(), "proto_ver": version,
            "clean_start": is_clean, "static_clientids": ids});
        api.post("connectors", connector).expect(201);
        let part =
            |name, parameters| json!({"type": "mqtt", "name": name, "connector": "far", "parameters": parameters});
        api.post("actions", part("reply", json!({"topic": "reply", "payload": "${event} ${payload}"}))).expect(201);
        for name in ["a", "b"] {
            api.post("sources", part(name, json!({"topic": name, "qos": 1}))).expect(201);
            let sql = format!("SELECT * FROM \"$bridges/mqtt:{name}\"");
            api.post("rules", json!({"id": name, "sql": sql, "actions": ["mqtt:reply"]})).expect(201);
            remote.routes(name, &remote);
        }
        let mut far = remote.client("far");
        far.subscribe("reply", 1);
        for name in ["a", "b"] {
            far.publish(name, "now", 1);
            assert_eq!(far.message().text(), format!("$bridges/mqtt:{name} now"));
        }
        assert_eq!(remote.ctl(&["clients", "list"]).has("Client(registered,").ok().lines().count(), 2);
        becomes(json!("connected"), || api.get("sources/mqtt:a").expect(200)["status"].take());
        api.put("sources/mqtt:a/enable/false", json!({})).expect(204);
        remote.routes_nowhere("a");
        if !is_clean {
            node.stop();
            (0..50).for_each(|number| far.publish("b", &number.to_string(), 1));
            node.start();
            (0..50).for_each(|number| assert_eq!(far.message().text(), format!("$bridges/mqtt:b {number}")));
        }
    }
}
