//! One side of a comparison: a broker and its load generator. Each side is a process, as it may need all open files of one.
//!
//! The process starts the nodes, and then measures a round for each line of its input. It answers with a line of JSON.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, ChildStdout, Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};

use super::Comparison;
use crate::cluster::{Broker, Cluster, Setup};
use crate::load::{FAULTS, Load, Metrics, RunOptions, Work, await_request, figures};
use crate::{Fallible, process};

/// See [`Side::round`].
const ATTEMPTS: usize = 3;
const STOLEN_MAX: Duration = Duration::from_millis(50);

type Values = Vec<(String, f64)>;

/// Does the work of a side in this process, and prints its last answer.
pub(crate) fn serve(comparison: &Comparison, load: &Load, broker: &Broker) {
    match measure(comparison, load, broker) {
        Ok(metrics) => println!("{}", json!({ "figures": figures(&metrics) })),
        Err(e) => println!("{}", json!({ "figures": null, "error": e.to_string() })),
    }
}

/// Starts the nodes of a load, and runs it.
pub(crate) fn measure(comparison: &Comparison, load: &Load, broker: &Broker) -> Fallible<Metrics> {
    let cores = load.is_compared().then_some((&*comparison.broker_core, &*comparison.load_core));
    let mut cluster = Cluster::start(broker, Setup { cores, ..load.setup }, &comparison.options.dir)?;
    let options = RunOptions {
        target: cluster.target(load.setup.needs)?,
        brokers: cluster.pids(),
        measure: Duration::try_from_secs_f64(comparison.secs.unwrap_or(load.secs))?,
        ..comparison.options.clone()
    };
    if options.is_on_demand && !await_request(&options, &Metrics::new())? {
        return Ok(Metrics::new());
    }
    match load.work {
        Work::Clients(run) => run(&options),
        Work::Nodes(run) => run(&options, &mut cluster),
    }
}

/// A side, as the comparison sees it.
pub(super) struct Side<'c> {
    comparison: &'c Comparison,
    pub load: &'static Load,
    pub broker: &'c Broker,
    /// The process of the last round, if it can repeat the load.
    process: Option<Process>,
}

impl<'c> Side<'c> {
    pub fn new(comparison: &'c Comparison, load: &'static Load, broker: &'c Broker) -> Side<'c> {
        Side { comparison, load, broker, process: None }
    }

    /// Runs a round. A p99 of a short one would show the pauses of a virtual machine, so it gets several attempts, and the least
    /// disturbed one counts. The latencies play no part in that choice.
    pub fn round(&mut self) -> Fallible<Values> {
        let has_p99 = self.load.is_compared() && self.load.metrics.iter().any(|metric| metric.metric.contains("p99"));
        let mut best = self.attempt()?;
        for _ in 1..ATTEMPTS {
            if has_p99 && best.1 > STOLEN_MAX {
                best = std::cmp::min_by_key(best, self.attempt()?, |(_, stolen)| *stolen);
            }
        }
        check(self.load, &best.0)?;
        Ok(best.0)
    }

    /// Returns the values, and the time that the hypervisor has stolen meanwhile.
    fn attempt(&mut self) -> Fallible<(Values, Duration)> {
        let mut running = self.process.take().map_or_else(|| self.spawn(), Ok)?;
        let before = process::stolen_time()?;
        running.child.stdin.as_mut().ok_or("the side has no input")?.write_all(b"\n")?;
        let answer = running.answer()?;
        // An attempt with faulty deliveries always counts.
        let is_faulty = FAULTS.iter().any(|fault| answer["figures"][fault].as_f64().is_some_and(|count| count != 0.0));
        let stolen = if is_faulty { Duration::ZERO } else { process::stolen_time()?.saturating_sub(before) };
        self.process = (answer["repeats"] == true).then_some(running);
        let figures = answer["figures"].as_object().ok_or("no figures")?;
        Ok((figures.iter().filter_map(|(name, value)| Some((name.clone(), value.as_f64()?))).collect(), stolen))
    }

    /// Starts this program with the same options, and waits until its nodes serve.
    fn spawn(&self) -> Fallible<Process> {
        let mut command = Command::new(std::env::current_exe()?);
        if self.load.is_compared() {
            command = Command::new("taskset");
            command.args(["-c", &self.comparison.load_core]).arg(std::env::current_exe()?);
        }
        command.args(std::env::args_os().skip(1)).args(["--side", self.load.name, &self.broker.name]);
        let mut child = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let output = BufReader::new(child.stdout.take().ok_or("the side has no output")?);
        let mut running = Process { child, output };
        running.answer()?;
        Ok(running)
    }
}

/// Fails if a figure is missing. A faulty delivery or a refused message is a result of the comparison of brokers, and fails other loads.
pub(crate) fn check(load: &Load, values: &[(impl AsRef<str>, f64)]) -> Fallible<()> {
    let value = |wanted| values.iter().find(|(name, _)| name.as_ref() == wanted).map(|(_, value)| *value);
    for fault in FAULTS.into_iter().chain(["refused"]).filter(|_| !load.is_compared()) {
        if let Some(count) = value(fault).filter(|count| *count > 0.0) {
            return Err(format!("{count} messages {fault}").into());
        }
    }
    let missing = load.metrics.iter().find(|metric| !value(metric.metric).is_some_and(f64::is_finite));
    missing.map_or(Ok(()), |metric| Err(format!("no figure {}", metric.metric).into()))
}

/// When this value is dropped, the process sees the end of its input, and removes its nodes.
struct Process {
    child: Child,
    output: BufReader<ChildStdout>,
}

impl Process {
    /// Waits for the next answer, and shows the other lines.
    fn answer(&mut self) -> Fallible<Value> {
        for line in (&mut self.output).lines() {
            let line = line?;
            match serde_json::from_str::<Value>(&line) {
                Ok(answer) if answer.get("figures").is_some() => {
                    return if let Some(error) = answer["error"].as_str() { Err(error.into()) } else { Ok(answer) };
                }
                _ => eprintln!("{line}"),
            }
        }
        Err(format!("the load generator has ended: {}", self.child.wait()?).into())
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        let _ = self.child.wait();
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tables::named;

    #[test]
    fn a_lost_or_refused_message_fails_all_loads_but_those_of_the_comparison() {
        let [own, compared] = ["rule-none", "connects"].map(|name| named(name).unwrap());
        check(own, &[("per_cpu_second", 5.0), ("lost", 0.0)]).unwrap();
        for fault in ["lost", "refused"] {
            let values = [("per_cpu_second", 1.0), (fault, 3.0)];
            assert_eq!(check(own, &values).unwrap_err().to_string(), format!("3 messages {fault}"));
            check(compared, &values).unwrap();
        }
        assert_eq!(check(own, &[("lost", 0.0)]).unwrap_err().to_string(), "no figure per_cpu_second");
    }
}
