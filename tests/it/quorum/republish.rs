//! Messages that a rule republishes to replicated sessions.

use std::time::Duration;

use serde_json::json;

use super::*;
use crate::rules::api;

#[test]
fn the_original_is_acknowledged_when_its_copy_is_on_a_quorum() {
    let nodes = quorum_with(2, |node| node.set("mqtt.session_quorum_wait", "60s"));
    let action = json!({"name": "republish", "params": {"target_topic": "t", "target_qos": 1}});
    assert_eq!(api(&nodes[0], "POST rules", json!({"rawsql": "SELECT * FROM raw", "actions": [action]}))["code"], 0);
    absent(&nodes[0], "archive", "t", 1);
    let mut publisher = nodes[0].client("publisher");
    publisher.publish("raw", "1", 1);

    nodes[1].signal("STOP");
    publisher.send_publish("raw", b"2", 1, false, Vec::new());
    assert!(publisher.packet_within(Duration::from_millis(200)).is_none());
    nodes[1].signal("CONT");
    assert_eq!(resumed(&nodes[0], "archive").lines_until("2"), ["t 1"]);
}
