//! Changes by the API and changes of the files, through restarts and in a cluster.

use serde_json::{Value, json};

use super::started_with;
use crate::emqx5::api::Api;
use crate::emqx5::installation::write;
use crate::node::Node;
use crate::rules::becomes;

/// Returns a configuration with one rule for each id and topic.
fn conf(rules: &[(&str, &str)]) -> String {
    let action = r#"{function = republish, args.topic = out}"#;
    rules
        .iter()
        .map(|(id, topic)| {
            format!("rule_engine.rules.{id} {{ sql = \"SELECT * FROM {topic}\", actions = [{action}] }}\n")
        })
        .collect()
}

/// Returns the topic of each rule by its id.
fn topics(node: &Node) -> Value {
    let all = Api::admin(node).get("rules").expect(200);
    all["data"].as_array().unwrap().iter().map(|rule| (rule["id"].as_str().unwrap(), rule["from"][0].clone())).collect()
}

#[test]
fn changes_by_the_api_last_until_the_file_changes() {
    let files = conf(&[("changed", "a"), ("deleted", "b"), ("edited", "c"), ("removed", "d")]);
    let mut node = started_with(&files);
    let api = Api::admin(&node);
    api.put("rules/changed", json!({"sql": "SELECT * FROM by_api"})).expect(200);
    api.delete("rules/deleted").expect(204);
    api.post("rules", json!({"id": "made", "sql": "SELECT * FROM e"})).expect(201);
    node.stop();
    write(&node, "etc/emqx.conf", &conf(&[("changed", "a"), ("deleted", "b"), ("edited", "by_file")]));
    let mut client = node.start().client("c");
    client.subscribe("out", 0).publish("by_file", "at once", 0);
    assert_eq!(client.message().text(), "at once");
    assert_eq!(topics(&node), json!({"changed": "by_api", "edited": "by_file", "made": "e"}));
    write(&node, "etc/emqx.conf", &conf(&[("changed", "again"), ("deleted", "b")]));
    node.ctl(&["conf", "reload"]).ok();
    becomes(json!({"changed": "again", "made": "e"}), || topics(&node));
}

#[test]
fn a_second_node_with_the_same_files_undoes_nothing() {
    let files = conf(&[("changed", "a"), ("deleted", "b")]);
    let first = started_with(&files);
    Api::admin(&first).delete("rules/deleted").expect(204);
    let mut second = started_with(&files);
    second.join(&first);
    becomes(json!({"changed": "a"}), || topics(&second));
    Api::admin(&second).put("rules/changed", json!({"sql": "SELECT * FROM by_api"})).expect(200);
    assert_eq!(topics(&first), json!({"changed": "by_api"}));
    second.stop();
    second.start();
    assert_eq!([topics(&second), topics(&first)], [json!({"changed": "by_api"}), json!({"changed": "by_api"})]);
}
