//! A node that lacks subscriptions sends all messages of QoS 1 and 2 to the Raft log.

use super::*;

/// Publishes on a node that knows of a subscription only that it lacks one. Returns the payload that the subscriber gets.
fn published_on_a_lagging_node(set: fn(&mut Config), topic: &str) -> Option<String> {
    let nodes = quorum_with(3, set);
    let leader = nodes.leader_of(if nodes[0].is_divided() { subgroup_of_device() } else { SessionGroup::UNDIVIDED });
    let (lagging, id) = ((leader + 1) % 3, id_in(subgroup_of_device(), "device"));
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

fn subgroup_of_device() -> SessionGroup {
    SessionGroup::from_index(1).unwrap()
}

#[test]
fn a_lagging_node_also_keeps_a_topic_that_begins_with_a_dollar_sign() {
    for set in [Config::undivided, Config::divided] {
        for topic in ["things/1", "$things/1", "$SYS/brokers/1"] {
            assert_eq!(published_on_a_lagging_node(set, topic).as_deref(), Some("1"), "{topic}");
        }
    }
}

/// Makes a node lag for longer than the SUBACK of a shared subscription waits. Returns the index of the leader, the lagging node,
/// and the client id of the absent member.
fn lagging_behind_a_member(nodes: &Cluster) -> (usize, usize, String) {
    let leader = nodes.leader_of(if nodes[0].is_divided() { subgroup_of_device() } else { SessionGroup::UNDIVIDED });
    let (lagging, id) = ((leader + 1) % 3, id_in(subgroup_of_device(), "device"));
    let mut member = device(&nodes[leader], &id);
    nodes.delay_frames(leader, lagging);
    member.send_subscribe("$share/g/t", 2);
    assert!(matches!(member.packet_within(5_000), Some(Packet::Suback(..))));
    member.close();
    (leader, lagging, id)
}

#[test]
fn a_shared_group_gets_each_message_of_a_lagging_node_once_and_in_order() {
    for (set, qos) in [Config::undivided, Config::divided].into_iter().flat_map(|set| [(set, 1), (set, 2)]) {
        let nodes = quorum_with(3, set);
        let mut publishers = Vec::from_iter((0..3).map(|n| device(&nodes[n], &format!("publisher-{n}"))));
        let mut known = nodes[0].client("known");
        known.subscribe("$share/known/t", 1);
        let (leader, lagging, id) = lagging_behind_a_member(&nodes);
        let publisher = &mut publishers[lagging];
        let mut ids = Vec::from_iter((1..=5).map(|number| publisher.send_publish("t", &number.to_string(), qos)));
        nodes.wait(10);
        nodes.release_frames();
        for number in 6..=30 {
            ids.push(publisher.send_publish("t", &number.to_string(), qos));
            nodes.wait(1);
        }
        ids.into_iter().for_each(|id| assert_eq!(publisher.answer(id), Reason::Success));
        gets(&nodes[leader], &mut resumed(&nodes[leader], &id), 1..=30);
        assert_eq!(known.lines_until("end").len(), 30);
    }
}

#[test]
fn a_lagging_node_acknowledges_a_message_only_when_a_quorum_has_it_for_the_shared_group() {
    for set in [Config::undivided, Config::divided] {
        let nodes = quorum_with(3, set);
        let mut publishers = Vec::from_iter((0..3).map(|n| nodes[n].client(&format!("publisher-{n}"))));
        let (leader, lagging, id) = lagging_behind_a_member(&nodes);
        let packet_id = publishers[lagging].send_publish("t", "1", 1);
        nodes.wait(10);
        nodes.iter().for_each(|node| node.slow_syncs(20));
        nodes.release_frames();
        assert_eq!(publishers[lagging].answer(packet_id), Reason::Success);
        nodes.iter().for_each(Node::cut_power);
        nodes.start_together(&[0, 1, 2]);
        nodes.is_healthy();
        gets(&nodes[leader], &mut resumed(&nodes[leader], &id), 1..=1);
    }
}

/// The index of the node that [`lagging_behind_a_member`] holds back.
fn next_to_lag(nodes: &Cluster) -> usize {
    (nodes.leader_of(if nodes[0].is_divided() { subgroup_of_device() } else { SessionGroup::UNDIVIDED }) + 1) % 3
}

/// Lets a lagging node commit its requests, and kills it before its shards have the new routes.
fn crash_before_the_routes(nodes: &Cluster, lagging: usize) {
    nodes.finish_start_without_routes(lagging, 5_000);
    nodes.release_frames();
    nodes.wait(2_500);
    nodes[lagging].kill();
}

#[test]
fn a_shared_group_gets_the_will_and_the_delayed_message_of_a_lagging_node_that_crashes() {
    for set in [Config::undivided, Config::divided] {
        let nodes = quorum_with(3, set);
        let mut client = nodes[next_to_lag(&nodes)].connect("clean").will("t", "will").open();
        client.publish("$delayed/3/t", "delayed", 1);
        nodes.wait(200);
        let (leader, lagging, id) = lagging_behind_a_member(&nodes);
        drop(client);
        crash_before_the_routes(&nodes, lagging);
        nodes.wait(12_000);
        let mut member = resumed(&nodes[leader], &id);
        let mut texts = Vec::from_iter(std::iter::from_fn(|| Some(member.message_within(1_000)?.text)));
        texts.sort();
        assert_eq!(texts, ["delayed", "will"]);
    }
}

#[test]
fn a_shared_group_gets_a_qos_2_message_that_is_repeated_after_the_crash_of_a_lagging_node() {
    for set in [Config::undivided, Config::divided] {
        let nodes = quorum_with(3, set);
        let mut old = device(&nodes[next_to_lag(&nodes)], "publisher");
        let (leader, lagging, id) = lagging_behind_a_member(&nodes);
        let packet_id = old.send_publish("t", "1", 2);
        crash_before_the_routes(&nodes, lagging);
        resumed(&nodes[leader], "publisher").begin_exchange(packet_id, true, "t", "1");
        nodes.wait(3_000);
        gets(&nodes[leader], &mut resumed(&nodes[leader], &id), 1..=1);
    }
}
