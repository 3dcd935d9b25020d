//! Each rule has a history that breaks it.

use super::*;

/// Indexes of publishers.
const QOS_1: usize = 0;
const QOS_2: usize = 1;
/// Indexes of subscribers.
const ALL: usize = 0;
const ODD: usize = 1;
const MEMBERS: [usize; 2] = [4, 5];

/// Publishes the messages 0 to 3, delivers pairs of subscriber and number, and then acknowledges some numbers.
fn history(publisher: usize, deliveries: &[(usize, usize)], acknowledged: &[usize]) -> Checker {
    let mut checker = Checker::default();
    for number in 0..4 {
        checker.record("p", Event::Published(Message { publisher, number }));
    }
    for &(subscriber, number) in deliveries {
        let message = Message { publisher, number };
        checker.record("s", Event::Delivered { subscriber, message, qos: message.qos() });
    }
    for &number in acknowledged {
        checker.record("p", Event::Acknowledged(Message { publisher, number }));
    }
    checker
}

fn broken(checker: &Checker) -> Vec<Rule> {
    checker.violations().iter().map(|violation| violation.rule).collect()
}

#[test]
fn an_acknowledged_message_must_reach_each_subscriber_and_one_member() {
    let missing = |deliveries: &[(usize, usize)]| -> Vec<String> {
        let checker = history(QOS_1, deliveries, &[1]);
        checker.missing(&checker.mark()).into_iter().map(|violation| violation.evidence).collect()
    };
    assert!(missing(&[(ALL, 1), (ODD, 1), (MEMBERS[1], 1)]).is_empty());
    assert_eq!(missing(&[(ALL, 1), (MEMBERS[0], 1)]), ["odd-v4-q2 did not get p0#1"]);
    assert_eq!(missing(&[(ALL, 1), (ODD, 1)]), ["g did not get p0#1"]);
}

#[test]
fn a_subscriber_that_cannot_connect_is_reported_as_stalled() {
    let mut checker = history(QOS_1, &[(ODD, 1), (MEMBERS[0], 1)], &[1]);
    for (event, rule) in
        [(Event::Disconnected, Rule::NoProgress), (Event::Connected { session_present: true }, Rule::MessageLost)]
    {
        checker.record("all-v5-q2", event);
        assert_eq!(Vec::from_iter(checker.missing(&checker.mark()).iter().map(|one| one.rule)), [rule]);
    }
}

#[test]
fn only_qos_1_may_be_repeated() {
    assert_eq!(broken(&history(QOS_1, &[(ALL, 1), (ALL, 3), (ALL, 1)], &[1, 3])), []);
    assert_eq!(broken(&history(QOS_2, &[(ALL, 1), (ALL, 1)], &[])), [Rule::Qos2Duplicate]);
    assert_eq!(broken(&history(QOS_2, &[(MEMBERS[0], 1), (MEMBERS[1], 1)], &[1])), [Rule::Qos2Duplicate]);
}

#[test]
fn acknowledged_messages_of_one_topic_keep_their_order() {
    assert_eq!(broken(&history(QOS_1, &[(ALL, 3), (ALL, 1)], &[1, 3])), [Rule::Reordered]);
    assert_eq!(broken(&history(QOS_1, &[(ALL, 3), (ALL, 1)], &[3])), []);
    assert_eq!(broken(&history(QOS_1, &[(ALL, 3), (ALL, 2)], &[2, 3])), []);
}

#[test]
fn the_sink_gets_each_acknowledged_message_in_the_order_of_its_client_and_with_an_id_of_its_own() {
    let verdict = |rows: &[(usize, u128)]| {
        let (mut checker, message) = (Checker::default().with_sink(), |number| Message { publisher: QOS_2, number });
        (0..3).for_each(|number| checker.record("p", Event::Published(message(number))));
        (0..2).for_each(|number| checker.record("p", Event::Acknowledged(message(number))));
        for &(number, record_id) in rows {
            checker.record(SINK, Event::Inserted { message: message(number), record_id });
        }
        let all = [checker.violations(), checker.missing(&checker.mark())].concat();
        Vec::from_iter(all.iter().filter(|one| one.evidence.starts_with(SINK)).map(|one| one.rule))
    };
    assert_eq!(verdict(&[(0, 7), (1, 8), (0, 7), (1, 9)]), []);
    assert_eq!(verdict(&[(1, 8)]), [Rule::MessageLost]);
    assert_eq!(verdict(&[(1, 8), (0, 7)]), [Rule::Reordered]);
    assert_eq!(verdict(&[(0, 7), (1, 7)]), [Rule::RecordIdReused]);
    assert_eq!(verdict(&[(0, 7), (1, 8), (3, 9)]), [Rule::Corrupt]);
}

