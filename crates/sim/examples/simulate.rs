//! `make sim`, or `simulate [--seed N] [--seeds COUNT] [--steps MS]`: runs seeds of the simulation. Prints the trace of a run that fails, and
//! the command that repeats it. In seeds from 4294967296 on clients also use exclusive subscriptions, and in those from 8589934592 on
//! sessions are on disk. In those from 12884901888 on a host dies for good and nodes stop in order.
//! In seeds from 4563402752 on nodes evict clients and push their sessions.
//! Seeds from 17179869184 on are those of sessions on a quorum of disks, from 17180917760 on with bursts, from 17196646400 on
//! with operator stories, and from 17448304640 on with two nodes that may go on alone. Each of these plus 4294967296 has a sink
//! with `at_least_once`. Seeds from 34359738368 on are those of the pipeline of a sink.

use std::process::ExitCode;
use std::sync::Mutex;
use std::thread;

const USAGE: &str = "usage: simulate [--seed N] [--seeds COUNT] [--steps MS]
  --seed N       the first seed (0)
  --seeds COUNT  how many (1 with --seed, else 200)
  --steps MS     length of the chaos phase of each, in milliseconds of simulated time (25000)";

fn main() -> ExitCode {
    let (mut seed, mut seeds, mut chaos) = (None, None, sim::CHAOS);
    let mut args = std::env::args().skip(1);
    while let Some(arg) = args.next() {
        let value = args.next().and_then(|text| text.parse().ok());
        match (arg.as_str(), value) {
            ("--seed", Some(value)) => seed = Some(value),
            ("--seeds", Some(value)) => seeds = Some(value),
            ("--steps", Some(value)) => chaos = value,
            _ => {
                eprintln!("{USAGE}");
                return ExitCode::FAILURE;
            }
        }
    }
    let count = seeds.unwrap_or(if seed.is_some() { 1 } else { 200 });
    let first: u64 = seed.unwrap_or(0);
    if first >= sim::DELIVERY {
        return delivery(first..first.saturating_add(count), chaos);
    }
    if seed.is_none() && delivery(sim::DELIVERY..sim::DELIVERY + 10 * count, chaos) != ExitCode::SUCCESS {
        return ExitCode::FAILURE;
    }
    if first >= sim::QUORUM {
        return quorum(first..first.saturating_add(count), chaos);
    }
    let fails = |first: u64| quorum(first..first + 5 * count, chaos) != ExitCode::SUCCESS;
    let kinds = [sim::QUORUM_BURSTS, sim::QUORUM_STORIES, sim::QUORUM_PAIRS];
    if seed.is_none() && kinds.into_iter().any(|first| fails(first) || fails(first + sim::WITH_SINK)) {
        return ExitCode::FAILURE;
    }
    // The failure report contains the message of a panic.
    std::panic::set_hook(Box::new(|_| {}));
    // Unless the caller names a seed, a quarter as many runs of each other kind are added.
    let more = if seed.is_none() { count / 4 } else { 0 };
    for seed in (first..first.saturating_add(count))
        .chain(sim::EXCLUSIVE..sim::EXCLUSIVE + more)
        .chain(sim::EVACUATIONS..sim::EVACUATIONS + more)
        .chain(sim::STORED..sim::STORED + more)
        .chain(sim::OPERATIONS..sim::OPERATIONS + more)
    {
        match sim::run(seed, chaos) {
            Ok(counts) if count == 1 => println!("seed {seed}: holds; {counts:?}"),
            Ok(_) => {}
            Err(failure) => {
                println!("{failure}");
                return ExitCode::FAILURE;
            }
        }
    }
    println!(
        "{count} seeds from {first} on hold, {more} from each of {:?} on",
        [sim::EXCLUSIVE, sim::EVACUATIONS, sim::STORED, sim::OPERATIONS]
    );
    ExitCode::SUCCESS
}

/// Runs seeds of the pipeline of a sink, up to the first that fails.
fn delivery(seeds: std::ops::Range<u64>, chaos: u64) -> ExitCode {
    let fails = |seed: &u64| std::panic::catch_unwind(|| sim::delivery::run(*seed, chaos)).is_err();
    if let Some(seed) = seeds.clone().find(fails) {
        println!("repeat with: make sim SEED={seed}");
        return ExitCode::FAILURE;
    }
    println!("{} seeds from {} on hold", seeds.end - seeds.start, seeds.start);
    ExitCode::SUCCESS
}

/// The sums of the seeds of [`quorum`] that have ended.
#[derive(Default)]
struct Totals {
    seeds: u64,
    faults: u64,
    acknowledged: u64,
    failed: u64,
}

/// Runs seeds of sessions on a quorum of disks on all cores, until ten have failed. A single one prints its trace.
fn quorum(seeds: std::ops::Range<u64>, chaos: u64) -> ExitCode {
    let (first, count) = (seeds.start, seeds.end - seeds.start);
    let shared = Mutex::new((seeds, Totals::default()));
    let lock = || shared.lock().expect("no seed runs with the lock");
    let next = || lock().0.next();
    let work = || {
        while let Some(seed) = next() {
            let outcome = std::panic::catch_unwind(|| sim::quorum::run(seed, chaos, count == 1));
            let (left, Totals { seeds, faults, acknowledged, failed }) = &mut *lock();
            *seeds += 1;
            if let Ok(counts) = outcome {
                (*faults, *acknowledged) = (*faults + counts.faults, *acknowledged + counts.acknowledged);
            } else {
                println!("repeat with: make sim SEED={seed}");
                *failed += 1;
            }
            if *failed == 10 {
                left.end = left.start;
            }
            if *seeds % 1_000 == 0 || first + *seeds == left.end {
                println!(
                    "{seeds} seeds from {first} on, {faults} faults, {acknowledged} acknowledged messages: {failed} failed"
                );
            }
        }
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..cores).for_each(|_| _ = scope.spawn(work)));
    if lock().1.failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
