//! A shard with an outbox for each session group. The tests take the part of the replicas.

use model::Destination;
use model::routing::routes::Change;
use mqtt::{Now, Version};
use replica::division::DivisionAck;
use replica::notice::{AttachAnswer, Notice, ReplicaMode};
use replica::{Notices, RequestBatch, SessionGroup, SessionGroups};

use super::harness::{Conn, ConnectOptions, Harness, PERSISTENT, V5};
use crate::ConnectionEndCause;

const UNDIVIDED: SessionGroup = SessionGroup::UNDIVIDED;
const A: SessionGroup = SessionGroup::FIRST;
const B: SessionGroup = SessionGroup::from_index(2).unwrap();
const ACCEPTED: &str = "PUBACK 9 SUCCESS";
const REFUSED: &str = "PUBACK 9 QUOTA_EXCEEDED";
const LATE: Now = Now(1 << 40);

/// One shard whose clients keep their sessions outside the Raft log. Each group has a subscriber of its name and of `both`.
fn shard(options: ConnectOptions<'_>) -> (Harness, Conn, Conn) {
    let mut harness = Harness::without_owner_checks(1);
    let [p, q] = ["p", "q"].map(|id| harness.connect(0, id, options));
    [p, q].iter().for_each(|conn| _ = harness.got(*conn));
    notify(&mut harness, UNDIVIDED, [Notice::Mode(ReplicaMode::Ready)]);
    for (group, filter) in [(UNDIVIDED, "whole"), (A, "a"), (B, "b"), (A, "both"), (B, "both")] {
        let route = Change::Add { destination: Destination::log(group), filter: filter.into() };
        harness.machines[0].driver.interest.apply(&route);
    }
    (harness, p, q)
}

fn divided(options: ConnectOptions<'_>) -> (Harness, Conn, Conn) {
    let (mut harness, p, q) = shard(options);
    notify(&mut harness, UNDIVIDED, [Notice::Dividing, Notice::Divided]);
    SessionGroups::SUBGROUPS
        .iter()
        .for_each(|subgroup| notify(&mut harness, subgroup, [Notice::Mode(ReplicaMode::Ready)]));
    batches(&mut harness);
    (harness, p, q)
}

fn notify(harness: &mut Harness, group: SessionGroup, notices: impl IntoIterator<Item = Notice>) {
    let m = &mut harness.machines[0];
    m.shard.handle_notices(Notices::new(group, notices.into_iter().collect()), Now(0), &mut m.driver);
}

fn batches(harness: &mut Harness) -> Vec<RequestBatch> {
    std::iter::from_fn(|| harness.machines[0].shard.take_batch(Now(0))).collect()
}

/// Takes all batches, and confirms those of one group.
fn confirm(harness: &mut Harness, group: SessionGroup) {
    batches(harness);
    notify(harness, group, [Notice::Confirmed(u64::MAX - 1)]);
}

fn expire(harness: &mut Harness) {
    let m = &mut harness.machines[0];
    m.shard.expire_session_waits(LATE, &mut m.driver);
}

fn is_paused(harness: &Harness, conn: Conn) -> bool {
    harness.machines[0].driver.paused.contains(&conn.conn)
}

#[test]
fn acknowledgements_wait_for_all_their_groups_and_keep_their_order() {
    let (mut harness, p, _) = divided(V5);
    ["both", "nobody", "b"].iter().for_each(|topic| harness.publish_only(p, topic, "x", 1, false));
    assert_eq!(batches(&mut harness).iter().map(|batch| batch.group).collect::<Vec<_>>(), [A, B]);
    confirm(&mut harness, B);
    assert!(harness.got(p).is_empty());
    confirm(&mut harness, A);
    assert_eq!(harness.got(p), [ACCEPTED, "PUBACK 9 NO_MATCHING_SUBSCRIBERS", ACCEPTED]);
}

