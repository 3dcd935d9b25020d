//! `make sim`: runs seeds of the simulation on all cores. A single seed that fails prints its trace. `src/seeds.rs` has the kinds of runs.

use std::collections::BTreeMap;
use std::ops::Range;
use std::process::ExitCode;
use std::sync::Mutex;
use std::thread;

use sim::allowed::{self, Quote};
use sim::{Check, Counts, seed_name};

const USAGE: &str = "usage: simulate [--seed SEED] [--seeds COUNT] [--steps MS] [--failures N] [--groups LAYOUT] [--deny NAME]
  --seed SEED    the first seed, such as pairs:17 or bursts+sink+twelve:3, or its number; without it, seeds of each kind of run
  --seeds COUNT  how many (1 with --seed, else 200)
  --steps MS     length of the chaos phase of each, in milliseconds of simulated time (25000)
  --failures N   a range of seeds ends after so many failures (10)
  --groups LAYOUT  only runs of the shipped mode on up to nine hosts in racks, with `1` session group, with `12`, or with a `division`
  --deny NAME    a seed fails where it would use this allowed violation";

struct Options {
    seed: Option<u64>,
    seeds: Option<u64>,
    chaos: u64,
    failures_max: u64,
    /// Is added to each seed of the shipped mode.
    layout: Option<u64>,
    denied: Option<Quote>,
}

fn main() -> ExitCode {
    let Some(options) = parse(std::env::args().skip(1)) else {
        let (kinds, additions) = (sim::KINDS.map(|it| it.0).join(" "), sim::ADDITIONS.map(|it| it.0).join(" +"));
        eprintln!("{USAGE}\nkinds: {kinds}\nadditions, from quorum to small: +{additions}");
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
    let mut summary = Summary::default();
    ranges.into_iter().for_each(|(first, count)| run_all(first..first.saturating_add(count), &options, &mut summary));
    summary.print();
    if summary.failed.is_empty() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

fn parse(mut args: impl Iterator<Item = String>) -> Option<Options> {
    let mut options =
        Options { seed: None, seeds: None, chaos: sim::CHAOS, failures_max: 10, layout: None, denied: None };
    while let Some(name) = args.next() {
        let value = args.next()?;
        match name.as_str() {
            "--seed" => options.seed = Some(sim::parse_seed(&value)?),
            "--deny" => options.denied = Some(*allowed::ALL.iter().find(|it| it.name == value)?),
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
    let others = [sim::EXCLUSIVE, sim::EVACUATIONS, sim::OPERATIONS].map(|first| (first, count / 4));
    quorum.chain([(0, count), (sim::DELIVERY, 10 * count)]).chain(others).collect()
}

fn quorum_kinds(layout: u64, count: u64) -> impl Iterator<Item = (u64, u64)> {
    let kinds = [
        sim::QUORUM,
        sim::QUORUM_BURSTS,
        sim::QUORUM_STORIES,
        sim::QUORUM_ROUTINE,
        sim::QUORUM_PAIRS,
        sim::QUORUM_CROWDS,
    ];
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

/// The results of all ranges.
#[derive(Default)]
struct Summary {
    /// The uses of each allowed violation, and the seeds that have any.
    explained: BTreeMap<Quote, (u64, Vec<u64>)>,
    failed: BTreeMap<Check, u64>,
}

impl Summary {
    fn print(&self) {
        for (quote, (uses, seeds)) in &self.explained {
            println!(
                "allowed violation {quote:?}: {uses} times in {} seeds, such as {}",
                seeds.len(),
                seed_name(seeds[0])
            );
        }
        self.failed.iter().for_each(|(check, seeds)| println!("check {}: {seeds} seeds failed", check.name()));
    }
}

fn run_all(seeds: Range<u64>, options: &Options, summary: &mut Summary) {
    let (first, is_single) = (seeds.start, seeds.end - seeds.start == 1);
    let shared = Mutex::new((seeds, Totals::default(), summary));
    let lock = || shared.lock().expect("no seed runs with the lock");
    let next = || lock().0.next();
    let work = || {
        while let Some(seed) = next() {
            let outcome = run(seed, options, is_single);
            let (left, Totals { seeds, faults, acknowledged, failed }, summary) = &mut *lock();
            *seeds += 1;
            match outcome {
                Ok(counts) => {
                    (*faults, *acknowledged) = (*faults + counts.faults, *acknowledged + counts.acknowledged);
                    for (quote, count) in counts.explained {
                        let (uses, seeds) = summary.explained.entry(quote).or_default();
                        *uses += count;
                        seeds.push(seed);
                    }
                }
                Err((check, report)) => {
                    *summary.failed.entry(check).or_default() += 1;
                    println!("{report}");
                    *failed += 1;
                }
            }
            if *failed == options.failures_max {
                left.end = left.start;
            }
            if *seeds % 1_000 == 0 || first + *seeds == left.end {
                println!(
                    "{seeds} seeds from {} on, {faults} faults, {acknowledged} acknowledged messages: {failed} failed",
                    seed_name(first)
                );
            }
        }
    };
    let cores = thread::available_parallelism().map_or(1, usize::from);
    thread::scope(|scope| (0..cores).for_each(|_| _ = scope.spawn(work)));
}

/// Returns the counts of a run, or the check that has failed and its report.
fn run(seed: u64, Options { chaos, denied, .. }: &Options, is_single: bool) -> Result<Counts, (Check, String)> {
    if seed >= sim::DELIVERY {
        let outcome = std::panic::catch_unwind(|| sim::delivery::run(seed, *chaos));
        return outcome
            .map(|_| Counts::default())
            .map_err(|_| (Check::Sink, format!("make sim SEED={} fails sink", seed_name(seed))));
    }
    let report = |it: Box<sim::Failure>| (it.violation.check, it.to_string());
    let counts =
        sim::run_seed(seed, sim::Options { chaos: *chaos, denied: *denied, is_traced: is_single }).map_err(report)?;
    if is_single {
        println!("seed {} holds: {counts:?}", seed_name(seed));
    }
    Ok(counts)
}
