//! Dialects, shared actions, and definitions in a file.

use std::fs;

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{becomes, column, data, get, started};
use crate::live::has_alarm;
use crate::node::{Node, until};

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

#[test]
fn a_mistake_in_the_file_fails_the_check_and_the_reload_and_the_last_valid_rule_goes_on() {
    let (mut node, receiver) = (Node::new(), Receiver::start());
    let file = node.root.join("etc/rules.json");
    let write = |sql: &str, has_resource: bool| {
        let action = json!({"name": "data_to_webserver", "params": {"$resource": "web", "body": "${payload}"}});
        let resource = json!({"id": "web", "type": "web_hook", "config": {"url": receiver.url}});
        let rules = json!([{"id": "r", "rawsql": sql, "actions": [action]}]);
        fs::write(
            &file,
            json!({"resources": Vec::from_iter(has_resource.then_some(resource)), "rules": rules}).to_string(),
        )
        .unwrap();
    };
    let passes = |node: &Node, topic: &str, payload: &str| {
        node.client("c").publish(topic, payload, 1);
        receiver.gets(&["200 POST", payload]);
    };
    write("SELECT * FROM t", true);
    crate::plugins::configure(&node, "emqx_rule_engine", "rule_engine.definitions = etc/rules.json\n");
    node.emqx(&["check_conf"]).ok();
    passes(node.start(), "t", "at first");

    write("SELECT * FROM t", false);
    node.ctl(&["conf", "reload"]).has("the rule r uses it").fails();
    write("SELECT * FROM t", true);
    let valid = fs::read_to_string(&file).unwrap();
    let second = r#""rules":[{"id":"r","rawsql":"SELECT * FROM v","actions":[]},"#;
    for (text, cause) in [
        (String::new(), "the file is empty"),
        (valid.replace("\"rules\"", "\"rule\""), "must have the name rules"),
        (valid.replace("\"rules\":[", second), "two definitions have this id"),
        (valid.replace("FROM t", "FROM 'a/#/b'"), "no valid topic filter"),
        (valid.replace("http://", "htp:/"), "resource/web"),
        (valid.replace("data_to_webserver", "shared").replace("$resource", "shared_id"), "rule/r"),
        (valid.replace("web_hook", "backend_redis_single").replace("\"url\":\"http://", "\"server\":\""), "rule r:"),
    ] {
        fs::write(&file, text).unwrap();
        node.ctl(&["conf", "reload"]).has(cause).fails();
    }
    write("SELECT * FORM t", true);
    node.emqx(&["check_conf"]).has("rule_engine.definitions").fails();
    node.ctl(&["conf", "reload"]).has("rule_engine.definitions").fails();
    passes(&node, "t", "after the reload");
    node.stop();
    passes(node.start(), "t", "after the start");
    until("the alarm begins", || has_alarm(&node, "rule_definitions"));

    fs::write(&file, fs::read_to_string(&file).unwrap().replace("\"r\"", "\"renamed\"")).unwrap();
    node.stop();
    passes(node.start(), "t", "although its id has changed too");

    write("SELECT * FROM u", true);
    node.ctl(&["conf", "reload"]).ok();
    until("the alarm ends", || !has_alarm(&node, "rule_definitions"));
    passes(&node, "u", "after the correction");
}
