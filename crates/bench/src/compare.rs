//! Compares brokers: runs each load with each broker in turn, each time with a new process, the broker on one core and the load
//! generator on another. Reports medians with their spread. Only ratios within one comparison are meaningful, because machines
//! differ, and the speed of one machine changes from hour to hour.

use std::fs;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::contender::Contender;
use crate::scenarios::{Goal, Needs, Scenario};
use crate::{Fallible, plot, process, report};

/// See [`run_undisturbed`].
const ATTEMPTS: usize = 3;
const STOLEN_MAX: Duration = Duration::from_millis(50);

/// The arguments of a comparison.
pub struct Comparison {
    /// Directory of our release.
    pub ours: Option<PathBuf>,
    /// Names of other brokers, as [`Contender::peer`] expects them.
    pub peers: Vec<String>,
    /// The loads.
    pub scenarios: Vec<&'static Scenario>,
    /// Number of runs of each load with each broker.
    pub rounds: usize,
    /// Core of the brokers, for `taskset -c`.
    pub broker_core: String,
    /// Core of the load generator, for `taskset -c`.
    pub load_core: String,
    /// File of the report.
    pub out: Option<PathBuf>,
    /// Further options for `emqx_bench run`.
    pub sizes: Vec<(&'static str, String)>,
}

/// The values of one metric of a scenario with one broker, one for each run.
#[derive(Clone, Debug, Default)]
pub struct Series(pub Vec<f64>);

impl Series {
    /// Returns the median, the lowest and the highest value; zeros if there is no value.
    pub fn spread(&self) -> (f64, f64, f64) {
        let mut sorted = self.0.clone();
        sorted.sort_by(f64::total_cmp);
        match sorted.len() {
            0 => (0.0, 0.0, 0.0),
            n => ((sorted[(n - 1) / 2] + sorted[n / 2]) / 2.0, sorted[0], sorted[n - 1]),
        }
    }