#[test]
fn wills_come_once_in_any_order() {
    assert_eq!(broken(&history(WILLS, &[(ALL, 3), (ALL, 1)], &[1, 3])), []);
    assert_eq!(broken(&history(WILLS, &[(ALL, 1), (ALL, 1)], &[1])), [Rule::Qos2Duplicate]);
    let checker = history(WILLS, &[(ALL, 1), (ODD, 1)], &[1]);
    assert_eq!(checker.missing(&checker.mark()).len(), 1);
    assert!(checker.missing(&checker.mark().without_wills()).is_empty());
}

#[test]
fn a_delivery_needs_a_filter_a_publisher_and_the_right_qos() {
    assert_eq!(broken(&history(QOS_1, &[(ODD, 2)], &[])), [Rule::NoMatchingFilter]);
    assert_eq!(broken(&history(QOS_1, &[(ALL, 4)], &[])), [Rule::Corrupt]);
    let (mut checker, message) = (history(QOS_2, &[], &[]), Message { publisher: QOS_2, number: 0 });
    checker.record("s", Event::Delivered { subscriber: ALL, message, qos: 1 });
    assert_eq!(broken(&checker), [Rule::WrongQos]);
}

/// The events of the changing subscriber before a message is published, before it is acknowledged, and afterwards.
fn around_a_message([before, during, after]: [&[Event]; 3]) -> Checker {
    let (mut checker, message) = (Checker::default(), Message { publisher: QOS_2, number: 0 });
    for event in [before, &[Event::Published(message)], during, &[Event::Acknowledged(message)], after].concat() {
        checker.record(SUBSCRIBERS[CHANGING].login.client_id, event);
    }
    checker
}

#[test]
fn a_message_is_owed_if_the_subscription_is_in_force_until_its_acknowledgement() {
    use Event::{Changing, Divided, Split, Subscribed, Unsubscribed};
    let missing = |events: [&[Event]; 3]| {
        let checker = around_a_message(events);
        checker.missing(&checker.mark()).iter().filter(|lost| lost.evidence.starts_with("changing")).count()
    };
    assert_eq!(missing([&[Subscribed], &[], &[Changing, Unsubscribed]]), 1);
    assert_eq!(missing([&[Divided, Subscribed], &[], &[Changing, Unsubscribed]]), 1);
    assert_eq!(missing([&[Divided, Split(true), Subscribed], &[], &[]]), 0);
    assert_eq!(missing([&[Divided, Subscribed, Split(true)], &[], &[]]), 1);
    assert_eq!(missing([&[Divided, Split(true), Split(false), Subscribed], &[], &[]]), 1);
    assert_eq!(missing([&[Split(true), Subscribed], &[], &[]]), 1);
    assert_eq!(missing([&[Subscribed], &[Changing, Subscribed], &[]]), 0);
    assert_eq!(missing([&[Changing], &[Subscribed], &[]]), 0);
    assert_eq!(missing([&[Unsubscribed], &[], &[]]), 0);
}

#[test]
fn a_message_must_not_come_if_the_subscription_has_ended_until_its_acknowledgement() {
    use Event::{Changing, Subscribed, Unsubscribed};
    let got = Event::Delivered { subscriber: CHANGING, message: Message { publisher: QOS_2, number: 0 }, qos: 2 };
    let rules = |events: [&[Event]; 3]| broken(&around_a_message(events));
    assert_eq!(rules([&[Unsubscribed], &[], &[Changing, Subscribed, got]]), [Rule::NoMatchingFilter]);
    assert_eq!(rules([&[Unsubscribed], &[Changing], &[got]]), []);
    assert_eq!(rules([&[Changing], &[Unsubscribed], &[got]]), []);
}

