//! A fleet of devices on seven nodes, through an upgrade and faults. `docs/dev/benchmarks/fleet.md` has the method.

mod balancer;
mod checks;
mod device;
mod events;
mod generator;
mod ledger;
mod levels;
mod messages;
mod nodes;
mod plan;
mod processes;
mod progress;
mod reports;
mod sampler;
mod samples;
mod services;

use std::time::Duration;
use std::{fs, thread};

use crate::sinks::{Server, System};
use crate::{Fallible, process};
pub(crate) use generator::run as run_generator;
use nodes::Nodes;
pub(crate) use plan::Plan;
use progress::Progress;

/// Files that a node keeps for other uses than devices.
const RESERVED_FILES: usize = 1_100;
/// A shorter quiet phase shows no trend.
const TREND_MIN: Duration = Duration::from_secs(120);

pub(crate) fn run(plan: &Plan) -> Fallible<()> {
    let files = (balancer::share(plan.devices) + RESERVED_FILES).max(plan.devices / plan.generators() + 100);
    if files as u64 > process::raise_files_max() {
        return Err(format!("{} devices need {files} open files for a process (ulimit -Hn)", plan.devices).into());
    }
    fs::create_dir_all(&plan.out)?;
    let progress = Progress::new(plan)?;
    let database = Server::create(System::Postgres, &plan.dir)?;
    let mut nodes = Nodes::spawn(&progress)?;
    thread::scope(|scope| {
        let _end = progress.end_on_drop();
        let outcome = nodes.form(&database).and_then(|()| {
            let generators = processes::start(scope, &progress, &nodes.cluster)?;
            sampler::start(scope, &progress, &nodes.cluster, generators);
            services::start(scope, &progress, &nodes.cluster, database.address());
            events::play(&progress, &mut nodes)
        });
        progress.record(outcome);
    });
    progress.record(nodes.save_logs());
    conclude(&progress)
}

fn conclude(progress: &Progress<'_>) -> Fallible<()> {
    let timeline = progress.state().timeline.clone();
    progress.record(timeline.write(&progress.plan.out));
    let (totals, wrong) = {
        let ledger = &progress.state().ledger;
        (ledger.totals(), ledger.violations())
    };
    progress.say(&totals);
    wrong.iter().for_each(|fault| progress.fail(fault));
    if let quiet @ [first, .., last] = timeline.quiet_samples() {
        progress.say(&levels::table(quiet));
        // The manual plans twice the size of a stream.
        let stream = 2.0 * progress.state().stream_megabytes;
        levels::excesses(quiet, stream).iter().for_each(|fault| progress.fail(fault));
        if last.at - first.at >= TREND_MIN.as_secs_f64() {
            levels::growths(quiet, stream).iter().for_each(|fault| progress.fail(fault));
        } else {
            progress.say("the quiet phase is too short to show whether latency, memory and disk level off");
        }
    }
    progress.say(&format!("samples, plots and logs are in {}", progress.plan.out.display()));
    let faults = progress.state().faults.join("\nFAILED: ");
    if faults.is_empty() { Ok(()) } else { Err(format!("FAILED: {faults}").into()) }
}
