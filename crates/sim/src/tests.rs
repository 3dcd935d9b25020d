use super::*;

/// Runs seeds up to the first that fails, and adds up their counts.
fn seeds(range: std::ops::Range<u64>) -> Counts {
    let mut sum = Counts::default();
    for seed in range {
        match run(seed, CHAOS) {
            Ok(counts) => {
                sum.delivered += counts.delivered;
                sum.expected += counts.expected;
                sum.moved += counts.moved;
                sum.pushed += counts.pushed;
                sum.resumed += counts.resumed;
                sum.faults += counts.faults;
                sum.granted += counts.granted;
                sum.refused += counts.refused;
            }
            Err(failure) => panic!("{failure}"),
        }
    }
    sum
}

#[test]
fn the_cluster_loses_no_acknowledged_message_and_converges_after_any_faults() {
    let sum = seeds(0..40);
    assert!(sum.delivered > 1_000 && sum.expected > 1_000 && sum.moved > 10 && sum.faults > 100, "{sum:?}");
}

#[test]
fn an_exclusive_filter_has_one_client_at_a_time_and_is_granted_again_once_it_is_free() {
    let sum = seeds(EXCLUSIVE..EXCLUSIVE + 30);
    assert!(sum.granted > 500 && sum.refused > 500 && sum.faults > 100, "{sum:?}");
}

#[test]
fn evicted_clients_find_their_sessions_and_messages_while_nodes_push_them_around() {
    let sum = seeds(EVACUATIONS..EVACUATIONS + 20);
    assert!(sum.pushed > 500 && sum.resumed > 200 && sum.expected > 200, "{sum:?}");
}

#[test]
fn sessions_on_disk_and_their_acknowledged_messages_survive_crashes() {
    let sum = seeds(STORED..STORED + 30);
    assert!(sum.delivered > 1_000 && sum.resumed > 100 && sum.faults > 100, "{sum:?}");
}

#[test]
fn traffic_between_the_living_goes_on_while_hosts_die_nodes_stop_and_consumers_stay_away() {
    let sum = seeds(OPERATIONS..OPERATIONS + 12);
    assert!(sum.delivered > 12_000 && sum.faults > 10, "{sum:?}");
}

