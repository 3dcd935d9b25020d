//! The bounds of time for bad records and for the keys beside them, with a receiver that takes simulated time.

mod cases;

use std::collections::{BTreeMap, VecDeque};

use mqtt::{Epoch, Now};

use crate::*;

const ANSWER_MS: u64 = 2;
const TIME_OUT_MS: u64 = 5_000;
/// The goals: a bad record ends in this time, and a record of another key arrives in that one.
const DEAD_LETTER_MS: u64 = 30_500;
const HEALTHY_MS: u64 = 1_000;
const ORDERS: [KeyOrdering; 2] = [KeyOrdering::ByLane, KeyOrdering::ByKey];

#[derive(Clone, Copy, Debug, PartialEq)]
enum Kind {
    Good,
    Refused,
    Hanging,
    Forbidden,
    Invalid,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum State {
    Healthy,
    Away,
    /// It takes this many attempts a second, and says that it throttles the others.
    Throttled(u64),
    /// A load balancer passes only each nth attempt to a working server. Probes pass.
    Balanced(u64),
    /// Records and probes fail.
    Sick,
    Frozen,
    /// A table or a privilege is missing. Probes pass.
    Closed,
    /// All records fail as bad ones do. Probes pass.
    Deceptive,
    /// Only the records of this key do.
    Lacks(u64),
    /// All records time out. Probes pass.
    Sluggish,
    /// It is healthy for this many of 100 attempts, and deceptive for the others.
    Recovering(u64),
}

#[derive(Debug)]
struct Fate {
    key: u64,
    kind: Kind,
    created: u64,
    delivered: Option<u64>,
    rejected: Option<u64>,
}

struct World {
    machine: Pipeline,
    limits: SinkLimits,
    state: State,
    /// The outcome of a probe that passes.
    probe: Outcome,
    /// The outcome of a refused record.
    refusal: fn(String) -> Outcome,
    now: u64,
    pushed: u64,
    /// The records that a window has not read yet.
    stored: VecDeque<(u64, Record)>,
    window: Option<u64>,
    /// By their end and slot.
    attempts: BTreeMap<(u64, usize), (Batch, Vec<Outcome>)>,
    /// By number.
    fates: Vec<Fate>,
    last_of_key: BTreeMap<u64, usize>,
    /// Number of records that have arrived after a later one of their key, and the limit for it.
    overtaken: usize,
    overtaken_max: usize,
    /// Number of attempts, and their times since the last second began.
    sent: u64,
    recent: Vec<u64>,
    /// The last stored record that was offered as a sample.
    offered: u64,
    /// An answer takes up to this much longer, as on a busy machine.
    jitter_ms: u64,
}

/// The last byte of the copy that is offered as a sample.
const SAMPLE: u8 = 0xff;

fn number(record: &Record) -> usize {
    usize::from_be_bytes(*record.data.first_chunk().unwrap())
}

impl World {
    fn new(order: KeyOrdering, lanes: usize) -> World {
        World::with(order, lanes, None, None)
    }

    /// Its probes write nothing, as those of Redis.
    fn unprobed(order: KeyOrdering, lanes: usize) -> World {
        World { probe: Outcome::Skipped, ..World::new(order, lanes) }
    }

    fn with(order: KeyOrdering, lanes: usize, window: Option<u64>, ttl_ms: Option<u64>) -> World {
        let capacity = window.map_or(Capacity::Buffer(1 << 30), Capacity::Window);
        let options = Options { capacity, ttl_ms, batch_size: 100, keeps_dead_letters: false, ..super::OPTIONS };
        let limits = SinkLimits { lanes, batch_max: if order == KeyOrdering::ByKey { 1 } else { 100 }, order };
        let (stored, attempts, fates, last_of_key) = Default::default();
        let machine = Pipeline::new(options, limits, 7);
        World {
            machine,
            limits,
            state: State::Healthy,
            probe: Outcome::Delivered,
            refusal: Outcome::Failed,
            now: 0,
            pushed: 0,
            stored,
            window,
            attempts,
            fates,
            last_of_key,
            overtaken: 0,
            overtaken_max: 0,
            sent: 0,
            recent: Vec::new(),
            offered: 0,
            jitter_ms: 0,
        }
    }

