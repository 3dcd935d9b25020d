//! Each rule has a history that breaks it.

use super::*;
use crate::devices::lines::{self, Output};
use crate::devices::message::Presence::{Offline, Online};

/// Accounts.
const ALL: usize = 0;
const ODD: usize = 1;
const GROUP: usize = 2;
const MEMBERS: [usize; 2] = [3, 4];
const CHANGING: usize = 5;
const SINK: usize = 6;
const PUBLISHER: usize = 7;
/// Flows.
const QOS_1: usize = 0;
const QOS_2: usize = 1;
const WILLS: usize = 2;

/// Returns a ledger in which these consumers claim all flows.
fn ledger(consumers: &[usize]) -> Ledger {
    let mut ledger = Ledger::default();
    let member = |name| Spec { group: Some(GROUP), ..Spec::new(name).subscribing("$share/g/+/odd", 2) };
    for spec in [
        Spec::new("all").subscribing("+/+", 2),
        Spec::new("odd").subscribing("+/odd", 2),
        Spec { sequence: Sequence::None, ..Spec::new("g").subscribing("+/odd", 2) },
        member("first"),
        member("second"),
        Spec { changes: true, ..Spec::new("changing").subscribing("1/+", 2) },
        Spec { sequence: Sequence::All, ..Spec::new("sink").subscribing("+/+", 1) },
        Spec { will: Some(Will::Announced("state".into())), ..Spec::new("publisher") },
    ] {
        ledger.open(spec);
    }
    for (flow, (publisher, qos)) in [(Some(PUBLISHER), 1), (Some(PUBLISHER), 2), (None, 2)].into_iter().enumerate() {
        ledger.add_flow(publisher, vec![format!("{flow}/even"), format!("{flow}/odd")], qos, consumers);
    }
    ledger
}

impl Ledger {
    /// The report takes the way of a generator's.
    fn hear(&mut self, account: usize, report: Report) {
        let line = lines::encode(&Output::Report(account, report));
        let Some(Ok(Output::Report(account, report))) = lines::read(line.as_bytes()).next() else { panic!("{line}") };
        self.record(account, report);
    }

    fn delivery(&self, receiver: usize, flow: usize, number: usize) -> Report {
        let (topic, qos) =
            (self.flows[flow].topic(number).into(), if receiver == SINK { 1 } else { self.flows[flow].qos });
        Report::Delivered { message: Message { flow, number }, topic, qos, micros: 1 }
    }

    fn arrive(&mut self, receiver: usize, flow: usize, number: usize) {
        self.hear(receiver, self.delivery(receiver, flow, number));
    }

    fn acknowledge(&mut self, flow: usize, number: usize) {
        self.hear(PUBLISHER, Report::Acknowledged { message: Message { flow, number }, micros: 1 });
    }

    fn publish_and_acknowledge(&mut self, flow: usize) {
        let number = self.publish(flow, 100).message.number;
        self.acknowledge(flow, number);
    }

    fn broken(&self) -> Vec<Rule> {
        self.violations().0.into_keys().collect()
    }

    fn lost(&self) -> Vec<String> {
        found(|findings| self.find_missing(&self.mark(0..3), None, findings))
    }
}

fn found(check: impl FnOnce(&mut Findings)) -> Vec<String> {
    let mut findings = Findings::default();
    check(&mut findings);
    findings.0.into_values().flat_map(|(_, examples)| examples).collect()
}

/// Publishes the messages 0 to 3, delivers pairs of receiver and number, and then acknowledges some numbers.
fn history(consumers: &[usize], flow: usize, deliveries: &[(usize, usize)], acknowledged: &[usize]) -> Ledger {
    let mut ledger = ledger(consumers);
    (0..4).for_each(|_| drop(ledger.publish(flow, 100)));
    deliveries.iter().for_each(|&(receiver, number)| ledger.arrive(receiver, flow, number));
    acknowledged.iter().for_each(|&number| ledger.acknowledge(flow, number));
    ledger
}

fn broken(flow: usize, deliveries: &[(usize, usize)], acknowledged: &[usize]) -> Vec<Rule> {
    history(&[ALL, ODD, GROUP], flow, deliveries, acknowledged).broken()
}

