//! QoS 2 exchanges go on while one of two nodes continues alone. Its death repeats no message, and a split hides none.

use super::merging::{are_merged, goes_on_alone};
use super::*;

/// Two nodes, and an absent subscriber of `t` with QoS 2. A divided cluster does not go on alone.
fn pair() -> Cluster {
    let nodes = quorum_with(2, |config| {
        config.undivided();
        config.alone_after_ms = Some(2_000);
    });
    absent(&nodes[0], "to", "t", 2);
    nodes
}

#[test]
fn the_death_of_one_of_two_nodes_repeats_no_message_of_a_publisher() {
    for end in [Node::kill as fn(&Node), Node::cut_power] {
        for (dead, home) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
            let nodes = pair();
            let (mut publisher, survivor) = (device(&nodes[home], "from"), &nodes[1 - dead]);
            publisher.begin_exchange(7, false, "t", "1");
            end(&nodes[dead]);
            goes_on_alone(survivor);
            // Each time as if the PUBREC had been lost.
            resumed(survivor, "from").begin_exchange(7, true, "t", "1");
            let mut publisher = resumed(survivor, "from");
            publisher.begin_exchange(7, true, "t", "1");
            publisher.begin_exchange(8, false, "t", "2");
            nodes[dead].start();
            are_merged(&nodes, 2);
            let mut publisher = resumed(&nodes[dead], "from");
            [(7, "1"), (8, "2")].iter().for_each(|(id, text)| publisher.begin_exchange(*id, true, "t", text));
            gets(survivor, &mut resumed(survivor, "to"), 1..=2);
        }
    }
}

#[test]
fn a_survivor_that_starts_again_still_knows_a_repeated_message() {
    let nodes = pair();
    device(&nodes[0], "from").begin_exchange(7, false, "t", "1");
    nodes[0].kill();
    goes_on_alone(&nodes[1]);
    resumed(&nodes[1], "from").close();
    nodes[1].cut_power();
    resumed(nodes[1].start(), "from").begin_exchange(7, true, "t", "1");
    gets(&nodes[1], &mut resumed(&nodes[1], "to"), 1..=1);
}

#[test]
fn the_death_of_one_of_two_nodes_repeats_no_message_for_a_subscriber() {
    for (dead, home) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        let nodes = pair();
        let (mut subscriber, survivor) = (resumed(&nodes[home], "to"), &nodes[1 - dead]);
        subscriber.acknowledge_by_hand();
        let mut publisher = survivor.client("from");
        ["1", "2"].iter().for_each(|text| publisher.publish("t", text, 2));
        let [released, held] = [subscriber.message().id, subscriber.message().id];
        subscriber.ack(AckKind::Pubrec, released);
        let pubrel = Packet::Ack(AckKind::Pubrel, released, Reason::Success);
        assert_eq!(subscriber.packet(), pubrel);
        nodes[dead].cut_power();
        goes_on_alone(survivor);
        let mut subscriber = resumed(survivor, "to");
        assert_eq!(subscriber.packet(), pubrel);
        let again = subscriber.message();
        assert_eq!((again.text.as_str(), again.id, again.dup), ("2", held, true));
        assert_eq!(subscriber.message_within(1_000), None);
        nodes[dead].start();
        are_merged(&nodes, 0);
        assert_eq!(subscriber.message_within(1_000), None);
    }
}

#[test]
fn an_identifier_that_was_released_on_the_other_side_hides_no_new_message() {
    // The DUP flag is set if the first attempt went to the other side, and was lost.
    for (dup, topic, text) in [(false, "t", "old"), (true, "t", "new"), (true, "u", "old")] {
        for first in [0, 1] {
            let nodes = pair();
            let mut publisher = device(&nodes[first], "from");
            publisher.begin_exchange(7, false, "t", "old");
            nodes.cut(&[0]);
            nodes.iter().for_each(goes_on_alone);
            resumed(&nodes[first], "from").end_exchange(7);
            let other = &nodes[1 - first];
            let mut subscriber = watcher(other, "#");
            resumed(other, "from").begin_exchange(7, dup, topic, text);
            assert_eq!(subscriber.message().text, text);
        }
    }
}

