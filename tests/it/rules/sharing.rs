//! Dialects, shared actions, and definitions in a file.

use std::fs;

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{becomes, column, data, get, started};
use crate::node::Node;

#[test]
fn only_the_extended_dialect_selects_the_newer_columns() {
    let node = started();
    let mut client = node.client("c");
    client.subscribe("out", 0);
    for (topic, dialect, is_extended) in [("a", Value::Null, false), ("b", json!("extended"), true)] {
        let action =
            json!({"name": "republish", "params": {"target_topic": "out", "target_qos": 0, "payload_tmpl": ""}});
        data(
            &node,
            "POST rules",
            json!({"rawsql": format!("SELECT * FROM {topic}"), "dialect": dialect, "actions": [action]}),
        );
        client.publish(topic, "m", 0);
        let result: Value = client.message().text().parse().unwrap();
        let has = ["peername", "client_attrs", "headers"].map(|name| result.get(name).is_some());
        assert_eq!(has, [is_extended, is_extended, !is_extended], "{result}");
    }
}

#[test]
fn a_file_declares_a_shared_action_that_other_rules_use_too() {
    let (mut node, receiver) = (Node::new(), Receiver::start());
    let store = json!({"id": "store", "name": "data_to_webserver", "params": {"body": "${topic}"}});
    let resource = json!({"id": "web", "type": "web_hook", "config": {"url": receiver.url}, "shared_actions": [store]});
    let rule = |id: &str| json!({"id": id, "rawsql": format!("SELECT * FROM {id}"), "actions": [{"name": "shared", "params": {"shared_id": "store"}}]});
    let file = node.root.join("etc/rules.json");
    fs::write(&file, json!({"resources": [resource], "rules": [rule("declared")]}).to_string()).unwrap();
    fs::write(node.root.join("etc/plugins/emqx_rule_engine.conf"), "rule_engine.definitions = etc/rules.json\n")
        .unwrap();
    let mut client = node.start().client("c");
    client.publish("declared", "", 1);
    becomes(json!(["declared"]), || receiver.accepted().into());
    data(&node, "POST rules", rule("made"));
    client.publish("made", "", 1);
    becomes(json!(["declared", "made"]), || receiver.accepted().into());

    fs::write(&file, json!({"resources": [resource]}).to_string()).unwrap();
    node.ctl(&["conf", "reload"]).ok();
    becomes(json!(["made"]), || column(&get(&node, "rules"), "id"));
    data(&node, "PUT resources/web", json!({"enabled": false}));
    assert_eq!(get(&node, "resources/web")["enabled"], false);
}
