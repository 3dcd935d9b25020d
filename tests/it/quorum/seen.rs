//! Queues and the state of the replica, as operators see them.

use super::*;
use crate::alarms::request;
use crate::health::has_metric;

/// No node of a divided cluster goes on alone.
#[test]
fn a_filling_queue_and_a_node_that_is_alone_are_seen_until_they_are_over() {
    let mut nodes = quorum_with(2, |node| {
        undivided(node);
        node.set("zone.external.max_mqueue_bytes", "100KB");
        node.set("mqtt.session_alone_after", "2s");
    });
    let node = &nodes[0];
    absent(node, "first", "old", 1);
    absent(node, "device", "t", 1);
    node.client("early").publish("old", "x", 1);
    until("the message ages", || replica(node)["oldest_queue"]["age_ms"].as_u64() > Some(0));
    let mut publisher = node.client("publisher");
    (0..8).for_each(|_| publisher.publish("t", &"x".repeat(10_000), 1));
    until("the alarm names the queue", || has_alarm(node, "nearly full: 1 (\"device\" 78."));
    assert!(has_alarm(node, "holds its publishers back, but drops its oldest messages for new ones"));
    until("the queue is listed", || replica(node)["largest_queues"][0]["messages"] == 8);
    let (status, text) = (replica(node), node.ctl(&["durable", "status"]).out);
    assert!(status["dropped"] == 0 && status["has_old_rules"] == false, "{status}");
    for part in [" free\n", "Queued: 78.", "seconds, for first\n", "  device: 8 messages, 78.", " of 100.00K (78 %)"] {
        assert!(text.contains(part), "{part}: {text}");
    }
    assert!(has_metric(node, &format!("emqx_sessions_replicated_queued_bytes {}", status["queued_bytes"])));
    assert!(has_metric(node, "emqx_problems{alarm=\"sessions_queue_high\"} 1"));

    nodes[1].kill();
    until("the survivor says that it is alone", || has_alarm(&nodes[0], "sessions_alone"));
    assert!(nodes[0].ctl(&["durable", "status"]).out.contains("ALONE"));
    until("it is ready", || request(&nodes[0], "GET", "/ready", "").0 == 200);

    nodes[1].start();
    is_healthy(&nodes);
    let mut client = resumed(&nodes[0], "device");
    (0..8).for_each(|_| drop(client.message()));
    for alarm in ["sessions_alone", "sessions_queue_high"] {
        until(&format!("{alarm} ends"), || nodes.iter().all(|node| !has_alarm(node, alarm)));
    }
}

#[test]
fn a_node_stays_alone_after_autoclean_until_its_peer_is_forced_out() {
    let mut nodes = quorum_with(2, |node| {
        node.set("mqtt.session_groups", "1");
        node.set("mqtt.session_alone_after", "1s");
        node.set("cluster.autoclean", "4s");
    });
    nodes[1].kill();
    let (node, lost) = (&nodes[0], &nodes[1].name);
    until("autoclean removes the peer", || replica(node)["copies_wanted"] == 1);
    assert_eq!(replica(node)["is_alone"], true);
    until("the node says that it is alone", || has_alarm(node, "sessions_alone"));
    node.ctl(&["cluster", "force-leave", lost]).ok();
    until("the alarm ends", || !has_alarm(node, "sessions_alone"));
}
