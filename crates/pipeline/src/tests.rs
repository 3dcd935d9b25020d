//! Single rules of the machine. `sim::delivery` checks its properties under faults.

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
    fn new(order: Order, options: Options) -> Rig {
        let machine = Pipeline::new(options, SinkLimits { lanes: 4, batch_max: 100, order }, 7);
        Rig { machine, out: Effects::default(), now: 0, pushed: 0 }
    }

    fn time(&self) -> Time {
        Time { now: Now(self.now), epoch: Epoch(self.now) }
    }

    fn push(&mut self, key: u64, data: &str) {
        self.pushed += 1;
        self.machine.push(
            self.pushed,
            Record::new(key, Epoch(self.now), data.as_bytes()),
            self.time(),
            &mut self.out,
        );
    }

    /// Runs for some milliseconds with a sink that answers at once. Returns the data of each batch.
    fn run(&mut self, ms: u64, mut answer: impl FnMut(&str) -> Outcome) -> Vec<String> {
        let (end, mut sent) = (self.now + ms, Vec::new());
        while let Some(at) = self.machine.wake_at(self.time()).filter(|at| at.0 <= end) {
            self.now = self.now.max(at.0);
            self.machine.advance(self.time(), &mut self.out);
            for batch in std::mem::take(&mut self.out.batches) {
                let text: String =
                    batch.records.iter().map(|record| str::from_utf8(&record.data).unwrap()).collect();
                let outcomes = vec![answer(&text); batch.records.len()];
                self.machine.complete(batch, outcomes, self.time(), &mut self.out);
                sent.push(text);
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
    let mut rig = Rig::new(Order::ByLane, OPTIONS);
    (0..10).for_each(|n| rig.push(1, &n.to_string()));
    assert_eq!(rig.run(9, accept), ["01234567"]);
    assert_eq!(rig.run(1, accept), ["89"]);
    (0..3).for_each(|_| rig.push(1, &"x".repeat(400_000)));
    assert_eq!(Vec::from_iter(rig.run(0, accept).iter().map(String::len)), [800_000]);
}

#[test]
fn a_batch_by_key_has_one_record_of_each_key() {
    let mut rig = Rig::new(Order::ByKey, OPTIONS);
    [(1, "a"), (1, "b"), (2, "X"), (1, "c"), (2, "Y")]
        .into_iter()
        .for_each(|(key, data)| rig.push(key, data));
    assert_eq!(rig.run(10, accept), ["aX", "bY", "c"]);
}

#[test]
fn a_rejected_batch_is_halved_until_the_bad_record_is_alone() {
    let mut rig = Rig::new(Order::ByLane, OPTIONS);
    "a ! c d e f g h".split(' ').for_each(|data| rig.push(1, data));
    let sent = rig.run(10, |batch| {
        if batch.contains('!') { Outcome::BatchRejected("23505".into()) } else { Outcome::Delivered }
    });
    assert_eq!(sent[..4], ["a!cdefgh", "a!cd", "a!", "a"]);
    assert_eq!((rig.machine.stats.delivered, &*rig.machine.dead_letters()[0].record.data), (7, &b"!"[..]));
    assert_eq!(rig.out.finished, Vec::from_iter(1..=8));
}

#[test]
fn an_outage_costs_a_few_attempts_however_many_keys_wait() {
    let mut rig = Rig::new(Order::ByKey, OPTIONS);
    (0..5_000).for_each(|key| rig.push(key, "x"));
    assert!(rig.run(60_000, |_| fail_if(true)).len() < 100);
    rig.run(5_000, accept);
    assert_eq!(rig.machine.stats.delivered, 5_000);
}

#[test]
fn a_record_that_always_fails_is_rejected_only_while_others_succeed() {
    let mut rig = Rig::new(Order::ByKey, OPTIONS);
    rig.push(1, "!");
    rig.push(1, "behind");
    rig.run(600_000, |batch| fail_if(batch == "!"));
    assert_eq!(rig.machine.queued(), 2);
    for _ in 0..51 {
        rig.push(2, "other");
        assert!(rig.run(1_000, |batch| fail_if(batch == "!")).concat().contains("other"));
    }
    assert_eq!((rig.machine.queued(), rig.machine.dead_letters().len()), (0, 1));
}

#[test]
fn a_flapping_receiver_makes_no_dead_letter_even_of_a_record_that_is_always_unlucky() {
    let flaps: [fn(u64) -> bool; 2] = [|step| step % 7 == 0, |step| step % 2_000 < 300];
    for is_down in flaps {
        let mut rig = Rig::new(Order::ByKey, Options { batch_size: 1, ..OPTIONS });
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
    let mut rig = Rig::new(Order::ByKey, Options { capacity: Capacity::Buffer(10_000), ..OPTIONS });
    (0..100).for_each(|n| rig.push(n % 3, "x"));
    rig.push(1, &"x".repeat(10_000));
    assert!(rig.machine.queued() > 30);
    assert_eq!(rig.out.finished, Vec::from_iter((1..=100 - rig.machine.queued()).chain([101])));
}

#[test]
fn dead_letters_are_limited_by_number_and_by_their_share_of_the_memory() {
    for (capacity, kept) in [(1 << 30, 1_000), (40_000, 58)] {
        let mut rig = Rig::new(Order::ByKey, Options { capacity: Capacity::Buffer(capacity), ..OPTIONS });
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
    let mut rig = Rig::new(Order::ByKey, Options { ttl_ms: Some(45_000), ..OPTIONS });
    rig.push(1, "x");
    for (ms, failed) in [(44_999, 0), (1, 1)] {
        rig.run(ms, |_| fail_if(true));
        assert_eq!(rig.out.failed.len(), failed);
    }
}