#[test]
fn a_timeout_refuses_and_withdraws_only_the_messages_of_its_group() {
    let (mut harness, p, _) = divided(V5);
    ["a", "b", "both"].iter().for_each(|topic| harness.publish_only(p, topic, "x", 1, false));
    confirm(&mut harness, B);
    expire(&mut harness);
    assert_eq!(harness.got(p), [REFUSED, ACCEPTED, REFUSED]);
    let withdrawals = batches(&mut harness);
    assert!(matches!(&withdrawals[..], [batch] if batch.group == A && batch.refused.len() == 1));
    confirm(&mut harness, A);
    assert!(harness.got(p).is_empty());
}

#[test]
fn a_message_that_misses_two_quorums_is_refused_once_and_withdrawn_from_both() {
    let (mut harness, p, _) = divided(V5);
    harness.publish_only(p, "both", "x", 1, false);
    batches(&mut harness);
    expire(&mut harness);
    assert_eq!(harness.got(p), [REFUSED]);
    let withdrawn = batches(&mut harness).into_iter().filter(|batch| !batch.refused.is_empty());
    assert_eq!(withdrawn.map(|batch| batch.group).collect::<Vec<_>>(), [A, B]);
}

#[test]
fn the_waiting_bytes_of_a_group_slow_down_and_refuse_only_its_own_publishers() {
    let (mut harness, p, q) = divided(V5);
    let payload = "x".repeat(1 << 19);
    while !is_paused(&harness, p) {
        harness.publish_only(p, "both", &payload, 1, false);
    }
    confirm(&mut harness, B);
    assert!(is_paused(&harness, p), "the commit of another group does not end the back-pressure");
    let mut taken = 0;
    loop {
        let other = harness.connect(0, &format!("p{taken}"), V5);
        for RequestBatch { group, probes, .. } in batches(&mut harness) {
            notify(&mut harness, group, probes.iter().map(|(to, ..)| Notice::Answer(*to, AttachAnswer::NoSession)));
        }
        harness.publish_only(other, "both", &payload, 1, false);
        if harness.got(other).contains(&REFUSED.to_owned()) {
            break;
        }
        confirm(&mut harness, B);
        taken += 1;
        assert!(taken < 64, "a group holds at most 32 MiB");
    }
    assert!(batches(&mut harness).is_empty(), "a message that one group refuses enters no other");
    harness.publish_only(q, "b", &payload, 1, false);
    assert!(!is_paused(&harness, q));
    confirm(&mut harness, B);
    assert_eq!(harness.got(q), [ACCEPTED]);
    confirm(&mut harness, A);
    assert!(!is_paused(&harness, p));
}

#[test]
fn postponed_requests_share_one_batch_that_leaves_at_its_release_or_with_a_query() {
    let (mut harness, p, q) = divided(V5);
    for (conn, at) in [(p, 2), (q, 3)] {
        harness.publish_only(conn, "a", "x", 1, false);
        assert!(harness.machines[0].shard.quorum().postpone_batches(Now(at)));
        assert!(batches(&mut harness).is_empty());
    }
    harness.machines[0].shard.quorum().release_batches();
    let number = harness.machines[0].shard.take_batch(Now(3)).unwrap().number;
    assert!(!harness.machines[0].shard.quorum().postpone_batches(Now(3)));
    notify(&mut harness, A, [Notice::Confirmed(number)]);
    assert_eq!([harness.got(p), harness.got(q)], [[ACCEPTED]; 2]);
    harness.publish_only(p, "a", "x", 1, false);
    harness.machines[0].shard.quorum().postpone_batches(Now(5));
    let id = (0..).map(|n| format!("asks-{n}")).find(|id| SessionGroup::subgroup_for(id.as_bytes()) == A).unwrap();
    harness.connect(0, &id, V5);
    assert!(matches!(&batches(&mut harness)[..], [batch] if batch.number > number && batch.probes.len() == 1));
}

