//! QoS 0 messages change between the direct path and the Raft log while their subscriber comes and goes.

use super::*;

/// Publishes ascending numbers to `t/NODE` on each node, and checks that each arrives once and in its order.
struct Streams<'a> {
    nodes: &'a Cluster,
    publishers: Vec<Client>,
    qos: u8,
    sent: u32,
    got: Vec<u32>,
}

impl Streams<'_> {
    fn new(nodes: &Cluster, qos: u8) -> Streams<'_> {
        let publishers = (0..nodes.len()).map(|n| nodes[n].client(&format!("publisher-{n}"))).collect();
        Streams { nodes, publishers, qos, sent: 0, got: vec![0; nodes.len()] }
    }

    fn run(&mut self, steps: u32) {
        for _ in 0..steps {
            self.sent += 1;
            for (n, publisher) in self.publishers.iter_mut().enumerate() {
                publisher.send_publish(&format!("t/{n}"), &self.sent.to_string(), self.qos);
            }
            self.nodes.wait(5);
        }
    }

    fn read(&mut self, client: &mut Client, patience_ms: u64) {
        while let Some(message) = client.message_within(patience_ms) {
            let last = &mut self.got[message.topic[2..].parse::<usize>().unwrap()];
            *last += 1;
            assert_eq!(message.text, last.to_string(), "the next message of {}", message.topic);
        }
    }
}

/// With `has_others`, both paths have routes all the time.
fn come_and_go(count: usize, [published, subscribed]: [u8; 2], has_others: bool) {
    let nodes = quorum(count);
    absent(&nodes[0], "device", "t/#", subscribed);
    let _watcher = has_others.then(|| {
        absent(&nodes[0], "other", "t/+", 1);
        watcher(&nodes[0], "t/+")
    });
    nodes.iter().zip([7, 11, 17, 7]).for_each(|(node, ms)| node.slow_syncs(ms));
    let mut streams = Streams::new(&nodes, published);
    for (round, (present, away)) in [(30, 20), (30, 1), (9, 1), (12, 3), (15, 0), (18, 2)].into_iter().enumerate() {
        let mut client = nodes[round / 2 % count].connect("device").expiry(600).send();
        streams.run(present);
        while client.packet_within(0).is_none() {
            streams.run(1);
        }
        streams.read(&mut client, 0);
        drop(client);
        streams.run(away);
    }
    streams.read(&mut resumed(&nodes[0], "device"), 300);
    assert_eq!(streams.got, vec![streams.sent; count]);
}

#[test]
fn no_message_falls_between_connection_and_queue() {
    [1, 4].into_iter().for_each(|count| come_and_go(count, [0, 1], false));
}

#[test]
fn routes_of_other_subscribers_repeat_no_message() {
    come_and_go(3, [0, 0], true);
}

#[test]
fn a_subscription_with_qos_0_misses_no_acknowledged_message() {
    come_and_go(2, [1, 0], false);
}

#[test]
fn equal_messages_all_arrive_and_stay_ahead_of_a_later_one_with_qos_1() {
    let node = &quorum(1)[0];
    let (mut client, mut publisher) = (device(node, "device"), node.client("publisher"));
    client.subscribe("t", 1);
    node.slow_syncs(20);
    client.close();
    (0..3).for_each(|_| publisher.publish("t", "same", 0));
    publisher.publish("t", "end", 1);
    assert_eq!(resumed(node, "device").lines_until("end"), ["t same"; 3]);
}

#[test]
fn a_resumed_session_gets_qos_0_without_the_disk() {
    let nodes = quorum(1);
    absent(&nodes[0], "device", "t", 1);
    let mut client = resumed(&nodes[0], "device");
    nodes.wait(100);
    nodes[0].hold_syncs();
    nodes[0].client("publisher").publish("t", "direct", 0);
    assert_eq!(client.message().text, "direct");
}

#[test]
fn a_lagging_node_does_not_hold_a_reconnect_until_its_session_expires() {
    let nodes = quorum(3);
    let connect = || nodes[0].connect("device").expiry(1).open();
    let mut client = connect();
    client.subscribe("t", 0);
    nodes.delay_frames(0, 2);
    client.close();
    assert!(connect().is_present);
}

#[test]
fn a_connect_on_another_node_waits_for_the_missed_messages_at_each_step() {
    let nodes = quorum(2);
    let (mut client, mut publisher) = (device(&nodes[0], "device"), nodes[0].client("publisher"));
    client.subscribe("t", 1);
    nodes.iter().for_each(|node| node.slow_syncs(10));
    for round in 1..=10 {
        nodes.wait(300);
        client.close();
        publisher.publish("t", &round.to_string(), 0);
        nodes.wait(round * 5);
        client = resumed(&nodes[round as usize % 2], "device");
        assert_eq!(client.message().text, round.to_string());
    }
}

#[test]
fn a_quorum_that_is_lost_just_after_a_resume_holds_up_no_message_for_long() {
    for reconnects in [false, true] {
        let nodes = quorum(3);
        absent(&nodes[0], "device", "t", 1);
        let mut publisher = nodes[0].client("publisher");
        nodes.iter().for_each(|node| node.slow_syncs(20));
        let mut client = resumed(&nodes[0], "device");
        nodes[1..].iter().for_each(Node::kill);
        for (text, ms) in [("1", 7_000), ("2", 10)] {
            publisher.publish("t", text, 0);
            assert_eq!(client.message_within(ms).map(|it| it.text).as_deref(), Some(text));
        }
        let client = (!reconnects).then_some(client);
        nodes.start_together(&[1, 2]);
        nodes.is_healthy();
        publish(&nodes[0], 3..=3);
        gets(&nodes[0], &mut client.unwrap_or_else(|| resumed(&nodes[0], "device")), 3..=3);
    }
}

#[test]
fn a_connection_that_has_lost_its_session_in_a_split_gets_no_queued_message() {
    for lag_ms in [500, 12_000] {
        let nodes = quorum_with(3, Config::undivided);
        let (mut client, mut publisher) = (device(&nodes[2], "device"), nodes[0].client("publisher"));
        client.subscribe("t", 0);
        nodes.cut(&[2]);
        nodes.wait(5_000);
        publisher.publish("t", "1", 0);
        nodes.delay_frames(0, 2);
        nodes.heal();
        nodes.until("the node is back", || nodes[0].running_members() == 3);
        nodes.wait(300);
        publisher.publish("t", "2", 0);
        assert!(client.message_within(lag_ms).is_none());
        nodes.release_frames();
        gets(&nodes[0], &mut resumed(&nodes[0], "device"), 1..=2);
    }
}
