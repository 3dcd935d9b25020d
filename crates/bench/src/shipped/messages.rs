//! Single messages of many devices, queued ones, and streams. Most loads are those of `scenarios`.

use std::time::Duration;

use super::brokers::{Brokers, Side};
use super::figures::{CPU, Figures, MEDIAN, P99};
use super::row::{Goal, Row};
use crate::durable::{Cluster, Kind, Options, Setup, connect_pairs};
use crate::scenarios::{self, Metrics, RunOptions, micros};
use crate::series::Series;
use crate::traffic::{Pace, RunLength};
use crate::{Fallible, disk, process};

const SINGLE_PER_SECOND: f64 = 5_000.0;
const QUEUES: usize = 100;
const QUEUE_LENGTH: usize = 500;
/// The pause before the queues are filled, and before they are drained.
const QUEUE_PAUSE: Duration = Duration::from_millis(300);
/// Streams differ by a few percent, so each round is divided into several short ones.
const STREAM_TURNS: u32 = 3;
const STREAMS: [&str; 5] = ["pairs-q1", "pairs-q0", "fan-in", "shared", "fan-64k"];
const STREAM_PAIRS: usize = 50;
const STREAM_WARM_UP: Duration = Duration::from_millis(500);
/// The messages that each publisher of a stream has in flight.
const WINDOW: u64 = 64;

pub(super) fn devices(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let mut persistent = Figures::new("devices, persistent", &[MEDIAN, P99, CPU]);
    let mut clean = Figures::new("devices, clean", &[MEDIAN, P99, CPU]);
    let mut syncs = Figures::new("fdatasync", &[MEDIAN, P99]);
    for _ in 0..options.rounds {
        for broker in brokers.builds() {
            let load = |run: RunOptions| scenarios::devices::durable(&run, SINGLE_PER_SECOND);
            persistent.record(broker.side, on_new_node(options, &broker.setup(""), load))?;
        }
        for broker in brokers.builds_and(Side::Mosquitto) {
            let load = |run: RunOptions| scenarios::devices::pairs(&run, 1, SINGLE_PER_SECOND);
            clean.record(broker.side, on_new_node(options, &broker.setup(""), load))?;
        }
        let times = disk::sync_times(&options.dir)?;
        syncs
            .record(Side::Ours, Ok(vec![(MEDIAN, micros(times.quantile(0.5))), (P99, micros(times.quantile(0.99)))]))?;
    }
    Ok(device_rows(&persistent, &clean, &syncs))
}

fn device_rows(persistent: &Figures, clean: &Figures, syncs: &Figures) -> Vec<Row> {
    let floor = |name| clean.of(Side::Mosquitto, name).plus(&syncs.of(Side::Ours, name));
    let disk =
        |name, title| Row::new(title, Series::default(), Series::default()).beside("disk", syncs.of(Side::Ours, name));
    vec![
        persistent.row(MEDIAN, "median, µs").beside("floor", floor(MEDIAN)).with_goal(Goal::RatioMax(2.0)),
        persistent.row(P99, "p99, µs").beside("floor", floor(MEDIAN)).with_goal(Goal::RatioMax(6.0)),
        persistent.row(P99, "p99, µs").beside("p99 floor", floor(P99)),
        persistent
            .row(CPU, "CPU per message, µs")
            .beside("clean", clean.of(Side::Ours, CPU))
            .with_goal(Goal::RatioMax(1.6)),
        clean.row_beside(Side::Mosquitto, CPU, "CPU per message, µs").with_goal(Goal::RatioMax(0.8)),
        clean.row_beside(Side::Mosquitto, MEDIAN, "median, µs").with_goal(Goal::RatioMax(1.2)),
        clean.row_beside(Side::Mosquitto, P99, "p99, µs"),
        disk(MEDIAN, "fdatasync: median, µs"),
        disk(P99, "fdatasync: p99, µs"),
    ]
}

pub(super) fn drain(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let mut figures = Figures::new("drain", &["drained_per_cpu_second", "settled_per_cpu_second", "drain_ms"]);
    for _ in 0..options.rounds {
        for broker in brokers.builds_and(Side::FlashMq) {
            let load = |run: RunOptions| scenarios::queues(&run, QUEUES, QUEUE_LENGTH, QUEUE_PAUSE);
            figures.record(broker.side, on_new_node(options, &broker.setup(""), load))?;
        }
    }
    let row = |name, words| figures.row_beside(Side::FlashMq, name, words);
    Ok(vec![
        row("drained_per_cpu_second", "messages per CPU-second").with_goal(Goal::RatioMin(1.5)),
        row("settled_per_cpu_second", "the same with the work after the last delivery"),
        row("drain_ms", "time, ms"),
    ])
}

