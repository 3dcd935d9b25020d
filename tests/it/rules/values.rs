//! No receiver gets a value that no device sent, and a definition stores only what its user gave.

use std::fs;

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{api, becomes, column, data, get, republish_to, started};
use crate::node::Node;

const SQL: &str = "SELECT payload.note AS note FROM t";

fn with_receiver() -> (Node, std::sync::Arc<Receiver>) {
    let (node, web) = (started(), Receiver::start());
    data(&node, "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": web.url}}));
    (node, web)
}

fn posting(mut params: Value) -> Value {
    params["$resource"] = "web".into();
    json!({"name": "data_to_webserver", "params": params})
}

fn export(node: &Node) -> Value {
    let name = node.json(&["data", "export"])["filename"].take();
    fs::read_to_string(node.root.join("data/backup").join(name.as_str().unwrap())).unwrap().parse().unwrap()
}

#[track_caller]
fn has_dead_letter(node: &Node, path: &str, cause: &str) {
    becomes(json!([cause]), || {
        let errors = column(&get(node, &format!("{path}/dead_letters")), "error");
        let shorten = |error: &Value| if error.to_string().contains(cause) { cause.into() } else { error.clone() };
        errors.as_array().unwrap().iter().map(shorten).collect()
    });
}

#[test]
fn a_missing_field_is_null_in_json_and_bytes_that_are_no_text_make_a_dead_letter() {
    let (node, web) = with_receiver();
    let actions = [posting(json!({})), posting(json!({"body": r#"{"quoted": "${note}"}"#}))];
    data(&node, "POST rules", json!({"rawsql": SQL, "actions": actions}));
    data(
        &node,
        "POST rules",
        json!({"id": "raw", "rawsql": "SELECT payload FROM raw", "actions": [posting(json!({}))]}),
    );
    let mut device = node.client("device");
    device.publish("t", "{}", 1);
    [r#"{"note":null}"#, r#"{"quoted": null}"#].into_iter().for_each(|body| web.gets(&[body]));
    device.send_publish("raw", b"21 \xb0C", 0, false, vec![]);
    has_dead_letter(&node, "rules/raw", "base64_encode");
    assert_eq!(web.accepted().len(), 2);
}

#[test]
fn the_web_hook_keeps_a_payload_that_is_no_text_until_it_may_encode_it() {
    let (node, web) = (started(), Receiver::start());
    crate::web_hooks::load(&node, &web.url, "message.publish", "");
    let mut device = node.client("device");
    for payload in [&b"first"[..], b"\xff", b"last"] {
        device.send_publish("t", payload, 0, false, vec![]);
    }
    has_dead_letter(&node, "buffers/web_hook", "base64");
    becomes(json!(2), || web.accepted().len().into());
    crate::web_hooks::load(&node, &web.url, "message.publish", "web.hook.body.encoding_of_payload_field = base64");
    data(&node, "POST buffers/web_hook/dead_letters/resend", Value::Null);
    web.gets(&[r#""payload":"/w==""#]);
}

#[test]
fn a_missing_field_in_a_topic_makes_a_dead_letter_for_the_corrected_action() {
    let node = started();
    let rule = |topic| json!({"id": "r", "rawsql": "SELECT * FROM t", "actions": [republish_to(topic)]});
    data(&node, "POST rules", rule("notes/${payload.site}"));
    let mut client = node.client("device");
    client.subscribe("notes/#", 1);
    client.publish("t", "{}", 1);
    client.publish("t", r#"{"site": "north"}"#, 1);
    assert_eq!(client.message().topic, "notes/north");
    has_dead_letter(&node, "rules/r", "${payload.site} has no value");
    data(&node, "PUT rules/r", rule("notes/${clientid}"));
    data(&node, "POST rules/r/dead_letters/resend", Value::Null);
    assert_eq!(client.message().line(), "notes/device {}");
}

#[test]
fn an_unknown_parameter_and_a_field_that_cannot_exist_are_refused() {
    let (node, _web) = with_receiver();
    let proto = "syntax = 'proto3'; message R { float celsius = 1; repeated P points = 2; map<string, P> by = 3; } message P { int32 x = 1; }";
    let file = node.root.join("r.proto");
    fs::write(&file, proto).unwrap();
    node.ctl(&["schemas", "create", "reading", "--protobuf", file.to_str().unwrap(), "--message", "R"]).ok();
    let decoding = |more: &str| format!("SELECT schema_decode('reading', payload) AS r{more} FROM t");
    for (sql, params, cause) in [
        (SQL.into(), json!({"delivey": "at_least_once"}), "did you mean `delivery`?"),
        (SQL.into(), json!({"url": "http://h"}), "a parameter of the resource"),
        (SQL.into(), json!({"body": "${nots}"}), "did you mean `${note}`?"),
        ("SELECT clientd FROM t".into(), json!({}), "`clientd` is neither a column"),
        (decoding(""), json!({"body": "${r.celcius}"}), "`r.celcius` is no field of the schema reading"),
        (decoding(", r.points[1].y AS y"), json!({}), "`r.points.y` is no field"),
    ] {
        let answer = api(&node, "POST rules", json!({"rawsql": sql, "actions": [posting(params)]}));
        assert!(answer["code"] == 400 && answer["message"].to_string().contains(cause), "{cause}: {answer}");
    }
    assert_eq!(get(&node, "rules"), json!([]));
    let actions = [posting(json!({"body": "${r.celsius} ${r.by.any.x} ${record_id}"}))];
    data(&node, "POST rules", json!({"rawsql": decoding(", r.points[1].x AS x"), "actions": actions}));
}

#[test]
fn a_rule_of_emq_x_keeps_its_text_and_can_be_changed_and_a_rule_of_ours_stays_strict() {
    let (node, web) = with_receiver();
    data(&node, "POST rules", json!({"id": "new", "rawsql": SQL, "actions": [posting(json!({"path": "/new"}))]}));
    let mut all = export(&node);
    let args = json!({"$resource": "web", "path": "/old/${site}", "colour": "red"});
    let old = json!({"id": "old", "rawsql": SQL, "actions": [{"name": "data_to_webserver", "args": args}]});
    all["rules"].as_array_mut().unwrap().push(old);
    data(&node, "DELETE rules/new", Value::Null);
    let file = node.root.join("moved.json");
    fs::write(&file, all.to_string()).unwrap();
    node.ctl(&["data", "import", file.to_str().unwrap()]).ok();
    data(&node, "PUT rules/old", json!({"description": "changed", "actions": [posting(args)]}));
    node.client("device").publish("t", "{}", 1);
    web.gets(&["POST /old/undefined ", r#"{"note":"undefined"}"#]);
    web.gets(&["POST /new ", r#"{"note":null}"#]);
}

#[test]
fn only_given_parameters_are_stored_also_if_an_answer_is_sent_back() {
    let (mut node, web) = with_receiver();
    let rule = data(&node, "POST rules", json!({"id": "r", "rawsql": SQL, "actions": [posting(json!({"body": ""}))]}));
    let mut resource = get(&node, "resources/web");
    assert_eq!(
        [&rule["actions"][0]["params"]["method"], &resource["config"]["verify"]],
        [&json!("POST"), &json!(true)]
    );
    assert_eq!(rule["actions"][0]["params"]["delivery"], "at_least_once");
    resource["config"]["pool_size"] = 2.into();
    data(&node, "PUT resources/web", resource);
    data(&node, "PUT rules/r", rule);
    node.stop();
    let all = export(node.start());
    assert_eq!(all["resources"][0]["config"], json!({"url": web.url, "pool_size": 2}));
    assert_eq!(all["rules"][0]["actions"][0]["args"], json!({"$resource": "web", "body": ""}));
}
