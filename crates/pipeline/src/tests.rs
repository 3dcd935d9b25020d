//! Single rules of the machine. `sim::delivery` checks its properties under faults.

mod bad_records;
mod groups;

use mqtt::{Epoch, Now};

use crate::*;

const OPTIONS: Options = Options {
    batch_size: 8,
    batch_ms: 10,
    capacity: Capacity::Buffer(1 << 30),
    ttl_ms: None,
    keeps_dead_letters: true,
};

struct Rig {
    machine: Pipeline,
    out: Effects,
    now: u64,
    pushed: u64,
}

impl Rig {
    fn new(order: KeyOrdering, options: Options) -> Rig {
        let machine = Pipeline::new(options, SinkLimits { lanes: 4, batch_max: 100, order }, 7);
        Rig { machine, out: Effects::default(), now: 0, pushed: 0 }
    }

    fn time(&self) -> Time {
        Time { now: Now(self.now), epoch: Epoch(self.now) }
    }

    fn push(&mut self, key: u64, data: &str) {
        self.pushed += 1;
        self.machine.push(self.pushed, Record::new(key, Epoch(self.now), data.as_bytes()), self.time(), &mut self.out);
    }

    /// Runs for some milliseconds with a sink that answers at once. A probe has no data. Returns the data of each other batch.
    fn run(&mut self, ms: u64, mut answer: impl FnMut(&str) -> Outcome) -> Vec<String> {
        let (end, mut sent) = (self.now + ms, Vec::new());
        while let Some(at) = self.machine.wake_at(self.time()).filter(|at| at.0 <= end) {
            self.now = self.now.max(at.0);
            self.machine.run_due_work(self.time(), &mut self.out);
            for batch in std::mem::take(&mut self.out.batches) {
                let text: String = batch.records.iter().map(|record| str::from_utf8(&record.data).unwrap()).collect();
                let outcomes = vec![answer(&text); batch.records.len().max(1)];
                sent.extend((!batch.is_probe()).then_some(text));
                self.machine.complete_attempt(batch, outcomes, self.time(), &mut self.out);
            }
        }
        self.now = end;
        sent
    }
}

fn accept(_: &str) -> Outcome {
    Outcome::Delivered
}

fn fail_if(fails: bool) -> Outcome {
    if fails { Outcome::Failed("500".into()) } else { Outcome::Delivered }
}

#[test]
fn a_batch_leaves_by_its_size_its_bytes_or_its_time() {
    let mut rig = Rig::new(KeyOrdering::ByLane, OPTIONS);
    (0..10).for_each(|n| rig.push(1, &n.to_string()));
    assert_eq!(rig.run(9, accept), ["01234567"]);
    assert_eq!(rig.run(1, accept), ["89"]);
    (0..3).for_each(|_| rig.push(1, &"x".repeat(400_000)));
    assert_eq!(Vec::from_iter(rig.run(0, accept).iter().map(String::len)), [800_000]);
}

#[test]
fn a_batch_by_key_has_one_record_of_each_key() {
    let mut rig = Rig::new(KeyOrdering::ByKey, OPTIONS);
    [(1, "a"), (1, "b"), (2, "X"), (1, "c"), (2, "Y")].into_iter().for_each(|(key, data)| rig.push(key, data));
    assert_eq!(rig.run(10, accept), ["aX", "bY", "c"]);
}

#[test]
fn a_rejected_batch_is_halved_until_the_bad_record_is_alone() {
    let mut rig = Rig::new(KeyOrdering::ByLane, OPTIONS);
    "a ! c d e f g h".split(' ').for_each(|data| rig.push(1, data));
    let sent = rig
        .run(10, |batch| if batch.contains('!') { Outcome::BatchRejected("23505".into()) } else { Outcome::Delivered });
    assert_eq!(sent[..4], ["a!cdefgh", "a!cd", "a!", "a"]);
    assert_eq!((rig.machine.stats.delivered, &*rig.machine.dead_letters()[0].record.data), (7, &b"!"[..]));
    assert_eq!(rig.out.finished, Vec::from_iter(1..=8));
}

