use super::Presence::{Offline, Online};
use super::Receiver::{Database, Workers};
use super::*;

/// Returns the ledger of one device. Its reports take the way of a generator's.
fn after(reports: &[Report<'_>]) -> Ledger {
    let mut ledger = Ledger::new(1);
    for line in reports.iter().map(|report| report.encode(0)).collect::<String>().lines() {
        let (device, report) = Report::decode(line).unwrap();
        ledger.apply(device, report);
    }
    ledger
}

fn payload(device: usize, number: u64) -> String {
    Reading { device, number, sent_at: 1 }.encode()
}

fn found(check: impl FnOnce(&mut Gaps)) -> Vec<String> {
    let mut gaps = Gaps::default();
    check(&mut gaps);
    gaps.examples
}

#[test]
fn each_receiver_needs_each_acknowledged_reading_and_a_duplicate_replaces_none() {
    let missing = |workers: &[u64], database: &[u64]| {
        let mut ledger = after(&[Report::Measured, Report::Acknowledged(1)].repeat(3));
        for (receiver, numbers) in [(Workers, workers), (Database, database)] {
            numbers.iter().for_each(|n| ledger.receive(receiver, b"in/device-0", payload(0, *n).as_bytes()));
        }
        found(|gaps| ledger.check_readings(&ledger.measured(), gaps))
    };
    assert!(missing(&[3, 1, 2, 2], &[1, 2, 3]).is_empty());
    assert_eq!(missing(&[1, 3, 3], &[1, 2, 3]), ["Workers: acknowledged reading 2 of device 0 is missing"]);
    assert_eq!(missing(&[1, 2, 3], &[1, 1, 2]), ["Database: acknowledged reading 3 of device 0 is missing"]);
}

#[test]
fn a_cluster_that_acknowledges_nothing_fails() {
    let ledger = after(&[Report::Measured]);
    assert_eq!(found(|gaps| ledger.check_readings(&[1], gaps)), ["reading 1 of device 0 has no PUBACK"]);
}

#[test]
fn a_changed_or_misplaced_payload_is_a_violation() {
    let changed = payload(0, 1).replace("21.5", "21.6");
    for (sender, payload) in [("device-0", changed), ("device-0", payload(1, 1)), ("device-1", payload(1, 1))] {
        let mut ledger = after(&[]);
        ledger.receive(Database, sender.as_bytes(), payload.as_bytes());
        assert!(ledger.violations()[0].starts_with("corrupt messages: 1"));
    }
}

#[test]
fn a_session_must_be_present_and_get_the_last_command() {
    assert_eq!(after(&[Report::Resumed(false)]).violations(), ["lost sessions: 1 (device-0)"]);
    let ledger = after(&[Report::Resumed(true), Report::Command(1)]);
    assert!(ledger.violations().is_empty() && found(|gaps| ledger.check_commands(1, gaps)).is_empty());
    assert_eq!(found(|gaps| ledger.check_commands(2, gaps)), ["device 0 lacks command 2"]);
}

#[test]
fn only_the_presence_of_the_last_connection_passes() {
    let story = [Report::Online { connection: 2, node: 0 }, Report::Away("closed"), Report::Asleep(2)];
    let passing = |reports| {
        let views = [None, Some(Online(1)), Some(Offline(1)), Some(Online(2)), Some(Offline(2))].into_iter();
        Vec::from_iter(views.filter(|it| found(|gaps| after(reports).check_presence("node", &[*it], gaps)).is_empty()))
    };
    assert_eq!(passing(&story[..1]), [Some(Online(2))]);
    assert!(passing(&story[..2]).is_empty());
    assert_eq!(passing(&story[..]), [Some(Offline(2))]);
}

#[test]
fn the_stream_and_the_queue_need_the_readings_after_their_creation() {
    let mut ledger = after(&[Report::Measured, Report::Acknowledged(1)]);
    ledger.note_declarations();
    for number in 2..=3 {
        [Report::Measured, Report::Acknowledged(1)].into_iter().for_each(|report| ledger.apply(0, report));
        ledger.receive(Receiver::Queue, b"in/device-0", payload(0, number).as_bytes());
    }
    ledger.receivers.retain(|it| !matches!(it, Workers | Database));
    assert_eq!(
        found(|gaps| ledger.check_readings(&[3], gaps)),
        ["Stream: acknowledged reading 3 of device 0 is missing"]
    );
    assert_eq!((ledger.declared_readings(), ledger.duplicates), (1, [0; 5]));
}