#[test]
fn the_undivided_group_confirms_its_last_batch_while_later_messages_wait_for_the_subgroups() {
    let (mut harness, p, q) = shard(V5);
    harness.publish_only(p, "whole", "1", 1, false);
    notify(&mut harness, UNDIVIDED, [Notice::Dividing]);
    assert_eq!([p, q].map(|conn| is_paused(&harness, conn)), [true, false]);
    harness.publish_only(q, "whole", "2", 1, false);
    let (of_undivided, of_subgroups): (Vec<_>, Vec<_>) =
        batches(&mut harness).into_iter().partition(|it| it.group == UNDIVIDED);
    assert!(matches!(&of_undivided[..], [last, ack] if last.number > 0 && ack.division == DivisionAck::Dividing));
    assert_eq!(of_subgroups.iter().map(|batch| batch.group).collect::<SessionGroups>(), SessionGroups::SUBGROUPS);
    notify(&mut harness, UNDIVIDED, [Notice::Confirmed(of_undivided[0].number), Notice::Divided]);
    assert_eq!(harness.got(p), [ACCEPTED]);
    assert!(!is_paused(&harness, p) && harness.got(q).is_empty());
    SessionGroups::SUBGROUPS.iter().for_each(|subgroup| confirm(&mut harness, subgroup));
    assert_eq!(harness.got(q), [ACCEPTED]);
}

#[test]
fn no_message_passes_one_that_the_end_of_the_undivided_group_has_made_void() {
    for options in [V5, ConnectOptions { version: Version::V311, ..PERSISTENT }] {
        let (mut harness, p, q) = shard(options);
        harness.publish_only(p, "whole", "1", 1, false);
        let void = harness.machines[0].shard.raft_log().latest_position(SessionGroups::SUBGROUPS);
        notify(&mut harness, UNDIVIDED, [Notice::Dividing]);
        // A packet that has waited for a back end arrives in spite of the pause.
        harness.machines[0].driver.paused.retain(|conn| *conn != p.conn);
        [p, q].iter().for_each(|conn| harness.publish_only(*conn, "a", "2", 1, false));
        batches(&mut harness);
        notify(&mut harness, UNDIVIDED, [Notice::Divided]);
        let all = batches(&mut harness);
        assert!(all.iter().any(|batch| batch.group == A && batch.refused.len() == 1));
        assert!(all.last().is_some_and(|batch| batch.division == DivisionAck::Divided));
        confirm(&mut harness, A);
        if options.version.is_v5() {
            assert_eq!(harness.got(p), [REFUSED, REFUSED]);
        } else {
            assert_eq!((harness.got(p).len(), harness.closed(p)), (0, Some(ConnectionEndCause::NoQuorum)));
        }
        assert_eq!((harness.got(q).len(), harness.closed(q)), (1, None));
        let shard = &harness.machines[0].shard;
        assert!(shard.raft_log().is_lost(void) && !shard.raft_log().is_committed_for_all(void));
    }
}

#[test]
fn a_wipe_refuses_the_waits_of_the_subgroups_and_returns_to_the_undivided_group() {
    let (mut harness, p, _) = divided(V5);
    harness.publish_only(p, "both", "1", 1, false);
    let void = harness.machines[0].shard.raft_log().latest_position(SessionGroups::SUBGROUPS);
    notify(&mut harness, UNDIVIDED, [Notice::Undivided, Notice::Mode(ReplicaMode::Ready)]);
    harness.publish_only(p, "a", "2", 1, false);
    let next = harness.machines[0].shard.raft_log().latest_position(SessionGroups::SUBGROUPS);
    assert_eq!(batches(&mut harness).iter().map(|batch| batch.group).collect::<Vec<_>>(), [UNDIVIDED]);
    confirm(&mut harness, UNDIVIDED);
    assert_eq!(harness.got(p), [REFUSED, ACCEPTED]);
    let shard = &harness.machines[0].shard;
    assert!(shard.raft_log().is_lost(void) && shard.raft_log().is_committed_for_all(next));
}