#[test]
fn an_outage_costs_a_few_attempts_however_many_keys_wait() {
    let mut rig = Rig::new(KeyOrdering::ByKey, OPTIONS);
    (0..5_000).for_each(|key| rig.push(key, "x"));
    assert!(rig.run(60_000, |_| fail_if(true)).len() < 100);
    rig.run(5_000, accept);
    assert_eq!(rig.machine.stats.delivered, 5_000);
}

#[test]
fn a_blocked_record_is_rejected_only_while_others_succeed() {
    let mut rig = Rig::new(KeyOrdering::ByKey, OPTIONS);
    let answer = |batch: &str| if batch == "!" { Outcome::Blocked("404".into()) } else { Outcome::Delivered };
    rig.push(1, "!");
    rig.push(1, "!");
    rig.run(600_000, answer);
    assert_eq!(rig.machine.queued_count(), 2);
    for _ in 0..15 {
        rig.push(2, "other");
        assert!(rig.run(1_000, answer).concat().contains("other"));
    }
    assert_eq!((rig.machine.queued_count(), rig.machine.dead_letters().len()), (0, 2));
    rig.run(100_000, answer);
    rig.push(1, "!");
    rig.push(1, "behind");
    rig.run(30_000, answer);
    assert_eq!((rig.machine.queued_count(), rig.machine.dead_letters().len()), (0, 3));
}

#[test]
fn a_flapping_receiver_makes_no_dead_letter_even_of_a_record_that_is_always_unlucky() {
    let flaps: [fn(u64) -> bool; 2] = [|step| step % 7 == 0, |step| step % 2_000 < 300];
    for is_down in flaps {
        let mut rig = Rig::new(KeyOrdering::ByKey, Options { batch_size: 1, ..OPTIONS });
        rig.push(u64::MAX, "unlucky");
        for step in 0..20_000 {
            rig.push(step % 50, "x");
            rig.run(5, |batch| fail_if(batch == "unlucky" || is_down(step)));
        }
        assert_eq!(rig.machine.stats.rejected, 0);
    }
}

#[test]
fn a_full_buffer_drops_its_oldest_records_but_none_for_one_that_can_never_fit() {
    let mut rig = Rig::new(KeyOrdering::ByKey, Options { capacity: Capacity::Buffer(10_000), ..OPTIONS });
    (0..100).for_each(|n| rig.push(n % 3, "x"));
    rig.push(1, &"x".repeat(10_000));
    assert!(rig.machine.queued_count() > 30);
    assert_eq!(rig.out.finished, Vec::from_iter((1..=100 - rig.machine.queued_count()).chain([101])));
}

#[test]
fn dead_letters_are_limited_by_number_and_by_their_share_of_the_memory() {
    for (capacity, kept) in [(1 << 30, 1_000), (40_000, 58)] {
        let mut rig = Rig::new(KeyOrdering::ByKey, Options { capacity: Capacity::Buffer(capacity), ..OPTIONS });
        for _ in 0..1_100 {
            rig.push(1, "x");
            rig.run(10, |_| Outcome::Rejected("400".into()));
        }
        assert!(rig.machine.bytes() > 9_000);
        assert_eq!(
            Vec::from_iter(rig.machine.take_dead_letters().iter().map(|it| it.id)),
            Vec::from_iter(1_101 - kept..=1_100)
        );
        assert_eq!(rig.machine.bytes(), 0);
    }
}

#[test]
fn a_record_expires_on_time_during_a_back_off() {
    let mut rig = Rig::new(KeyOrdering::ByKey, Options { ttl_ms: Some(45_000), ..OPTIONS });
    rig.push(1, "x");
    for (ms, failed) in [(44_999, 0), (1, 1)] {
        rig.run(ms, |_| fail_if(true));
        assert_eq!(rig.out.failed.len(), failed);
    }
}

/// A pipeline whose records have a stamp if their data is a number.
fn taking_turns(capacity: Capacity) -> Rig {
    let mut rig = Rig::new(KeyOrdering::ByLane, Options { batch_size: 1, capacity, ..OPTIONS });
    rig.machine.turns.stamp_of = Some(|record| str::from_utf8(&record.data).ok()?.parse().ok());
    rig
}

