//! The first seeds of each kind of run. Any change of a node gives a seed another course, so a fault that a seed has found is kept as
//! a scenario.

use sim::*;

fn runs(first: u64, count: u64, chaos: u64) -> Vec<Counts> {
    let run = |seed| {
        let is_traced = std::env::var_os("TRACE").is_some();
        run_seed(seed, Options { chaos, is_traced, ..Options::default() }).unwrap_or_else(|failure| panic!("{failure}"))
    };
    (first..first + count).map(run).collect()
}

fn sum(all: &[Counts], count: impl Fn(&Counts) -> u64) -> u64 {
    all.iter().map(count).sum()
}

/// A page of the manual in one line, without the targets of its links.
fn text_of(page: &str) -> String {
    let page =
        std::fs::read_to_string(format!("{}/../../docs/{page}", env!("CARGO_MANIFEST_DIR"))).expect("the page exists");
    let mut pieces = page.split("](");
    let first = pieces.next();
    let text: String = first.into_iter().chain(pieces.filter_map(|it| Some(it.split_once(')')?.1))).collect();
    text.replace('[', "").split_whitespace().collect::<Vec<_>>().join(" ")
}

/// Asserts that the runs together have seen each of these things, so that their checks had something to judge.
macro_rules! assert_seen {
    ($all:expr, $($count:ident),+) => {
        $(assert!($all.iter().any(|counts| counts.$count > 0), "no run has {}", stringify!($count));)+
    };
}

#[test]
fn each_allowance_quotes_its_page() {
    for quote in allowed::ALL {
        assert!(text_of(quote.page).contains(quote.sentence), "{} lacks the sentence of {quote:?}", quote.page);
    }
    assert!(allowed::ALL.iter().all(|quote| quote.page != "dev/defects.md"), "a defect is no allowed violation");
}

#[test]
fn the_manual_describes_each_check() {
    let page = text_of("dev/reliability.md");
    Check::ALL.iter().for_each(|check| assert!(page.contains(&format!("`{}`", check.name())), "{check:?}"));
}

#[test]
fn a_denied_allowance_fails_the_run() {
    let denied = allowed::FULL_QUEUE_DROPS;
    let failure = (QUORUM..QUORUM + 30)
        .find_map(|seed| run_seed(seed, Options { denied: Some(denied), ..Options::default() }).err());
    assert_eq!(failure.and_then(|failure| failure.violation.explanation), Some(denied));
}

/// The tests below run many more seeds of these kinds, and most of them are in the second tier.
#[test]
fn the_first_seed_of_each_kind_passes() {
    let others = [0, EXCLUSIVE, EVACUATIONS, OPERATIONS];
    let replicated = [QUORUM, QUORUM_BURSTS, QUORUM_STORIES, QUORUM_ROUTINE, QUORUM_PAIRS, QUORUM_CROWDS, QUORUM_SMALL];
    let kinds = others.into_iter().chain(replicated).chain([QUORUM_BURSTS + WITH_SINK]);
    let all: Vec<Counts> = kinds.flat_map(|first| runs(first, 1, CHAOS)).collect();
    assert_seen!(all, delivered, resumed, faults, acknowledged, elections, rows);
}

#[test]
fn sessions_in_memory_lose_no_acknowledged_message_and_the_cluster_converges() {
    let all = runs(0, 40, CHAOS);
    assert!(sum(&all, |c| c.delivered) > 1_000 && sum(&all, |c| c.resumed) > 100 && sum(&all, |c| c.faults) > 100);
    assert_eq!(runs(0, 1, CHAOS), all[..1], "a seed repeats its run");
}

#[test]
fn an_exclusive_filter_has_one_client_at_a_time_and_is_granted_again_once_it_is_free() {
    let all = runs(EXCLUSIVE, 30, CHAOS);
    assert!(sum(&all, |c| c.exclusive_granted) > 300 && sum(&all, |c| c.exclusive_refused) > 500);
}

#[test]
fn evicted_clients_find_their_sessions_and_messages_while_nodes_push_them_around() {
    let all = runs(EVACUATIONS, 20, CHAOS);
    assert!(sum(&all, |c| c.pushed) > 500 && sum(&all, |c| c.resumed) > 200);
}

#[test]
fn traffic_between_the_living_goes_on_while_hosts_die_nodes_stop_and_consumers_stay_away() {
    assert!(sum(&runs(OPERATIONS, 12, CHAOS), |c| c.delivered) > 12_000);
}

#[test]
fn routine_without_any_fault_loses_nothing() {
    let all = [runs(QUORUM_ROUTINE, 20, CHAOS), runs(QUORUM_ROUTINE + DIVIDED, 3, CHAOS)].concat();
    assert_seen!(all, restarts, tight_restarts, restores);
    assert_eq!(sum(&all, |c| c.faults), 0);
}

