//! The plan of a run, the state that its threads share, and its output.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::PathBuf;
use std::sync::{Mutex, MutexGuard};
use std::thread;
use std::time::{Duration, Instant};

use super::samples::Timeline;
use crate::Fallible;
use crate::cluster::Cluster;
use crate::devices::{Choice, Fleet, Setup};

pub(super) const NODES: usize = 7;
const POLL: Duration = Duration::from_millis(500);

pub(crate) struct Plan {
    pub devices: usize,
    pub length: Duration,
    /// Time between two readings of a device.
    pub interval: Duration,
    /// The programs `emqx`. The nodes have the settings of the old one's installation.
    pub old: PathBuf,
    pub new: PathBuf,
    /// Further lines for `emqx.conf`.
    pub settings: Vec<String>,
    /// The directories for the data of the servers, and for the results.
    pub dir: PathBuf,
    pub out: PathBuf,
}

pub(super) struct Run<'a> {
    pub plan: &'a Plan,
    pub fleet: Fleet,
    pub begun: Instant,
    output: File,
    state: Mutex<State>,
}

#[derive(Default)]
pub(super) struct State {
    /// The processes of the nodes.
    pub pids: Vec<u32>,
    pub takes_readings: bool,
    pub timeline: Timeline,
    pub faults: Vec<String>,
}

impl<'a> Run<'a> {
    pub fn new(plan: &'a Plan, cluster: &Cluster) -> io::Result<Run<'a>> {
        fs::create_dir_all(&plan.out)?;
        let setup = Setup { addresses: cluster.addresses(), choice: Choice::Even, ..Setup::default() };
        let mut fleet = Fleet::new(setup, Duration::from_millis(120_000 + plan.devices as u64));
        fleet.wait_max = 4 * fleet.patience;
        fleet.lock().steering.follows_ready = true;
        let state = State { pids: cluster.pids(), ..State::default() }.into();
        Ok(Run { plan, fleet, begun: Instant::now(), output: File::create(plan.out.join("report.txt"))?, state })
    }

    pub fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no holder panics")
    }

    pub fn now(&self) -> Duration {
        self.begun.elapsed()
    }

    /// The number of devices on each node.
    pub fn loads(&self) -> [usize; NODES] {
        let (mut loads, ledger) = ([0; NODES], &self.fleet.lock().ledger);
        ledger.accounts[..self.plan.devices].iter().filter_map(|it| it.node).for_each(|node| loads[node] += 1);
        loads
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
        outcome.unwrap_or_else(|e| self.fail(&e.to_string()));
    }

    /// Waits until this time of the run. Fails if a part of the fleet has ended.
    pub fn pause_until(&self, end: Duration) -> Fallible<()> {
        while self.now() < end && self.fleet.lock().failure.is_none() {
            thread::sleep(end.saturating_sub(self.now()).min(POLL));
        }
        self.fleet.lock().failure.clone().map_or(Ok(()), |failure| Err(failure.into()))
    }

    pub fn retry(&self, what: &str, mut attempt: impl FnMut() -> Fallible<()>) -> Fallible<()> {
        self.fleet.require(what, |findings| attempt().unwrap_or_else(|e| findings.stall(|| e.to_string())))
    }
}
