//! Single messages to persistent subscribers on six nodes, with twelve session groups and with one.

use std::path::Path;
use std::time::Duration;

use super::brokers::{Broker, Brokers, SESSION_GROUPS, Side};
use super::figures::{CPU, Figures, MEDIAN, P99};
use super::row::{Goal, Row};
use crate::Fallible;
use crate::disk::ScratchDir;
use crate::durable::{Cluster, Options, Setup, connect_pairs};
use crate::scenarios::{Metrics, throughput};
use crate::traffic::Pace;

const NODES: usize = 6;
/// Enough sessions that each group has about the same number.
const PAIRS: usize = 1_200;
const PER_SECOND: f64 = 3_000.0;

/// Measures a build once, with more lines of settings.
type Turn = fn(&Options, &Broker, &str) -> Fallible<Metrics>;

pub(super) fn on_disk(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    run(options, brokers, "on disk", measure)
}

/// Nodes on one host share a disk. This part shows the cost of groups without that.
pub(super) fn in_memory(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    run(options, brokers, "in memory", |options, broker, lines| {
        let data = ScratchDir::create(Path::new("/dev/shm"), "data")?;
        measure(options, broker, &format!("{lines}node.data_dir = {}/{{port}}\n", data.path.display()))
    })
}

fn run(options: &Options, brokers: &Brokers, place: &str, turn: Turn) -> Fallible<Vec<Row>> {
    let mut one = Figures::new(&format!("one group {place}"), &[MEDIAN, P99, CPU]);
    let mut twelve = Figures::new(&format!("twelve groups {place}"), &[MEDIAN, P99, CPU]);
    for _ in 0..options.rounds {
        for broker in brokers.builds() {
            one.record(broker.side, turn(options, broker, ""))?;
            if broker.knows(SESSION_GROUPS) {
                twelve.record(broker.side, turn(options, broker, &format!("{SESSION_GROUPS} = 12\n")))?;
            }
        }
    }
    let row = |name, words| twelve.row(name, words).beside("one group", one.of(Side::Ours, name));
    Ok(vec![
        row(P99, "p99, µs").with_goal(Goal::RatioMax(2.0)),
        row(MEDIAN, "median, µs"),
        row(CPU, "CPU per message, µs"),
        one.row(P99, "p99, µs"),
        one.row(MEDIAN, "median, µs"),
        one.row(CPU, "CPU per message, µs"),
    ])
}

/// Each turn has a new cluster. One that idles beside it would take a tenth of a core, and raise the p99.
fn measure(options: &Options, broker: &Broker, lines: &str) -> Fallible<Metrics> {
    let cluster = Cluster::start(options, &Setup { nodes: NODES, ..broker.setup(lines) })?;
    let pairs = options.scaled(PAIRS);
    let (mut connections, mut traffic) = connect_pairs(options, &cluster, pairs)?;
    traffic.set_pace(Pace::Rate(PER_SECOND));
    // The first message of a device costs more than its later ones.
    traffic.warm_up(&mut connections, Duration::from_secs_f64(pairs as f64 / PER_SECOND))?;
    Ok(throughput(&traffic.round(&mut connections, &cluster.pids(), options.measure)?))
}