#[test]
fn an_acknowledged_message_must_reach_each_subscriber_and_one_member() {
    let lost = |deliveries: &[(usize, usize)]| history(&[ALL, ODD, GROUP], QOS_1, deliveries, &[1]).lost();
    assert!(lost(&[(ALL, 1), (ODD, 1), (MEMBERS[1], 1)]).is_empty());
    assert_eq!(lost(&[(ALL, 1), (MEMBERS[0], 1)]), ["odd did not get p0#1"]);
    assert_eq!(lost(&[(ALL, 1), (ODD, 1)]), ["g did not get p0#1"]);
}

#[test]
fn a_duplicate_replaces_no_message() {
    let lost = |deliveries: &[(usize, usize)]| history(&[GROUP, SINK], QOS_1, deliveries, &[1, 3]).lost();
    assert!(lost(&[(MEMBERS[0], 3), (MEMBERS[0], 1), (MEMBERS[1], 1), (SINK, 1), (SINK, 3)]).is_empty());
    assert_eq!(lost(&[(MEMBERS[0], 3), (MEMBERS[1], 3), (SINK, 1), (SINK, 3)]), ["g did not get p0#1"]);
    assert_eq!(lost(&[(MEMBERS[0], 1), (MEMBERS[1], 3), (SINK, 1), (SINK, 1)]), ["sink did not get p0#3"]);
}

#[test]
fn a_subscriber_that_cannot_connect_is_reported_as_stalled() {
    let mut ledger = history(&[ALL], QOS_1, &[], &[1]);
    for (report, rule) in
        [(Report::Closed("reset".into()), Rule::NoProgress), (Report::Connected(true), Rule::MessageLost)]
    {
        let mut findings = Findings::default();
        ledger.hear(ALL, report);
        ledger.find_missing(&ledger.mark(0..1), None, &mut findings);
        assert_eq!((findings.total(), findings.count(rule)), (1, 1));
    }
}

#[test]
fn only_qos_1_may_be_repeated() {
    assert_eq!(broken(QOS_1, &[(ALL, 1), (ALL, 3), (ALL, 1)], &[1, 3]), []);
    assert_eq!(broken(QOS_2, &[(ALL, 1), (ALL, 1)], &[]), [Rule::Qos2Duplicate]);
    assert_eq!(broken(QOS_2, &[(MEMBERS[0], 1), (MEMBERS[1], 1)], &[1]), [Rule::Qos2Duplicate]);
}

#[test]
fn acknowledged_messages_of_one_topic_keep_their_order_except_in_a_group() {
    assert_eq!(broken(QOS_1, &[(ALL, 3), (ALL, 1)], &[1, 3]), [Rule::Reordered]);
    assert_eq!(broken(QOS_1, &[(ALL, 3), (ALL, 1)], &[3]), []);
    assert_eq!(broken(QOS_1, &[(ALL, 3), (ALL, 2)], &[2, 3]), []);
    assert_eq!(broken(QOS_1, &[(MEMBERS[0], 3), (MEMBERS[0], 1)], &[1, 3]), []);
}

#[test]
fn only_the_first_copies_of_acknowledged_messages_must_arrive_in_order() {
    let cases: [(&[usize], _); 5] = [
        (&[0, 2], (0, 0, 0)),
        (&[0, 2, 0, 1], (0, 0, 1)),
        (&[2, 0], (0, 1, 0)),
        (&[0, 1], (1, 0, 0)),
        (&[], (2, 0, 0)),
    ];
    for (arrivals, expected) in cases {
        let mut ledger = history(&[SINK], QOS_1, &[], &[0]);
        arrivals.iter().for_each(|&number| ledger.arrive(SINK, QOS_1, number));
        ledger.acknowledge(QOS_1, 2);
        let found = (ledger.lost().len(), ledger.violations().count(Rule::Reordered), ledger.accounts[SINK].repeated);
        assert_eq!(found, expected, "{arrivals:?}");
    }
}

