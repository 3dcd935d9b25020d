//! `make sim`: runs seeds of the simulation on all cores. A single seed that fails prints its trace. `src/seeds.rs` has the kinds of runs.

use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::thread;

const USAGE: &str = "usage: simulate [--seed N] [--seeds COUNT] [--steps MS] [--failures N] [--groups LAYOUT]
  --seed N       the first seed; without it, seeds of each kind of run. `small` is the first of those with one, two and three nodes
  --seeds COUNT  how many (1 with --seed, else 200)
  --steps MS     length of the chaos phase of each, in milliseconds of simulated time (25000)
  --failures N   a range of seeds ends after so many failures (10)
  --groups LAYOUT  only runs of the shipped mode on up to nine hosts in racks, with `1` session group, with `12`, or with a `division`";

struct Options {
    seed: Option<u64>,
    seeds: Option<u64>,
    chaos: u64,
    failures_max: u64,
    /// Is added to each seed of the shipped mode.
    layout: Option<u64>,
}

fn main() -> ExitCode {
    let Some(options) = parse(std::env::args().skip(1)) else {
        eprintln!("{USAGE}");
        return ExitCode::FAILURE;
    };
    let count = options.seeds.unwrap_or(if options.seed.is_some() { 1 } else { 200 });
    if count > 1 {
        // The report of a failure has the message of a panic.
        std::panic::set_hook(Box::new(|_| {}));
    }
    let ranges = match (options.seed, options.layout) {
        (Some(first), None) => vec![(first, count)],
        (Some(first), Some(layout)) => vec![(first | sim::QUORUM | layout, count)],
        (None, Some(layout)) => quorum_kinds(layout, count).collect(),
        (None, None) => all_kinds(count),
    };
    let failed: u64 =
        ranges.into_iter().map(|(first, count)| run_all(first..first.saturating_add(count), &options)).sum();
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(mut args: impl Iterator<Item = String>) -> Option<Options> {
    let mut options = Options { seed: None, seeds: None, chaos: sim::CHAOS, failures_max: 10, layout: None };
    while let Some(name) = args.next() {
        let value = args.next()?;
        match name.as_str() {
            "--seed" if value == "small" => options.seed = Some(sim::QUORUM_SMALL),
            "--seed" => options.seed = Some(value.parse().ok()?),
            "--seeds" => options.seeds = Some(value.parse().ok()?),
            "--steps" => options.chaos = value.parse().ok()?,
            "--failures" => options.failures_max = value.parse().ok()?,
            "--groups" if value == "1" => options.layout = Some(sim::WITH_RACKS),
            "--groups" if value == "12" => options.layout = Some(sim::DIVIDED),
            "--groups" if value == "division" => options.layout = Some(sim::DIVIDING),
            _ => return None,
        }
    }
    Some(options)
}

/// The first seed of each kind of run, and the number of its seeds.
fn all_kinds(count: u64) -> Vec<(u64, u64)> {
    let large = [sim::WITH_RACKS, sim::DIVIDED, sim::DIVIDING].map(|layout| quorum_kinds(layout, count / 10));
    let quorum = quorum_kinds(0, count).chain(large.into_iter().flatten());
    let others = [sim::EXCLUSIVE, sim::EVACUATIONS, sim::STORED, sim::OPERATIONS].map(|first| (first, count / 4));
    quorum.chain([(0, count), (sim::DELIVERY, 10 * count)]).chain(others).collect()
}

fn quorum_kinds(layout: u64, count: u64) -> impl Iterator<Item = (u64, u64)> {
    let kinds = [sim::QUORUM, sim::QUORUM_BURSTS, sim::QUORUM_STORIES, sim::QUORUM_PAIRS, sim::QUORUM_CROWDS];
    kinds.into_iter().flat_map(move |kind| [(kind + layout, count), (kind + layout + sim::WITH_SINK, count)])
}

/// The sums of the seeds that have ended.
#[derive(Default)]
struct Totals {
    seeds: u64,
    faults: u64,
    acknowledged: u64,
    failed: u64,
}

/// Returns the number of seeds that have failed.
fn run_all(seeds: Range<u64>, options: &Options) -> u64 {
    let (first, is_single) = (seeds.start, seeds.end - seeds.start == 1);
    let shared = Mutex::new((seeds, Totals::default()));
    let lock = || shared.lock().expect("no seed runs with the lock");
    let next = || lock().0.next();
    let work = || {
        while let Some(seed) = next() {
            let outcome = run(seed, options, is_single);
            let (left, Totals { seeds, faults, acknowledged, failed }) = &mut *lock();
            *seeds += 1;
            match outcome {
                Ok(counts) => (*faults, *acknowledged) = (*faults + counts.0, *acknowledged + counts.1),
                Err(report) => {
                    println!("{report}");
                    *failed += 1;
                }
            }
            if *failed == options.failures_max {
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
    lock().1.failed
}

/// Returns the numbers of faults and of acknowledged messages, or the report of a failure.
fn run(seed: u64, Options { chaos, .. }: &Options, is_single: bool) -> Result<(u64, u64), String> {
    let report = |failure: Box<sim::Failure>| if is_single { failure.to_string() } else { failure.summary() };
    let show = |counts: &dyn std::fmt::Debug| is_single.then(|| println!("seed {seed} holds: {counts:?}"));
    if seed >= sim::DELIVERY {
        let outcome = std::panic::catch_unwind(|| sim::delivery::run(seed, *chaos));
        outcome.map(|_| (0, 0)).map_err(|_| format!("repeat with: make sim SEED={seed}"))
    } else if seed >= sim::QUORUM {
        let counts = sim::quorum::run(seed, *chaos).map_err(report)?;
        show(&counts);
        Ok((counts.faults, counts.acknowledged))
    } else {
        let counts = sim::run(seed, *chaos).map_err(report)?;
        show(&counts);
        Ok((counts.faults, counts.acknowledged))
    }
}
