//! The pipeline of a sink, with a receiver that fails, hangs and flaps, with bad records, and with crashes of a node that has a disk
//! buffer. `oracle.rs` has the properties.

mod disk;
mod oracle;
mod receiver;

use std::collections::BTreeMap;

use mqtt::{Epoch, Now};
use pipeline::{BUFFER_FULL, Batch, Capacity, Effects, KeyOrdering, Options, Outcome, Pipeline, SinkLimits, Time};
use rand::rngs::StdRng;
use rand::{RngExt, SeedableRng};

use disk::Disk;
pub use oracle::Counts;
use oracle::{Kind, Oracle};
use receiver::{Condition, Receiver};

/// Milliseconds after the faults in which all earlier records have to end.
const RECOVERY: u64 = 300_000;

struct Run {
    rng: StdRng,
    now: u64,
    options: Options,
    limits: SinkLimits,
    machine: Pipeline,
    effects: Effects,
    disk: Option<Disk>,
    receiver: Receiver,
    /// The attempts by their end and slot.
    attempts: BTreeMap<(u64, usize), (Batch, Vec<Outcome>)>,
    oracle: Oracle,
    keys: u64,
    /// The number of records still to come that always fail.
    poison_left: u32,
    publish_at: u64,
    /// `None` after the chaos phase.
    fault_at: Option<u64>,
}

/// Runs one seed. A back-off takes seconds, so the faults last for four times `chaos` milliseconds.
///
/// # Panics
/// A property is violated.
pub fn run(seed: u64, chaos: u64) -> Counts {
    let mut run = Run::new(seed);
    while run.now < 4 * chaos {
        run.step();
    }
    run.fault_at = None;
    run.set_condition(Condition::Healthy);
    let (deadline, created) = (run.now + RECOVERY, run.oracle.created());
    run.poison_left = 0;
    while run.oracle.first_open().is_some() || run.machine.queued_count() > 0 {
        // A bad record ends only while others pass.
        if run.oracle.first_open().is_none_or(|first| first >= created) {
            run.publish_at = deadline;
        }
        assert!(
            run.now < deadline,
            "record {:?} never ends, with {:?} and {:?}",
            run.oracle.first_open(),
            run.options,
            run.limits
        );
        run.step();
    }
    assert_eq!(run.machine.bytes(), 0, "an empty pipeline has no memory");
    run.oracle.check_stats(&run.machine.stats);
    run.oracle.counts
}

impl Run {
    fn new(seed: u64) -> Run {
        let mut rng = StdRng::seed_from_u64(seed);
        let disk = rng.random_bool(0.4).then(|| Disk::new(pick(&mut rng, [300, usize::MAX])));
        let buffer = Capacity::Buffer(pick(&mut rng, [5_000, 100_000, 1 << 30]));
        let options = Options {
            batch_size: pick(&mut rng, [1, 7, 100]),
            batch_ms: pick(&mut rng, [0, 10, 200]),
            capacity: if disk.is_some() { Capacity::Window(200_000) } else { buffer },
            ttl_ms: pick(&mut rng, [None, None, Some(8_000)]),
            keeps_dead_letters: false,
        };
        let limits =
            SinkLimits { lanes: 8, batch_max: 100, order: pick(&mut rng, [KeyOrdering::ByKey, KeyOrdering::ByLane]) };
        let keys = pick(&mut rng, [1, 3, 40, 5_000]);
        Run {
            now: 0,
            options,
            limits,
            machine: Pipeline::new(options, limits, rng.random()),
            effects: Effects::default(),
            disk,
            receiver: Receiver { condition: Condition::Healthy, order: limits.order },
            attempts: BTreeMap::new(),
            oracle: Oracle::default(),
            keys,
            poison_left: rng.random_range(0..3),
            publish_at: 0,
            fault_at: Some(0),
            rng,
        }
    }

    fn time(&self) -> Time {
        Time { now: Now(self.now), epoch: Epoch(self.now) }
    }

    /// Goes to the next event.
    fn step(&mut self) {
        let (wake_at, answer_at) = (self.machine.wake_at(self.time()), self.attempts.keys().next().map(|key| key.0));
        assert!(wake_at.is_none_or(|at| at.0 > self.now), "the machine has left work that is due");
        self.now =
            [wake_at.map(|at| at.0), answer_at, self.fault_at].into_iter().flatten().fold(self.publish_at, u64::min);
        let time = self.time();
        if answer_at == Some(self.now)
            && let Some((_, (batch, outcomes))) = self.attempts.pop_first()
        {
            self.machine.complete_attempt(batch, outcomes, time, &mut self.effects);
        } else if self.fault_at == Some(self.now) {
            self.fault();
        } else if self.publish_at == self.now {
            self.publish();
        }
        if let Some(disk) = &mut self.disk {
            while self.machine.free_window_bytes() > 0
                && let Some((number, record)) = disk.read()
            {
                self.machine.push(number, record, time, &mut self.effects);
            }
        }
        self.machine.run_due_work(time, &mut self.effects);
        self.run_effects();
        self.oracle.check_step(&self.machine, self.options.capacity, self.now);
    }

