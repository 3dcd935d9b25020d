//! A message that the Raft log delivers is not also sent directly to the node of its subscriber.

use super::*;

/// The number of messages that a node sends to its peers during `act`.
fn frames(node: &Node, act: impl FnOnce()) -> u64 {
    let before = node.count(|stats| stats.messages_forward);
    act();
    node.count(|stats| stats.messages_forward) - before
}

#[test]
fn a_replicated_subscriber_on_another_node_costs_no_frame_for_qos_1_and_2() {
    for upgrade_qos in [false, true] {
        let nodes = quorum_with(3, |config| config.zone.upgrade_qos = upgrade_qos);
        let (mut subscriber, mut publisher) = (device(&nodes[1], "device"), nodes[0].client("publisher"));
        subscriber.subscribe("t", 2);
        let sent = frames(&nodes[0], || {
            publisher.publish("t", "1", 1);
            publisher.publish("t", "2", 2);
            assert_eq!(publisher.publish_burst("t", 3..=20), [Reason::Success; 18]);
        });
        assert_eq!(sent, 0);
        gets(&nodes[0], &mut subscriber, 1..=20);
        assert_eq!(frames(&nodes[0], || nodes[0].client("other").publish("t", "21", 0)), 1);
        assert_eq!(subscriber.message().text, "21");
    }
}

#[test]
fn a_route_wants_all_messages_while_it_has_a_subscriber_that_the_log_does_not_serve() {
    let nodes = quorum(3);
    let (mut subscriber, mut publisher) = (device(&nodes[1], "device"), nodes[0].client("publisher"));
    let mut send = |number: u32| frames(&nodes[0], || publisher.publish("t", &number.to_string(), 1));
    subscriber.subscribe("t", 1);
    // These clients are on both shards of the node.
    for (number, id) in [(1, "a"), (3, "b")] {
        let mut clean = nodes[1].client(id);
        clean.subscribe("t", 1);
        assert_eq!((send(number), clean.message().text), (1, number.to_string()));
        clean.close();
        assert_eq!(send(number + 1), 0);
    }
    assert_eq!(subscriber.texts(4), ["1", "2", "3", "4"]);
    subscriber.subscribe("t", 0);
    assert_eq!((send(5), subscriber.message().text.as_str()), (1, "5"));
    subscriber.subscribe("t", 1);
    assert_eq!(send(6), 0);
    gets(&nodes[0], &mut subscriber, 6..=6);
}

#[test]
fn a_retained_message_still_reaches_the_node_directly_and_its_subscriber_once() {
    let nodes = quorum(3);
    let mut subscriber = device(&nodes[1], "device");
    subscriber.subscribe("t", 1);
    assert_eq!(frames(&nodes[0], || nodes[0].client("publisher").retain("t", "1")), 1);
    gets(&nodes[0], &mut subscriber, 1..=1);
}