#[test]
fn the_sink_gets_each_acknowledged_message_in_the_order_of_its_client_and_with_an_id_of_its_own() {
    let verdict = |rows: &[(usize, u128)]| {
        let mut ledger = history(&[SINK], QOS_2, &[], &[0, 1]);
        for &(number, record_id) in rows {
            ledger.note_record_id(record_id, &ledger.delivery(SINK, QOS_2, number));
            ledger.arrive(SINK, QOS_2, number);
        }
        let mut findings = ledger.violations();
        ledger.find_missing(&ledger.mark(0..3), None, &mut findings);
        Vec::from_iter(findings.0.into_keys())
    };
    assert_eq!(verdict(&[(0, 7), (1, 8), (0, 7), (1, 9)]), []);
    assert_eq!(verdict(&[(1, 8)]), [Rule::MessageLost]);
    assert_eq!(verdict(&[(1, 8), (0, 7)]), [Rule::Reordered]);
    assert_eq!(verdict(&[(0, 7), (1, 7)]), [Rule::RecordIdReused]);
    assert_eq!(verdict(&[(0, 7), (1, 8), (4, 9)]), [Rule::Corrupt]);
}

#[test]
fn wills_come_once_in_any_order() {
    assert_eq!(broken(WILLS, &[(ALL, 3), (ALL, 1)], &[1, 3]), []);
    assert_eq!(broken(WILLS, &[(ALL, 1), (ALL, 1)], &[1]), [Rule::Qos2Duplicate]);
    let ledger = history(&[ALL, ODD, GROUP], WILLS, &[(ALL, 1), (ODD, 1)], &[1]);
    assert_eq!(ledger.lost(), ["g did not get p2#1"]);
    assert!(found(|findings| ledger.find_missing(&ledger.mark(0..WILLS), None, findings)).is_empty());
}

#[test]
fn only_the_move_of_a_session_into_the_raft_log_excuses_its_will() {
    for (is_repeating, reason, lost) in [(true, 0x89, 0), (true, 0x8b, 1), (false, 0x89, 1)] {
        let mut ledger = ledger(&[ALL]);
        let will = ledger.publish(WILLS, 100);
        let device = ledger.open(Spec { will: Some(Will::Once(will, 0)), ..Spec::new("device") });
        ledger.acknowledge(WILLS, 0);
        ledger.allow_repeats(is_repeating);
        ledger.hear(device, Report::Closed(format!("{:x?}", Packet::Disconnect { reason })));
        assert_eq!(ledger.lost().len(), lost, "{is_repeating} {reason}");
    }
}

#[test]
fn a_delivery_needs_a_filter_a_publisher_its_topic_and_the_right_qos() {
    assert_eq!(broken(QOS_1, &[(ODD, 2)], &[]), [Rule::NoMatchingFilter]);
    assert_eq!(broken(QOS_1, &[(SINK, 2)], &[]), [Rule::NoMatchingFilter], "the flow is not for this consumer");
    assert_eq!(broken(QOS_1, &[(ALL, 4)], &[]), [Rule::Corrupt]);
    let delivered = |flow, topic: &str, qos| Report::Delivered {
        message: Message { flow, number: 0 },
        topic: topic.into(),
        qos,
        micros: 1,
    };
    for (report, rule) in [
        (delivered(QOS_2, "1/even", 1), Rule::WrongQos),
        (delivered(QOS_2, "1/odd", 2), Rule::Corrupt),
        (delivered(9, "9/even", 2), Rule::Corrupt),
        (Report::Corrupt("damaged bytes".into()), Rule::Corrupt),
    ] {
        let mut ledger = history(&[ALL], QOS_2, &[], &[]);
        ledger.hear(ALL, report);
        assert_eq!(ledger.broken(), [rule]);
    }
}

#[derive(Clone, Copy)]
enum Change {
    Changing,
    Subscribed,
    Unsubscribed,
    Divided,
    Split(bool),
    Got,
}

/// The events of the changing subscriber before a message is published, before it is acknowledged, and afterwards.
fn around_a_message(phases: [&[Change]; 3]) -> Ledger {
    let mut ledger = ledger(&[CHANGING]);
    for (phase, changes) in phases.into_iter().enumerate() {
        for change in changes {
            match *change {
                Change::Changing => ledger.hear(CHANGING, Report::Changing),
                Change::Subscribed => ledger.hear(CHANGING, Report::Subscribed),
                Change::Unsubscribed => ledger.hear(CHANGING, Report::Unsubscribed),
                Change::Divided => ledger.is_divided = true,
                Change::Split(is_split) => ledger.is_split = is_split,
                Change::Got => ledger.arrive(CHANGING, QOS_2, 0),
            }
        }
        match phase {
            0 => drop(ledger.publish(QOS_2, 100)),
            1 => ledger.acknowledge(QOS_2, 0),
            _ => {}
        }
    }
    ledger
}

