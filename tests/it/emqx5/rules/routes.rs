//! Connectors, actions and rules by `/api/v5`, beside those of `/api/v4`.

use serde_json::json;

use super::started_with;
use crate::emqx5::api::Api;
use crate::rules::receiver::Receiver;
use crate::rules::{becomes, column};

#[test]
fn a_masked_secret_keeps_its_value_and_a_disabled_action_sends_nothing() {
    let (node, receiver) = (started_with(""), Receiver::start());
    let (api, mut client) = (Api::admin(&node), node.client("c"));
    let connector =
        json!({"type": "http", "name": "web", "url": receiver.url, "headers": {"Authorization": "Bearer sesame"}});
    api.post("connectors_probe", connector.clone()).expect(204);
    let mut shown = api.post("connectors", connector).expect(201);
    api.post("actions", json!({"type": "http", "name": "a", "connector": "none", "parameters": {}}))
        .refused(400, "BAD_REQUEST");
    api.post("actions", json!({"type": "http", "name": "a", "connector": "web", "parameters": {"body": "${payload}"}}))
        .expect(201);
    api.post("rules", json!({"id": "r", "sql": "SELECT * FROM t", "actions": ["http:a"]})).expect(201);
    for path in ["connectors", "actions", "bridges", "rules", "/api/v4/resources", "/api/v4/rules"] {
        let answer = api.get(path);
        assert!(answer.status == 200 && !answer.text().contains("sesame"), "{path}: {}", answer.text());
    }
    shown["headers"]["x-new"] = "1".into();
    api.put("connectors/http:web", shown.clone()).expect(200);
    api.put("actions/http:a/enable/false", json!({})).expect(204);
    client.publish("t", "1", 1);
    api.put("actions/http:a/enable/true", json!({})).expect(204);
    client.publish("t", "2", 1);
    receiver.gets(&["authorization: Bearer sesame", "x-new: 1"]);
    becomes(json!(["2"]), || receiver.accepted().into());
    assert_eq!(api.get("rules/r/metrics").expect(200)["metrics"]["actions.discarded"], 1);

    shown["url"] = format!("http://127.0.0.1:{}", node.port(8)).into();
    api.put("connectors/http:web", shown).refused(400, "BAD_REQUEST");
    api.delete("connectors/http:web").refused(400, "BAD_REQUEST");
    api.delete("actions/http:a").refused(400, "BAD_REQUEST");
    api.delete("actions/http:a?also_delete_dep_actions=true").expect(204);
    api.delete("connectors/http:web").expect(204);
    assert_eq!(api.get("rules/r").expect(200)["actions"], json!([]));
}

#[test]
fn a_rule_of_the_other_api_is_listed_and_keeps_its_actions() {
    let node = started_with("");
    let api = Api::admin(&node);
    let config = json!({"servers": format!("127.0.0.1:{}", node.port(8))});
    assert_eq!(
        api.post("/api/v4/resources", json!({"id": "events", "type": "bridge_kafka", "config": config})).expect(200)["code"],
        0
    );
    let action = json!({"name": "data_to_kafka", "params": {"$resource": "events", "topic": "t"}});
    assert_eq!(
        api.post("/api/v4/rules", json!({"id": "r", "rawsql": "SELECT * FROM t", "actions": [action]})).expect(200)["code"],
        0
    );
    assert_eq!(column(&api.get("connectors").expect(200), "name"), json!(["events"]));
    let mut rule = api.get("rules/r").expect(200);
    assert_eq!(rule["actions"][0]["function"], "flockmq:data_to_kafka");
    let without_it = json!({"sql": "SELECT * FROM u", "actions": [{"function": "console"}]});
    assert!(api.put("rules/r", without_it).refused(400, "BAD_REQUEST").contains("data_to_kafka"));
    rule["sql"] = "SELECT * FROM u".into();
    api.put("rules/r", rule).expect(200);
    let stored = api.get("/api/v4/rules/r").expect(200)["data"].take();
    assert_eq!(json!([stored["for"], stored["actions"][0]["params"]["topic"]]), json!([["u"], "t"]));
}

#[test]
fn a_statement_is_tested_without_a_rule() {
    let node = started_with("");
    let test = |payload: &str| {
        let context = json!({"event_type": "message_publish", "topic": "t", "payload": payload});
        Api::admin(&node).post(
            "rule_test",
            json!({"sql": "SELECT map_keys(payload) AS keys FROM t WHERE payload.a = 1", "context": context}),
        )
    };
    assert_eq!(test(r#"{"a": 1}"#).expect(200), json!({"keys": ["a"]}));
    test(r#"{"a": 2}"#).refused(412, "NOT_MATCH");
}