impl Rig {
    /// Runs for some seconds, and advances in each as a driver does.
    fn tick(&mut self, seconds: u64, outcome: &Outcome) -> Vec<String> {
        let mut sent = Vec::new();
        for _ in 0..seconds {
            self.machine.run_due_work(self.time(), &mut self.out);
            sent.extend(self.run_with_started(1_000, outcome));
        }
        sent
    }

    /// Ends the attempts that have begun, and then runs for some milliseconds.
    fn run_with_started(&mut self, ms: u64, outcome: &Outcome) -> Vec<String> {
        let mut sent = Vec::new();
        for batch in std::mem::take(&mut self.out.batches) {
            sent.push(String::from_utf8(batch.records[0].data.to_vec()).unwrap());
            self.machine.complete_attempt(batch, vec![outcome.clone()], self.time(), &mut self.out);
        }
        sent.extend(self.run(ms, |_| outcome.clone()));
        sent
    }
}

#[test]
fn records_with_stamps_go_in_their_turn_and_by_their_stamps() {
    let mut rig = taking_turns(OPTIONS.capacity);
    [(1, "20"), (1, "10"), (1, "30"), (1, "behind"), (5, "free")].iter().for_each(|(key, data)| rig.push(*key, data));
    assert_eq!(rig.tick(1, &Outcome::Delivered), ["free"]);
    assert_eq!(Vec::from_iter(rig.machine.turns.held_keys(0)), [(1, 30)]);
    assert!(!rig.machine.turns.allow_release_until(1, 9));
    for (stamp, first, sent) in [(25, 10, &["10"][..]), (25, 20, &["20"]), (30, 30, &["30", "behind"])] {
        assert_eq!(rig.machine.turns.first_unfinished_stamp(1), Some(first));
        assert!(rig.machine.turns.allow_release_until(1, stamp));
        assert_eq!(rig.tick(1, &Outcome::Delivered), sent);
    }
    assert_eq!((rig.machine.turns.first_unfinished_stamp(1), rig.machine.bytes()), (None, 0));
}

#[test]
fn held_records_are_dropped_and_taken_like_others() {
    let mut rig = taking_turns(OPTIONS.capacity);
    [(1, "10"), (2, "a"), (1, "20"), (2, "b")].iter().for_each(|(key, data)| rig.push(*key, data));
    rig.machine.drop_before(3, BUFFER_FULL, &mut rig.out);
    assert_eq!((&rig.out.finished[..], rig.machine.turns.first_unfinished_stamp(1)), (&[1, 2][..], Some(20)));
    assert_eq!(Vec::from_iter(rig.machine.take_waiting().iter().map(|record| record.key)), [1, 2]);
    assert_eq!((rig.machine.turns.first_unfinished_stamp(1), rig.machine.bytes()), (None, 0));
}

#[test]
fn a_record_gives_up_its_turn_while_the_receiver_takes_others() {
    let mut rig = taking_turns(OPTIONS.capacity);
    rig.push(1, "10");
    for _ in 0..15 {
        rig.push(2, "a");
        assert_eq!(rig.tick(1, &Outcome::Delivered), ["a"]);
    }
    rig.push(3, "20");
    assert_eq!(rig.tick(3, &Outcome::Delivered), ["10"]);
    assert_eq!(rig.machine.turns.take_overdue_count(), 1);
}

#[test]
fn records_behind_a_stuck_buffer_go_once_even_without_other_traffic() {
    for is_beyond_horizon in [false, true] {
        let mut rig = taking_turns(OPTIONS.capacity);
        rig.machine.turns.is_beyond_horizon = is_beyond_horizon;
        [(1, "10"), (5, "20"), (9, "30")].iter().for_each(|(key, data)| rig.push(*key, data));
        assert_eq!(rig.tick(20, &Outcome::Delivered), [""; 0]);
        assert_eq!(rig.tick(11, &Outcome::Delivered), ["10", "20", "30"]);
        assert_eq!((rig.machine.stats.delivered, rig.machine.turns.take_overdue_count()), (3, 3));
        assert_eq!((rig.machine.bytes(), rig.machine.turns.ignores_horizons), (0, is_beyond_horizon));
    }
}