#[test]
fn a_message_is_owed_if_the_subscription_is_in_force_until_its_acknowledgement() {
    use Change::{Changing, Divided, Split, Subscribed, Unsubscribed};
    let missing = |phases: [&[Change]; 3]| around_a_message(phases).lost().len();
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
    use Change::{Changing, Divided, Got, Subscribed, Unsubscribed};
    let rules = |phases: [&[Change]; 3]| around_a_message(phases).broken();
    assert_eq!(rules([&[Unsubscribed], &[], &[Changing, Subscribed, Got]]), [Rule::NoMatchingFilter]);
    assert_eq!(rules([&[Divided, Unsubscribed], &[], &[Changing, Subscribed, Got]]), []);
    assert_eq!(rules([&[Unsubscribed], &[Changing], &[Got]]), []);
    assert_eq!(rules([&[Changing], &[Unsubscribed], &[Got]]), []);
}

#[test]
fn only_the_first_connection_and_a_clean_one_may_find_no_session() {
    let mut ledger = ledger(&[]);
    let clean = ledger.open(Spec { is_clean: true, ..Spec::new("clean") });
    for session_present in [false, true, false] {
        ledger.hear(clean, Report::Connected(false));
        assert_eq!(ledger.broken(), []);
        ledger.hear(ALL, Report::Connected(session_present));
    }
    assert_eq!(ledger.violations().to_string(), "SessionLost, 1 times: all got a new session");
}

#[test]
fn progress_needs_an_acknowledgement_from_after_the_mark() {
    let stalled = |ledger: &Ledger, mark: &Mark| found(|findings| ledger.find_stalled(mark, findings));
    let (start, ledger) = (ledger(&[]).mark(0..2), history(&[], QOS_1, &[], &[3]));
    assert_eq!(stalled(&ledger, &start), ["p1 gets no acknowledgement"]);
    assert_eq!(stalled(&ledger, &ledger.mark(0..2)).len(), 2);
}

#[test]
fn each_message_from_before_the_mark_needs_its_acknowledgement() {
    let mut ledger = history(&[], QOS_1, &[], &[0, 1, 3]);
    let mark = ledger.mark(0..1);
    ledger.publish(QOS_1, 100);
    assert_eq!(found(|findings| ledger.find_unacknowledged(&mark, findings)), ["p0#2 has no PUBACK"]);
}

#[test]
fn a_consumer_may_lack_only_as_many_messages_as_were_counted() {
    let mut ledger = history(&[ALL], QOS_1, &[], &[0, 1, 2]);
    assert!(found(|findings| ledger.find_missing(&ledger.mark(0..3), Some(ALL), findings)).is_empty());
    ledger.accounts[ALL].may_lack = 2;
    assert_eq!(ledger.lost(), ["all did not get p0#2"]);
    let mut ledger = history(&[ALL, ODD], QOS_1, &[], &[1]);
    ledger.accounts[ALL].may_lack = 9;
    assert_eq!(ledger.lost(), ["odd did not get p0#1"]);
}

#[test]
fn a_dead_node_excuses_only_its_own_clients_until_they_have_recovered() {
    let lost_with = |client| {
        let mut ledger = history(&[ALL, GROUP], QOS_1, &[], &[]);
        ledger.hear(client, Report::Connected(false));
        ledger.hear(client, Report::Stranded);
        ledger.acknowledge(QOS_1, 1);
        ledger.hear(client, Report::Connected(false));
        ledger.excuse_stranded();
        ledger.publish(QOS_1, 100);
        ledger.publish_and_acknowledge(QOS_1);
        ledger.excuse_stranded();
        assert_eq!(ledger.broken(), []);
        let (later, earlier): (Vec<_>, _) = ledger.lost().into_iter().partition(|text| text.ends_with("#5"));
        assert_eq!(later.len(), 2);
        earlier
    };
    assert_eq!(lost_with(ALL), ["g did not get p0#1"]);
    assert_eq!(lost_with(MEMBERS[0]), ["all did not get p0#1"]);
    assert!(lost_with(PUBLISHER).is_empty());
}

