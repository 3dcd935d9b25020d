use mqtt::packet::{Packet, Publish};
use mqtt::{Properties, Reason};

use super::bursts::send;
use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5, q};
use crate::EventKind::{self, *};
use crate::{DropReason, Selection, Selector, SelectorScope};

fn connect(harness: &mut Harness, at: usize, id: &str, options: ConnectOptions<'_>) -> Conn {
    let client = harness.connect(at, id, options);
    assert_eq!(harness.got(client), ["CONNACK success"]);
    client
}

fn select(harness: &mut Harness, at: usize, kinds: &[EventKind], scope: SelectorScope) {
    let machine = &mut harness.machines[at];
    machine.driver.selection = Selection::new([&Selector::new(kinds, scope)]);
    machine.driver.events.clear();
    machine.shard.select_events(machine.driver.selection.clone());
}

fn selected(harness: &mut Harness, at: usize) -> Vec<String> {
    std::mem::take(&mut harness.machines[at].driver.selected)
}

/// Sends the messages 1 and 2 in one read. Returns whether the shard has taken them as a burst.
fn is_burst(harness: &mut Harness, from: Conn, topic: &str, qos: u8) -> bool {
    let mut bytes = Vec::new();
    for n in [1, 2] {
        let (packet_id, properties, payload) = (u16::from(n * qos), Properties::NONE, &[b'0' + n]);
        let publish = Publish { dup: false, qos: q(qos), retain: false, topic, packet_id, properties, payload };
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
    select(&mut harness, 0, &[Published, Delivered], SelectorScope::Topics(vec!["a/+".into(), "a/#".into()]));
    assert!(!is_burst(&mut harness, publisher, "a/b", 0));
    assert_eq!(selected(&mut harness, 0), ["Published p 1", "Delivered s 1", "Published p 2", "Delivered s 2"]);

    harness.machines[0].driver.events.clear();
    assert!(is_burst(&mut harness, publisher, "other", 0));
    harness.publish(publisher, "other", "single", 0);
    assert!(harness.machines[0].driver.events.is_empty(), "no event is built for other topics");
    select(&mut harness, 0, &[Connected], SelectorScope::All);
    assert!(is_burst(&mut harness, publisher, "a/b", 0));
}

#[test]
fn an_observer_of_one_client_gets_its_messages_one_by_one_and_no_others() {
    let mut harness = Harness::new(1, 1);
    let [publisher, watched, other] = ["p", "w", "o"].map(|id| connect(&mut harness, 0, id, V5));
    harness.subscribe(other, "t", 1);
    harness.subscribe(watched, "t", 1);
    select(&mut harness, 0, &[Published, Delivered, Acknowledged], SelectorScope::Client("w".into()));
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
    select(&mut harness, 1, &[Arrived, Delivered], SelectorScope::Topics(vec!["t".into()]));
    assert!(is_burst(&mut harness, publisher, "t", 0));
    assert_eq!(selected(&mut harness, 1), ["Arrived - 1", "Arrived - 2", "Delivered s 1", "Delivered s 2"]);
}

#[test]
fn connections_and_subscriptions_are_reported() {
    let mut harness = Harness::new(1, 1);
    select(&mut harness, 0, &[Connected, Subscribed, Unsubscribed, Disconnected], SelectorScope::All);
    let client = connect(&mut harness, 0, "c", V5);
    harness.subscribe(client, "$share/g/t", 1);
    harness.unsubscribe(client, "$share/g/t");
    harness.unsubscribe(client, "unknown");
    harness.disconnect(client, Reason::Success);
    assert_eq!(selected(&mut harness, 0), ["Connected c -", "Subscribed c -", "Unsubscribed c -", "Disconnected c -"]);
    let events = &harness.machines[0].driver.events;
    assert!(events[2..4].iter().all(|event| event.contains(r#"filter: "$share/g/t""#)), "{events:?}");
}

#[test]
fn a_drop_reaches_the_counters_the_tally_and_the_observers() {
    let mut harness = Harness::new(1, 1);
    (harness.zone.max_mqueue_len, harness.zone.mqueue_store_qos0) = (Some(1), false);
    let (publisher, subscriber) = (connect(&mut harness, 0, "p", V5), connect(&mut harness, 0, "s", PERSISTENT));
    harness.subscribe(subscriber, "t", 1);
    harness.lose(subscriber);
    select(&mut harness, 0, &[Queued, Dropped], SelectorScope::All);
    for (topic, payload, qos) in [("t", "1", 1), ("t", "2", 1), ("t", "3", 0), ("u", "4", 0)] {
        harness.publish(publisher, topic, payload, qos);
    }
    assert_eq!(
        selected(&mut harness, 0),
        ["Queued s 1", "Queued s 2", "QueueFull s 1", "Offline s 3", "NoSubscribers p 4"]
    );
    let machine = &mut harness.machines[0];
    let (stats, missed) = (machine.shard.stats(), machine.shard.directory().client("s").unwrap().messages_out.dropped);
    assert_eq!((stats.delivery_dropped, stats.delivery_dropped_queue_full, stats.messages_dropped), (2, 1, 1));
    assert_eq!((missed.total, missed.queue_full), (2, 1));
    let drops = machine.shard.take_drops(&mut machine.driver);
    let tallies: Vec<_> = drops.iter().map(|(reason, tally)| (reason, tally.top_clients())).collect();
    assert_eq!(tallies, [(DropReason::QueueFull, vec![("s", 1)])]);
}

#[test]
fn a_session_that_moves_is_taken_over_on_one_node_and_resumed_on_the_other() {
    let mut harness = Harness::new(2, 1);
    (0..2).for_each(|at| select(&mut harness, at, &[Session, Connack, Disconnected], SelectorScope::All));
    harness.connect(0, "c", PERSISTENT);
    harness.connect(1, "c", PERSISTENT);
    harness.wait(1_000);
    assert_eq!(selected(&mut harness, 0), ["Created c -", "success c -", "Disconnected c -", "TakenOver c -"]);
    assert_eq!(selected(&mut harness, 1), ["Resumed c -", "success c -"]);

    let last = harness.connect(0, "c", ConnectOptions { expiry: 1, ..V5 });
    harness.lose(last);
    harness.wait(2_000);
    assert_eq!(selected(&mut harness, 1), ["Disconnected c -", "Discarded c -"]);
    assert_eq!(
        selected(&mut harness, 0),
        ["Created c -", "success c -", "Disconnected c -", r#"Terminated("expired") c -"#]
    );
}

#[test]
fn a_will_has_its_client_and_comes_before_the_end_of_the_session() {
    let mut harness = Harness::new(1, 1);
    let [first, second] = ["a", "b"].map(|id| {
        let delay = if id == "a" { 0 } else { 60 };
        connect(&mut harness, 0, id, ConnectOptions { will: Some(("w", "bye", delay)), expiry: delay, ..V5 })
    });
    select(&mut harness, 0, &[Session, Published, Dropped], SelectorScope::All);
    harness.disconnect(first, Reason::DisconnectWithWill);
    assert_eq!(
        selected(&mut harness, 0),
        ["Published a bye", "NoSubscribers a bye", r#"Terminated("disconnect_with_will_message") a -"#]
    );
    harness.lose(second);
    harness.connect(0, "b", V5);
    assert_eq!(selected(&mut harness, 0), ["Published b bye", "NoSubscribers b bye", "Discarded b -", "Created b -"]);
}

#[test]
fn a_refusal_by_the_shard_is_a_connack_without_a_session() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_clientid_len = 3;
    select(&mut harness, 0, &[Session, Connected, Connack], SelectorScope::All);
    harness.connect(0, "long", V5);
    assert_eq!(selected(&mut harness, 0), ["client_identifier_not_valid long -"]);
}

#[test]
fn each_acl_check_is_reported_before_its_request() {
    let mut harness = Harness::new(1, 1);
    harness.zone.enable_acl = true;
    let client = connect(&mut harness, 0, "c", V5);
    select(&mut harness, 0, &[AclChecked, Subscribing, Subscribed, Unsubscribing], SelectorScope::All);
    harness.subscribe(client, "s", 0);
    harness.unsubscribe(client, "unknown");
    assert_eq!(selected(&mut harness, 0), ["AclChecked c -", "Subscribing c -", "Subscribed c -", "Unsubscribing c -"]);
    assert!(!is_burst(&mut harness, client, "t", 0));
    assert_eq!(selected(&mut harness, 0), ["AclChecked c -", "Cached c -"]);
}

#[test]
fn retained_shared_repeated_and_queued_messages_are_reported_when_they_are_sent() {
    let mut harness = Harness::new(1, 1);
    let (publisher, subscriber) = (connect(&mut harness, 0, "p", V5), connect(&mut harness, 0, "s", PERSISTENT));
    select(&mut harness, 0, &[Delivered], SelectorScope::All);
    harness.publish_only(publisher, "t", "retained", 1, true);
    harness.settle();
    harness.subscribe_with(subscriber, "t", mqtt::packet::SubscriptionOptions { qos: q(1), ..Default::default() }, 0);
    harness.settle();
    harness.got(subscriber);
    harness.subscribe(subscriber, "$share/g/u", 0);
    harness.publish(publisher, "u", "shared", 0);
    harness.lose(subscriber);
    harness.publish(publisher, "t", "queued", 1);
    harness.connect(0, "s", PERSISTENT);
    assert_eq!(
        selected(&mut harness, 0),
        ["Delivered s retained", "Delivered s shared", "Repeated s retained", "Delivered s queued"]
    );
}

#[test]
fn messages_of_qos_2_that_the_protocol_refuses_are_reported() {
    let mut harness = Harness::new(1, 1);
    harness.zone.max_awaiting_rel = Some(1);
    let client = connect(&mut harness, 0, "c", V5);
    select(&mut harness, 0, &[Dropped], SelectorScope::All);
    for (id, payload) in [(1, b'a'), (1, b'b'), (2, b'c')] {
        harness.send(client, &[0x34, 7, 0, 1, b't', 0, id, 0, payload]);
    }
    assert_eq!(selected(&mut harness, 0), ["NoSubscribers c a", "Duplicate c b", "ReceiveMaximum c c"]);
}