    fn push(&mut self, key: u64, kind: Kind) {
        let data = [self.fates.len().to_be_bytes().repeat(99), vec![0; 8]].concat();
        self.pushed += 1;
        self.stored.push_back((self.pushed, Record::new(key, Epoch(self.now), &data)));
        self.fates.push(Fate { key, kind, created: self.now, delivered: None, rejected: None });
    }

    fn run(&mut self, ms: u64) {
        let end = self.now + ms;
        loop {
            let (time, mut out) = (Time { now: Now(self.now), epoch: Epoch(self.now) }, Effects::default());
            while let Some(ended) = self.attempts.first_entry().filter(|it| it.key().0 <= self.now) {
                let (batch, outcomes) = ended.remove();
                self.machine.complete_attempt(batch, outcomes, time, &mut out);
            }
            while self.machine.free_window_bytes() > 0
                && let Some((number, record)) = self.stored.pop_front()
            {
                self.machine.push(number, record, time, &mut out);
                self.offered = number;
            }
            self.offer_samples();
            self.machine.run_due_work(time, &mut out);
            assert!(self.window.is_none_or(|window| self.machine.bytes() < 3 * window + 20_000));
            for (_, record, _) in out.failed {
                assert_eq!(self.fates[number(&record)].rejected.replace(self.now), None);
            }
            out.batches.into_iter().for_each(|batch| self.send(batch));
            let may_read = self.machine.free_window_bytes() > 0 && !self.stored.is_empty();
            let wake_at = self.machine.wake_at(time).map(|at| at.0).inspect(|at| assert!(*at > self.now));
            let times = [wake_at, self.attempts.keys().next().map(|it| it.0), may_read.then_some(self.now)];
            match times.into_iter().flatten().min().filter(|at| *at <= end) {
                Some(at) => self.now = at,
                None => return self.now = end,
            }
        }
    }

    fn offer_samples(&mut self) {
        for (number, record) in self.stored.range(self.stored.partition_point(|it| it.0 <= self.offered)..) {
            if !self.machine.wants_sample() {
                return;
            }
            self.offered = *number;
            self.machine
                .offer_sample(&Record { data: [&record.data[..], &[SAMPLE]].concat().into(), ..record.clone() });
        }
    }

    /// A batch is one transaction.
    fn send(&mut self, batch: Batch) {
        if !batch.is_probe() {
            self.sent += 1;
            self.recent.retain(|at| at / 1_000 == self.now / 1_000);
            self.recent.extend(matches!(self.state, State::Throttled(_)).then_some(self.now));
        }
        let has = |kind| batch.records.iter().any(|record| self.fates[number(record)].kind == kind);
        let chance = order_key(format!("{} {} {}", self.now, batch.slot, self.pushed).as_bytes()) % 100;
        let (outcome, took): (fn(String) -> Outcome, _) = match self.state {
            State::Away => (Outcome::Retry, ANSWER_MS),
            State::Sick => (Outcome::Failed, ANSWER_MS),
            State::Frozen => (Outcome::Failed, TIME_OUT_MS),
            _ if batch.is_probe() => (|_| Outcome::Delivered, ANSWER_MS),
            State::Throttled(rate) if self.recent.len() as u64 > rate => (Outcome::Retry, ANSWER_MS),
            State::Balanced(servers) if !self.sent.is_multiple_of(servers) => (self.refusal, ANSWER_MS),
            State::Sluggish => (Outcome::Failed, TIME_OUT_MS),
            State::Closed => (Outcome::Blocked, ANSWER_MS),
            State::Deceptive => (self.refusal, ANSWER_MS),
            State::Lacks(key) if batch.records.iter().any(|record| record.key == key) => (self.refusal, ANSWER_MS),
            State::Recovering(percent) if chance >= percent => (self.refusal, ANSWER_MS),
            _ if has(Kind::Hanging) => (Outcome::Failed, TIME_OUT_MS),
            _ if has(Kind::Refused) => (self.refusal, ANSWER_MS),
            _ if has(Kind::Forbidden) => (Outcome::Blocked, ANSWER_MS),
            _ if has(Kind::Invalid) => (Outcome::BatchRejected, ANSWER_MS),
            _ => (|_| Outcome::Delivered, ANSWER_MS),
        };
        let took = took + chance * self.jitter_ms / 100;
        let outcome = match outcome(format!("{:?}", self.state)) {
            Outcome::Delivered if batch.is_probe() => self.probe.clone(),
            other => other,
        };
        for record in batch.records.iter().filter(|it| outcome == Outcome::Delivered && it.data.last() != Some(&SAMPLE))
        {
            let last = self.last_of_key.entry(record.key).or_default();
            self.overtaken += usize::from(*last > number(record));
            *last = number(record).max(*last);
            assert!(self.overtaken <= self.overtaken_max, "the order of a key");
            assert!(self.limits.order == KeyOrdering::ByKey || batch.lane == self.limits.lane_of(record));
            self.fates[number(record)].delivered = Some(self.now + took);
        }
        assert!(self.attempts.keys().all(|(_, slot)| *slot != batch.slot));
        let outcomes = vec![outcome; batch.records.len().max(1)];
        self.attempts.insert((self.now + took, batch.slot), (batch, outcomes));
    }