    /// Returns the ratios to another series, round by round. If runs have failed and the series have different lengths, it
    /// returns the ratio of the medians.
    pub fn over(&self, other: &Series) -> Series {
        match (self.0.len(), other.0.len()) {
            (0, _) | (_, 0) => Series::default(),
            (a, b) if a == b => Series(self.0.iter().zip(&other.0).map(|(a, b)| a / b).collect()),
            _ => Series(vec![self.spread().0 / other.spread().0]),
        }
    }
}

/// The results of a scenario.
pub struct Row {
    /// The scenario.
    pub scenario: &'static Scenario,
    /// Metrics by name, for each contender.
    pub metrics: Vec<Vec<(String, Series)>>,
    /// Descriptions of failed runs.
    pub failures: Vec<String>,
}

impl Row {
    /// Returns the series of a metric for each contender.
    pub fn series(&self, metric: &str) -> Vec<Series> {
        let find = |metrics: &Vec<(String, Series)>| {
            metrics.iter().find(|(name, _)| name == metric).map(|(_, series)| series.clone())
        };
        self.metrics.iter().map(|metrics| find(metrics).unwrap_or_default()).collect()
    }
}

fn contenders(comparison: &Comparison) -> Fallible<Vec<Contender>> {
    let mut list =
        comparison.peers.iter().map(|word| Contender::peer(word)).collect::<Fallible<Vec<Contender>>>()?;
    if let Some(release) = &comparison.ours {
        list.push(Contender::ours(release)?);
    }
    if list.is_empty() {
        return Err("nothing to compare: name --ours DIR, --peer mosquitto, or both".into());
    }
    Ok(list)
}

/// The metrics of a run, and the time for which the host of a virtual machine has taken its processors away meanwhile.
struct Run {
    metrics: Vec<(String, f64)>,
    stolen: Duration,
}

/// Runs a load. If it has a p99, which would show the pauses of the whole machine, it gets several attempts, and the least disturbed
/// one counts. The metrics play no part in that choice.
fn run_undisturbed(comparison: &Comparison, contender: &Contender, scenario: &Scenario) -> Fallible<Run> {
    let has_p99 = scenario.metrics.iter().any(|metric| metric.metric.contains("p99"));
    let mut best = run_once(comparison, contender, scenario)?;
    for _ in 1..ATTEMPTS {
        if has_p99 && best.stolen > STOLEN_MAX {
            best = std::cmp::min_by_key(best, run_once(comparison, contender, scenario)?, |run| run.stolen);
        }
    }
    Ok(best)
}

fn run_once(comparison: &Comparison, contender: &Contender, scenario: &Scenario) -> Fallible<Run> {
    let both = format!("{},{}", comparison.broker_core, comparison.load_core);
    let cores = if scenario.needs == Needs::TwoCores { &both } else { &comparison.broker_core };
    let running = contender.start(scenario, cores, &comparison.load_core)?;
    let hosts = running.iter().map(|one| format!("127.0.0.1:{}", one.ports.of(scenario.needs)));
    let hosts: Vec<String> = hosts.collect();
    let pids: Vec<String> = running.iter().map(|one| one.pid.to_string()).collect();
    let mut command = Command::new("taskset");
    command.args(["-c", &comparison.load_core]).arg(std::env::current_exe()?);
    command.args(["run", scenario.name, "--json"]);
    command.args(["--ssl", &(scenario.needs == Needs::Tls).to_string()]);
    command.args(["--ws", &(scenario.needs == Needs::WebSocket).to_string()]);
    command.args(["-h", &hosts.join(","), "--pid", &pids.join(",")]);
    for (name, value) in &comparison.sizes {
        command.arg(format!("--{name}")).arg(value);
    }
    let before = process::stolen_time()?;
    let output = command.output()?;
    let stolen = process::stolen_time()?.saturating_sub(before);
    if !output.status.success() {
        return Err(String::from_utf8_lossy(&output.stderr).trim().to_owned().into());
    }
    let value: Value = serde_json::from_slice(&output.stdout)?;
    let metrics = value.get("figures").and_then(Value::as_object).ok_or("no figures")?;
    let metrics = metrics.iter().filter_map(|(name, value)| Some((name.clone(), value.as_f64()?))).collect();
    Ok(Run { metrics, stolen })
}

/// Runs a comparison, prints the results, and writes the report if one is requested.
pub fn run(comparison: &Comparison) -> Fallible<()> {
    let contenders = contenders(comparison)?;
    let nothing =
        |&scenario| Row { scenario, metrics: vec![Vec::new(); contenders.len()], failures: Vec::new() };
    let mut rows: Vec<Row> = comparison.scenarios.iter().map(nothing).collect();
    // Each round runs all loads with all brokers, so that values to compare are measured within minutes.
    for round in 1..=comparison.rounds {
        for row in &mut rows {
            let name = row.scenario.name;
            eprintln!("round {round} of {}: {name}", comparison.rounds);
            for (at, contender) in contenders.iter().enumerate().filter(|(_, c)| c.supports(row.scenario)) {
                match run_undisturbed(comparison, contender, row.scenario) {
                    Ok(run) => add_metrics(&mut row.metrics[at], run.metrics),
                    Err(e) => row.failures.push(format!("{}, {name}: {e}", contender.name)),
                }
            }
        }
    }
    for row in &rows {
        print_row(&contenders, row);
    }
    for (row, simpler, share) in shares(&rows) {
        let (median, low, high) = share.spread();
        println!("{} against {}: {median:.2} ({low:.2}..{high:.2})", row.scenario.name, simpler.name);
    }
    if let Some(file) = &comparison.out {
        let directory = file.with_extension("");
        fs::create_dir_all(&directory)?;
        let mut plots = Vec::new();
        for (name, title, metrics) in PLOTS {
            let drawing = plot::bars(title, &contenders, &rows, metrics);
            if let Some(drawing) = drawing {
                fs::write(directory.join(format!("{name}.svg")), drawing)?;
                plots.push((*name, *title));
            }
        }
        fs::write(file, report::write(comparison, &contenders, &rows, &plots))?;
        println!("written: {}", file.display());
    }
    let failed = rows.iter().flat_map(|row| &row.failures).count();
    if failed > 0 { Err(format!("{failed} runs failed").into()) } else { Ok(()) }
}

/// The charts: file name, title and metrics.
const PLOTS: &[(&str, &str, &[&str])] = &[
    (
        "throughput",
        "Per second of the broker's CPU, as a share of the best",
        &[
            "per_cpu_second",
            "subscribes_per_cpu_second",
            "fetched_per_cpu_second",
            "in_per_cpu_second",
            "drained_per_cpu_second",
        ],
    ),
    ("latency", "Latency, as a share of the slowest", &["p50_us", "p99_us"]),
    (
        "memory",
        "Resident bytes each, as a share of the largest",
        &["bytes_per_connection", "bytes_per_subscription", "bytes_per_message"],
    ),
];

fn add_metrics(metrics: &mut Vec<(String, Series)>, new: Vec<(String, f64)>) {
    for (name, value) in new {
        match metrics.iter_mut().find(|(known, _)| *known == name) {
            Some((_, series)) => series.0.push(value),
            None => metrics.push((name, Series(vec![value]))),
        }
    }
}

fn print_row(contenders: &[Contender], row: &Row) {
    println!("{} ({})", row.scenario.name, row.scenario.about);
    for metric in row.scenario.metrics {
        let mut line = format!("  {:28}", metric.words);
        let measured = row.series(metric.metric);
        for (contender, series) in contenders.iter().zip(measured).filter(|(_, series)| !series.0.is_empty())
        {
            let (median, low, high) = series.spread();
            line += &format!("  {} {} ({}..{})", contender.name, short(median), short(low), short(high));
        }
        for (contender, ratio) in contenders.iter().zip(ratios(&row.series(metric.metric), metric.goal)) {
            if let Some(ratio) = ratio {
                line += &format!("  {ratio:.2} × {}", contender.name);
            }
        }
        println!("{line}");
    }
    let faults = faults(row);
    if faults.iter().any(|n| *n > 0.0) {
        println!("  lost, duplicated, reordered or corrupt: {faults:?}");
    }
    for failure in &row.failures {
        println!("  FAILED {failure}");
    }
}

/// Returns the number of faulty deliveries of each contender in all rounds.
pub fn faults(row: &Row) -> Vec<f64> {
    let sum = |metric| row.series(metric).into_iter().map(|series| series.0.iter().sum::<f64>());
    let mut total = vec![0.0; row.metrics.len()];
    for metric in ["lost", "duplicated", "reordered", "corrupt"] {
        for (all, one) in total.iter_mut().zip(sum(metric)) {
            *all += one;
        }
    }
    total
}

/// Returns how many times better the last contender is than each of the others: above 1 it is better. The ratio is `None` if one
/// of them did not run this load.
pub fn ratios(series: &[Series], goal: Goal) -> Vec<Option<f64>> {
    let Some((last, others)) = series.split_last() else { return Vec::new() };
    let ratio = |other: &Series| {
        let ratio = if goal == Goal::Higher { last.over(other) } else { other.over(last) };
        Some(ratio.spread().0).filter(|ratio| goal != Goal::Neither && ratio.is_finite() && *ratio > 0.0)
    };
    others.iter().map(ratio).collect()
}

/// Returns the throughput of the last contender per second of CPU, relative to the baseline of each load that has one.
pub fn shares<'a>(rows: &'a [Row]) -> Vec<(&'a Row, &'static Scenario, Series)> {
    let of = |row: &Row| row.series("per_cpu_second").pop().unwrap_or_default();
    let share = |row: &'a Row| {
        let baseline = row.scenario.baseline?;
        let simpler = rows.iter().find(|other| other.scenario.name == baseline)?;
        let share = of(row).over(&of(simpler));
        (!share.0.is_empty()).then_some((row, simpler.scenario, share))
    };
    rows.iter().filter_map(share).collect()
}