#[test]
fn only_messages_that_are_unacknowledged_in_a_time_of_repeats_may_come_twice() {
    let mut ledger = history(&[ALL], QOS_2, &[], &[0]);
    ledger.allow_repeats(true);
    ledger.acknowledge(QOS_2, 1);
    ledger.allow_repeats(false);
    ledger.publish_and_acknowledge(QOS_2);
    [0, 0, 1, 1, 2, 2, 4, 4].into_iter().for_each(|number| ledger.arrive(ALL, QOS_2, number));
    assert_eq!(
        found(|findings| *findings = ledger.violations()),
        ["all got p1#0 with QoS 2", "all got p1#4 with QoS 2"]
    );
}

#[test]
fn a_forgetful_node_excuses_only_what_its_publisher_has_left_unacknowledged() {
    for (node, twice) in
        [(1, &["all got p1#0 with QoS 2"][..]), (0, &["all got p1#0 with QoS 2", "all got p1#1 with QoS 2"])]
    {
        let mut ledger = history(&[ALL], QOS_2, &[], &[0]);
        ledger.forgetful_nodes.insert(1);
        ledger.hear(PUBLISHER, Report::Ready { node, connection: 1 });
        ledger.hear(PUBLISHER, Report::Closed("closed by the broker".into()));
        [0, 0, 1, 1].into_iter().for_each(|number| ledger.arrive(ALL, QOS_2, number));
        assert_eq!(found(|findings| *findings = ledger.violations()), twice);
    }
}

#[test]
fn a_late_consumer_needs_the_messages_after_its_creation() {
    let mut ledger = ledger(&[ALL, SINK]);
    [ALL, SINK].into_iter().for_each(|it| ledger.promise(it, 0..1, Duty::Optional));
    ledger.publish_and_acknowledge(QOS_1);
    [ALL, SINK].into_iter().for_each(|it| ledger.promise(it, 0..1, Duty::Owed));
    ledger.publish_and_acknowledge(QOS_1);
    (0..2).for_each(|number| ledger.arrive(ALL, QOS_1, number));
    assert_eq!(ledger.lost(), ["sink did not get p0#1"]);
    assert_eq!((ledger.broken(), ledger.accounts[ALL].repeated), (vec![], 0));
}

#[test]
fn only_the_presence_of_the_last_connection_passes() {
    let story = [Report::Ready { node: 0, connection: 2 }, Report::Closed("closed".into()), Report::Asleep(2)];
    let passing = |reports: &[Report]| {
        let passes = |seen: &Option<Presence>| {
            let mut ledger = ledger(&[]);
            reports.iter().for_each(|report| ledger.hear(PUBLISHER, report.clone()));
            seen.iter().for_each(|seen| ledger.hear(ALL, Report::Saw("state".into(), *seen)));
            found(|findings| ledger.find_wrong_presence("all", &ledger.accounts[ALL].view, findings)).is_empty()
        };
        Vec::from_iter(
            [None, Some(Online(1)), Some(Offline(1)), Some(Online(2)), Some(Offline(2))].into_iter().filter(passes),
        )
    };
    assert_eq!(passing(&story[..1]), [Some(Online(2))]);
    assert!(passing(&story[..2]).is_empty());
    assert_eq!(passing(&story[..]), [Some(Offline(2))]);
}

#[test]
fn reconnects_failed_attempts_wills_and_refusals_are_counted_apart() {
    let (mut ledger, closed) = (history(&[], QOS_1, &[], &[]), || Report::Closed("reset".into()));
    let ready = || Report::Ready { node: 0, connection: 1 };
    let seen = [Online(1), Offline(1)].map(|presence| Report::Saw("state".into(), presence));
    for report in [closed(), ready(), closed(), closed(), ready(), Report::Left, Report::Refused, Report::Abandoned]
        .into_iter()
        .chain(seen)
    {
        ledger.hear(PUBLISHER, report);
    }
    let (Account { reconnects, unanswered, .. }, counts) = (&ledger.accounts[PUBLISHER], &ledger.counts);
    assert_eq!((*reconnects, counts.failed_connects, counts.wills, counts.refused, *unanswered), (1, 2, 1, 1, 2));
}
