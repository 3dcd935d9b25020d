//! The limits of one queue.

use super::*;

/// Ten of them fit into the limit.
fn payload(number: u32) -> String {
    format!("{number:>10000}")
}

fn limited(count: usize, overflow: &str) -> Vec<Node> {
    quorum_with(count, |node| {
        node.set("zone.external.max_mqueue_bytes", "100KB");
        node.set("zone.external.mqueue_overflow", overflow);
        node.set("zone.external.max_inflight", "1");
    })
}

#[test]
fn a_queue_that_is_full_of_bytes_drops_its_oldest_messages() {
    let node = &limited(1, "drop_oldest")[0];
    absent(node, "device", "t", 1);
    absent(node, "member", "$share/g/t", 1);
    let (mut clean, mut publisher) = (node.client("clean"), node.client("publisher"));
    clean.subscribe("t", 1);
    (1..=30).for_each(|number| publisher.publish("t", &payload(number), 1));
    until("all three have dropped", || node.json(&["clients", "show", "clean"])["mqueue_dropped"] == 19);
    assert_eq!(clean.message().text(), payload(1));
    for mut client in [clean, resumed(node, "device"), resumed(node, "member")] {
        (21..=30).for_each(|number| assert!(client.message().text() == payload(number), "message {number}"));
    }
}

#[test]
fn a_full_queue_refuses_the_publishers_of_its_topics_on_all_nodes_until_it_has_room() {
    for filter in ["t/+", "$share/g/t/+"] {
        let mut nodes = limited(2, "refuse");
        absent(&nodes[0], "device", filter, 1);
        absent(&nodes[0], "other", "other", 1);
        let answer = |node: &Node, topic, n| {
            node.client("publisher").publish_with(topic, &payload(n), 1, false, vec![])
        };
        assert_eq!((1..=30).take_while(|number| answer(&nodes[1], "t/1", *number) == 0).count(), 11);
        until("an alarm says why", || has_alarm(&nodes[1], "messages_refused/subscriber_full"));
        nodes[0].kill();
        nodes[0].start();
        is_healthy(&nodes);
        assert_eq!([answer(&nodes[0], "other", 0), answer(&nodes[0], "t/2", 0)], [0, 0x97]);
        assert_eq!(nodes[0].client("publisher").publish_burst("t/3", 1..=5), [0x97; 5]);
        let mut client = resumed(&nodes[0], "device");
        (1..=11).for_each(|number| assert!(client.message().text() == payload(number), "message {number}"));
        until("messages are taken again", || answer(&nodes[1], "t/1", 12) == 0);
        assert!(client.message().text() == payload(12));
    }
}