    fn run_effects(&mut self) {
        let Effects { batches, failed, finished } = std::mem::take(&mut self.effects);
        let may_drop = match self.options.capacity {
            Capacity::Buffer(bytes) => bytes < 1 << 30,
            Capacity::Window(_) => self.disk.as_ref().is_some_and(|disk| disk.records_max < usize::MAX),
        };
        for (_, record, cause) in failed {
            let has_expired = self.options.ttl_ms.is_some_and(|ttl| self.now - record.created.0 >= ttl);
            if cause == receiver::ERROR {
                self.oracle.rejected(&record);
            } else {
                assert!(has_expired || (may_drop && cause == BUFFER_FULL), "a drop without a need: {cause}");
                self.oracle.dropped(&record);
            }
        }
        finished.iter().for_each(|number| self.oracle.finished(*number));
        if let Some(disk) = &mut self.disk {
            disk.finish(finished, self.now);
        }
        for batch in batches {
            if batch.is_probe() {
                let (took, outcome) = self.receiver.probe();
                self.attempts.insert((self.now + took, batch.slot), (batch, vec![outcome]));
                continue;
            }
            assert!(batch.records.len() <= self.options.batch_size.min(self.limits.batch_max), "a batch is too large");
            assert!(
                batch.lane < self.limits.lanes && self.attempts.keys().all(|key| key.1 != batch.slot),
                "a lane is not free"
            );
            let (took, outcomes) = self.receiver.attempt(&batch.records, &mut self.rng, &mut self.oracle);
            self.attempts.insert((self.now + took, batch.slot), (batch, outcomes));
        }
    }

    fn publish(&mut self) {
        let time = self.time();
        self.publish_at = self.now + self.rng.random_range(1..500);
        for _ in 0..pick(&mut self.rng, [1, 1, 2, 20]) {
            let kind = match self.rng.random_range(0..500) {
                0 if self.poison_left > 0 => Kind::Poison,
                1..5 => Kind::Invalid,
                _ => Kind::Good,
            };
            self.poison_left -= u32::from(kind == Kind::Poison);
            let key = self.rng.random_range(0..self.keys);
            let (number, record) = self.oracle.create(key, kind, self.rng.random_range(8..300), time.epoch);
            let Some(disk) = &mut self.disk else {
                self.machine.push(number, record, time, &mut self.effects);
                continue;
            };
            if let Some(evicted) = disk.append(number, record) {
                self.oracle.evicted(evicted);
                self.machine.drop_before(evicted + 1, BUFFER_FULL, &mut self.effects);
            }
        }
    }

    fn fault(&mut self) {
        let longest = pick(&mut self.rng, [300, 3_000, 25_000]);
        self.fault_at = Some(self.now + self.rng.random_range(1..longest));
        match (self.rng.random_range(0..10), &mut self.disk) {
            (0, Some(disk)) => {
                disk.crash();
                self.attempts.clear();
                self.oracle.check_stats(&self.machine.stats);
                self.oracle.counts.crashes += 1;
                self.machine = Pipeline::new(self.options, self.limits, self.rng.random());
            }
            (1, _) => {
                let lanes = self.rng.random_range(1..10);
                self.limits = SinkLimits { lanes, batch_max: pick(&mut self.rng, [2, 100]), ..self.limits };
                self.machine.set_limits(self.limits);
                self.machine.configure(self.options, self.time(), &mut self.effects);
            }
            (2..5, _) => self.set_condition(Condition::Healthy),
            _ => {
                let condition = pick(&mut self.rng, Condition::FAULTS);
                self.set_condition(condition);
            }
        }
    }

    fn set_condition(&mut self, condition: Condition) {
        self.receiver.condition = condition;
        self.oracle.healthy_since = (condition == Condition::Healthy).then_some(self.now);
    }
}

fn pick<T: Copy, const N: usize>(rng: &mut StdRng, values: [T; N]) -> T {
    values[rng.random_range(0..N)]
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::seeds::DELIVERY;

    #[test]
    fn each_record_is_delivered_in_order_or_counted_after_any_faults() {
        let seeds = (DELIVERY..DELIVERY + 60).inspect(|seed| println!("make sim SEED={seed}"));
        let runs: Vec<_> = seeds.map(|seed| run(seed, 25_000)).collect();
        let sum = |count: fn(&Counts) -> u64| runs.iter().map(count).sum::<u64>();
        assert!(sum(|run| run.received) > 10_000 && sum(|run| run.dropped) > 1_000);
        assert!(sum(|run| run.poison_rejected) > 3 && sum(|run| run.crashes) > 10);
    }
}