/// Seeds that found faults. In the broker: handoff messages that were lost or reached a node that no longer had the session;
/// messages for a restarted node whose lane was not connected yet; two nodes that removed one another; an exclusive filter that
/// two sessions had for a moment. In this simulation: bytes of a stream that a cut or two pauses reordered; an oracle that forgot
/// deliveries, or missed a session on both sides of a cut; clients that repeated messages of an ended session in another one.
#[test]
fn seeds_that_once_failed_pass() {
    let of_the_broker = [246, 726, 1309, 1467, 2575, 2797, 26_650, 27_778, 34_565, 73_966, 86_076, 86_785, 94_509];
    let of_the_simulation = [424, 3018, 7205, 8138, 16_464, 20_856, 39_379, 60_493, 63_688, 65_168, 66_060, 99_829];
    let with_more = [EXCLUSIVE + 525, EXCLUSIVE + 739, STORED + 1069];
    for seed in of_the_broker.into_iter().chain(of_the_simulation).chain(with_more) {
        seeds(seed..seed + 1);
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    assert_eq!(run(4, 3_000).expect("holds"), run(4, 3_000).expect("holds"));
}

/// Runs the first seeds of one kind of the shipped mode.
fn quorum_runs(first: u64, count: u64, chaos: u64) -> Vec<quorum::Counts> {
    let run = |seed| quorum::run(seed, chaos).unwrap_or_else(|failure| panic!("{failure}"));
    (first..first + count).map(run).collect()
}

/// Asserts that the runs together have seen each of these things, so that their checks had something to judge.
macro_rules! assert_seen {
    ($all:expr, $($count:ident),+) => {
        $(assert!($all.iter().any(|counts| counts.$count > 0), "no run has {}", stringify!($count));)+
    };
}

#[test]
fn sessions_on_a_quorum_of_disks_lose_nothing() {
    let all = [quorum_runs(QUORUM, 30, CHAOS), quorum_runs(QUORUM_BURSTS, 30, CHAOS)].concat();
    assert!(all.iter().any(|c| c.acknowledged > 100 && c.wills > 0 && c.elections > 1 && c.snapshots > 2));
    assert_seen!(all, recoveries, clean_wills, delayed_wills, delayed_messages);
    assert_seen!(all, expired_sessions, overflows, refusals);
    assert_eq!(quorum_runs(QUORUM, 1, CHAOS), all[..1], "a seed repeats its run");
}

/// About one run in a hundred reads a damaged message.
#[test]
fn a_damaged_message_is_repaired_from_another_node() {
    assert!((QUORUM + 130..QUORUM + 600).any(|seed| quorum_runs(seed, 1, CHAOS)[0].repairs > 0));
}

#[test]
fn sessions_on_a_quorum_of_disks_survive_the_procedures_of_operators() {
    assert!(quorum_runs(QUORUM_STORIES, 40, 5_000).iter().all(|counts| counts.acknowledged > 0));
}

#[test]
fn two_nodes_that_go_on_alone_lose_nothing_when_they_merge() {
    assert!(quorum_runs(QUORUM_PAIRS, 40, CHAOS).iter().map(|counts| counts.merges).sum::<u64>() > 10);
}

#[test]
fn small_clusters_take_turns_with_one_two_and_three_nodes() {
    let all = quorum_runs(QUORUM_SMALL, 18, CHAOS);
    let has_gone_alone = |first| all.iter().skip(first).step_by(3).any(|counts| counts.alone > 0);
    assert_eq!([0, 1, 2].map(has_gone_alone), [false, true, false]);
    assert!(all.iter().step_by(3).all(|counts| counts.snapshots == 0 && counts.acknowledged > 0));
}

/// The faults: damaged replicas that waited for a node that was cleaned away; an import of entries that no quorum had confirmed;
/// a false will between the end of a split and the merge; a will that each of two histories left to the other.
#[test]
fn seeds_of_small_clusters_that_once_failed_pass() {
    let runs = [632, 760, 3_979, 8_428].map(|n| quorum_runs(QUORUM_SMALL + n, 1, CHAOS)[0]);
    // A change of the broker may give each seed another course. Every third one has as many nodes.
    let further = (763..1_000).step_by(3).map(|n| quorum_runs(QUORUM_SMALL + n, 1, CHAOS)[0]);
    let pairs = runs[1..].iter().copied().chain(further);
    assert_eq!(pairs.filter(|counts| counts.alone > 0).take(3).count(), 3, "three runs go on alone");
    assert!((632..1_000).step_by(3).any(|n| quorum_runs(QUORUM_SMALL + n, 1, CHAOS)[0].recoveries > 0));
}

/// The faults, in this order: a request that a node dropped as it had cleaned its sender away; the import of a history that had only
/// waiting proposals; a copy of a will that outlived its connection in a merge, lost or late; an import that dated a will too late;
/// a CONNECT that gave way to an earlier one; a late takeover that dated a will too late; a host that was listed under two identities;
/// a false will of a client that had reconnected behind a split; a request for a session that overtook its claim.
#[test]
fn seeds_with_rare_coincidences_pass() {
    let offsets = [4_762, 5_653, 16_084, 9_496, 7_855, 16_015, 14_149, 17_494, 19_079, 22_300, 22_502];
    let runs = offsets.map(|n| quorum_runs(QUORUM_SMALL + n, 1, CHAOS)[0]);
    assert!(runs.iter().all(|counts| counts.faults > 0 && counts.acknowledged > 0));
}

/// In this run a node loses its power in a merge, when it already has the retained message of a device's later connection.
#[test]
fn a_device_stays_online_although_a_lone_node_publishes_its_old_will_after_a_restart() {
    assert!(quorum_runs(23_890_805_700, 1, CHAOS)[0].merges > 0);
}

#[test]
fn broadcasts_to_many_absent_sessions_lose_nothing() {
    let all = quorum_runs(QUORUM_CROWDS, 8, CHAOS);
    assert_seen!(all, acknowledged, refusals);
}

/// In this run a crowd fills the memory, while slow disks let the queue of a connected subscriber grow.
#[test]
fn a_shortage_refuses_no_message_for_a_small_share_of_the_backlog() {
    assert!(quorum_runs(17_716_790_261, 1, CHAOS)[0].acknowledged > 0);
}

#[test]
fn acknowledged_messages_reach_the_sink_or_the_dead_letters() {
    let kinds = [QUORUM_BURSTS, QUORUM_STORIES, QUORUM_PAIRS];
    let all = kinds.map(|first| quorum_runs(first + WITH_SINK, 10, CHAOS)).concat();
    assert!(all.iter().any(|c| c.rows > 100 && c.repeated_rows > 0 && c.dead_letters > 0 && c.snapshots > 0));
    assert_seen!(all, full_buffers);
    // About one run of two nodes in four has a merge.
    let further = (10..100).map(|n| quorum_runs(QUORUM_PAIRS + WITH_SINK + n, 1, CHAOS)[0]);
    assert!(all.iter().copied().chain(further).any(|counts| counts.merges > 0));
    assert_eq!(quorum_runs(QUORUM_BURSTS + WITH_SINK, 1, CHAOS), all[..1], "a seed repeats its run");
}

#[test]
fn one_group_on_hosts_in_racks_loses_nothing() {
    assert_seen!(quorum_runs(QUORUM_BURSTS + WITH_RACKS, 2, 10_000), acknowledged, wills, elections);
}

#[test]
fn twelve_groups_lose_nothing_and_their_replicas_come_to_rest() {
    let all =
        [quorum_runs(QUORUM_SMALL + DIVIDED, 3, 5_000), quorum_runs(QUORUM_BURSTS + DIVIDED + WITH_SINK, 1, 5_000)]
            .concat();
    assert_seen!(all, acknowledged, wills, delayed_messages, rows);
    assert_eq!(quorum_runs(QUORUM_SMALL + DIVIDED, 1, 5_000), all[..1], "a seed repeats its run");
}

#[test]
fn a_division_among_faults_keeps_all_messages_and_the_order_of_each_key() {
    let all = quorum_runs(QUORUM_BURSTS + DIVIDING + WITH_SINK, 2, 5_000);
    assert!(all.iter().all(|counts| counts.divisions > 0));
    assert_seen!(all, acknowledged, rows, moves);
}

/// The faults, in this order: small backlogs that were large within their group, and refused in a shortage; a burst of broadcasts that held up all groups;
/// small groups that filled the memory while the large ones waited for the effect of a cut.
#[test]
fn seeds_of_twelve_groups_that_once_failed_pass() {
    for seed in [26_306_674_689, 30_601_642_085, 26_306_674_796] {
        assert!(quorum_runs(seed, 1, CHAOS)[0].acknowledged > 0);
    }
}

/// In this run a new node with a slow disk still lags behind its first snapshot when the leader shortens its log.
#[test]
fn a_second_snapshot_does_not_wait_for_the_timeout_of_the_first() {
    assert!(quorum_runs(27_934_065_743, 1, 1_000)[0].snapshots > 0);
}

#[test]
fn a_group_without_a_quorum_stops_no_other_topic() {
    let first = QUORUM_STORIES + DIVIDED;
    assert!((first..first + 40).any(|seed| quorum_runs(seed, 1, 1_000)[0].outages > 0));
}
