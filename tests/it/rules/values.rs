//! No receiver gets a value that no device sent, and a definition stores only what its user gave.

use std::fs;

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{api, becomes, column, data, get, republish_to, started};
use crate::node::{Node, until};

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
fn null_in_a_path_or_a_topic_makes_a_dead_letter_unless_coalesce_replaces_it() {
    let (node, web) = with_receiver();
    let sql = "SELECT payload, payload.site AS site, coalesce(payload.site, 'none') AS place FROM t";
    for (id, action) in [
        ("path", posting(json!({"path": "/in/${site}"}))),
        ("topic", republish_to("in/${site}")),
        ("given", posting(json!({"path": "/in/${place}"}))),
    ] {
        data(&node, "POST rules", json!({"id": id, "rawsql": sql, "actions": [action]}));
    }
    node.client("device").publish("t", r#"{"site": null}"#, 1);
    ["rules/path", "rules/topic"].into_iter().for_each(|rule| has_dead_letter(&node, rule, "${site} has no value"));
    web.gets(&["POST /in/none ", r#""site":null"#]);
    assert_eq!(web.accepted().len(), 1);
}

#[test]
fn dead_letters_outlive_a_crash_and_a_stop_without_replicated_sessions() {
    let (mut node, web) = (Node::new(), Receiver::start());
    node.set("mqtt.session_durability", "memory");
    data(node.start(), "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": web.url}}));
    let rules = |value: &str, sql: &str| {
        let (topic, path) = (format!("notes/{value}"), format!("/path/{value}"));
        [
            json!({"id": "topic", "rawsql": "SELECT * FROM t", "actions": [republish_to(&topic)]}),
            json!({"id": "path", "rawsql": "SELECT * FROM t", "actions": [posting(json!({"path": path}))]}),
            json!({"id": "sql", "rawsql": sql, "actions": [posting(json!({"path": "/sql"}))]}),
        ]
    };
    for rule in rules("${payload.site}", "SELECT 1 div payload.n AS n FROM t") {
        data(&node, "POST rules", rule);
    }
    node.client("device").publish("t", r#"{"n": 0}"#, 1);
    let count = |node: &Node, id: &str| get(node, &format!("rules/{id}/dead_letters")).as_array().unwrap().len();
    let counts = |node: &Node| json!(["topic", "path", "sql"].map(|id| count(node, id)));
    // The records have left their buffers once these have been synced.
    until("the buffers are empty", || {
        let buffers = get(&node, "buffers");
        let sum = |name| column(&buffers, name).as_array().unwrap().iter().filter_map(Value::as_u64).sum::<u64>();
        (sum("dead_letters"), sum("queued_bytes")) == (3, 0)
    });
    for end in [Node::kill, Node::stop] {
        end(&mut node);
        node.start();
        becomes(json!([1, 1, 1]), || counts(&node));
    }
    let mut client = node.client("reader");
    client.subscribe("notes/#", 1);
    for rule in rules("${clientid}", "SELECT payload.n AS n FROM t") {
        let id = rule["id"].as_str().unwrap().to_owned();
        data(&node, &format!("PUT rules/{id}"), rule);
        assert_eq!(data(&node, &format!("POST rules/{id}/dead_letters/resend"), Value::Null)["count"], 1);
    }
    assert_eq!(client.message().topic, "notes/device");
    web.gets(&["POST /path/device "]);
    web.gets(&["POST /sql ", r#"{"n":0}"#]);
    node.stop();
    assert_eq!(counts(node.start()), json!([0, 0, 0]));
}

#[test]
fn a_missing_value_in_the_local_topic_of_a_source_makes_a_dead_letter() {
    let (node, other) = (started(), started());
    for (id, mut config) in [("new", json!({})), ("old", json!({"strict_values": false}))] {
        (config["address"], config["source_name"]) = (other.mqtt().to_string().into(), id.into());
        config["subscription_opts"] = json!([{"topic": "t"}]);
        config["local_topic"] = format!("{id}/${{payload.site}}").into();
        data(&node, "POST resources", json!({"id": id, "type": "mqtt_subscriber", "config": config}));
    }
    until("both have subscribed", || get(&other, "subscriptions").as_array().unwrap().len() == 2);
    let (mut reader, mut device) = (node.client("reader"), other.client("device"));
    reader.subscribe("+/+", 1);
    ["{}", r#"{"site": "north"}"#].into_iter().for_each(|payload| device.publish("t", payload, 1));
    let mut topics = [(); 3].map(|()| reader.message().topic);
    topics.sort();
    assert_eq!(topics, ["new/north", "old/north", "old/undefined"]);
    until("the dead letter is there", || column(&get(&node, "buffers"), "dead_letters") == json!([1]));
    has_dead_letter(&node, "buffers/implicit:new%2Flocal", "${payload.site} has no value");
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
