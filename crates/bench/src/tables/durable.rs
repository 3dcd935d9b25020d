//! Persistent sessions on disk: their rate, their cost by the number of nodes, their failover and their size.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::pairs::Pairs;
use crate::clients::{client_id, create_offline, open, own_topic, publish, random_message, resume, subscribe};
use crate::cluster::{Cluster, Kind, Needs, Setup};
use crate::daemon::{Daemon, retry_for};
use crate::fleet::ClientSpec;
use crate::load::{Load, Metric, Metrics, RunOptions, higher, label, lower, micros, millis, noted, table};
use crate::series::median;
use crate::traffic::Pace;
use crate::wire::{self, Packet, PublishTemplate, Version};
use crate::{Fallible, disk, process};

const RATES: &[Metric] = &[
    higher("per_second_1", "1 in flight: messages a second"),
    lower("p99_ms_1", "p99, ms"),
    lower("cpu_us_1", "CPU per message, µs"),
    higher("per_second_8", "8 in flight: messages a second"),
    lower("p99_ms_8", "p99, ms"),
    lower("cpu_us_8", "CPU per message, µs"),
    higher("per_second_64", "64 in flight: messages a second"),
    lower("p99_ms_64", "p99, ms"),
    lower("cpu_us_64", "CPU per message, µs"),
];
const COSTS: &[Metric] = &[
    lower("full_us", "CPU of all nodes for a message at full load, µs"),
    lower("busiest_thread_us", "the same of the busiest thread"),
    lower("single_us", "CPU of all nodes for a single message, µs"),
    lower("idle_percent", "an idle node, % of a core"),
    lower("sent", "bytes between nodes for a queued byte"),
    lower("fullest_percent", "share of the queued bytes on the fullest node, %"),
];
const FAIL_OVER_TIMES: &[Metric] =
    &[lower("p50_ms", "until a client has its queue, ms"), lower("longest_ms", "the longest")];
const SIZES: &[Metric] = &[lower("memory", "bytes of memory"), lower("disk", "bytes of disk")];
const JOURNAL: &[Metric] = &[lower("times", "journal ÷ their size with topic")];
const RESTART: &[Metric] = &[
    lower("seconds", "seconds until a session has its message"),
    lower("memory", "bytes of a session"),
    lower("memory_after", "the same after the restart"),
];
const PAUSE: &[Metric] =
    &[lower("pause_ms", "longest wait of another client, ms"), noted("queued_ms", "time to queue it, ms")];

const TWELVE_GROUPS: &str = "mqtt.session_groups = 12";
const RATE: Load = table("durable/rate", Setup::bare(1).needing(Needs::Disk), RATES).once();
const GROWTH: Load = table("durable/growth", Setup::bare(3), COSTS).once();
const GROWTH_OF_TWELVE: Load = GROWTH.on(Setup::bare(3).with(TWELVE_GROUPS));
const FAIL_OVER: Load = table("durable/fail-over", Setup::bare(3), FAIL_OVER_TIMES).once();
const SIZE: Load = table("durable/size", Setup::bare(3), SIZES).once();

pub(super) const ROWS: &[Load] = &[
    RATE.on(Setup::bare(1).in_memory()).row("rate-memory", "`memory`", rate),
    RATE.beside(&[Kind::Mosquitto, Kind::FlashMq, Kind::Nats]).row("rate-one", "`quorum`, one node", rate),
    RATE.on_nodes(3).row("rate-three", "`quorum`, three nodes", rate),
    GROWTH.row("growth-3", "3 nodes", growth),
    GROWTH_OF_TWELVE.row("growth-3-groups", "3 nodes, twelve groups", growth),
    GROWTH.on_nodes(6).row("growth-6", "6 nodes", growth),
    GROWTH_OF_TWELVE.on_nodes(6).row("growth-6-groups", "6 nodes, twelve groups", growth),
    GROWTH.on_nodes(9).row("growth-9", "9 nodes", growth),
    GROWTH_OF_TWELVE.on_nodes(9).row("growth-9-groups", "9 nodes, twelve groups", growth),
    FAIL_OVER.row("fail-over-leader", "10 kills of the leader", |options, cluster| fail_over(options, cluster, 0)),
    FAIL_OVER.row("fail-over-follower", "10 kills of a follower", |options, cluster| fail_over(options, cluster, 1)),
    SIZE.row("size-session", "an offline session with its own filter, among 200,000", session_size),
    SIZE.row("size-fan-out", "each of 100 messages to 10,000 offline sessions", fan_out_size),
    Load { metrics: JOURNAL, ..SIZE.on_nodes(1) }.row("size-small", "400,000 messages of 20 bytes", small_messages),
    table("durable/million", Setup::bare(1), RESTART).once().row(
        "million-restart",
        "1,000,000 sessions, `kill -9`",
        restart,
    ),
    table("durable/million", Setup::bare(1), PAUSE).once().row(
        "million-broadcast",
        "a message to all of them",
        broadcast,
    ),
];