pub(super) fn streams(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let (mut rows, measure) = (Vec::new(), options.measure / (2 * STREAM_TURNS));
    for name in STREAMS {
        let scenario = scenarios::named(name)?;
        let mut figures = Figures::new(scenario.about, &["per_cpu_second", P99]);
        for _ in 0..options.rounds * u64::from(STREAM_TURNS) {
            for broker in brokers.builds() {
                // The comparison of brokers runs these loads on one core too.
                let setup = broker.setup("node.shards = 1\n");
                let load = |run| (scenario.run)(&RunOptions { measure, ..run });
                figures.record(broker.side, on_new_node(options, &setup, load))?;
            }
        }
        rows.push(figures.row("per_cpu_second", "deliveries per CPU-second").with_goal(Goal::RatioMin(1.0)));
        rows.push(figures.row(P99, "p99, µs"));
    }
    Ok(rows)
}

/// Streams to persistent subscribers: on three nodes with a replica each, and on one node that keeps its sessions in memory.
pub(super) fn replicated(options: &Options, brokers: &Brokers) -> Fallible<Vec<Row>> {
    let mut in_memory = Figures::new("stream in memory", &[CPU, MEDIAN, P99]);
    let mut replicated = Figures::new("replicated stream", &[CPU, MEDIAN, P99]);
    for _ in 0..options.rounds {
        for broker in brokers.builds() {
            let one = Setup { kind: Kind::Memory, ..broker.setup("mqtt.session_durability = memory\n") };
            in_memory.record(broker.side, stream_to_sessions(options, &one))?;
            replicated.record(broker.side, stream_to_sessions(options, &Setup { nodes: 3, ..broker.setup("") }))?;
        }
    }
    let row = |name, words| replicated.row(name, words).beside("in memory", in_memory.of(Side::Ours, name));
    Ok(vec![
        row(CPU, "CPU per message on all nodes, µs").with_goal(Goal::RatioMax(3.0)),
        row(MEDIAN, "median, µs"),
        row(P99, "p99, µs"),
    ])
}

fn stream_to_sessions(options: &Options, setup: &Setup) -> Fallible<Metrics> {
    let cluster = Cluster::start(options, setup)?;
    let (mut connections, mut traffic) = connect_pairs(options, &cluster, STREAM_PAIRS)?;
    traffic.set_pace(Pace::Window(WINDOW));
    let length = RunLength::Time { warm: STREAM_WARM_UP, measure: options.measure };
    Ok(scenarios::throughput(&traffic.run(&mut connections, &cluster.pids(), length)?))
}

fn on_new_node(
    options: &Options,
    setup: &Setup,
    load: impl FnOnce(RunOptions) -> Fallible<Metrics>,
) -> Fallible<Metrics> {
    let cluster = Cluster::start(options, setup)?;
    process::await_quiet(&cluster.pids())?;
    load(RunOptions {
        target: cluster.target(),
        brokers: cluster.pids(),
        measure: options.measure,
        payload: options.payload_bytes,
        window: WINDOW,
        filters: 1,
        scale: options.scale,
        dir: options.dir.clone(),
        is_on_demand: false,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn latencies(side: Side, median: f64, p99: f64) -> Figures {
        let mut figures = Figures::new("load", &[MEDIAN, P99]);
        figures.record(side, Ok(vec![(MEDIAN, median), (P99, p99)])).unwrap();
        figures
    }

    fn first_rows(clean: &Figures) -> Vec<String> {
        let rows = device_rows(&latencies(Side::Ours, 600.0, 6000.0), clean, &latencies(Side::Ours, 100.0, 500.0));
        rows[..3].iter().map(Row::to_string).collect()
    }

    #[test]
    fn both_latency_goals_refer_to_the_median_floor() {
        let expected = [
            "| load: median, µs | 600 | – | floor: 300 | 2.00 | ≤ 2 ×: met |",
            "| load: p99, µs | 6000 | – | floor: 300 | 20.0 | ≤ 6 ×: missed |",
            "| load: p99, µs | 6000 | – | p99 floor: 1500 | 4.00 |  |",
        ];
        assert_eq!(first_rows(&latencies(Side::Mosquitto, 200.0, 1000.0)), expected);
    }

    #[test]
    fn there_is_no_floor_without_mosquitto() {
        assert!(first_rows(&latencies(Side::Ours, 200.0, 1000.0)).iter().all(|row| row.contains("floor: – | – |")));
    }
}