#[test]
fn a_message_that_is_repeated_after_a_merge_comes_once() {
    for side in [0, 1] {
        let nodes = pair();
        nodes.cut(&[0]);
        nodes.iter().for_each(goes_on_alone);
        device(&nodes[1 - side], "other").close();
        device(&nodes[side], "from").begin_exchange(7, false, "t", "1");
        nodes.heal();
        are_merged(&nodes, 1);
        resumed(&nodes[side], "from").begin_exchange(7, true, "t", "1");
        gets(&nodes[0], &mut resumed(&nodes[0], "to"), 1..=1);
    }
}

#[test]
fn a_repeated_retained_message_is_stored_although_no_node_has_written_the_first() {
    let nodes = quorum(3);
    let mut old = device(&nodes[2], "publisher");
    // A slow write holds up the later ones of each store, but not the journal.
    nodes.iter().for_each(|node| node.slow_syncs(400));
    nodes[2].client("other").retain_at_most_once("other", "slow");
    nodes.wait(50);
    nodes.iter().for_each(|node| node.slow_syncs(1));
    old.send_retained_once(7, false, "t", "1");
    assert_eq!(old.packet_within(100), None);
    nodes.iter().for_each(Node::kill);
    nodes.start_together(&[0, 1]);
    nodes[0].is_ready();
    let mut new = resumed(&nodes[0], "publisher");
    new.send_retained_once(7, true, "t", "1");
    assert_eq!(new.answer(7), Reason::Success);
    assert_eq!(watcher(&nodes[0], "t").message_within(1_000).map(|it| it.text).as_deref(), Some("1"));
}

#[test]
fn a_message_that_a_full_queue_refuses_reaches_the_others_only_with_its_last_attempt() {
    let nodes = quorum_with(1, |config| {
        (config.zone.max_mqueue_len, config.zone.mqueue_overflow) = (Some(1), config::OverflowPolicy::Refuse)
    });
    absent(&nodes[0], "full", "t", 1);
    publish(&nodes[0], 1..=1);
    let mut subscribers = [device(&nodes[0], "device"), nodes[0].client("clean")];
    subscribers.iter_mut().zip([0, 2]).for_each(|(client, qos)| _ = client.subscribe("t", qos));
    let connect = || nodes[0].connect("source").version(Version::V311).keep().open();
    let mut old = connect();
    let id = old.send_publish("t", "2", 2);
    assert_eq!(old.packet_within(5_000), None, "its answer waits");
    drop(old);
    assert_eq!(device(&nodes[0], "refused").try_publish("t", "2", 2), Reason::QuotaExceeded);
    nodes[0].client("full").close();
    connect().begin_exchange(id, true, "t", "2");
    assert_eq!(relays::drain(&mut subscribers), ["2", "2"], "each gets it once");
}

#[test]
fn a_resume_on_another_node_waits_for_the_commit_of_the_message_that_it_repeats() {
    let nodes = quorum_with(3, Config::undivided);
    let mut subscribers = [device(&nodes[0], "device"), nodes[0].client("clean")];
    subscribers.iter_mut().zip([0, 2]).for_each(|(client, qos)| _ = client.subscribe("t", qos));
    let mut old = device(&nodes[2], "publisher");
    nodes.delay_frames(2, 0);
    let id = old.send_publish("t", "1", 2);
    let mut new = nodes[1].connect("publisher").expiry(600).send();
    assert_eq!(new.packet_within(4_000), None);
    nodes.release_frames();
    assert_eq!(new.packet(), Packet::Connack { is_present: true, reason: Reason::Success });
    new.begin_exchange(id, true, "t", "1");
    assert_eq!(relays::drain(&mut subscribers), ["1", "1"], "each gets it once");
}

#[test]
fn two_messages_that_are_never_acknowledged_do_not_stop_the_consumer_of_a_survivor() {
    let nodes = pair();
    nodes[1].kill();
    goes_on_alone(&nodes[0]);
    let (mut consumer, mut publisher) = (device(&nodes[0], "device"), nodes[0].client("publisher"));
    consumer.subscribe("u", 1).acknowledge_by_hand();
    publisher.publish("u", "poison", 1);
    let poison = consumer.message().id;
    for first in (0..66_000).step_by(250) {
        assert_eq!(publisher.publish_burst("u", first..=first + 249), [Reason::Success; 250]);
        for number in first..first + 250 {
            let message = consumer.message();
            assert!(message.text == number.to_string() && message.id != poison, "{message:?}");
            // The last message of the cycle of identifiers stays in flight too.
            if message.id % u16::MAX + 1 != poison {
                consumer.ack(AckKind::Puback, message.id);
            }
            if number == 65_532 {
                nodes.wait(1_000);
            }
        }
    }
}
