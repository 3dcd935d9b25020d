//! Wills about which an ACL back end decides.

use std::sync::Arc;

use model::access::Verdict::{self, Allow, Deny};
use model::access::{Access, AclAnswer, AclFailure, AclSubject, Operation};
use mqtt::Now;

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5};
use crate::Settings;

const DEVICE: ConnectOptions<'static> = ConnectOptions { keep_alive: 0, will: Some(("will", "gone", 0)), ..V5 };
const FAILURES: [(Verdict, AclFailure); 3] =
    [(Deny, AclFailure::Final), (Deny, AclFailure::Skipped), (Allow, AclFailure::Skipped)];

/// A back end decides about all publications.
struct Remote;

impl Access for Remote {
    fn check_permission(&self, _: &AclSubject<'_>, _: Operation, _: &str) -> Verdict {
        Allow
    }

    fn verdict_for_all_topics(&self, _: &AclSubject<'_>, _: Operation) -> Option<Verdict> {
        None
    }

    fn version(&self) -> u32 {
        1
    }

    fn needs_back_end(&self, _: &AclSubject<'_>, operation: Operation, _: &str) -> bool {
        operation.is_publish()
    }
}

/// Two nodes, and a subscriber of the will.
fn watched(settings: Settings) -> (Harness, Conn) {
    let mut harness = Harness::with(2, 1, settings);
    harness.zone.enable_acl = true;
    harness.machines.iter_mut().for_each(|m| m.shard.set_access(Box::new(Remote)));
    let watcher = harness.connect(0, "watcher", ConnectOptions { will: None, ..DEVICE });
    harness.got(watcher);
    harness.subscribe(watcher, "will", 0);
    (harness, watcher)
}

/// Lets two seconds pass, and answers the questions of the first node. Returns their number.
fn answer(harness: &mut Harness, verdict: Verdict, failure: Option<AclFailure>) -> usize {
    harness.wait(2_000);
    let m = &mut harness.machines[0];
    let answers = [AclAnswer {
        operation: Operation::PUBLISH,
        topic: "will".into(),
        verdict,
        failure,
        source: None,
        back_end: None,
    }];
    let queries = std::mem::take(&mut m.driver.will_queries);
    let count = queries.len();
    for query in queries {
        m.shard.on_will_answered(query, &answers, Now(harness.now), &mut m.driver);
    }
    harness.settle();
    count
}

/// The numbers of published and dropped wills.
fn outcome(harness: &mut Harness, watcher: Conn) -> (usize, u64) {
    (harness.got(watcher).len(), harness.machines[0].shard.stats().messages_dropped_will_denied)
}

#[test]
fn a_failure_at_the_login_is_no_verdict() {
    for (first, failure) in FAILURES {
        for (verdict, expected) in [(Allow, (1, 0)), (Deny, (0, 1))] {
            let (mut harness, watcher) = watched(Settings::default());
            let device = harness.connect(0, "d", DEVICE);
            assert_eq!([answer(&mut harness, first, Some(failure)), answer(&mut harness, verdict, None)], [1, 1]);
            harness.lose(device);
            assert_eq!(outcome(&mut harness, watcher), expected);
        }
    }
}

#[test]
fn a_due_will_outlasts_a_failing_back_end_for_a_minute() {
    for (failures, expected) in [(0, (1, 0)), (25, (1, 0)), (35, (0, 1))] {
        let (mut harness, watcher) = watched(Settings::default());
        let device = harness.connect(0, "d", DEVICE);
        harness.lose(device);
        (0..failures).for_each(|_| _ = answer(&mut harness, Deny, Some(AclFailure::Final)));
        answer(&mut harness, Allow, None);
        assert_eq!(outcome(&mut harness, watcher), expected);
    }
}

#[test]
fn the_next_connection_on_any_node_waits_for_the_verdict() {
    for (at, options) in [0, 1].into_iter().flat_map(|at| [(at, V5), (at, PERSISTENT)]) {
        let (mut harness, watcher) = watched(Settings { rechecks_publishers: true, ..Settings::default() });
        harness.connect(0, "d", ConnectOptions { will: DEVICE.will, ..options });
        answer(&mut harness, Deny, None);
        let next = harness.connect_only(at, "d", options);
        harness.settle();
        let may_publish = |harness: &mut Harness| {
            let shard = &mut harness.machines[at].shard;
            shard.directory().connection("d").is_some() && !shard.awaits_will(next.conn)
        };
        assert!(!may_publish(&mut harness));
        answer(&mut harness, Allow, None);
        assert_eq!((may_publish(&mut harness), outcome(&mut harness, watcher)), (true, (1, 0)));
    }
}

#[test]
fn a_restart_does_not_allow_a_will_that_had_no_answer() {
    let (mut before, _) = watched(Settings::default());
    before.connect(0, "d", ConnectOptions { will: DEVICE.will, ..PERSISTENT });
    answer(&mut before, Allow, Some(AclFailure::Skipped));
    let stored = before.machines[0].shard.as_stored_sessions();

    let (mut harness, watcher) = watched(Settings::default());
    let m = &mut harness.machines[0];
    stored.into_iter().for_each(|it| m.shard.restore_session(it, Arc::new(before.zone.clone()), Now(0), &mut m.driver));
    harness.wait(30_000);
    assert_eq!((answer(&mut harness, Deny, None), outcome(&mut harness, watcher)), (1, (0, 1)));
}

#[test]
fn the_last_answer_counts_if_the_back_end_fails_until_the_client_is_back() {
    for (first, failure, expected) in
        [(Allow, None, (1, 0)), (Allow, Some(AclFailure::Skipped), (1, 0)), (Deny, None, (0, 1))]
    {
        let (mut harness, watcher) = watched(Settings { rechecks_publishers: true, ..Settings::default() });
        let device = harness.connect(0, "d", DEVICE);
        answer(&mut harness, first, failure);
        harness.lose(device);
        harness.connect_only(0, "d", V5);
        answer(&mut harness, Deny, Some(AclFailure::Final));
        assert_eq!(outcome(&mut harness, watcher), expected);
    }
}

#[test]
fn hanging_questions_do_not_hold_up_other_wills() {
    let (mut harness, _) = watched(Settings::default());
    let devices: Vec<_> = (0..70).map(|number| harness.connect(0, &format!("d{number}"), DEVICE)).collect();
    harness.machines[0].driver.will_queries.clear();
    for device in devices {
        harness.lose(device);
    }
    (0..20).for_each(|_| harness.wait(5));
    assert_eq!(harness.machines[0].driver.will_queries.len(), 70);
}
