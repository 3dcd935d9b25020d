//! Takes the samples, and prints the progress.

use std::collections::BTreeMap;
use std::mem;
use std::path::Path;
use std::time::Duration;

use super::run::Run;
use super::samples::{NodeSample, Sample};
use crate::cluster::Cluster;
use crate::devices::Job;
use crate::disk::allocated;
use crate::histogram::Histogram;
use crate::process;

const INTERVAL: Duration = Duration::from_secs(5);
/// After so many samples a line is printed and the files are written, so that a killed run leaves them too.
const SAMPLES_PER_LINE: usize = 6;

pub(super) fn job<'a>(run: &'a Run<'_>, cluster: &Cluster) -> Job<'a> {
    let data_dirs = Vec::from_iter(cluster.nodes.iter().map(|node| node.data_dir()));
    let load = [run.fleet.lock().pids(), vec![std::process::id()]].concat();
    // The time of the last sample, and the CPU time of each process then.
    let (mut at, mut cpu) = (Duration::ZERO, BTreeMap::new());
    Job::every(INTERVAL, move || {
        let (pids, loads, now) = (run.state().pids.clone(), run.loads(), run.now());
        let to_puback = mem::take(&mut run.fleet.lock().ledger.to_puback);
        let to_worker = mem::take(&mut run.fleet.lock().ledger.to_consumer);
        let length = now - mem::replace(&mut at, now);
        let mut cores = |pid: u32| {
            let used = process::cpu(pid).unwrap_or_default();
            used.saturating_sub(cpu.insert(pid, used).unwrap_or_default()).div_duration_f64(length)
        };
        let millis = |times: &Histogram| [0.5, 0.99].map(|share| times.quantile(share).as_secs_f64() * 1e3);
        let sample = Sample {
            at: now.as_secs_f64(),
            rate: to_puback.count() as f64 / length.as_secs_f64(),
            to_puback: millis(&to_puback),
            to_worker: millis(&to_worker),
            load_cores: load.iter().map(|pid| cores(*pid)).sum(),
            nodes: std::array::from_fn(|node| NodeSample {
                devices: loads[node] as f64,
                cores: cores(pids[node]),
                resident: process::resident(pids[node]).unwrap_or(0) as f64 / 1e6,
                anonymous: process::anonymous(pids[node]).unwrap_or(0) as f64 / 1e6,
                ..disk_of(&data_dirs[node])
            }),
        };
        run.state().timeline.samples.push(sample);
        let timeline = run.state().timeline.clone();
        if timeline.samples.len().is_multiple_of(SAMPLES_PER_LINE) {
            run.say(&sample.line());
            timeline.write(&run.plan.out)?;
        }
        Ok(())
    })
}

fn disk_of(data: &Path) -> NodeSample {
    let checkpoint = allocated(&data.join("replica/checkpoint-a")) as f64 / 1e6;
    let mut sample = NodeSample { checkpoint, ..NodeSample::default() };
    for entry in std::fs::read_dir(data).into_iter().flatten().flatten() {
        let part = match entry.file_name().to_str() {
            Some("replica") => &mut sample.replica,
            Some("store") => &mut sample.store,
            Some("retained") => &mut sample.retained,
            _ => &mut sample.other,
        };
        *part += allocated(&entry.path()) as f64 / 1e6;
    }
    sample
}
