//! The state that the threads of the main process share, its output, and its waits.

use std::fs::File;
use std::io::{self, Write};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread::{self, Scope};
use std::time::{Duration, Instant};

use super::ledger::{Gaps, Ledger};
use super::messages::Presence;
use super::plan::Plan;
use super::reports::Orders;
use super::samples::Timeline;
use crate::Fallible;

pub(super) const POLL: Duration = Duration::from_millis(500);
/// A wait that makes progress may take this multiple of [`Plan::patience`].
const PATIENCE_FACTOR: u32 = 4;

pub(super) struct Progress<'a> {
    pub plan: &'a Plan,
    begun: Instant,
    output: File,
    is_over: AtomicBool,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    pub ledger: Ledger,
    pub orders: Orders,
    /// The last presence of each device that the monitor has received.
    pub monitored: Vec<Option<Presence>>,
    /// The number of workers and monitors that have subscribed.
    pub subscribers: usize,
    /// The last time at which a device came online.
    pub returned_at: Duration,
    /// The processes of the nodes.
    pub pids: Vec<u32>,
    /// The size of the stream at the end.
    pub stream_megabytes: f64,
    pub timeline: Timeline,
    pub faults: Vec<String>,
}

/// Ends all threads when it is dropped, also by a panic.
pub(super) struct EndGuard<'a>(&'a AtomicBool);

impl Drop for EndGuard<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

impl<'a> Progress<'a> {
    pub fn new(plan: &'a Plan) -> io::Result<Progress<'a>> {
        let state =
            State { ledger: Ledger::new(plan.devices), monitored: vec![None; plan.devices], ..State::default() };
        let output = File::create(plan.out.join("report.txt"))?;
        Ok(Progress { plan, begun: Instant::now(), output, is_over: false.into(), state: state.into() })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    pub fn is_over(&self) -> bool {
        self.is_over.load(Ordering::Relaxed)
    }

    pub fn end_on_drop(&self) -> EndGuard<'_> {
        EndGuard(&self.is_over)
    }

    /// Starts a thread without which the run cannot go on.
    pub fn spawn<'s>(&'s self, scope: &'s Scope<'s, '_>, work: impl FnOnce() -> Fallible<()> + Send + 's) {
        scope.spawn(move || {
            let _end = self.end_on_drop();
            self.record(work());
        });
    }

    pub fn say(&self, text: &str) {
        let seconds = self.now().as_secs();
        let line = format!("{:02}:{:02} {text}\n", seconds / 60, seconds % 60);
        // A closed terminal does not end the run.
        let _ = (io::stdout().write_all(line.as_bytes()), (&self.output).write_all(line.as_bytes()));
    }

    /// Makes the run fail at its end.
    pub fn fail(&self, fault: &str) {
        self.say(&format!("FAILED: {fault}"));
        self.state().faults.push(fault.to_owned());
    }

    pub fn record(&self, outcome: Fallible<()>) {
        if let Err(e) = outcome {
            self.fail(&e.to_string());
        }
    }

    /// Returns false if the run has ended meanwhile.
    pub fn pause(&self, length: Duration) -> bool {
        let end = self.now() + length;
        while !self.is_over() && self.now() < end {
            thread::sleep(end.saturating_sub(self.now()).min(POLL));
        }
        !self.is_over()
    }

    /// Repeats a check until it finds no gap, as long as the gaps become fewer.
    pub fn await_none(&self, what: &str, mut check: impl FnMut(&mut Gaps)) -> Fallible<()> {
        let (begun, patience) = (self.now(), self.plan.patience());
        let (mut fewest, mut since, mut said_at) = (usize::MAX, begun, begun);
        loop {
            let (asked_at, mut gaps) = (self.now(), Gaps::default());
            check(&mut gaps);
            let now = self.now();
            match gaps.count {
                0 => return Ok(()),
                count if count < fewest => (fewest, since) = (count, now),
                _ => {}
            }
            if now > said_at + patience / 4 {
                self.say(&format!("waiting for {what}: {gaps}"));
                said_at = now;
            }
            // An expensive check leaves the cores to the nodes for a while.
            let pause = (now - asked_at).clamp(POLL, 10 * POLL);
            if now > (since + patience).min(begun + PATIENCE_FACTOR * patience) || !self.pause(pause) {
                return Err(format!("{what}, after {} s: {gaps}", (now - begun).as_secs()).into());
            }
        }
    }

    pub fn retry(&self, what: &str, mut attempt: impl FnMut() -> Fallible<()>) -> Fallible<()> {
        self.await_none(what, |gaps| attempt().unwrap_or_else(|e| gaps.add(|| e.to_string())))
    }
}