/// Enough sessions that each group has about the same number.
pub(super) const GROUP_PAIRS: usize = 1_200;
const LIMIT: Duration = Duration::from_secs(120);

fn rate(options: &RunOptions, _: &mut Cluster) -> Fallible<Metrics> {
    let (mut pairs, mut values) = (Pairs::persistent(options, 50, Pace::Window(1))?, Vec::new());
    for window in [1, 8, 64] {
        pairs.traffic.set_pace(Pace::Window(window));
        let run = pairs.round()?;
        values.extend([run.delivered as f64 / run.time.as_secs_f64(), millis(run.latency.quantile(0.99))]);
        values.push(1e6 / run.per_cpu_second());
    }
    Ok(label(RATES, values))
}

/// A small host cannot show the rate of many machines, so this measures CPU time and bytes. The report plots the capacity from them.
fn growth(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let idle = options.idle_percent(Duration::from_secs(5))? / cluster.nodes.len() as f64;
    let (sent, fullest) = fill_queues(options, cluster)?;
    let mut pairs = Pairs::persistent(options, options.count(GROUP_PAIRS), Pace::Rate(options.count(3_000) as f64))?;
    let single = 1e6 / pairs.round()?.per_cpu_second();
    pairs.traffic.set_pace(Pace::Window(16));
    let before = process::cpu_by_thread(&options.brokers)?;
    let full = 1e6 / pairs.round()?.per_cpu_second();
    let after = process::cpu_by_thread(&options.brokers)?.into_iter();
    let used: Vec<f64> = after.map(|(id, cpu)| micros(cpu - before.get(&id).copied().unwrap_or_default())).collect();
    let busiest = full * used.iter().copied().fold(0.0, f64::max) / used.iter().sum::<f64>();
    Ok(label(COSTS, [full, busiest, single, idle, sent, 100.0 * fullest]))
}

/// Queues messages for absent sessions through all nodes. Returns the bytes between the nodes for one queued byte, and the largest share
/// of the queued bytes that one node stores.
fn fill_queues(options: &RunOptions, cluster: &Cluster) -> Fallible<(f64, f64)> {
    const BYTES: usize = 1_000;
    let (sessions, each) = (options.count(GROUP_PAIRS), options.count(50_000).div_ceil(cluster.nodes.len()));
    create_offline(&options.target, 0..sessions, own_topic)?;
    let (sizes, received) = (stored(cluster), process::received(&options.brokers)?);
    // These connections are closed before the next count, which therefore has only the bytes between nodes.
    for node in &cluster.nodes {
        publish(node.address(), 0..each, 500, |n| random_message(&own_topic(n % sessions), BYTES))?;
    }
    cluster.await_replicas()?;
    let queued = (each * cluster.nodes.len() * BYTES) as f64;
    let sent = process::received(&options.brokers)?.saturating_sub(received) as f64;
    Ok((sent / queued, largest_growth(&sizes, &stored(cluster)) / queued))
}

fn stored(cluster: &Cluster) -> Vec<u64> {
    cluster.nodes.iter().map(|node| disk::stored(&node.data_dir())).collect()
}

fn largest_growth(before: &[u64], after: &[u64]) -> f64 {
    before.iter().zip(after).map(|(old, new)| *new as f64 - *old as f64).fold(f64::MIN, f64::max)
}

/// Kills the node so many places behind the leader, whose clients have not read their messages yet.
fn fail_over(options: &RunOptions, cluster: &mut Cluster, offset: usize) -> Fallible<Metrics> {
    const CLIENTS: usize = 20;
    const QUEUED: usize = 10;
    let mut times = Vec::new();
    for first in (0..options.count(10)).map(|kill| kill * CLIENTS) {
        let (victim, mut connections) = ((cluster.await_leader()? + offset) % 3, options.connections()?);
        subscribe(&mut connections, first..first + CLIENTS, |_| victim, own_topic)?;
        let message = |n| random_message(&own_topic(first + n % CLIENTS), options.payload);
        publish(cluster.nodes[victim].address(), 0..CLIENTS * QUEUED, CLIENTS, message)?;
        let killed_at = Instant::now();
        cluster.nodes[victim].kill()?;
        let move_over = |n: usize| {
            let address = cluster.nodes[(victim + 1 + n % 2) % 3].address();
            thread::spawn(move || resume(address, &client_id(n), QUEUED, LIMIT).map(|()| killed_at.elapsed()))
        };
        for client in Vec::from_iter((first..first + CLIENTS).map(move_over)) {
            times.push(millis(client.join().expect("a client does not panic")?));
        }
        cluster.nodes[victim].start()?;
    }
    let longest = times.iter().copied().fold(0.0, f64::max);
    Ok(label(FAIL_OVER_TIMES, [median(times), longest]))
}

fn session_size(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let sessions = options.count(200_000);
    // The measurement leaves out the buffers of connections.
    create_offline(&options.target, sessions..sessions + options.count(5_000), own_topic)?;
    size_of_each(cluster, sessions, || create_offline(&options.target, 0..sessions, own_topic))
}