#[test]
fn an_outage_ends_no_wait_and_an_early_trial_follows_again_in_its_turn() {
    let mut rig = taking_turns(OPTIONS.capacity);
    [(1, "10"), (5, "20")].iter().for_each(|(key, data)| rig.push(*key, data));
    assert_eq!(rig.tick(140, &Outcome::Retry("away".into())), ["10"; 3]);
    assert_eq!(rig.tick(6, &Outcome::Delivered), ["10"]);
    assert!(rig.machine.turns.allow_release_until(1, 10) && rig.machine.turns.allow_release_until(5, 20));
    assert_eq!(rig.tick(1, &Outcome::Delivered), ["10", "20"]);
    assert_eq!((rig.machine.stats.delivered, rig.machine.bytes()), (2, 0));
}

#[test]
fn a_buffer_that_works_off_a_backlog_has_a_minute() {
    let mut rig = taking_turns(OPTIONS.capacity);
    rig.push(0, "1");
    (1..100).for_each(|key| rig.push(key, "2"));
    for key in 1..64 {
        rig.machine.turns.allow_release_until(key, 2);
        assert_eq!(rig.tick(1, &Outcome::Delivered), ["2"]);
    }
    for key in 64..68 {
        rig.machine.turns.allow_release_until(key, 2);
        rig.tick(1, &Outcome::Delivered);
    }
    assert_eq!((rig.machine.queued_count(), rig.machine.turns.ignores_horizons), (0, false));
}

#[test]
fn a_held_record_goes_before_it_expires() {
    for ttl_ms in [300, 5_000, 25_000, 45_000] {
        let mut rig = taking_turns(OPTIONS.capacity);
        rig.machine.configure(Options { batch_size: 1, ttl_ms: Some(ttl_ms), ..OPTIONS }, rig.time(), &mut rig.out);
        [(1, "10"), (5, "20")].iter().for_each(|(key, data)| rig.push(*key, data));
        assert_eq!(rig.tick(45, &Outcome::Delivered), ["10", "20"], "{ttl_ms}");
        assert_eq!((rig.machine.stats.dropped, rig.machine.turns.take_overdue_count()), (0, 2));
    }
}

/// Two buffers get so many events of one key in each round of 100 ms, in turn. Returns the stamps as they arrive, and the longest backlog.
fn reconnect(rounds: u64, events: u64) -> (Vec<u64>, u64) {
    let mut rigs = [(); 2].map(|()| taking_turns(OPTIONS.capacity));
    let (mut arrived, mut backlog) = (Vec::new(), 0);
    for round in 0..rounds + 250 {
        for stamp in (round * events..(round + 1) * events).filter(|_| round < rounds) {
            rigs[stamp as usize % 2].push(1, &stamp.to_string());
        }
        let limits = [1, 0].map(|other| rigs[other].machine.turns.first_unfinished_stamp(1).unwrap_or(u64::MAX));
        for (rig, limit) in rigs.iter_mut().zip(limits) {
            backlog = backlog.max(rig.machine.queued_count());
            rig.machine.turns.allow_release_until(1, limit);
            rig.machine.run_due_work(rig.time(), &mut rig.out);
            arrived.extend(rig.run_with_started(100, &Outcome::Delivered).iter().map(|it| it.parse::<u64>().unwrap()));
        }
    }
    let overdue: u64 = rigs.iter_mut().map(|rig| rig.machine.turns.take_overdue_count()).sum();
    assert_eq!((arrived.len() as u64, overdue == 0), (rounds * events, arrived.is_sorted()));
    (arrived, backlog)
}

#[test]
fn a_key_that_is_faster_than_its_turns_builds_no_backlog_and_ends_in_order() {
    let (arrived, backlog) = reconnect(300, 100);
    assert!(backlog <= 600, "{backlog}");
    assert_eq!(arrived[arrived.len() - 10..], Vec::from_iter(29_990..30_000));
    assert!(reconnect(1, 200).0.is_sorted(), "a burst keeps its order");
}
