//! FlockMQ with its shipped settings: single messages, streams and queues of persistent sessions, and an idle node.

use std::fs;
use std::time::Duration;

use super::durable::GROUP_PAIRS;
use super::pairs::Pairs;
use crate::cluster::{Cluster, Kind, Setup};
use crate::load::{Load, Metric, Metrics, RunOptions, higher, label, lower, micros, repeat, table, throughput};
use crate::scenarios::{Flow, queues};
use crate::traffic::Pace;
use crate::{Fallible, disk};

const COST: &[Metric] =
    &[lower("p50_us", "median, µs"), lower("p99_us", "p99, µs"), lower("cpu_us_per_message", "CPU per message, µs")];
const SYNC_TIMES: &[Metric] = &[lower("sync_p50_us", "median, µs"), lower("sync_p99_us", "p99, µs")];
const DRAINED: &[Metric] = &[
    higher("drained_per_cpu_second", "messages per CPU-second"),
    higher("settled_per_cpu_second", "the same with the work after the last delivery"),
    lower("drain_ms", "time, ms"),
];
const FOOTPRINT: &[Metric] = &[
    lower("resident_mib", "resident memory, MiB"),
    lower("anonymous_mib", "the same without mapped files"),
    lower("cpu_percent", "CPU in the next 5 s, % of a core"),
    lower("program_mb", "size of the program, MB"),
];

const SINGLE: Load = table("shipped/devices", Setup::shipped(1), COST);
const STREAM: Load = table("shipped/replicated", Setup::shipped(3), COST);
const GROUPS: Load = table("shipped/groups", Setup::shipped(6), COST);

pub(super) const ROWS: &[Load] = &[
    SINGLE.beside(&[Kind::Mosquitto, Kind::FlashMq]).row(
        "single-clean",
        "2,000 pairs, 5,000/s, clean",
        |options, _| Flow::devices(options, 1, options.count(5_000) as f64).run(options),
    ),
    SINGLE.with_baseline("single-clean").row("single-persistent", "the same, persistent", |options, _| {
        Flow::devices(options, 1, options.count(5_000) as f64).persistent(options)
    }),
    Load { metrics: SYNC_TIMES, ..SINGLE.on_nodes(0) }.with_baseline("single-clean").row(
        "single-sync",
        "`fdatasync`",
        sync,
    ),
    table("shipped/drain", Setup::shipped(1), DRAINED).beside(&[Kind::FlashMq]).row(
        "drain",
        "100 queues of 500 messages",
        drain,
    ),
    STREAM.on(Setup::shipped(1).in_memory()).row("stream-memory", "50 streams, one node in memory", streams),
    STREAM.with_baseline("stream-memory").row("stream-replicated", "50 streams, three nodes", streams),
    GROUPS.row("groups-one", "six nodes, 3,000/s, one group", single_messages),
    GROUPS.on(Setup::shipped(6).with("mqtt.session_groups = 12")).with_baseline("groups-one").row(
        "groups-twelve",
        "the same with twelve groups",
        single_messages,
    ),
    table("shipped/footprint", Setup::shipped(1), FOOTPRINT).row("footprint", "an unused node after 15 s", footprint),
];

fn sync(options: &RunOptions, _: &mut Cluster) -> Fallible<Metrics> {
    let times = disk::sync_times(&options.dir)?;
    Ok(label(SYNC_TIMES, [0.5, 0.99].map(|share| micros(times.quantile(share)))))
}

fn drain(options: &RunOptions, _: &mut Cluster) -> Fallible<Metrics> {
    queues(options, 100, 500, Duration::from_millis(300))
}

fn streams(options: &RunOptions, _: &mut Cluster) -> Fallible<Metrics> {
    let mut pairs = Pairs::persistent(options, 50, Pace::Window(options.window))?;
    repeat(options, || Ok(throughput(&pairs.round()?)))
}

/// Each round has a new cluster. One that idles beside another would take a tenth of a core, and raise the p99.
fn single_messages(options: &RunOptions, _: &mut Cluster) -> Fallible<Metrics> {
    let (count, rate) = (options.count(GROUP_PAIRS), options.count(3_000) as f64);
    let mut pairs = Pairs::persistent(options, count, Pace::Rate(rate))?;
    // The first message of a device costs more than its later ones.
    pairs.traffic.warm_up(&mut pairs.connections, Duration::from_secs_f64(count as f64 / rate))?;
    Ok(throughput(&pairs.round()?))
}

fn footprint(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    options.pause(Duration::from_secs(15));
    let [resident, data] = [options.resident()?, options.data()?].map(|bytes| bytes / f64::from(1 << 20));
    // This is the longest period of an idle node's timers.
    let cpu = options.idle_percent(Duration::from_secs(5))?;
    Ok(label(
        FOOTPRINT,
        [resident, data, cpu, fs::metadata(cluster.nodes[0].home.join("bin/emqx"))?.len() as f64 / 1e6],
    ))
}
