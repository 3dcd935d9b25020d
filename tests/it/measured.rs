//! Tests of measurements: the messages of single topics, and slow subscriptions.

use std::time::Duration;

use serde_json::{Value, json};

use crate::http_api::{API, send};
use crate::node::{Node, cluster, until};

fn ask(node: &Node, request: &str, body: &str) -> Value {
    let (method, path) = request.split_once(' ').unwrap();
    send(node, API, "admin:public", &format!("{method} /api/v4/{path}"), body).json()
}

#[test]
fn the_messages_of_a_topic_are_counted_on_all_nodes() {
    let nodes = cluster(2);
    let done = json!({"code": 0});
    assert_eq!(ask(&nodes[0], "POST topic-metrics", r#"{"topic": "a/b"}"#), done);
    assert_eq!(ask(&nodes[0], "POST topic-metrics", r##"{"topic": "a/#"}"##), json!({"message": "invalid_topic_name"}));
    let mut subscriber = nodes[1].client("s");
    subscriber.subscribe("a/+", 1);
    nodes[0].routes("a/+", &nodes[1]);
    let mut publisher = nodes[0].client("p");
    for (topic, qos) in [("a/b", 0), ("a/b", 1), ("a/c", 1), ("a/b", 2)] {
        publisher.publish(topic, "x", qos);
        subscriber.message();
    }
    subscriber.unsubscribe("a/+");
    nodes[0].routes_nowhere("a/+");
    publisher.publish("a/b", "x", 1);
    let metrics = &ask(&nodes[1], "GET topic-metrics", "")["data"][0]["metrics"];
    for (name, count) in [
        ("in", 4),
        ("out", 3),
        ("qos0.in", 1),
        ("qos1.in", 2),
        ("qos2.in", 1),
        ("qos0.out", 1),
        ("qos1.out", 2),
        ("qos2.out", 0),
        ("dropped", 1),
    ] {
        assert_eq!(metrics[format!("messages.{name}.count")], count, "{name}: {metrics}");
    }
    until("there is a rate", || {
        ask(&nodes[1], "GET topic-metrics/a%2Fb", "")["data"]["messages.in.rate"].as_f64().unwrap() > 0.0
    });
    assert_eq!(nodes[1].ctl(&["topic-metrics", "list"]).rows()[1][..2], ["a/b", "4"]);
    nodes[1].ctl(&["topic-metrics", "delete", "a/b"]).ok();
    assert_eq!(ask(&nodes[0], "GET topic-metrics", "")["data"], json!([]));
    assert_eq!(ask(&nodes[0], "GET topic-metrics/a%2Fb", "")["data"], json!({}));
}

#[test]
fn a_subscription_that_gets_its_messages_late_is_listed() {
    let mut node = Node::new();
    node.set("module.slow_subs.threshold", "2s");
    node.start();
    let off = json!({"message": "module_not_loaded"});
    assert_eq!(ask(&node, "GET slow_subscriptions", ""), off);
    assert_eq!(ask(&node, "PUT modules/emqx_mod_slow_subs/load", ""), json!({"code": 0}));
    assert_eq!(ask(&node, "GET slow_subscriptions", "")["data"], json!([]));
    let (mut quick, mut slow, mut publisher) = (node.client("quick"), node.client("slow"), node.client("p"));
    quick.subscribe("t", 1);
    slow.subscribe("t", 1);
    slow.acknowledge_by_hand();
    publisher.publish("t", "x", 1);
    quick.message();
    let late = slow.message();
    // The client works on the message for longer than the threshold.
    std::thread::sleep(Duration::from_millis(2_050));
    slow.ack(0x40, late.id);
    let mut found = json!([]);
    until("the slow subscription is listed", || {
        found = ask(&node, "GET slow_subscriptions", "")["data"].clone();
        found != json!([])
    });
    assert_eq!(
        (found.as_array().unwrap().len(), &found[0]["clientid"], &found[0]["topic"]),
        (1, &json!("slow"), &json!("t"))
    );
    assert!(found[0]["timespan"].as_u64().unwrap() >= 2_050, "{found}");
    assert_eq!(ask(&node, "DELETE slow_subscriptions", ""), json!({"code": 0}));
    assert_eq!(ask(&node, "GET slow_subscriptions", "")["data"], json!([]));
    node.stop();
    node.start();
    assert_eq!(ask(&node, "GET slow_subscriptions", "")["data"], json!([]), "the module is still on");
    node.ctl(&["modules", "unload", "emqx_mod_slow_subs"]).has("Module emqx_mod_slow_subs unloaded successfully.");
    assert_eq!(ask(&node, "GET slow_subscriptions", ""), off);
}
