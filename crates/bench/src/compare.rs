//! Runs loads. Brokers, and a load and its baseline, take turns in short rounds, because the speed of a machine changes from second to second.
//! Rounds go on until the ratios between the brokers are settled. Only ratios within one comparison are meaningful.

pub(crate) mod side;

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, io};

use crate::cluster::Broker;
use crate::load::{Load, RunOptions};
use crate::results::Results;
use crate::series::ROUNDS_MIN;
use crate::{Fallible, report};
use side::Side;

/// Rounds before a ratio may end a load. Five are the fewest with a confidence interval of 90 %.
const ROUNDS_USUAL: usize = 5;

/// The arguments of a comparison.
pub(crate) struct Comparison {
    /// Their names differ. The last one is compared with the others.
    pub brokers: Vec<Broker>,
    pub loads: Vec<&'static Load>,
    /// Replaces the usual number of rounds of each load.
    pub rounds: Option<usize>,
    /// Rounds that wait for settled ratios end this time after the first one.
    pub limit: Duration,
    /// Replaces the usual length of a round.
    pub secs: Option<f64>,
    /// Core of the brokers, for `taskset -c`.
    pub broker_core: String,
    /// Core of the load generator, for `taskset -c`.
    pub load_core: String,
    /// The sizes and the disk. Each side adds its nodes.
    pub options: RunOptions,
    /// File of the report.
    pub out: Option<PathBuf>,
    /// The report keeps the loads of earlier runs.
    pub is_update: bool,
}

/// Runs a comparison. After each load it prints the results, and writes the report if one is requested.
pub(crate) fn run(comparison: &Comparison) -> Fallible<()> {
    let mut results = earlier_results(comparison)?;
    results.commands.push(report::command());
    for broker in &comparison.brokers {
        results.add_broker(&broker.name, &broker.version);
    }
    let groups = groups(&comparison.loads, &results);
    let (begun, mut failed) = (Instant::now(), 0);
    for (number, loads) in (1..).zip(&groups) {
        eprintln!("[{number} of {}, after {} s] {}", groups.len(), begun.elapsed().as_secs(), loads[0].name);
        measure(comparison, loads, &mut results);
        print!("{}", report::table(&results, loads[0].section(), loads));
        print!("{}", report::problems(&results, loads.iter().copied()));
        failed += loads.iter().filter_map(|load| results.failures.get(load.name)).flatten().count();
        if let Some(file) = &comparison.out {
            report::write(&results, file).map_err(|e| format!("{}: {e}", file.display()))?;
        }
    }
    print!("{}", report::goals(&results));
    if let Some(file) = &comparison.out {
        println!("\nwritten after {} s: {}", begun.elapsed().as_secs(), file.display());
    }
    if failed > 0 { Err(format!("{failed} runs failed").into()) } else { Ok(()) }
}

fn earlier_results(comparison: &Comparison) -> Fallible<Results> {
    let Some(page) = comparison.out.as_ref().filter(|_| comparison.is_update) else {
        return Ok(Results::default());
    };
    let file = page.with_extension("json");
    let read = match fs::read(&file) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Results::default()),
        bytes => bytes.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)),
    };
    read.map_err(|e| format!("{}: {e}", file.display()).into())
}

/// Groups the loads that have one baseline with it. They share their rounds, so earlier members of a group run again.
fn groups(loads: &[&'static Load], earlier: &Results) -> Vec<Vec<&'static Load>> {
    let key = |load: &Load| load.baseline.unwrap_or(load.name);
    let again = earlier.loads().filter(|old| loads.iter().any(|load| key(load) == key(old)));
    let mut groups: Vec<Vec<&Load>> = Vec::new();
    for load in loads.iter().copied().chain(again) {
        match groups.iter_mut().find(|group| key(group[0]) == key(load)) {
            Some(group) if group.iter().any(|known| known.name == load.name) => {}
            Some(group) => group.push(load),
            None => groups.push(vec![load]),
        }
    }
    groups
}

/// Runs the rounds of a group. A broker that has left a load does not return, so equal indices of series mean the same round.
fn measure(comparison: &Comparison, loads: &[&'static Load], results: &mut Results) {
    let mut sides = Vec::new();
    for load in loads {
        results.remove(load.name);
        let able = comparison.brokers.iter().filter(|broker| load.suits(broker.kind));
        sides.extend(able.map(|broker| Side::new(comparison, load, broker)));
    }
    let (mut rounds, mut since) = (0, None);
    while !sides.is_empty() {
        sides.retain_mut(|side| {
            let (load, broker) = (side.load.name, &side.broker.name);
            let outcome = side.round();
            match &outcome {
                Ok(values) => values.iter().for_each(|(metric, value)| results.add(load, broker, metric, *value)),
                Err(e) => results.failures.entry(load.to_owned()).or_default().push(format!("{broker} FAILED: {e}")),
            }
            outcome.is_ok()
        });
        rounds += 1;
        let time = since.get_or_insert_with(Instant::now).elapsed() / loads.len() as u32;
        sides.retain(|side| match comparison.rounds.or(side.load.rounds) {
            Some(count) => rounds < count,
            None if time >= comparison.limit => rounds < ROUNDS_MIN,
            None => rounds < ROUNDS_USUAL || results.is_unsettled(side.load, &side.broker.name),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::speeds;
    use crate::tables::named;

    #[test]
    fn a_load_shares_its_rounds_with_its_baseline_also_in_an_update() {
        let loads = ["two-q0", "idle", "local-q0"].map(|name| named(name).unwrap());
        let earlier = speeds(&[("pairs-q0", "ours", &[1.0]), ("idle", "ours", &[1.0]), ("shared", "ours", &[1.0])]);
        let names: Vec<Vec<_>> =
            groups(&loads, &earlier).iter().map(|group| group.iter().map(|load| load.name).collect()).collect();
        assert_eq!(names, [vec!["two-q0", "local-q0", "pairs-q0"], vec!["idle"]]);
    }
}