/// Formats a number with three significant digits.
pub fn short(value: f64) -> String {
    match value.abs() {
        v if v >= 9_999_500.0 => format!("{:.1} M", value / 1e6),
        v if v >= 999_500.0 => format!("{:.2} M", value / 1e6),
        v if v >= 9_995.0 => format!("{:.0} k", value / 1e3),
        v if v >= 100.0 => format!("{value:.0}"),
        v if v >= 10.0 => format!("{value:.1}"),
        _ => format!("{value:.2}"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenarios::SCENARIOS;

    #[test]
    fn the_spread_is_median_lowest_and_highest() {
        assert_eq!(Series(vec![3.0, 1.0, 2.0]).spread(), (2.0, 1.0, 3.0));
        assert_eq!(Series(vec![4.0, 1.0]).spread(), (2.5, 1.0, 4.0));
        assert_eq!(Series::default().spread(), (0.0, 0.0, 0.0));
    }

    #[test]
    fn ratios_compare_values_of_the_same_round() {
        let (slow_then_fast, other) = (Series(vec![1.0, 10.0, 2.0]), Series(vec![2.0, 20.0, 8.0]));
        assert_eq!(slow_then_fast.over(&other).0, [0.5, 0.5, 0.25]);
        assert_eq!(slow_then_fast.over(&Series(vec![4.0, 4.0])).0, [0.5]);
        assert!(slow_then_fast.over(&Series::default()).0.is_empty());
    }

    #[test]
    fn a_load_is_compared_with_its_baseline() {
        let row = |name, values: &[f64]| {
            let metrics = vec![vec![("per_cpu_second".to_owned(), Series(values.to_vec()))]];
            let scenario = SCENARIOS.iter().find(|scenario| scenario.name == name).expect("there is one");
            Row { scenario, metrics, failures: Vec::new() }
        };
        let rows = [row("pairs-q0", &[4.0, 8.0]), row("across-q0", &[2.0, 2.0]), row("across-q1", &[1.0])];
        let found: Vec<_> =
            shares(&rows).into_iter().map(|(row, _, share)| (row.scenario.name, share.0)).collect();
        assert_eq!(found, [("across-q0", vec![0.5, 0.25])]);
        for scenario in SCENARIOS.iter().filter(|scenario| scenario.baseline.is_some()) {
            assert!(
                SCENARIOS.iter().any(|simpler| Some(simpler.name) == scenario.baseline),
                "{}",
                scenario.name
            );
        }
    }

    #[test]
    fn a_ratio_above_one_is_better_for_high_and_low_goals() {
        let series = [Series(vec![10.0]), Series(vec![5.0]), Series::default(), Series(vec![20.0])];
        assert_eq!(ratios(&series, Goal::Higher), [Some(2.0), Some(4.0), None]);
        assert_eq!(ratios(&series, Goal::Lower), [Some(0.5), Some(0.25), None]);
        assert_eq!(ratios(&series[..1], Goal::Lower), []);
        assert_eq!(ratios(&series[..3], Goal::Lower), [None, None]);
    }

    #[test]
    fn numbers_have_three_significant_digits() {
        let said: Vec<String> = [0.5, 12.34, 734.2, 9_600.0, 84_321.0, 1_663_000.0].map(short).to_vec();
        assert_eq!(said, ["0.50", "12.3", "734", "9600", "84 k", "1.66 M"]);
    }
}
