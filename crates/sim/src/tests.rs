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
    let of_the_broker =
        [246, 726, 1309, 1467, 2575, 2797, 26_650, 27_778, 34_565, 73_966, 86_076, 86_785, 94_509];
    let of_the_simulation =
        [424, 3018, 7205, 8138, 16_464, 20_856, 39_379, 60_493, 63_688, 65_168, 66_060, 99_829];
    let with_more = [EXCLUSIVE + 525, EXCLUSIVE + 739, STORED + 1069];
    for seed in of_the_broker.into_iter().chain(of_the_simulation).chain(with_more) {
        seeds(seed..seed + 1);
    }
}

#[test]
fn a_seed_gives_the_same_run_each_time() {
    assert_eq!(run(4, 3_000).expect("holds"), run(4, 3_000).expect("holds"));
}

/// Seeds of sessions on a quorum of disks that have found faults.
const QUORUM_FINDS: [u64; 11] = [
    0,      // A node that had lost its journal and heard nobody began sessions in memory.
    12,     // A will came twice after a snapshot.
    46,     // A new leader sent no snapshot to the voter that it needed for its first entry.
    798,    // A leader applied its own removal, and panicked at its next entry.
    4_907, // A node whose damaged log named no other one went on alone, although that one had only been cleaned away.
    37_543, // Nobody went on after the loss of a quorum, as the longest log had not applied the change that made it one.
    // Only a damaged node knew that a change of the voters was committed, and the former voters could elect nobody.
    1_078_644, 1_090_412, 1_104_608,
    1_126_548, // The check took a will that a new connection got again for a second one.
    1_153_347, // The simulation destroyed the only disk that had a message.
];

#[test]
fn sessions_on_a_quorum_of_disks_lose_nothing() {
    let seeds = QUORUM_FINDS.into_iter().chain(100..200).map(|n| crate::QUORUM + n);
    let seeds = seeds.chain(crate::QUORUM_BURSTS..crate::QUORUM_BURSTS + 50);
    let run = |seed| {
        println!("make sim SEED={seed}");
        crate::quorum::run(seed, crate::CHAOS, false)
    };
    let all: Vec<_> = seeds.map(run).collect();
    assert!(all.iter().any(|c| c.acknowledged > 100
        && c.wills > 0
        && c.elections > 1
        && c.snapshots > 2
        && c.recoveries > 0));
    assert!(all.iter().any(|counts| counts.repairs > 0));
    assert_eq!(run(crate::QUORUM), all[0], "a seed repeats its run");
}

#[test]
fn sessions_on_a_quorum_of_disks_survive_the_procedures_of_operators() {
    for seed in crate::QUORUM_STORIES..crate::QUORUM_STORIES + 100 {
        println!("make sim SEED={seed}");
        assert!(crate::quorum::run(seed, 5_000, false).acknowledged > 0);
    }
}

#[test]
fn two_nodes_that_go_on_alone_lose_nothing_when_they_merge() {
    let run = |seed| {
        println!("make sim SEED={seed}");
        crate::quorum::run(seed, crate::CHAOS, false).merges
    };
    assert!((crate::QUORUM_PAIRS..crate::QUORUM_PAIRS + 60).map(run).sum::<u64>() > 10);
}

#[test]
fn acknowledged_messages_reach_the_sink_or_the_dead_letters() {
    let seeds = [QUORUM_BURSTS, QUORUM_STORIES, QUORUM_PAIRS].into_iter().flat_map(|first| first..first + 15);
    let run = |seed| {
        println!("make sim SEED={}", seed + WITH_SINK);
        quorum::run(seed + WITH_SINK, CHAOS, false)
    };
    let all: Vec<_> = seeds.map(run).collect();
    assert!(all.iter().any(|c| c.rows > 100 && c.repeated_rows > 0 && c.dead_letters > 0 && c.snapshots > 0));
    assert!(all.iter().any(|c| c.full_buffers > 0) && all.iter().any(|c| c.merges > 0));
    assert_eq!(run(QUORUM_BURSTS), all[0], "a seed repeats its run");
}

#[test]
fn seeds_that_have_found_faults_in_queues_on_disk_hold() {
    for seed in [
        17_196_647_082, // A voter imported its damaged log although the others had all of it.
        17_196_648_936, // One of two voters stopped without a hand-over, as it did not know yet that the other one ran.
        17_196_649_524, // Proposals that a stalled leader had missed were repeated too late.
        17_196_649_728, // Two candidates drew the same pause in nine terms.
        17_196_672_487, // A voter that did not know a new one yet took the quorum for lost, and stopped without a hand-over.
        17_180_939_467, // A snapshot replaced the last intact copy of a message while its receiver was paused.
        17_180_944_627, // A message counted as lost although another load had repaired it.
        17_448_341_023, // The last entries of an only voter were not imported.
        17_448_401_884,
        17_196_674_681, // The check of the order missed a refusal that was lost with its connection.
    ] {
        println!("make sim SEED={seed}");
        assert!(crate::quorum::run(seed, crate::CHAOS, false).acknowledged > 0);
    }
}
