//! Compares brokers. They take turns in short rounds of each load, because the speed of a machine changes from second to second.
//! Rounds go on until the ratios between the brokers are settled. Only ratios within one comparison are meaningful.

mod runner;

use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use crate::contender::Contender;
use crate::results::Results;
use crate::scenarios::Scenario;
use crate::series::ROUNDS_MIN;
use crate::{Fallible, report};
pub use runner::Placement;
use runner::Runner;

/// Rounds before a ratio may end a load. Five are the fewest with a confidence interval of 90 %.
const ROUNDS_USUAL: usize = 5;

/// The arguments of a comparison.
pub struct Comparison {
    /// Directory of our release.
    pub ours: Option<PathBuf>,
    /// Names of other brokers, as [`Contender::peer`] expects them.
    pub peers: Vec<String>,
    /// The loads.
    pub scenarios: Vec<&'static Scenario>,
    /// The number of rounds.
    pub rounds: Rounds,
    /// Cores, disk and sizes.
    pub placement: Placement,
    /// File of the report.
    pub out: Option<PathBuf>,
    /// The report keeps the loads of earlier runs.
    pub is_update: bool,
}

/// The number of rounds of a load.
#[derive(Clone, Copy)]
pub enum Rounds {
    /// A fixed number.
    Exactly(usize),
    /// Rounds go on until all ratios are settled, but no longer than this time after the first round.
    UntilSettled(Duration),
}

/// Runs a comparison. After each load it prints the results, and writes the report if one is requested.
pub fn run(comparison: &Comparison) -> Fallible<()> {
    let contenders = contenders(comparison)?;
    let mut results = earlier_results(comparison)?;
    results.commands.push(report::command());
    for contender in &contenders {
        results.add_broker(&contender.name, &contender.version);
    }
    let groups = groups(&comparison.scenarios, &results);
    let (begun, mut failed) = (Instant::now(), 0);
    for (number, loads) in (1..).zip(&groups) {
        eprintln!("[{number} of {}, after {} s] {}", groups.len(), begun.elapsed().as_secs(), loads[0].name);
        measure(comparison, &contenders, loads, &mut results);
        for load in loads {
            print!("{}", report::summary(&results, load));
            failed += results.failures.get(load.name).map_or(0, Vec::len);
        }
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

fn contenders(comparison: &Comparison) -> Fallible<Vec<Contender>> {
    let peers = comparison.peers.iter().map(|word| Contender::peer(word));
    let mut list: Vec<Contender> = Vec::new();
    for contender in peers.chain(comparison.ours.as_deref().map(Contender::ours)) {
        let mut contender = contender?;
        // Two builds of one broker need different names.
        while list.iter().any(|other| other.name == contender.name) {
            contender.name.push('′');
        }
        list.push(contender);
    }
    if list.is_empty() {
        return Err("nothing to compare: name --ours DIR, --peer mosquitto, or both".into());
    }
    Ok(list)
}

fn earlier_results(comparison: &Comparison) -> Fallible<Results> {
    let Some(page) = comparison.out.as_ref().filter(|_| comparison.is_update) else {
        return Ok(Results::default());
    };
    let file = page.with_extension("json");
    let read = || match fs::read(&file) {
        Err(e) if e.kind() == io::ErrorKind::NotFound => Ok(Results::default()),
        bytes => Results::from_json(&serde_json::from_slice(&bytes?)?),
    };
    read().map_err(|e| format!("{}: {e}", file.display()).into())
}

/// Groups the loads that have one baseline with it. They share their rounds, so earlier members of a group run again.
fn groups(loads: &[&'static Scenario], earlier: &Results) -> Vec<Vec<&'static Scenario>> {
    let key = |load: &Scenario| load.baseline.unwrap_or(load.name);
    let again = earlier.loads().filter(|old| loads.iter().any(|load| key(load) == key(old)));
    let mut groups: Vec<Vec<&Scenario>> = Vec::new();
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
fn measure(comparison: &Comparison, contenders: &[Contender], loads: &[&'static Scenario], results: &mut Results) {
    let mut runners = Vec::new();
    for load in loads {
        results.remove(load.name);
        let able = contenders.iter().filter(|contender| contender.supports(load));
        runners.extend(able.map(|contender| Runner::new(&comparison.placement, contender, load)));
    }
    let (mut rounds, mut since) = (0, None);
    while !runners.is_empty() {
        // Much of a start is waiting, so all brokers start at once.
        thread::scope(|scope| runners.iter_mut().for_each(|runner| drop(scope.spawn(|| runner.start()))));
        runners.retain_mut(|runner| {
            let (load, broker) = (runner.load.name, &runner.contender.name);
            let outcome = runner.round();
            match &outcome {
                Ok(values) => values.iter().for_each(|(metric, value)| results.add(load, broker, metric, *value)),
                Err(e) => results.failures.entry(load.to_owned()).or_default().push(format!("{broker} FAILED: {e}")),
            }
            outcome.is_ok()
        });
        rounds += 1;
        let time = since.get_or_insert_with(Instant::now).elapsed() / loads.len() as u32;
        runners.retain(|runner| match comparison.rounds {
            Rounds::Exactly(count) => rounds < count,
            _ if runner.load.is_long => false,
            Rounds::UntilSettled(limit) if time >= limit => rounds < ROUNDS_MIN,
            _ => rounds < ROUNDS_USUAL || results.is_unsettled(runner.load, &runner.contender.name),
        });
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::results::tests::speeds;
    use crate::scenarios::named;

    #[test]
    fn a_load_shares_its_rounds_with_its_baseline_also_in_an_update() {
        let loads = ["two-q0", "idle", "local-q0"].map(|name| named(name).unwrap());
        let earlier = speeds(&[("pairs-q0", "ours", &[1.0]), ("idle", "ours", &[1.0]), ("shared", "ours", &[1.0])]);
        let names: Vec<Vec<_>> =
            groups(&loads, &earlier).iter().map(|group| group.iter().map(|load| load.name).collect()).collect();
        assert_eq!(names, [vec!["two-q0", "local-q0", "pairs-q0"], vec!["idle"]]);
    }
}
