//! Rules after a restart, in a cluster, and in exports.

use serde_json::{Value, json};

use super::receiver::Receiver;
use super::{api, becomes, column, copying, data, get, started};
use crate::node::{Node, sessions_of_4_4, until};

/// Returns the topics to which the rules of a node copy a message, sorted. It asks no API, which would apply the rules.
fn copies(node: &Node) -> Value {
    let mut client = node.client("");
    let mark = format!("{:?}", std::time::Instant::now());
    client.subscribe("out/#", 1);
    client.publish("t", &mark, 1);
    client.publish("out/end", &mark, 1);
    let own = std::iter::repeat_with(|| client.message()).filter(|message| message.text() == mark);
    let mut topics: Vec<_> = own.map(|message| message.topic).take_while(|topic| topic != "out/end").collect();
    topics.sort();
    json!(topics)
}

#[test]
fn rules_follow_a_join_a_restart_a_split_and_a_leave() {
    let [mut a, mut b] = [Node::new(), Node::new()];
    for node in [&mut a, &mut b] {
        sessions_of_4_4(node);
        node.start();
    }
    data(&a, "POST rules", copying("first", "t", "out/first"));
    data(&b, "POST rules", copying("alone", "t", "out/alone"));
    b.join(&a);
    a.sees(&[&a, &b], &[]);
    becomes(json!(true), || json!(b.connect("probe").attempt().is_some()));
    becomes(json!(["out/first"]), || copies(&b));
    let made = api(&a, "POST rules", copying("second", "t", "out/second"));
    let both = json!(["out/first", "out/second"]);
    assert!(made["meta"]["silent"].is_array() || copies(&b) == both, "{made}");
    becomes(both.clone(), || copies(&b));
    becomes(json!(2), || json!(get(&a, "rules/second")["metrics"].as_array().unwrap().len()));

    // Each node takes changes that the other one does not see.
    b.stop();
    data(&a, "DELETE rules/first", Value::Null);
    data(&a, "PUT rules/second", copying("second", "t", "out/earlier"));
    data(&a, "POST rules", copying("third", "t", "out/third"));
    a.stop();
    b.start();
    assert_eq!(copies(&b), both, "the first client finds the stored rules");
    data(&b, "PUT rules/second", copying("second", "t", "out/later"));
    a.start();
    for node in [&a, &b] {
        node.sees(&[&a, &b], &[]);
        becomes(json!(["out/later", "out/third"]), || copies(node));
    }

    b.ctl(&["cluster", "leave"]).ok();
    becomes(json!(true), || json!(b.connect("probe").attempt().is_some()));
    becomes(json!([]), || copies(&b));
}

#[test]
fn a_join_reports_the_records_that_it_drops_and_a_leave_hands_them_over() {
    let ([a, b], receiver) = ([started(), started()], Receiver::start());
    receiver.answer_with(503);
    let queue = |node: &Node, id: &str, mode: &str| {
        data(node, "POST resources", json!({"id": id, "type": "web_hook", "config": {"url": receiver.url}}));
        let actions = json!([{"name": "data_to_webserver", "params": {"$resource": id, "buffer_mode": mode}}]);
        data(node, "POST rules", json!({"id": id, "rawsql": "SELECT * FROM t", "actions": actions}));
        let mut device = node.client("device");
        (0..3).for_each(|_| device.publish("t", id, 1));
        let line = format!("action 1 (Data to Web Server, {id}) of rule {id}");
        until("the records wait", || {
            let rows = node.ctl(&["buffers", "list"]).rows();
            let failed_at = rows[0].iter().position(|heading| heading == "LAST_ERROR_AT");
            rows.iter()
                .any(|row| row.last() == Some(&line) && row[2] == "3" && failed_at.is_some_and(|at| row[at] != "-"))
        });
    };
    queue(&b, "alone", "memory");
    b.ctl(&["cluster", "join", &a.name, "--dry-run"]).has("drop 3 records").ok();
    b.ctl(&["cluster", "join", &a.name]).has("did not take them: 3").ok();
    becomes(json!(true), || json!(b.connect("probe").attempt().is_some()));
    queue(&b, "member", "disk");
    assert!(!b.ctl(&["cluster", "leave"]).ok().contains("did not take them"));
    assert_eq!(column(&get(&a, "buffers"), "queued"), json!([3]));
    assert_eq!(std::fs::read_dir(b.root.join("data/buffers")).into_iter().flatten().count(), 0);
}

#[test]
fn an_export_brings_rules_to_a_running_and_to_a_stopped_node() {
    let (node, receiver) = (started(), Receiver::start());
    let web = json!({"id": "../w", "name": "data_to_webserver", "args": {"$resource": "shop", "headers": {"x-token": "sesame"}}});
    let rpc = json!({"name": "data_to_webserver", "args": {"$resource": "erlang"}});
    let rule = |id, action| json!({"id": id, "rawsql": "SELECT * FROM t", "actions": [action]});
    let export = json!({
        "version": "4.4",
        "resources": [{"id": "shop", "type": "web_hook", "config": {"url": receiver.url}}, {"id": "erlang", "type": "bridge_rpc"}],
        "rules": [rule("orders", web), rule("remote", rpc), copying("copy", "t", "out/copy")],
    });
    let done = data(&node, "POST data/import", export);
    assert_eq!(done["imported"], json!({"resources": 1, "rules": 2}));
    let skipped = done["skipped"].to_string();
    assert!(skipped.contains("use bridge_mqtt") && skipped.contains("remote ("), "{skipped}");
    assert_eq!(copies(&node), json!(["out/copy"]));

    data(&node, "PUT rules/orders", json!({"on_action_failed": "stop"}));
    let name = data(&node, "POST data/export", Value::Null)["filename"].take();
    let file = node.root.join("data/backup").join(name.as_str().unwrap());
    let export: Value = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    // The importer of 4.4 needs these fields.
    for (row, names) in [
        (&export["rules"][0], "id rawsql actions enabled description"),
        (&export["rules"][0]["actions"][0], "id name args fallbacks"),
        (&export["resources"][0], "id type config created_at description"),
    ] {
        assert!(names.split(' ').all(|name| row.get(name).is_some()), "{row}");
    }
    let mut other = Node::new();
    other.emqx(&["import-4.4", "--yes", file.to_str().unwrap()]).has("  rules: 2\n  resources: 1\n").ok();
    other.start().client("moved").publish("t", "x", 1);
    receiver.gets(&["x-token: sesame", "moved"]);
    let [before, after] = [&node, &other].map(|node| get(node, "rules/orders"));
    assert_eq!(after["on_action_failed"], "stop");
    assert_eq!(column(&after["actions"], "id"), column(&before["actions"], "id"));
}
