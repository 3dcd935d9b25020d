//! The clients and the checker of a run with faults. `tests/lab/chaos.sh` injects the faults, and sends commands on standard input:
//!
//! - `note TEXT` adds a line to the history.
//! - `settle` waits until each publisher has a new acknowledgement and all messages up to it are delivered.
//! - `finish` does the same, then stops the publishers, waits for the rest and for all wills, and ends.
//!
//! The answer to `settle` and `finish` is one line that begins with `ok` or `failed`. Violations go to standard error.

mod ballast;
mod changing;
mod checker;
mod client;
mod dice;
mod history;
mod publisher;
mod subscriber;
mod wills;
mod workload;

use std::net::SocketAddr;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::Fallible;
use ballast::Ballast;
use changing::ChangingSubscriber;
use checker::{Checker, Violation};
use history::History;
use publisher::Publisher;
use subscriber::Subscriber;
use workload::{BALLAST, CHANGING, PUBLISHERS, SUBSCRIBERS};

/// A healthy cluster must make progress within this time.
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);
/// Time to wait for duplicates after the last expected message.
const QUIET: Duration = Duration::from_secs(1);
const EXAMPLES_MAX: usize = 5;

/// State that all clients share.
struct Run {
    nodes: Vec<SocketAddr>,
    seed: u64,
    history: History,
    /// Clients keep their connections, because a reconnect would hide a connection that is stuck.
    is_settling: AtomicBool,
    is_publishing: AtomicBool,
    is_over: AtomicBool,
}

/// Runs the clients until `finish` or the first violation. `rate` is the number of messages a second of all publishers.
pub(crate) fn run(
    nodes: Vec<SocketAddr>,
    seed: u64,
    rate: u64,
    has_ballast: bool,
    history: &Path,
) -> Fallible<()> {
    let run = &Run {
        nodes,
        seed,
        history: History::create(history)?,
        is_settling: AtomicBool::new(true),
        is_publishing: AtomicBool::new(false),
        is_over: AtomicBool::new(false),
    };
    let interval = Duration::from_secs_f64(PUBLISHERS.len() as f64 / rate.max(1) as f64);
    thread::scope(|scope| {
        for (index, spec) in SUBSCRIBERS[..CHANGING].iter().enumerate() {
            scope.spawn(move || client::run(run, &spec.login, &mut Subscriber::new(index)));
        }
        scope.spawn(|| client::run(run, &SUBSCRIBERS[CHANGING].login, &mut ChangingSubscriber::new(seed)));
        for (index, spec) in PUBLISHERS.iter().enumerate() {
            scope.spawn(move || client::run(run, &spec.login, &mut Publisher::new(index, interval)));
        }
        if has_ballast {
            scope.spawn(|| client::run(run, &BALLAST, &mut Ballast::default()));
        }
        scope.spawn(|| wills::run(run));
        let outcome = run.serve_commands();
        run.is_over.store(true, Ordering::Relaxed);
        outcome
    })
}

impl Run {
    fn serve_commands(&self) -> Fallible<()> {
        if !self.wait_for(Checker::unsubscribed).is_empty() {
            return Err("the subscribers could not subscribe".into());
        }
        self.is_publishing.store(true, Ordering::Relaxed);
        for line in io::stdin().lines() {
            let line = line?;
            self.history.note("run", &line);
            match line.as_str() {
                "settle" => self.answer(self.settle())?,
                "finish" => return self.answer(self.finish()),
                _ if line.starts_with("note ") => {}
                _ => return Err(format!("unknown command: {line}").into()),
            }
            self.is_settling.store(false, Ordering::Relaxed);
        }
        Err("the input ended before `finish`".into())
    }

    fn settle(&self) -> Vec<Violation> {
        self.is_settling.store(true, Ordering::Relaxed);
        let before = self.history.check(Checker::mark);
        let mut violations = self.wait_for(|checker| checker.stalled(&before));
        let after = self.history.check(Checker::mark).without_wills();
        violations.extend(self.wait_for(|checker| checker.missing(&after)));
        violations
    }

    fn finish(&self) -> Vec<Violation> {
        let violations = self.settle();
        if !violations.is_empty() {
            return violations;
        }
        self.is_publishing.store(false, Ordering::Relaxed);
        thread::sleep(QUIET);
        self.wait_for(|checker| checker.missing(&checker.mark()))
    }

    /// Waits until a check finds nothing. Returns its findings after [`PROGRESS_LIMIT`].
    fn wait_for(&self, check: impl Fn(&Checker) -> Vec<Violation>) -> Vec<Violation> {
        let begun = Instant::now();
        loop {
            let violations = self.history.check(&check);
            if violations.is_empty() || begun.elapsed() > PROGRESS_LIMIT {
                return violations;
            }
            thread::sleep(Duration::from_millis(100));
        }
    }

    fn answer(&self, mut violations: Vec<Violation>) -> Fallible<()> {
        violations.extend(self.history.check(Checker::violations));
        self.history.flush()?;
        violations.sort_by_key(|violation| violation.rule);
        for same in violations.chunk_by(|a, b| a.rule == b.rule) {
            eprintln!("VIOLATION {:?}, {} times:", same[0].rule, same.len());
            for violation in same.iter().take(EXAMPLES_MAX) {
                eprintln!("  {}", violation.evidence);
            }
        }
        let verdict = if violations.is_empty() { "ok" } else { "failed" };
        println!("{verdict} {}", self.history.check(Checker::summary));
        if violations.is_empty() { Ok(()) } else { Err(format!("{} violations", violations.len()).into()) }
    }
}
