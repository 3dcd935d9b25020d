//! A consumer that does not get past a message is named, and an operator can remove that message.

use super::*;

fn alarm_of(node: &Node, id: &str) -> Value {
    let all = crate::rules::get(node, "nodes/self/alarms/activated");
    let is_meant = |alarm: &&Value| alarm["name"] == format!("consumer_stalled/{id}");
    all.as_array().unwrap().iter().find(is_meant).cloned().unwrap_or_default()
}

/// Waits for the alarm, and returns the packet identifier in it.
fn named(node: &Node, id: &str, cause: &str) -> String {
    until("the alarm is active", || !alarm_of(node, id).is_null());
    let details = alarm_of(node, id)["details"].take();
    assert_eq!([&details["cause"], &details["topic"], &details["from_clientid"]], [cause, "jobs/bad", "sender"]);
    details["packet_id"].to_string()
}

#[test]
fn a_full_window_that_does_not_move_is_named_and_freed() {
    let nodes = quorum_with(2, |node| {
        node.set("zone.external.max_inflight", "1");
        node.set("zone.external.retry_interval", "1s");
    });
    let (mut sender, mut healthy) = (nodes[1].client("sender"), device(&nodes[0], "healthy"));
    let mut stuck = [("kept", device(&nodes[0], "kept"), 2), ("clean", nodes[0].client("clean"), 1)];
    healthy.subscribe("jobs/#", 1);
    for (_, client, qos) in &mut stuck {
        client.acknowledge_by_hand();
        client.subscribe("jobs/#", *qos);
    }
    stuck[1].1.subscribe("ready", 0);
    nodes[1].routes("ready", &nodes[0]);
    ["jobs/bad", "jobs/good"].into_iter().for_each(|topic| sender.publish(topic, "x", 2));
    assert_eq!([healthy.message().topic, healthy.message().topic], ["jobs/bad", "jobs/good"]);
    for (id, client, qos) in &mut stuck {
        let bad = client.message();
        assert_eq!(named(&nodes[0], id, "window"), bad.id.to_string());
        nodes[1].ctl(&["queues", "remove", id, "999"]).has("no message in flight").fails();
        nodes[1].ctl(&["queues", "remove", id, &bad.id.to_string()]).ok();
        if *qos == 2 {
            assert!(matches!(client.packet(), Packet::Pubrel { id, .. } if id == bad.id));
            client.ack(0x70, bad.id);
        }
        let good = client.message();
        assert_eq!(good.topic, "jobs/good");
        client.ack(if *qos == 2 { 0x50 } else { 0x40 }, good.id);
        if *qos == 2 {
            client.packet();
            client.ack(0x70, good.id);
        }
        until("the alarm is over", || alarm_of(&nodes[0], id).is_null());
    }
    assert!(alarm_of(&nodes[0], "healthy").is_null());
}

#[test]
fn a_message_at_which_a_client_always_closes_is_named_and_removed_while_it_is_away() {
    for is_replicated in [true, false] {
        let nodes = if is_replicated { quorum_with(1, |_| ()) } else { cluster_with(1, sessions_of_4_4) };
        let (node, mut first) = (&nodes[0], device(&nodes[0], "worker"));
        first.subscribe("jobs/#", 1);
        first.close();
        ["jobs/bad", "jobs/good"].into_iter().for_each(|topic| node.client("sender").publish(topic, "x", 1));
        for _ in 0..3 {
            assert!(alarm_of(node, "worker").is_null());
            let mut worker = device(node, "worker");
            worker.acknowledge_by_hand();
            assert_eq!(worker.message().topic, "jobs/bad");
            worker.reset();
            until("it has left", || node.ctl(&["clients", "show", "worker"]).out.contains("connected=false"));
        }
        node.ctl(&["queues", "remove", "worker", &named(node, "worker", "ends")]).ok();
        assert_eq!(device(node, "worker").message().topic, "jobs/good");
        until("the alarm is over", || alarm_of(node, "worker").is_null());
    }
}
