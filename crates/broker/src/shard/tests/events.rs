use mqtt::packet::{Packet, Publish};
use mqtt::{Properties, Reason};

use super::bursts::send;
use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5, q};
use crate::EventKind::{self, *};
use crate::{DropReason, Scope, Selection, Selector};

fn connect(harness: &mut Harness, at: usize, id: &str, options: ConnectOptions<'_>) -> Conn {
    let client = harness.connect(at, id, options);
    assert_eq!(harness.got(client), ["CONNACK success"]);
    client
}

fn select(harness: &mut Harness, at: usize, kinds: &[EventKind], scope: Scope) {
    let machine = &mut harness.machines[at];
    machine.driver.selection = Selection::new([&Selector::new(kinds, scope)]);
    machine.driver.events.clear();
    machine.shard.select(machine.driver.selection.clone());
}

fn selected(harness: &mut Harness, at: usize) -> Vec<String> {
    std::mem::take(&mut harness.machines[at].driver.selected)
}

/// Sends the messages 1 and 2 in one read. Returns whether the shard has taken them as a burst.
fn is_burst(harness: &mut Harness, from: Conn, topic: &str, qos: u8) -> bool {
    let mut bytes = Vec::new();
    for n in [1, 2] {
        let (packet_id, properties, payload) = (u16::from(n * qos), Properties::NONE, &[b'0' + n]);
        let publish =
            Publish { dup: false, qos: q(qos), retain: false, topic, packet_id, properties, payload };
        Packet::Publish(publish).encode(from.version, &mut bytes);
    }
    send(harness, from, &bytes, true) > 0
}

#[test]
fn an_observer_of_one_topic_leaves_bursts_on_for_other_topics() {
    let mut harness = Harness::new(1, 1);
    let [publisher, subscriber] = ["p", "s"].map(|id| connect(&mut harness, 0, id, V5));
    harness.subscribe(subscriber, "#", 0);
    // The publisher has cached the targets of this topic before the observer comes.
    assert!(is_burst(&mut harness, publisher, "a/b", 0));
    select(&mut harness, 0, &[Published, Delivered], Scope::Topics(vec!["a/+".into(), "a/#".into()]));
    assert!(!is_burst(&mut harness, publisher, "a/b", 0));
    assert_eq!(
        selected(&mut harness, 0),
        ["Published p 1", "Delivered s 1", "Published p 2", "Delivered s 2"]
    );

    harness.machines[0].driver.events.clear();
    assert!(is_burst(&mut harness, publisher, "other", 0));
    harness.publish(publisher, "other", "single", 0);
    assert!(harness.machines[0].driver.events.is_empty(), "no event is built for other topics");
    select(&mut harness, 0, &[Connected], Scope::All);
    assert!(is_burst(&mut harness, publisher, "a/b", 0));
}

#[test]
fn an_observer_of_one_client_gets_its_messages_one_by_one_and_no_others() {
    let mut harness = Harness::new(1, 1);
    let [publisher, watched, other] = ["p", "w", "o"].map(|id| connect(&mut harness, 0, id, V5));
    harness.subscribe(other, "t", 1);
    harness.subscribe(watched, "t", 1);
    select(&mut harness, 0, &[Published, Delivered, Acknowledged], Scope::Client("w".into()));
    for qos in [0, 1] {
        assert!(!is_burst(&mut harness, publisher, "t", qos));
        assert_eq!(selected(&mut harness, 0), ["Delivered w 1", "Delivered w 2"]);
    }
    let pubacks = [0x40, 2, 0, 1, 0x40, 2, 0, 2];
    assert_eq!([other, watched].map(|client| send(&mut harness, client, &pubacks, true)), [4, 0]);
    assert_eq!(selected(&mut harness, 0), ["Acknowledged w 1", "Acknowledged w 2"]);
    assert!(!is_burst(&mut harness, watched, "u", 0));
    assert_eq!(selected(&mut harness, 0), ["Published w 1", "Published w 2"]);
}

#[test]
fn each_message_of_a_burst_from_another_node_is_reported() {
    let mut harness = Harness::new(2, 1);
    let (publisher, subscriber) = (connect(&mut harness, 0, "p", V5), connect(&mut harness, 1, "s", V5));
    harness.subscribe(subscriber, "t", 0);
    select(&mut harness, 1, &[Arrived, Delivered], Scope::Topics(vec!["t".into()]));
    assert!(is_burst(&mut harness, publisher, "t", 0));
    assert_eq!(selected(&mut harness, 1), ["Arrived - 1", "Arrived - 2", "Delivered s 1", "Delivered s 2"]);
}

#[test]
fn connections_and_subscriptions_are_reported() {
    let mut harness = Harness::new(1, 1);
    select(&mut harness, 0, &[Connected, Subscribed, Unsubscribed, Disconnected], Scope::All);
    let client = connect(&mut harness, 0, "c", V5);
    harness.subscribe(client, "$share/g/t", 1);
    harness.unsubscribe(client, "$share/g/t");
    harness.unsubscribe(client, "unknown");
    harness.disconnect(client, Reason::Success);
    assert_eq!(
        selected(&mut harness, 0),
        ["Connected c -", "Subscribed c -", "Unsubscribed c -", "Disconnected c -"]
    );
    let events = &harness.machines[0].driver.events;
    assert!(events[2..4].iter().all(|event| event.contains(r#"filter: "$share/g/t""#)), "{events:?}");
}

#[test]
fn a_drop_reaches_the_counters_the_tally_and_the_observers() {
    let mut harness = Harness::new(1, 1);
    (harness.zone.max_mqueue_len, harness.zone.mqueue_store_qos0) = (Some(1), false);
    let (publisher, subscriber) =
        (connect(&mut harness, 0, "p", V5), connect(&mut harness, 0, "s", PERSISTENT));
    harness.subscribe(subscriber, "t", 1);
    harness.lose(subscriber);
    select(&mut harness, 0, &[Queued, Dropped], Scope::All);
    for (topic, payload, qos) in [("t", "1", 1), ("t", "2", 1), ("t", "3", 0), ("u", "4", 0)] {
        harness.publish(publisher, topic, payload, qos);
    }
    assert_eq!(
        selected(&mut harness, 0),
        ["Queued s 1", "Queued s 2", "QueueFull s 1", "Offline s 3", "NoSubscribers p 4"]
    );
    let machine = &mut harness.machines[0];
    let (stats, missed) = (machine.shard.stats(), machine.shard.client("s").unwrap().messages_out.dropped);
    assert_eq!(
        (stats.delivery_dropped, stats.delivery_dropped_queue_full, stats.messages_dropped),
        (2, 1, 1)
    );
    assert_eq!((missed.total, missed.queue_full), (2, 1));
    let drops = machine.shard.take_drops(&mut machine.driver);
    let tallies: Vec<_> = drops.iter().map(|(reason, tally)| (reason, tally.worst())).collect();
    assert_eq!(tallies, [(DropReason::QueueFull, vec![("s", 1)])]);
}
