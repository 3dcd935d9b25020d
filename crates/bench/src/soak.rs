//! A fleet of devices on seven nodes, through an upgrade, faults and a restore. `docs/dev/benchmarks/fleet.md` has the method.

mod clients;
mod events;
mod levels;
mod nodes;
mod run;
mod sampler;
mod samples;

use std::time::Duration;

use crate::devices::{DEVICES_PER_GENERATOR, share};
use crate::{Fallible, process, servers};
use clients::Clients;
use nodes::Nodes;
pub(crate) use run::Plan;
use run::{NODES, Run};

/// Files that a node keeps for other uses than devices.
const RESERVED_FILES: usize = 1_100;
/// A shorter quiet phase shows no trend.
const TREND_MIN: Duration = Duration::from_secs(120);
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) fn run(plan: &Plan) -> Fallible<()> {
    let files = (share(plan.devices, NODES) + RESERVED_FILES).max(DEVICES_PER_GENERATOR.min(plan.devices / 2) + 100);
    if files as u64 > process::raise_files_max() {
        return Err(format!("{} devices need {files} open files for a process (ulimit -Hn)", plan.devices).into());
    }
    let database = servers::postgres(&plan.dir)?;
    let cluster = nodes::spawn(plan)?;
    let run = &Run::new(plan, &cluster)?;
    let mut nodes = Nodes { cluster, run };
    let outcome = nodes.form(&database).and_then(|()| {
        let clients = Clients::new(run)?;
        let mut jobs = run.fleet.health_checks(nodes.apis(), CHECK_INTERVAL);
        jobs.extend(clients.jobs(database.address())?);
        jobs.push(sampler::job(run, &nodes.cluster));
        run.fleet.during(jobs, || events::play(&mut nodes, &clients))
    });
    // The manual plans twice the size of a stream.
    let stream = 2.0 * outcome.as_ref().unwrap_or(&0.0);
    run.record(outcome.map(drop));
    run.record(nodes.save_logs());
    conclude(run, stream)
}

fn conclude(run: &Run<'_>, stream: f64) -> Fallible<()> {
    let (timeline, violations) = (run.state().timeline.clone(), run.fleet.lock().ledger.violations());
    run.record(timeline.write(&run.plan.out));
    violations.to_string().lines().for_each(|fault| run.fail(fault));
    if let quiet @ [first, .., last] = timeline.quiet_samples() {
        run.say(&levels::table(quiet));
        levels::excesses(quiet, stream).iter().for_each(|fault| run.fail(fault));
        if last.at - first.at >= TREND_MIN.as_secs_f64() {
            levels::growths(quiet, stream).iter().for_each(|fault| run.fail(fault));
        } else {
            run.say("the quiet phase is too short to show whether latency, memory and disk level off");
        }
    }
    run.say(&format!("samples, plots and logs are in {}", run.plan.out.display()));
    let faults = run.state().faults.join("\nFAILED: ");
    if faults.is_empty() { Ok(()) } else { Err(format!("FAILED: {faults}").into()) }
}
