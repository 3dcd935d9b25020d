//! A node that lacks subscriptions sends its messages to the Raft log by the catch-all route.

use super::*;

/// Publishes on a node that knows of a subscription only that it lacks one. Returns the payload that the subscriber gets.
fn published_on_a_lagging_node(set: fn(&mut Config), topic: &str) -> Option<String> {
    let nodes = quorum_with(3, set);
    let leader = nodes.leader_of(if nodes[0].is_divided() { part_of_device() } else { SessionGroup::WHOLE });
    let (lagging, id) = ((leader + 1) % 3, id_in(part_of_device(), "device"));
    let (mut client, mut publisher) = (device(&nodes[leader], &id), nodes[lagging].client("publisher"));
    nodes.delay_frames(leader, lagging);
    client.send_subscribe(topic, 1);
    assert!(matches!(client.packet_within(5_000), Some(Packet::Suback(..))));
    client.close();
    let packet_id = publisher.send_publish(topic, "1", 1);
    nodes.wait(10);
    nodes.release_frames();
    assert_eq!(publisher.answer(packet_id), Reason::Success);
    resumed(&nodes[leader], &id).message_within(2_000).map(|message| message.text)
}

fn part_of_device() -> SessionGroup {
    SessionGroup::from_index(1).unwrap()
}

#[test]
fn the_catch_all_route_also_takes_a_topic_that_begins_with_a_dollar_sign() {
    for set in [Config::undivided, Config::divided] {
        for topic in ["things/1", "$things/1"] {
            assert_eq!(published_on_a_lagging_node(set, topic).as_deref(), Some("1"), "{topic}");
        }
    }
}
