//! The alarms about messages that a replicated queue refuses or drops.

use super::*;

#[test]
fn an_alarm_says_that_a_full_queue_refuses_publishers() {
    let node = &quorum_with(1, |node| {
        node.set("zone.external.max_mqueue_bytes", "100KB");
        node.set("zone.external.mqueue_overflow", "refuse");
    })[0];
    absent(node, "device", "t", 1);
    let (mut publisher, payload) = (node.client("publisher"), "x".repeat(10_000));
    assert_eq!((1..=30).take_while(|_| publisher.publish_with("t", &payload, 1, false, vec![]) == 0).count(), 11);
    until("an alarm says why", || has_alarm(node, "messages_refused/subscriber_full"));
}

#[test]
fn an_alarm_says_that_a_message_of_qos_2_has_ended_with_the_member_of_its_group() {
    let node = &quorum(1)[0];
    let mut member = device(node, "member");
    member.subscribe("$share/g/t", 2).acknowledge_by_hand();
    node.client("publisher").publish("t", "1", 2);
    member.message();
    // A clean start ends the session.
    node.client("member").close();
    until("the one in doubt is reported", || has_alarm(node, "in_doubt"));
}
