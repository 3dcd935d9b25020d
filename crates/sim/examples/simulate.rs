//! `make sim`, or `simulate [--seed N] [--seeds COUNT] [--steps MS]`: runs seeds of the simulation. Prints the trace of a run that fails, and
//! the command that repeats it. In seeds from 4294967296 on clients also use exclusive subscriptions, and in those from 8589934592 on
//! sessions are on disk. Seeds from 17179869184 on are those of sessions on a quorum of disks.

use std::process::ExitCode;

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
    if first >= sim::QUORUM {
        return quorum(first..first.saturating_add(count), chaos);
    }
    if seed.is_none() && quorum(sim::QUORUM..sim::QUORUM + 10 * count, chaos) != ExitCode::SUCCESS {
        return ExitCode::FAILURE;
    }
    // The failure report contains the message of a panic.
    std::panic::set_hook(Box::new(|_| {}));
    // Unless the caller names a seed, a quarter as many runs of each other kind are added.
    let more = if seed.is_none() { count / 4 } else { 0 };
    for seed in (first..first.saturating_add(count))
        .chain(sim::EXCLUSIVE..sim::EXCLUSIVE + more)
        .chain(sim::STORED..sim::STORED + more)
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
    println!("{count} seeds from {first} on hold, {more} from {} and {} on", sim::EXCLUSIVE, sim::STORED);
    ExitCode::SUCCESS
}

/// Runs seeds of sessions on a quorum of disks, until ten have failed. A single one prints its trace.
fn quorum(seeds: std::ops::Range<u64>, chaos: u64) -> ExitCode {
    let (first, count) = (seeds.start, seeds.end - seeds.start);
    let (mut faults, mut acknowledged, mut failed) = (0, 0, 0);
    for (done, seed) in (1..).zip(seeds) {
        match std::panic::catch_unwind(|| sim::quorum::run(seed, chaos, count == 1)) {
            Ok(counts) => {
                (faults, acknowledged) = (faults + counts.faults, acknowledged + counts.acknowledged)
            }
            Err(_) => {
                println!("repeat with: make sim SEED={seed}");
                failed += 1;
            }
        }
        if done % 10_000 == 0 || done == count || failed == 10 {
            println!(
                "{done} seeds from {first} on, {faults} faults, {acknowledged} acknowledged messages: {failed} failed"
            );
        }
        if failed == 10 {
            break;
        }
    }
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
