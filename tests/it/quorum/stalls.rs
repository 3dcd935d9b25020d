//! A consumer that does not get past a message is named, and an operator can remove that message.

use super::*;

fn alarm_of(node: &Node, id: &str) -> Value {
    crate::rules::active_alarm(node, &format!("consumer_stalled/{id}"))
}

/// Waits for the alarm, and returns the id of its message.
fn named(node: &Node, id: &str, cause: &str) -> String {
    until("the alarm is active", || !alarm_of(node, id).is_null());
    let details = alarm_of(node, id)["details"].take();
    assert_eq!([&details["cause"], &details["topic"], &details["from_clientid"]], [cause, "jobs/bad", "sender"]);
    details["msgid"].as_str().unwrap().to_owned()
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
        let msgid = named(&nodes[0], id, "window");
        nodes[1].ctl(&["queues", "remove", id, &msgid]).ok();
        if *qos == 2 {
            assert!(matches!(client.packet(), Packet::Pubrel { id, .. } if id == bad.id));
            client.ack(0x70, bad.id);
        }
        let good = client.message();
        assert_eq!(good.topic, "jobs/good");
        nodes[1].ctl(&["queues", "remove", id, &msgid]).has("has that message in flight").fails();
        client.ack(if *qos == 2 { 0x50 } else { 0x40 }, good.id);
        if *qos == 2 {
            client.packet();
            client.ack(0x70, good.id);
        }
        until("the alarm is over", || alarm_of(&nodes[0], id).is_null());
    }
    assert!(alarm_of(&nodes[0], "healthy").is_null());
}

/// Queues two messages for `worker`, which then closes three times at the first.
fn close_at_a_message(node: &Node, filter: &str) -> String {
    let mut first = device(node, "worker");
    first.subscribe(filter, 1);
    first.close();
    let has_left = || node.ctl(&["clients", "show", "worker"]).out.contains("connected=false");
    until("it has left", has_left);
    ["jobs/bad", "jobs/good"].into_iter().for_each(|topic| node.client("sender").publish(topic, "x", 1));
    for _ in 0..3 {
        assert!(alarm_of(node, "worker").is_null());
        assert_eq!(closes_at(node), "jobs/bad");
    }
    named(node, "worker", "ends")
}

/// Connects `worker`, and returns the topic of the first message, which it does not acknowledge.
fn closes_at(node: &Node) -> String {
    let mut worker = device(node, "worker");
    worker.acknowledge_by_hand();
    let topic = worker.message().topic;
    worker.reset();
    until("it has left", || node.ctl(&["clients", "show", "worker"]).out.contains("connected=false"));
    topic
}

#[test]
fn a_message_at_which_a_client_always_closes_is_named_and_removed_while_it_is_away() {
    for (is_replicated, filter) in
        [(true, "jobs/#"), (false, "jobs/#"), (true, "$share/g/jobs/#"), (false, "$share/g/jobs/#")]
    {
        let nodes = if is_replicated { quorum_with(1, |_| ()) } else { cluster_with(1, sessions_of_4_4) };
        let node = &nodes[0];
        node.ctl(&["queues", "remove", "worker", &close_at_a_message(node, filter)]).ok();
        // A group that has taken the message back loses it at the next end.
        assert!(
            closes_at(node) == "jobs/good" || (filter.starts_with('$') && closes_at(node) == "jobs/good"),
            "{filter}"
        );
        until("the alarm is over", || alarm_of(node, "worker").is_null());
    }
}

#[test]
fn the_alarm_ends_when_the_client_gets_past_its_message_on_another_node() {
    let nodes = quorum_with(2, |_| ());
    let msgid = close_at_a_message(&nodes[0], "jobs/#");
    assert_eq!(nodes[1].json(&["queues", "inflight", "worker"]).to_string().matches(&msgid).count(), 1);
    let mut mended = device(&nodes[1], "worker");
    mended.acknowledge_by_hand();
    let bad = mended.message();
    mended.ack(0x40, bad.id);
    until("the alarm is over", || alarm_of(&nodes[0], "worker").is_null());
    nodes[0].ctl(&["queues", "remove", "worker", &msgid]).fails();
    nodes[1].ctl(&["queues", "inflight", "worker"]).has("jobs/good");
}
