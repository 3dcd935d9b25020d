//! Loads in which all nodes keep running: the latency during a reload and a drain, and the time of a change of a setting.

use std::net::SocketAddr;
use std::thread;
use std::time::{Duration, Instant};

use super::nodes::{NODES, PATIENCE, plan};
use super::population::{Plan, Population};
use crate::Fallible;
use crate::clients::{await_packets, open};
use crate::cluster::Cluster;
use crate::daemon::retry;
use crate::fleet::ClientSpec;
use crate::load::{Metric, Metrics, RunOptions, label, lower, millis, ratio};
use crate::series::median;
use crate::wire::Packet;

pub(super) const LATENCY: &[Metric] = &[
    lower("quiet_ms", "p99 at rest, ms"),
    ratio("reload", "p99 during reloads ÷ that"),
    ratio("drain", "p99 during a drain ÷ that"),
];
pub(super) const SETTING: &[Metric] = &[
    lower("p50_s", "seconds until it is in force"),
    lower("longest_s", "the longest"),
    lower("disconnects", "disconnects"),
];

/// A setting of the zone of all devices, whose effect a probe can see.
const KEY: &str = "zone.external.max_clientid_len";
const CHANGE_INTERVAL: Duration = Duration::from_millis(500);
const CHANGES: usize = 9;

pub(super) fn latency(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let group = |prefix, sizes| Plan { speaks_only_v5: true, ..plan(options, prefix, sizes) };
    let mut population = Population::new(cluster.addresses(), PATIENCE);
    population.direct(0..1)?;
    population.enrol(&group("drained", [3_333, 1_000, 500]))?;
    population.direct(1..NODES)?;
    population.enrol(&Plan { is_timed: true, ..group("others", [1_000, 0, 1_000]) })?;
    let p99 = |name: &str, operation: &dyn Fn() -> Fallible<()>| -> Fallible<Duration> {
        population.during(operation)?;
        let times = std::mem::take(&mut population.fleet.lock().ledger.to_consumer);
        let [p50, p99, most] = [0.5, 0.99, 1.0].map(|share| times.quantile(share));
        println!("{name}: p50 {p50:.2?}, p99 {p99:.2?}, most {most:.2?} of {} messages", times.count());
        Ok(p99)
    };
    let rest = |times: u32| {
        move || {
            thread::sleep(times * options.measure);
            Ok(())
        }
    };
    p99("warm-up", &rest(1))?;
    let quiet = p99("quiet", &rest(3))?;
    let [reload, drain] = [p99("reload", &|| reload(cluster))?, p99("drain", &|| drain(cluster))?]
        .map(|time| time.div_duration_f64(quiet));
    population.finish()?;
    Ok(label(LATENCY, [millis(quiet), reload, drain]))
}

fn reload(cluster: &Cluster) -> Fallible<()> {
    for (limit, node) in (100..).zip(cluster.nodes.iter().cycle().take(CHANGES)) {
        node.configure(KEY, &limit.to_string())?;
        node.control(&["conf", "reload"])?;
        thread::sleep(CHANGE_INTERVAL);
    }
    Ok(())
}

/// Evacuates the first node at the default rates. The waits are short, as they would count as quiet time.
fn drain(cluster: &Cluster) -> Fallible<()> {
    let node = &cluster.nodes[0];
    node.control(&["rebalance", "start", "--evacuation", "--wait-health-check", "1", "--wait-takeover", "2"])?;
    node.control(&["rebalance", "wait"]).map(drop)
}

pub(super) fn setting(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let mut population = Population::new(cluster.addresses(), PATIENCE);
    population.enrol(&plan(options, "devices", [10_000, 0, 2_000]))?;
    let change = |round: usize| {
        thread::sleep(CHANGE_INTERVAL);
        let (limit, begun) = (100 + round, Instant::now());
        cluster.nodes[round % NODES].control(&["conf", "set", KEY, &limit.to_string()])?;
        cluster.nodes.iter().try_for_each(|node| retry(|| expect_limit(node.address(), limit)))?;
        Ok(begun.elapsed().as_secs_f64())
    };
    let times: Vec<f64> = population.during(|| (0..CHANGES).map(change).collect())?;
    let (longest, disconnects) = (times.iter().copied().fold(0.0, f64::max), population.finish()?.iter().sum::<u64>());
    Ok(label(SETTING, [median(times), longest, disconnects as f64]))
}

/// Fails unless this is the length of the longest client id that the node accepts.
fn expect_limit(address: SocketAddr, limit: usize) -> Fallible<()> {
    let connect = |length: usize| {
        let mut connection = open(address, &ClientSpec::clean(format!("{:0length$}", address.port())))?;
        await_packets(&mut connection, 1, |packet| matches!(packet, Packet::ConnAck { .. }))
    };
    match connect(limit + 1) {
        Ok(()) => Err(format!("{address} does not apply {KEY} = {limit}").into()),
        Err(_) => connect(limit),
    }
}
