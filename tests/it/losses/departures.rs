//! A change of the members asks nothing. It hands over what it can, and names the rest.

use super::*;
use crate::rules::column;

/// Lets records wait on a node, for a server that is away.
fn queue_records(node: &Node, delivery: &str) -> std::sync::Arc<Receiver> {
    let receiver = Receiver::start();
    receiver.answer_with(503);
    data(node, "POST resources", json!({"id": "web", "type": "web_hook", "config": {"url": receiver.url}}));
    let actions =
        json!([{"id": "post", "name": "data_to_webserver", "params": {"$resource": "web", "delivery": delivery}}]);
    data(node, "POST rules", json!({"id": "r", "rawsql": r#"SELECT * FROM "records/#""#, "actions": actions}));
    publish(node, "records");
    until("the records wait", || column(&get(node, "buffers"), "queued").as_array().unwrap().contains(&json!(COUNT)));
    receiver
}

#[test]
fn a_removed_node_hands_over_what_it_can() {
    let nodes = cluster(2, "memory");
    let (stays, goes) = (&nodes[0], &nodes[1]);
    let _receiver = queue_records(goes, "best_effort");
    leave_session(goes, "away", "t/#");
    let mut silent = goes.connect("silent").expiry(600).open();
    silent.subscribe("t/#", 1).acknowledge_by_hand();
    publish(goes, "t");
    let held = json!({"clients": 1, "sessions": 2, "messages": 14, "delayed": 0, "records": 7});
    becomes(held, || get(stays, &format!("cluster/losses?node={}", goes.name)));

    let said = stays.ctl(&["cluster", "force-leave", &goes.name]);
    assert!(said.ok().starts_with("Remove the node from cluster successfully.\nCluster status:"), "{said:?}");
    assert!(said.ok().ends_with(']'), "{said:?}");
    assert_eq!(said.err, "Warning: 7 waiting messages are deleted.\nWarning: 1 persistent session is deleted.\n");
    assert_eq!(count_in_session(stays, "away"), Some(COUNT));
    assert_eq!(column(&get(stays, "buffers"), "queued"), json!([COUNT]));
}

#[test]
fn the_messages_for_a_lost_node_are_named_by_its_removal() {
    for autoclean in ["5m", "8s"] {
        let nodes = cluster_with(2, |node| {
            node.set("mqtt.session_durability", "memory");
            node.set("cluster.autoclean", autoclean);
        });
        let (stays, goes) = (&nodes[0], &nodes[1]);
        leave_session(goes, "away", "t/#");
        stays.routes("t/#", goes);
        goes.signal("STOP");
        publish(stays, "t");
        stays.sees(&[stays], &[goes]);
        if autoclean == "5m" {
            stays.ctl(&["cluster", "force-leave", &goes.name]).has("7 waiting messages are deleted").ok();
        }
        until("the log has the number", || {
            stays.console().lines().any(|line| line.contains("node_gone") && line.contains('7'))
        });
    }
}

#[test]
fn a_join_names_only_what_does_not_come_along() {
    let (target, node) = (&cluster(1, "quorum")[0], &cluster(1, "quorum")[0]);
    let _receiver = queue_records(node, "at_least_once");
    leave_session(node, "away", "t/#");
    publish(node, "t");
    node.client("publisher").retain("state", "x");
    let plan = data(node, "POST cluster/join", json!({"node": target.name, "dry_run": true}));
    assert_eq!([&plan["messages"], &plan["records"], &plan["retained"]], [0, 0, 1]);
    let unsent = "7 records of the buffer r/post stay unsent until the cluster has a rule with these ids";
    assert_eq!(plan["unsent"], json!([unsent]));
    assert_eq!(get(node, "cluster/losses")["sessions"], 0);

    let said = node.ctl(&["cluster", "join", &target.name]);
    assert!(said.ok().ends_with(']'), "{said:?}");
    assert_eq!(said.err, format!("Warning: 1 retained message is deleted.\nWarning: {unsent}.\n"));
    until("the session has come along", || count_in_session(target, "away") == Some(COUNT));

    let listed = |node| ["name", "queued"].map(|name| column(&get(node, "buffers"), name));
    for side in [node, target] {
        becomes(json!([["r/post"], [COUNT]]), || json!(listed(side)));
    }
    node.ctl(&["buffers", "delete", "r/post"]).has("7 record").fails();
    node.ctl(&["buffers", "delete", "r/post", "--yes"]).ok();
    becomes(json!([]), || get(target, "buffers"));
}

#[test]
fn a_drained_node_with_records_is_not_empty() {
    let node = &cluster(1, "memory")[0];
    let receiver = queue_records(node, "best_effort");
    node.ctl(&["rebalance", "start", "--evacuation", "--wait-health-check", "1", "--wait-takeover", "1"]).ok();
    node.ctl(&["rebalance", "wait"]).has("7 records could not move").fails();
    receiver.answer_with(200);
    until("the node is empty", || node.ctl(&["rebalance", "wait"]).code == 0);
}