    /// Each good record has arrived, and each other one is rejected in time. The keys without bad records were hardly delayed.
    #[track_caller]
    fn check(&self, dead_letter_ms: u64, healthy_ms: u64) {
        let bad_keys = std::collections::BTreeSet::from_iter(
            self.fates.iter().filter(|it| it.kind != Kind::Good).map(|it| it.key),
        );
        for fate in &self.fates {
            let (end, other) =
                if fate.kind == Kind::Good { (fate.delivered, fate.rejected) } else { (fate.rejected, fate.delivered) };
            let limit = if bad_keys.contains(&fate.key) { dead_letter_ms } else { healthy_ms };
            let is_in_time = end.is_some_and(|end| end - fate.created <= limit);
            assert!(is_in_time && other.is_none(), "{fate:?} with {:?}", self.limits);
        }
        assert_eq!((self.machine.bytes(), self.machine.free_window_bytes() > 0), (0, true));
    }

    /// Runs for a minute in which a further device sends a good record every second.
    fn run_beside_another_key(&mut self) {
        for _ in 0..60 {
            self.push(u64::MAX, Kind::Good);
            self.run(1_000);
        }
    }

    fn rejected(&self) -> usize {
        self.fates.iter().filter(|fate| fate.rejected.is_some()).count()
    }
}

#[test]
fn a_bad_record_ends_in_time_without_other_traffic_and_with_one_lane() {
    for (order, kind) in ORDERS.into_iter().flat_map(|order| [(order, Kind::Refused), (order, Kind::Hanging)]) {
        for place in [0, 1, 70, 99] {
            let mut world = World::new(order, 1);
            (0..100).for_each(|at| world.push(1, if at == place { kind } else { Kind::Good }));
            world.run(60_000);
            world.check(DEAD_LETTER_MS, 0);
        }
    }
}

#[test]
fn five_of_37_devices_with_refused_records_delay_no_other() {
    for kind in [Kind::Refused, Kind::Forbidden, Kind::Invalid] {
        for (order, lanes) in ORDERS.into_iter().flat_map(|order| [(order, 1), (order, 8)]) {
            let mut world = World::new(order, lanes);
            for _ in 0..90 {
                (0..37).for_each(|key| world.push(key, if key % 8 == 0 { kind } else { Kind::Good }));
                world.run(1_000);
            }
            world.run_beside_another_key();
            world.check(DEAD_LETTER_MS, HEALTHY_MS);
        }
    }
}

#[test]
fn a_hanging_record_delays_other_keys_only_until_it_has_failed_alone() {
    let mut world = World::new(KeyOrdering::ByLane, 1);
    for second in 0..40 {
        (0..20).for_each(|key| world.push(key, if (second, key) == (0, 7) { Kind::Hanging } else { Kind::Good }));
        world.run(1_000);
    }
    world.check(DEAD_LETTER_MS, 2 * TIME_OUT_MS + HEALTHY_MS);
    let mut later = world.fates.iter().filter(|fate| fate.key != 7 && fate.created > 2 * TIME_OUT_MS);
    assert!(later.all(|fate| fate.delivered < Some(fate.created + HEALTHY_MS)));
}

#[test]
fn a_bad_record_from_every_device_ends_in_time() {
    for (order, devices) in ORDERS.into_iter().flat_map(|order| [(order, 3), (order, 1_000)]) {
        for later in [&[][..], &[Kind::Good, Kind::Good]] {
            let mut world = World::new(order, 8);
            for kind in [Kind::Refused].iter().chain(later) {
                (0..devices).for_each(|key| world.push(key, *kind));
            }
            if later.is_empty() {
                world.run_beside_another_key()
            } else {
                world.run(60_000)
            }
            world.check(DEAD_LETTER_MS, HEALTHY_MS);
        }
    }
}

#[test]
fn many_bad_records_of_one_device_end_in_time_also_beyond_a_window() {
    for (order, window) in ORDERS.into_iter().flat_map(|order| [(order, None), (order, Some(100_000))]) {
        // Every record is bad, or every second one.
        for period in [1, 2] {
            let mut world = World::with(order, 1, window, None);
            (0..800).for_each(|at| world.push(1, if at % period == 0 { Kind::Refused } else { Kind::Good }));
            world.run_beside_another_key();
            world.check(DEAD_LETTER_MS, if window.is_some() { DEAD_LETTER_MS } else { HEALTHY_MS });
        }
    }
}

#[test]
fn the_records_behind_a_bad_one_leave_the_window_to_other_keys() {
    for order in ORDERS {
        let mut world = World::with(order, 8, Some(100_000), None);
        (0..180).for_each(|_| world.push(1, Kind::Refused));
        (0..500).for_each(|at| world.push(2 + at % 20, Kind::Good));
        world.run_beside_another_key();
        world.check(DEAD_LETTER_MS, HEALTHY_MS);
    }
}

#[test]
fn a_flood_of_invalid_records_leaves_its_lane() {
    let mut world = World::new(KeyOrdering::ByLane, 1);
    (0..3_000).for_each(|_| world.push(1, Kind::Invalid));
    world.push(2, Kind::Good);
    world.run(60_000);
    world.check(DEAD_LETTER_MS, HEALTHY_MS);
}

#[test]
fn a_fault_that_concerns_all_records_makes_no_dead_letter() {
    for state in [State::Away, State::Sick, State::Frozen, State::Closed] {
        for (order, keys) in ORDERS.into_iter().flat_map(|order| [(order, 1), (order, 50)]) {
            // A missing table looks like a bad record, so it may come back during a scan.
            let mut world = World { overtaken_max: usize::from(state == State::Closed), ..World::new(order, 8) };
            for step in 0..100 {
                world.state = if (5..95).contains(&step) { state } else { State::Healthy };
                (0..keys).for_each(|key| world.push(key, Kind::Good));
                world.run(5_000);
            }
            world.check(0, 90 * 5_000 + 11_000);
        }
    }
}

#[test]
fn a_receiver_that_only_passes_its_probes_gets_no_record_rejected() {
    for (order, (keys, seconds)) in
        ORDERS.into_iter().flat_map(|order| [(1, 3_000), (30, 1_800), (3_000, 1)].map(|it| (order, it)))
    {
        let mut world = World { state: State::Deceptive, overtaken_max: 1, ..World::new(order, 8) };
        for _ in 0..seconds {
            (0..keys).for_each(|key| world.push(key, Kind::Good));
            world.run(1_000);
        }
        world.run(120_000);
        world.state = State::Healthy;
        world.run(60_000);
        world.check(0, u64::MAX);
    }
}

#[test]
fn the_records_behind_a_bad_one_do_not_expire_with_it() {
    for ttl_ms in [5_000, 15_000, 45_000] {
        let mut world = World::with(KeyOrdering::ByKey, 8, None, Some(ttl_ms));
        [Kind::Refused, Kind::Good].into_iter().for_each(|kind| world.push(1, kind));
        world.run(60_000);
        world.check(ttl_ms - 1, 0);
    }
}

#[test]
fn an_operator_skips_the_oldest_record_also_during_its_attempt() {
    for (order, state) in ORDERS.into_iter().flat_map(|order| [(order, State::Closed), (order, State::Frozen)]) {
        let mut world = World::new(order, 2);
        assert!(!world.machine.skip_oldest());
        world.state = state;
        [1, 2, 1].into_iter().for_each(|key| world.push(key, Kind::Good));
        world.run(1_000);
        assert!(world.machine.skip_oldest());
        world.run(TIME_OUT_MS);
        world.state = State::Healthy;
        world.run(20_000);
        let ends = world.fates.iter().map(|fate| (fate.rejected.is_some(), fate.delivered.is_some()));
        assert_eq!(Vec::from_iter(ends), [(true, false), (false, true), (false, true)]);
    }
}

/// Outages follow stretches of traffic, in which some keys mix bad records into their good ones.
#[test]
fn random_traffic_loses_nothing_keeps_its_order_and_delays_no_healthy_key() {
    for seed in 1..=150_u64 {
        println!("seed {seed}");
        let mut random = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |end: u64| {
            random = random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
            (random >> 33) % end
        };
        let window = [None, Some(1 << 20)][below(2) as usize];
        let mut world = World::with(ORDERS[below(2) as usize], 1 + below(8) as usize, window, None);
        let (bad_keys, rarity) = (below(6), 1 + below(20));
        let keys = bad_keys + 1 + below(40);
        for _ in 0..2 {
            for _ in 0..100 {
                for _ in 0..below(12) {
                    let key = below(keys);
                    let bad = [Kind::Refused, Kind::Refused, Kind::Invalid][below(3) as usize];
                    world.push(key, if key < bad_keys && below(rarity) == 0 { bad } else { Kind::Good });
                }
                world.run(below(1_000));
            }
            world.run_beside_another_key();
            world.run(60_000);
            world.check(DEAD_LETTER_MS, HEALTHY_MS);
            outage(&mut world, [State::Away, State::Sick, State::Frozen, State::Closed][below(4) as usize], below(200));
        }
    }
}

/// Sends good records through an outage of some seconds, and forgets all records afterwards.
fn outage(world: &mut World, state: State, seconds: u64) {
    world.fates.clear();
    world.last_of_key.clear();
    world.state = state;
    for second in 0..seconds {
        world.push(second % 7, Kind::Good);
        world.run(1_000);
    }
    world.state = State::Healthy;
    world.run(60_000);
    world.check(0, seconds * 1_000 + 3 * TIME_OUT_MS);
    world.fates.clear();
    world.last_of_key.clear();
}

#[test]
fn one_time_out_does_not_use_up_the_patience_of_a_record() {
    for order in ORDERS {
        let mut world = World::with(order, 8, None, Some(8_000));
        world.state = State::Deceptive;
        world.push(1, Kind::Good);
        world.run(450);
        world.state = State::Sluggish;
        world.run(1_000);
        world.state = State::Healthy;
        world.run(60_000);
        world.check(0, 8_000);
    }
}

#[test]
fn a_probe_that_times_out_after_the_next_attempt_still_clears_the_record() {
    for order in ORDERS {
        let mut world = World::new(order, 8);
        world.state = State::Frozen;
        world.push(1, Kind::Good);
        world.run(4 * TIME_OUT_MS + 1_000);
        // The receiver takes other records for a moment during two of the attempts.
        for key in [2, 3] {
            world.state = State::Healthy;
            world.push(key, Kind::Good);
            world.run(500);
            world.state = State::Frozen;
            world.run(3 * TIME_OUT_MS);
        }
        world.state = State::Healthy;
        world.run(60_000);
        world.check(0, 60_000);
    }
}