#[test]
fn sessions_on_a_quorum_of_disks_lose_nothing() {
    let all = [runs(QUORUM, 30, CHAOS), runs(QUORUM_BURSTS, 30, CHAOS)].concat();
    assert!(all.iter().any(|c| c.acknowledged > 100 && c.wills > 0 && c.elections > 1 && c.snapshots > 2));
    assert_seen!(all, recoveries, clean_wills, delayed_wills, delayed_messages);
    assert_seen!(all, expired_sessions, refusals, disconnects, timeouts, exclusive_granted);
    assert_seen!(all, delivered_to_clean, delivered_with_qos_0, unsubscribed, subscribed_in_faults);
    assert_eq!(runs(QUORUM, 1, CHAOS), all[..1], "a seed repeats its run");
}

/// Only some runs read a damaged message.
#[test]
fn a_damaged_message_is_repaired_from_another_node() {
    assert!((QUORUM_DAMAGE..QUORUM_DAMAGE + 12).any(|seed| runs(seed, 1, CHAOS)[0].repairs > 0));
}

#[test]
fn sessions_on_a_quorum_of_disks_survive_the_procedures_of_operators() {
    assert!(runs(QUORUM_STORIES, 40, 5_000).iter().all(|counts| counts.acknowledged > 0));
}

#[test]
fn two_nodes_that_go_on_alone_lose_nothing_when_they_merge() {
    assert!(runs(QUORUM_PAIRS, 40, CHAOS).iter().map(|counts| counts.merges).sum::<u64>() > 10);
}

#[test]
fn small_clusters_take_turns_with_one_two_and_three_nodes() {
    let all = runs(QUORUM_SMALL, 18, CHAOS);
    let has_gone_alone = |first| all.iter().skip(first).step_by(3).any(|counts| counts.alone > 0);
    assert_eq!([0, 1, 2].map(has_gone_alone), [false, true, false]);
    assert!(all.iter().step_by(3).all(|counts| counts.snapshots == 0 && counts.acknowledged > 0));
}

#[test]
fn broadcasts_to_many_absent_sessions_lose_nothing() {
    let all = runs(QUORUM_CROWDS, 8, CHAOS);
    assert_seen!(all, acknowledged, refusals);
}

#[test]
fn acknowledged_messages_reach_the_sink_or_the_dead_letters() {
    let kinds = [QUORUM_BURSTS, QUORUM_STORIES, QUORUM_PAIRS];
    let all = kinds.map(|first| runs(first + WITH_SINK, 10, CHAOS)).concat();
    assert!(all.iter().any(|c| c.rows > 100 && c.repeated_rows > 0 && c.dead_letters > 0 && c.snapshots > 0));
    assert_seen!(all, full_buffers);
    // About one run of two nodes in four has a merge.
    let further = (10..100).flat_map(|n| runs(QUORUM_PAIRS + WITH_SINK + n, 1, CHAOS));
    assert!(all.iter().cloned().chain(further).any(|counts| counts.merges > 0));
    assert_eq!(runs(QUORUM_BURSTS + WITH_SINK, 1, CHAOS), all[..1], "a seed repeats its run");
}

#[test]
fn one_group_on_hosts_in_racks_loses_nothing() {
    assert_seen!(runs(QUORUM_BURSTS + WITH_RACKS, 2, 10_000), acknowledged, wills, elections);
}

#[test]
fn twelve_groups_lose_nothing_and_their_replicas_come_to_rest() {
    let all = [runs(QUORUM_SMALL + DIVIDED, 3, 5_000), runs(QUORUM_BURSTS + DIVIDED + WITH_SINK, 1, 5_000)].concat();
    assert_seen!(all, acknowledged, wills, delayed_messages, rows);
    assert_eq!(runs(QUORUM_SMALL + DIVIDED, 1, 5_000), all[..1], "a seed repeats its run");
}

#[test]
fn a_division_among_faults_keeps_all_messages_and_the_order_of_each_key() {
    let all = runs(QUORUM_BURSTS + DIVIDING + WITH_SINK, 2, 5_000);
    assert!(all.iter().all(|counts| counts.divisions > 0));
    assert_seen!(all, acknowledged, rows);
    // Replicas move only with four hosts or more.
    assert!((2..40).any(|n| runs(QUORUM_BURSTS + DIVIDING + WITH_SINK + n, 1, 5_000)[0].moves > 0));
}

#[test]
fn a_group_without_a_quorum_stops_no_other_topic() {
    let first = QUORUM_STORIES + DIVIDED;
    assert!((first..first + 100).any(|seed| runs(seed, 1, 1_000)[0].outages > 0));
}

#[test]
fn streams_keep_their_promises_and_no_job_is_lost() {
    let all = [runs(QUORUM_BURSTS + WITH_STREAMS, 12, CHAOS), runs(QUORUM_PAIRS + WITH_STREAMS, 12, CHAOS)].concat();
    assert_seen!(all, acknowledged, gaps, dead_letters, elections, snapshots, merges);
    assert_eq!(runs(QUORUM_BURSTS + WITH_STREAMS, 1, CHAOS), all[..1], "a seed repeats its run");
}

#[test]
fn streams_and_queues_survive_a_division() {
    let all = runs(QUORUM_BURSTS + DIVIDING + WITH_STREAMS, 3, 5_000);
    assert!(all.iter().all(|counts| counts.divisions > 0 && counts.acknowledged > 0));
}
