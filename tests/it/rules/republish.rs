//! The action `republish`, the counters, and the plugin.

use serde_json::{Value, json};

use super::{becomes, copying, data, get, republish_to, started};
use crate::client::LIMIT;
use crate::node::Node;

/// Returns counters of a rule, or of the action at this JSON pointer.
fn counters(node: &Node, rule: &str, action: &str, names: &[&str]) -> Value {
    let rule = get(node, &format!("rules/{rule}"));
    names.iter().map(|name| rule.pointer(action).unwrap()["metrics"][0][name].clone()).collect()
}

#[test]
fn a_device_whose_messages_cost_much_time_lets_the_others_have_their_turn() {
    let mut node = Node::new();
    node.set("node.shards", "1");
    let params = json!({"target_topic": "single", "target_qos": 0, "payload_tmpl": ""});
    let actions = json!([{"name": "republish", "params": params}]);
    data(node.start(), "POST rules", json!({"rawsql": "FOREACH payload.readings FROM \"t\"", "actions": actions}));
    let (mut device, mut other) = (node.client("device"), node.client("other"));
    other.subscribe("t", 0);
    let costly = format!("{{\"readings\":[{}1]}}", "1,".repeat(1_500));
    // The node finds the input of both clients at once, however slowly this thread runs.
    node.signal("STOP");
    (0..8).for_each(|_| _ = device.send_publish("t", costly.as_bytes(), 0, false, vec![]));
    other.send_publish("t", b"own", 0, false, vec![]);
    node.signal("CONT");
    assert_ne!(other.message_within(6 * LIMIT).expect("the first message").text(), "own");
    let before = std::iter::from_fn(|| other.message_within(6 * LIMIT)).take_while(|it| it.text() != "own").count();
    assert!(before < 6, "{before} further messages were handled first");
}

#[test]
fn a_failed_action_runs_its_fallbacks_and_may_stop_the_others() {
    let node = started();
    let mut first = republish_to("out/${to}");
    first["fallbacks"] = json!([republish_to("out/fallback")]);
    let sql = "SELECT payload, payload.to AS to FROM t WHERE to != 'nobody'";
    data(&node, "POST rules", json!({"id": "r", "rawsql": sql, "actions": [first, republish_to("out/second")]}));
    let mut client = node.client("c");
    client.subscribe("out/#", 1);
    let mut check = |payload: &str, topics: &[&str]| {
        client.publish("t", payload, 1);
        topics.iter().for_each(|topic| assert_eq!(client.message().topic, *topic, "{payload}"));
    };
    check("broken", &[]);
    check(r#"{"to": "nobody"}"#, &[]);
    check(r#"{"to": "a"}"#, &["out/a", "out/second"]);
    check(r#"{"to": "+"}"#, &["out/fallback", "out/second"]);
    let of_rule = || counters(&node, "r", "", &["matched", "passed", "failed", "exception", "no_result"]);
    becomes(json!([4, 2, 2, 1, 1]), of_rule);
    becomes(json!([2, 1, 1]), || counters(&node, "r", "/actions/0", &["taken", "success", "failed"]));
    becomes(json!([1]), || counters(&node, "r", "/actions/0/fallbacks/0", &["success"]));
    assert!(counters(&node, "r", "", &["last_error"])[0].is_string());
    data(&node, "PUT rules/r/reset_metrics", Value::Null);
    becomes(json!([0, 0, 0, 0, 0]), of_rule);

    data(&node, "PUT rules/r", json!({"on_action_failed": "stop"}));
    check(r#"{"to": "+"}"#, &["out/fallback"]);
    check(r#"{"to": "b"}"#, &["out/b", "out/second"]);
}

#[test]
fn loops_over_one_rule_and_over_two_end() {
    let node = started();
    for rule in [copying("own", "a", "a"), copying("ping", "b", "c"), copying("pong", "c", "b")] {
        data(&node, "POST rules", rule);
    }
    let mut client = node.client("c");
    client.publish("a", "x", 1);
    becomes(json!([1, 1]), || counters(&node, "own", "/actions/0", &["success", "failed"]));
    client.publish("b", "x", 1);
    let failed = |rule| counters(&node, rule, "/actions/0", &["failed"])[0].as_u64().unwrap();
    becomes(json!(1), || json!(failed("ping") + failed("pong")));
}

#[test]
fn the_plugin_unloads_loads_and_reads_its_file_again() {
    let node = started();
    data(&node, "POST rules", copying("r", "t", "out"));
    let mut client = node.client("c");
    client.subscribe("out", 1);
    node.ctl(&["plugins", "unload", "emqx_rule_engine"]).ok();
    client.publish("t", "unseen", 1);
    assert!(get(&node, "rules/r")["warnings"].to_string().contains("emqx_rule_engine"));
    node.ctl(&["plugins", "load", "emqx_rule_engine"]).ok();
    client.publish("t", "seen", 1);
    assert_eq!(client.message().text(), "seen");

    data(&node, "POST rules", json!({"rawsql": "SELECT * FROM \"$events/client_connected\"", "actions": []}));
    let file = node.root.join("etc/plugins/emqx_rule_engine.conf");
    std::fs::write(file, "rule_engine.events.client_connected = on, qos0\n").unwrap();
    node.ctl(&["plugins", "reload", "emqx_rule_engine"]).ok();
    client.subscribe("$events/client_connected", 1);
    let _late = node.client("late");
    let event = client.message();
    assert!(event.qos == 0 && event.text().contains(r#""clientid":"late""#), "{}", event.text());
}

#[test]
fn rules_that_report_deliveries_do_not_feed_each_other() {
    let node = started();
    for id in ["a", "b", "c"] {
        data(&node, "POST rules", copying(id, "$events/message_delivered", "t"));
    }
    let mut client = node.client("c");
    client.subscribe("t", 0).publish("t", "x", 0);
    becomes(json!([1, 3]), || counters(&node, "a", "/actions/0", &["success", "failed"]));
}

#[test]
fn values_are_kept_for_the_connection_and_for_the_node() {
    let node = started();
    let sql = "SELECT proc_dict_get('k') AS own, kv_store_get('k') AS any, proc_dict_put('k', payload) AS a, kv_store_put('k', payload) AS b FROM t";
    let mut action = republish_to("out");
    action["params"]["payload_tmpl"] = json!("${own} ${any}");
    action["params"]["strict_values"] = false.into();
    data(&node, "POST rules", json!({"rawsql": sql, "actions": [action]}));
    let mut subscriber = node.client("subscriber");
    subscriber.subscribe("out", 1);
    let mut first = node.client("device");
    first.publish("t", "1", 1);
    first.publish("t", "2", 1);
    first.close();
    node.client("device").publish("t", "3", 1);
    assert_eq!([(); 3].map(|()| subscriber.message().text()), ["undefined undefined", "1 1", "undefined 2"]);
}

#[test]
fn a_loop_through_a_subscriber_ends() {
    let node = started();
    for rule in [copying("audit", "$events/message_delivered", "a"), copying("relay", "a", "t")] {
        data(&node, "POST rules", rule);
    }
    let mut client = node.client("c");
    client.subscribe("t", 0).publish("t", "x", 0);
    becomes(json!([1, 1]), || counters(&node, "audit", "/actions/0", &["success", "failed"]));
}
