//! Fuzz tests of a shard. Here two clients perform random lists of operations on one or two real shards and on a simple model of
//! the broker. Each client must get the same packets from both, in the same order, and both must have the same sessions
//! afterwards. `lanes.rs` tests the input from peers. The ordinary test runs the lists of `cases.rs` and a fixed number of random
//! ones; `make fuzz SECONDS=n` runs for that time. A list that fails is shortened and printed, to be added to `cases.rs`.
#![allow(clippy::disallowed_types, reason = "the shard has no clock, but a fuzz run is limited by time")]
#![allow(clippy::unwrap_used, reason = "a test has to fail where a result is unexpected")]

mod cases;
#[path = "../../../mqtt/tests/fuzz/harness.rs"]
mod harness;
mod lanes;
mod model;
mod op;
mod real;

use harness::{Random, fuzz};
use model::{Choices, Model};
use op::{Op, Rules};
use real::{Machine, Real};

/// States of the model that fit the real broker. The test stops a list that leaves more possible.
const MODELS_MAX: usize = 64;
/// Results of one operation that are tried. If each of many messages can go to any member of a group, there are far too many.
const OUTCOMES_MAX: usize = 250;

/// Performs a list. Returns an error if the shards do something that the model does not allow.
fn run(rules: &Rules, ops: &[Op]) -> Result<(), String> {
    let mut real = Real::new(rules, ops.len() as u64);
    let mut models = vec![Model::new(*rules, real::START)];
    for (n, op) in ops.iter().enumerate() {
        // Time passes between operations, so that they have different times.
        for op in [Op::Wait { ms: 1 }, *op] {
            let Some(op) = real.resolve(op) else { continue };
            let payload = format!("m{n}");
            real.step(&op, &payload);
            let shown = real.shown();
            real.check_gauges(&shown);
            let (mut after, mut refuted) = (Vec::<Model>::new(), Vec::new());
            let mut tried = 0;
            for model in &models {
                let mut choices = Choices::default();
                loop {
                    let mut next = model.clone();
                    next.step(&op, &payload, &mut choices);
                    if next.out != real.out || next.shown() != shown {
                        refuted.push(next);
                    } else if !after.contains(&next) {
                        after.push(next);
                    }
                    if !choices.next() {
                        break;
                    }
                    tried += 1;
                    if tried > OUTCOMES_MAX {
                        return Ok(());
                    }
                }
            }
            if after.is_empty() {
                let expected: Vec<String> =
                    refuted.iter().take(4).map(|m| format!("{:#?} {:?}", m.out, m.shown())).collect();
                return Err(format!(
                    "step {n}, {op:?}: the clients got {:#?} {shown:?}\nexpected is one of {}",
                    real.out,
                    expected.join("\nor ")
                ));
            }
            models = after;
            if models.len() > MODELS_MAX {
                return Ok(());
            }
        }
    }
    let is_alone = |m: &Machine| {
        m.driver.handoffs.is_empty() && m.driver.frames.iter().all(|(destination, _)| !destination.is_peer())
    };
    assert!(real.machines.iter().all(is_alone), "a single node sends nothing to peers");
    Ok(())
}

/// Like `run`, but a panic is an error too.
fn outcome(rules: &Rules, ops: &[Op]) -> Result<(), String> {
    let done = std::panic::catch_unwind(|| run(rules, ops));
    done.unwrap_or_else(|_| Err("the shard panicked".to_owned()))
}

/// Panics with the shortest part of a list that still fails.
fn must_hold(rules: &Rules, ops: &[Op]) {
    if outcome(rules, ops).is_ok() {
        return;
    }
    std::panic::set_hook(Box::new(|_| {}));
    let mut ops = ops.to_vec();
    let mut at = 0;
    while at < ops.len() {
        let mut shorter = ops.clone();
        shorter.remove(at);
        match outcome(rules, &shorter) {
            Ok(()) => at += 1,
            Err(_) => (ops, at) = (shorter, 0),
        }
    }
    drop(std::panic::take_hook());
    let why = run(rules, &ops).expect_err("the shortened list fails too");
    let list: Vec<String> = ops.iter().map(|op| format!("    {op:?},\n")).collect();
    panic!("{rules:?}\n[\n{}]\n{why}", list.concat());
}

fn any_list(random: &mut Random, kept: &[(Rules, Vec<Op>)]) -> (Rules, Vec<Op>) {
    if random.below(4) > 0 {
        return (Rules::any(random), random.list(60, Op::any));
    }
    let (mut rules, mut ops) = kept[random.below(kept.len())].clone();
    if random.below(2) == 0 {
        rules = Rules::any(random);
    }
    for _ in 0..=random.below(6) {
        let at = random.below(ops.len() + 1);
        match random.below(3) {
            0 if at < ops.len() => ops[at] = Op::any(random),
            1 if at < ops.len() => drop(ops.remove(at)),
            _ => ops.insert(at, Op::any(random)),
        }
    }
    ops.extend(random.list(20, Op::any));
    (rules, ops)
}

#[test]
fn kept_lists_of_operations_pass() {
    for (rules, ops) in cases::lists() {
        for (shards, is_late) in [(1, false), (2, false), (2, true)] {
            must_hold(&Rules { shards, is_late, ..rules }, &ops);
        }
    }
}

#[test]
fn two_clients_get_the_packets_that_the_model_predicts() {
    let kept = cases::lists();
    fuzz("two clients", 3_000, |random| {
        let (rules, ops) = any_list(random, &kept);
        must_hold(&rules, &ops);
    });
}