fn fan_out_size(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    const MESSAGES: usize = 100;
    let sessions = options.count(10_000);
    create_offline(&options.target, 0..sessions, |_| own_topic(0))?;
    let message = |_| random_message(&own_topic(0), options.payload);
    let metrics = size_of_each(cluster, MESSAGES, || publish(cluster.nodes[0].address(), 0..MESSAGES, 1, message))?;
    resume(cluster.nodes[1].address(), &client_id(sessions - 1), MESSAGES, LIMIT)?;
    Ok(metrics)
}

/// Runs a step, and returns the largest growth of a node, divided by `count`.
fn size_of_each(cluster: &Cluster, count: usize, step: impl FnOnce() -> Fallible<()>) -> Fallible<Metrics> {
    // All nodes have the whole log, and none writes a checkpoint.
    let at_rest = || {
        retry_for(LIMIT, || {
            cluster.await_replicas()?;
            let files = stored(cluster);
            thread::sleep(Duration::from_secs(1));
            let memory = cluster.pids().into_iter().map(process::resident).collect::<io::Result<Vec<_>>>()?;
            if files == stored(cluster) { Ok([memory, files]) } else { Err("the nodes do not stop writing".into()) }
        })
    };
    let before = at_rest()?;
    step()?;
    Ok(label(SIZES, before.iter().zip(at_rest()?).map(|(old, new)| largest_growth(old, &new) / count as f64)))
}

/// Small messages wait, and the larger ones between them have been taken.
fn small_messages(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    const BYTES: [usize; 2] = [20, 450];
    let (node, count) = (&cluster.nodes[0], options.count(400_000));
    create_offline(&options.target, 0..2, own_topic)?;
    publish(node.address(), 0..2 * count, 200, |n| {
        PublishTemplate::new(Version::V4, &own_topic(n % 2), 1, false, format!("{n:>0$}", BYTES[n % 2]).as_bytes())
    })?;
    resume(node.address(), &client_id(1), count, LIMIT)?;
    let queued = (count * (BYTES[0] + own_topic(0).len())) as f64;
    let (begun, times) = (Instant::now(), || disk::allocated(&node.data_dir().join("replica")) as f64 / queued);
    while times() > 5.0 && begun.elapsed() < options.shortened(Duration::from_secs(60)) {
        thread::sleep(Duration::from_secs(1));
    }
    let metrics = label(JOURNAL, [times()]);
    resume(node.address(), &client_id(0), count, LIMIT)?;
    Ok(metrics)
}

/// The files of the node are still in the page cache.
fn restart(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, sessions, mut times) = (&mut cluster.nodes[0], options.count(1_000_000), Vec::new());
    let empty = process::resident(node.pid())?;
    let each =
        |node: &Daemon| process::resident(node.pid()).map(|bytes| bytes.saturating_sub(empty) as f64 / sessions as f64);
    create_offline(&options.target, 0..sessions, own_topic)?;
    let before = each(node)?;
    for number in [sessions - 1, 0, sessions / 2] {
        publish(node.address(), 0..1, 1, |_| random_message(&own_topic(number), options.payload))?;
        node.kill()?;
        let begun = Instant::now();
        node.start()?;
        resume(node.address(), &client_id(number), 1, LIMIT)?;
        times.push(begun.elapsed().as_secs_f64());
    }
    Ok(label(RESTART, [median(times), before, each(node)?]))
}

fn broadcast(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    /// Enough to meet each shard of a node.
    const BYSTANDERS: usize = 8;
    let (address, is_over) = (cluster.nodes[0].address(), &AtomicBool::new(false));
    create_offline(&options.target, 0..options.count(1_000_000), |_| own_topic(0))?;
    thread::scope(|scope| {
        let bystanders =
            Vec::from_iter((0..BYSTANDERS).map(|n| scope.spawn(move || longest_ping(address, n, is_over))));
        let begun = Instant::now();
        let queued =
            publish(address, 0..1, 1, |_| random_message(&own_topic(0), options.payload)).map(|()| begun.elapsed());
        is_over.store(true, Ordering::Relaxed);
        let mut longest = Duration::ZERO;
        for bystander in bystanders {
            longest = longest.max(bystander.join().expect("a client does not panic")?);
        }
        Ok(label(PAUSE, [longest, queued?].map(millis)))
    })
}

/// Pings at least once, and returns the longest wait.
fn longest_ping(address: SocketAddr, number: usize, is_over: &AtomicBool) -> io::Result<Duration> {
    let mut connection = open(address, &ClientSpec::clean(format!("bystander-{number}")))?;
    let mut longest = Duration::ZERO;
    while longest.is_zero() || !is_over.load(Ordering::Relaxed) {
        let (begun, mut is_answered) = (Instant::now(), false);
        wire::ping(&mut connection.out);
        while !is_answered && begun.elapsed() < LIMIT {
            connection.turn(|packet, _| is_answered |= matches!(packet, Packet::PingResp))?;
        }
        longest = longest.max(begun.elapsed());
        thread::sleep(Duration::from_millis(5));
    }
    Ok(longest)
}