#[test]
fn a_changed_topic_or_payload_is_no_message() {
    assert_eq!(Message::parse(b"chaos/0/odd", b"p0#1 p0#1 "), Some(Message { publisher: 0, number: 1 }));
    assert_eq!(Message::parse(b"chaos/0/odd", b"p0#1 p0#3 "), None);
    assert_eq!(Message::parse(b"chaos/1/odd", b"p0#1 p0#1 "), None);
}

#[test]
fn only_the_first_connection_may_find_no_session() {
    let mut checker = Checker::default();
    for session_present in [false, true, false] {
        assert_eq!(broken(&checker), []);
        checker.record("s", Event::Connected { session_present });
    }
    assert_eq!(broken(&checker), [Rule::SessionLost]);
}

#[test]
fn progress_needs_an_acknowledgement_from_after_the_mark() {
    let checker = history(QOS_1, &[], &[3]);
    assert_eq!(checker.stalled(&Checker::default().mark()).len(), PUBLISHERS.len() - 1);
    assert_eq!(checker.stalled(&checker.mark()).len(), PUBLISHERS.len());
}

/// Publishes and acknowledges one message.
fn publish(checker: &mut Checker, publisher: usize, number: usize) {
    checker.record("p", Event::Published(Message { publisher, number }));
    checker.record("p", Event::Acknowledged(Message { publisher, number }));
}

fn lost(checker: &Checker) -> Vec<String> {
    checker.missing(&checker.mark()).into_iter().map(|violation| violation.evidence).collect()
}

#[test]
fn the_archive_may_lack_only_as_many_messages_as_were_counted() {
    let mut checker = Checker::with_archive();
    (0..3).for_each(|number| publish(&mut checker, BULK, number));
    assert!(checker.missing(&checker.mark().without_archive()).is_empty());
    checker.record("archive", Event::Dropped(2));
    assert_eq!(lost(&checker), ["archive did not get p7#2"]);
    checker.record("archive", Event::Dropped(9));
    publish(&mut checker, QOS_1, 0);
    assert_eq!(lost(&checker), ["all-v5-q2 did not get p0#0", "even-v5-q1 did not get p0#0"]);
}

#[test]
fn a_dead_node_excuses_only_its_own_clients_until_they_have_recovered() {
    let lost_with = |client_id| {
        let mut checker = Checker::default();
        checker.record(client_id, Event::Connected { session_present: false });
        checker.record(client_id, Event::Stranded);
        publish(&mut checker, QOS_1, 0);
        checker.record(client_id, Event::Connected { session_present: false });
        checker.record("run", Event::Recovered);
        publish(&mut checker, QOS_1, 1);
        checker.record("run", Event::Recovered);
        assert_eq!(broken(&checker), []);
        let (later, earlier): (Vec<_>, _) = lost(&checker).into_iter().partition(|text| text.ends_with("#1"));
        assert_eq!(later.len(), 3);
        earlier
    };
    assert_eq!(lost_with("all-v5-q2"), ["even-v5-q1 did not get p0#0"]);
    assert!(lost_with("p0-v5-q1").is_empty());
}

#[test]
fn only_messages_that_are_unacknowledged_in_a_time_of_repeats_may_come_twice() {
    let mut checker = history(QOS_2, &[], &[0]);
    checker.record("run", Event::Repeats(true));
    checker.record("p", Event::Acknowledged(Message { publisher: QOS_2, number: 1 }));
    checker.record("run", Event::Repeats(false));
    publish(&mut checker, QOS_2, 4);
    for number in [0, 0, 1, 1, 2, 2, 4, 4] {
        let message = Message { publisher: QOS_2, number };
        checker.record("s", Event::Delivered { subscriber: ALL, message, qos: 2 });
    }
    let evidence: Vec<String> = checker.violations().into_iter().map(|one| one.evidence).collect();
    assert_eq!(evidence, ["all-v5-q2 got p1#0 with QoS 2", "all-v5-q2 got p1#4 with QoS 2"]);
}
