//! Runs the rounds of one load with one broker. The load generator is a child process: `emqx_bench run --on-demand`.

use std::io::{BufRead, BufReader, Read, Write};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::contender::{Contender, Running};
use crate::scenarios::{FAULTS, Needs, Scenario};
use crate::{Fallible, process};

/// See [`Runner::round`].
const ATTEMPTS: usize = 3;
const STOLEN_MAX: Duration = Duration::from_millis(50);

/// The cores, the disk and the sizes of a comparison.
pub struct Placement {
    /// Core of the brokers, for `taskset -c`.
    pub broker_core: String,
    /// Core of the load generator, for `taskset -c`.
    pub load_core: String,
    /// Directory for the files of the brokers.
    pub dir: PathBuf,
    /// Further options for `emqx_bench run`.
    pub sizes: Vec<(&'static str, String)>,
}

type Values = Vec<(String, f64)>;

pub(super) struct Runner<'c> {
    placement: &'c Placement,
    pub contender: &'c Contender,
    pub load: &'static Scenario,
    /// The processes for the next round, or the reason why they did not start.
    started: Option<Result<Processes, String>>,
}

impl<'c> Runner<'c> {
    pub fn new(placement: &'c Placement, contender: &'c Contender, load: &'static Scenario) -> Runner<'c> {
        Runner { placement, contender, load, started: None }
    }

    /// Starts new processes, unless those of the last round can repeat the load. [`Runner::round`] reports a failure.
    pub fn start(&mut self) {
        self.started = Some(self.take_processes());
    }

    /// Runs a round. A p99 would show the pauses of a virtual machine, so such a load gets several attempts, and the least
    /// disturbed one counts. The latencies play no part in that choice.
    pub fn round(&mut self) -> Fallible<Values> {
        let has_p99 = self.load.metrics.iter().any(|metric| metric.metric.contains("p99"));
        let mut best = self.attempt()?;
        for _ in 1..ATTEMPTS {
            if has_p99 && best.1 > STOLEN_MAX {
                best = std::cmp::min_by_key(best, self.attempt()?, |(_, stolen)| *stolen);
            }
        }
        Ok(best.0)
    }

    /// Returns the values, and the time that the hypervisor has stolen meanwhile.
    fn attempt(&mut self) -> Fallible<(Values, Duration)> {
        let mut processes = self.take_processes()?;
        let before = process::stolen_time()?;
        let answer = processes.request()?;
        // An attempt with faulty deliveries always counts.
        let is_faulty = FAULTS.iter().any(|fault| answer["figures"][fault].as_f64().is_some_and(|count| count != 0.0));
        let stolen = if is_faulty { Duration::ZERO } else { process::stolen_time()?.saturating_sub(before) };
        if answer["repeats"] == true {
            // The next broker gets the same core.
            process::await_quiet(&processes.nodes.iter().map(|node| node.pid).collect::<Vec<_>>())?;
            self.started = Some(Ok(processes));
        }
        let figures = answer["figures"].as_object().ok_or("no figures")?;
        Ok((figures.iter().filter_map(|(name, value)| Some((name.clone(), value.as_f64()?))).collect(), stolen))
    }

    fn take_processes(&mut self) -> Result<Processes, String> {
        self.started.take().unwrap_or_else(|| self.spawn().map_err(|e| e.to_string()))
    }

    fn spawn(&self) -> Fallible<Processes> {
        let (Placement { broker_core, load_core, dir, sizes }, needs) = (self.placement, self.load.needs);
        let nodes = self.contender.start(self.load, dir, broker_core, load_core)?;
        let hosts: Vec<String> = nodes.iter().map(|node| node.address(needs).to_string()).collect();
        let pids: Vec<String> = nodes.iter().map(|node| node.pid.to_string()).collect();
        let mut command = Command::new("taskset");
        command.args(["-c", load_core]).arg(std::env::current_exe()?);
        command.args(["run", self.load.name, "--json", "--on-demand", "--dir"]).arg(dir);
        command.args(["--ssl", &(needs == Needs::Tls).to_string()]);
        command.args(["--ws", &(needs == Needs::WebSocket).to_string()]);
        command.args(["-h", &hosts.join(","), "--pid", &pids.join(",")]);
        command.args(sizes.iter().map(|(name, value)| format!("--{name}={value}")));
        let generator = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn()?;
        Ok(Processes { nodes, generator })
    }
}

/// A broker and its load generator. Both are killed when this value is dropped.
struct Processes {
    nodes: Vec<Running>,
    generator: Child,
}

impl Processes {
    /// Lets the generator run a round, and returns its answer.
    fn request(&mut self) -> Fallible<Value> {
        let Child { stdin: Some(input), stdout: Some(output), stderr: Some(errors), .. } = &mut self.generator else {
            return Err("the load generator has no pipes".into());
        };
        let mut text = String::new();
        if input.write_all(b"\n").is_err() || BufReader::new(output).read_line(&mut text)? == 0 {
            errors.read_to_string(&mut text)?;
            return Err(format!("{} ({})", text.trim(), self.generator.wait()?).into());
        }
        Ok(serde_json::from_str(&text)?)
    }
}

impl Drop for Processes {
    fn drop(&mut self) {
        self.nodes.clear();
        let _ = self.generator.kill();
        let _ = self.generator.wait();
    }
}
