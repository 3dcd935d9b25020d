//! The loads of the broker comparison. Each connects its own clients, measures one thing and verifies every payload.

mod devices;
mod retained;
mod storms;

use std::convert::identity;
use std::net::{IpAddr, Ipv4Addr};
use std::time::{Duration, Instant};

use mio::Events;

use crate::Fallible;
use crate::connections::{Callbacks, Connections, Target};
use crate::fleet::{
    ClientSpec, Subscriptions, connect_all, connect_and_disconnect, disconnect_all, subscribe_all, wait_idle,
};
use crate::process;
use crate::traffic::{Measurement, Pace, RunLength, Traffic};
use crate::verify::{Faults, Header, Order, Payload, SequenceCheck};
use crate::wire::{Ack, Packet, PublishTemplate, subscribe};
use retained::retained;

/// Clients that connect at the same time.
const AT_ONCE: usize = 100;
/// Time after which a broker has no more background work, so that its memory can be measured.
const SETTLE: Duration = Duration::from_millis(2500);

/// The broker, and the sizes of a scenario.
#[derive(Clone)]
pub struct RunOptions {
    /// The broker, or the nodes of a cluster.
    pub target: Target,
    /// Processes of the broker, whose CPU time and memory are measured.
    pub brokers: Vec<u32>,
    /// Length of the measurement, in scenarios that run for a time.
    pub measure: Duration,
    /// Bytes of a payload.
    pub payload: usize,
    /// Outstanding messages that each publisher may have.
    pub window: u64,
    /// Filters of each client, in scenarios that count subscriptions.
    pub filters: usize,
    /// Factor for the number of clients, subscriptions and messages, in scenarios that have a fixed number of them.
    pub scale: f64,
}

impl RunOptions {
    fn count(&self, number: usize) -> usize {
        ((number as f64 * self.scale) as usize).max(1)
    }

    /// The same with twice the clients.
    fn doubled(&self) -> RunOptions {
        RunOptions { scale: 2.0 * self.scale, ..self.clone() }
    }

    fn connections(&self) -> Fallible<Connections> {
        let mut target = self.target.clone();
        // A port cannot be used again for a minute, and each local address has ports of its own.
        if target.sources.is_empty() && target.addresses.iter().all(|a| a.ip() == Ipv4Addr::LOCALHOST) {
            target.sources = (1..9).map(|n| IpAddr::V4(Ipv4Addr::new(127, 0, 0, n))).collect();
        }
        Ok(Connections::new(target)?)
    }

    fn cpu(&self) -> Fallible<Duration> {
        Ok(self.brokers.iter().map(|&pid| process::cpu(pid)).sum::<std::io::Result<Duration>>()?)
    }

    fn resident(&self) -> Fallible<f64> {
        let bytes = self.brokers.iter().map(|&pid| process::resident(pid)).sum::<std::io::Result<u64>>()?;
        Ok(bytes as f64)
    }
}

/// Measured values, by name.
pub type Metrics = Vec<(&'static str, f64)>;

/// A value that the comparison of brokers shows.
pub struct Metric {
    /// Its name in [`Metrics`].
    pub metric: &'static str,
    /// Text for the report, with the unit.
    pub words: &'static str,
    /// Direction in which the value improves.
    pub goal: Goal,
}

/// Direction in which a value improves.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Goal {
    /// For speed.
    Higher,
    /// For time and memory.
    Lower,
}

/// A load for a broker.
pub struct Scenario {
    /// Its name on the command line.
    pub name: &'static str,
    /// Description for the report.
    pub about: &'static str,
    /// Requirements on the broker.
    pub needs: Needs,
    /// Values that the comparison shows.
    pub metrics: &'static [Metric],
    /// The same load on one core and one node. This scenario should cost little more.
    pub baseline: Option<&'static str>,
    /// Runs it.
    pub run: fn(&RunOptions) -> Fallible<Metrics>,
}

/// Requirements of a scenario on the broker.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Needs {
    /// None.
    Plain,
    /// A TLS listener.
    Tls,
    /// A WebSocket listener.
    WebSocket,
    /// The user of [`crate::fleet::LOGIN`].
    Login,
    /// A cluster of three nodes.
    Cluster,
    /// The same, but the first node has its core to itself. The others get the time that the load generator leaves of its core.
    Hosts,
    /// A broker that may also use the core of the load generator.
    TwoCores,
}

impl Scenario {
    const fn with_needs(mut self, needs: Needs) -> Scenario {
        self.needs = needs;
        self
    }

    const fn with_baseline(mut self, simpler: &'static str) -> Scenario {
        self.baseline = Some(simpler);
        self
    }
}

const fn higher(metric: &'static str, words: &'static str) -> Metric {
    Metric { metric, words, goal: Goal::Higher }
}

const fn lower(metric: &'static str, words: &'static str) -> Metric {
    Metric { metric, words, goal: Goal::Lower }
}

const THROUGHPUT: &[Metric] = &[higher("per_cpu_second", "deliveries per CPU-second")];
const LATENCY: &[Metric] =
    &[lower("p50_us", "p50, µs"), lower("p99_us", "p99, µs"), lower("p999_us", "p99.9, µs")];
const DEVICES: &[Metric] =
    &[higher("per_cpu_second", "deliveries per CPU-second"), lower("p50_us", "p50, µs")];
const STORM: &[Metric] = &[
    lower("quiet_p99_us", "p99 of a connected client before, µs"),
    lower("storm_p99_us", "its p99 meanwhile, µs"),
    lower("all_connected_ms", "time until all are connected, ms"),
];
const CONNECTS: &[Metric] = &[higher("per_cpu_second", "connects per CPU-second")];
const SUBSCRIPTIONS: &[Metric] = &[
    lower("bytes_per_subscription", "bytes per subscription"),
    higher("subscribes_per_cpu_second", "subscribes per CPU-second, ten filters a packet"),
];

const fn load(
    name: &'static str,
    about: &'static str,
    metrics: &'static [Metric],
    run: fn(&RunOptions) -> Fallible<Metrics>,
) -> Scenario {
    Scenario { name, about, needs: Needs::Plain, metrics, baseline: None, run }
}

/// All scenarios.
pub const SCENARIOS: &[Scenario] = &[
    // Scenarios with a baseline follow it closely, because the speed of the machine changes with time.
    load("pairs-q0", "1→1, 50 pairs, QoS 0", THROUGHPUT, |s| pairs(s, 0)),
    load("two-q0", "1→1, 50 pairs, QoS 0, two cores", THROUGHPUT, |s| pairs(s, 0))
        .with_needs(Needs::TwoCores)
        .with_baseline("pairs-q0"),
    load("local-q0", "1→1 on one of three nodes, QoS 0", THROUGHPUT, |s| pairs(s, 0))
        .with_needs(Needs::Cluster)
        .with_baseline("pairs-q0"),
    load("across-q0", "1→1 across three nodes, QoS 0", THROUGHPUT, |s| across(s, 0))
        .with_needs(Needs::Cluster)
        .with_baseline("pairs-q0"),
    load("pairs-q1", "1→1, 50 pairs, QoS 1", THROUGHPUT, |s| pairs(s, 1)),
    load("two-q1", "1→1, 50 pairs, QoS 1, two cores", THROUGHPUT, |s| pairs(s, 1))
        .with_needs(Needs::TwoCores)
        .with_baseline("pairs-q1"),
    load("across-q1", "1→1 across three nodes, QoS 1", THROUGHPUT, |s| across(s, 1))
        .with_needs(Needs::Cluster)
        .with_baseline("pairs-q1"),
    load("pairs-q2", "1→1, 50 pairs, QoS 2", THROUGHPUT, |s| pairs(s, 2)),
    load("fan-out", "fan-out 1→200, QoS 0", THROUGHPUT, fan_out),
    load("fan-in", "fan-in 50→1, QoS 0", THROUGHPUT, fan_in),
    load("shared", "shared, 50→10 members, QoS 1", THROUGHPUT, shared),
    load("devices-q0", "2,000 pairs, 20,000/s, QoS 0", DEVICES, |s| devices::pairs(s, 0, 20_000.0)),
    load("devices-two-q0", "4,000 pairs, 40,000/s, QoS 0, two cores", THROUGHPUT, |s| {
        devices::pairs(&s.doubled(), 0, 40_000.0)
    })
    .with_needs(Needs::TwoCores)
    .with_baseline("devices-q0"),
    load("devices-q1", "2,000 pairs, 10,000/s, QoS 1", DEVICES, |s| devices::pairs(s, 1, 10_000.0)),
    load("devices-two-q1", "4,000 pairs, 20,000/s, QoS 1, two cores", THROUGHPUT, |s| {
        devices::pairs(&s.doubled(), 1, 20_000.0)
    })
    .with_needs(Needs::TwoCores)
    .with_baseline("devices-q1"),
    load("devices-in-q0", "4,000 devices→1, 20,000/s, QoS 0", DEVICES, |s| devices::fan_in(s, 4_000, 0)),
    load("devices-in-q1", "4,000 devices→1, 20,000/s, QoS 1", DEVICES, |s| devices::fan_in(s, 4_000, 1)),
    load(
        "devices-many",
        "up to 100,000 devices→1, 20,000/s, QoS 0",
        &[
            higher("per_cpu_second", "deliveries per CPU-second"),
            higher("devices", "devices within the limit of open files"),
        ],
        |s| devices::fan_in(s, 100_000, 0),
    ),
    load("devices-tls-q0", "2,000 pairs, 10,000/s, QoS 0, TLS", THROUGHPUT, |s| {
        devices::pairs(s, 0, 10_000.0)
    })
    .with_needs(Needs::Tls),
    load("devices-tls-q1", "2,000 pairs, 5,000/s, QoS 1, TLS", THROUGHPUT, |s| devices::pairs(s, 1, 5_000.0))
        .with_needs(Needs::Tls),
    load("devices-ws-q0", "2,000 pairs, 10,000/s, QoS 0, WebSocket", THROUGHPUT, |s| {
        devices::pairs(s, 0, 10_000.0)
    })
    .with_needs(Needs::WebSocket),
    load("devices-ws-q1", "2,000 pairs, 5,000/s, QoS 1, WebSocket", THROUGHPUT, |s| {
        devices::pairs(s, 1, 5_000.0)
    })
    .with_needs(Needs::WebSocket),
    load("latency-q0", "5,000/s over 50 pairs, QoS 0", LATENCY, |s| latency(s, 0)),
    load("latency-q1", "5,000/s over 50 pairs, QoS 1", LATENCY, |s| latency(s, 1)),
    load("latency-70", "70 % of saturation, 50 pairs, QoS 0", LATENCY, latency_at_70),
    load("connects", "connects", CONNECTS, |s| storms::connects(s, 5_000, identity)),
    load("connects-three", "connects to three nodes in turn", CONNECTS, |s| {
        storms::connects(s, 5_000, identity)
    })
    .with_needs(Needs::Cluster),
    load("connects-persistent", "connects with persistent sessions", CONNECTS, |s| {
        storms::connects(s, 5_000, ClientSpec::kept)
    }),
    load("connects-login", "connects with a password", CONNECTS, |s| {
        storms::connects(s, 5_000, ClientSpec::with_login)
    })
    .with_needs(Needs::Login),
    load("connects-tls", "connects with a full TLS handshake", CONNECTS, |s| {
        storms::connects(s, 1_000, identity)
    })
    .with_needs(Needs::Tls),
    load("storm", "2,000 connects at once", STORM, |s| storms::noticed(s, identity)),
    load("storm-login", "2,000 connects at once, with a password", STORM, |s| {
        storms::noticed(s, ClientSpec::with_login)
    })
    .with_needs(Needs::Login),
    load("storm-persistent", "2,000 connects at once, with persistent sessions", STORM, |s| {
        storms::noticed(s, ClientSpec::kept)
    }),
    load("storm-three", "2,000 connects at once, to three nodes", STORM, |s| storms::noticed(s, identity))
        .with_needs(Needs::Hosts),
    load("storm-tls", "2,000 connects at once, TLS", STORM, |s| storms::noticed(s, identity))
        .with_needs(Needs::Tls),
    load("idle", "idle connections", &[lower("bytes_per_connection", "bytes per connection")], idle),
    load(
        "idle-tls",
        "idle TLS connections",
        &[lower("bytes_per_connection", "bytes per connection")],
        idle_tls,
    )
    .with_needs(Needs::Tls),
    load("subs-own", "each filter of one client", SUBSCRIPTIONS, |s| subscriptions(s, 1)),
    load("subs-ten", "each filter of ten clients", SUBSCRIPTIONS, |s| subscriptions(s, 10)),
    load(
        "retained",
        "retained messages",
        &[
            lower("bytes_per_message", "bytes each"),
            higher("fetched_per_cpu_second", "fetched per CPU-second"),
            higher("stored_per_cpu_second", "stored per CPU-second"),
        ],
        retained,
    ),
    load(
        "queue",
        "offline queue in memory, QoS 1",
        &[
            higher("in_per_cpu_second", "in per CPU-second"),
            higher("drained_per_cpu_second", "drained per CPU-second"),
            lower("bytes_per_message", "bytes each"),
        ],
        queue,
    ),
];

fn names(what: &str, count: usize) -> Vec<String> {
    let me = std::process::id();
    (0..count).map(|n| format!("bench-{me}-{what}-{n}")).collect()
}

fn connect_clean(connections: &mut Connections, what: &str, count: usize) -> Fallible<Vec<usize>> {
    connect_clean_at(connections, what, count, 0)
}

fn connect_clean_at(
    connections: &mut Connections,
    what: &str,
    count: usize,
    address: usize,
) -> Fallible<Vec<usize>> {
    let clean = |name| ClientSpec::clean(name).at(address);
    let specs: Vec<ClientSpec> = names(what, count).into_iter().map(clean).collect();
    connect_all(connections, &specs, AT_ONCE)
}

/// Returns clients that use the nodes of a cluster in turn.
fn spread(what: &str, count: usize) -> Vec<ClientSpec> {
    (0..).zip(names(what, count)).map(|(address, name)| ClientSpec::clean(name).at(address)).collect()
}

fn one_filter_each(ids: &[usize], filter: impl Fn(usize) -> String) -> Vec<Subscriptions> {
    ids.iter().enumerate().map(|(n, &id)| Subscriptions { id, filters: vec![filter(n)] }).collect()
}

fn faults(metrics: &mut Metrics, faults: Faults) {
    metrics.extend([
        ("lost", faults.lost as f64),
        ("duplicated", faults.duplicated as f64),
        ("reordered", faults.reordered as f64),
        ("corrupt", faults.corrupt as f64),
    ]);
}

fn micros(time: Duration) -> f64 {
    time.as_secs_f64() * 1e6
}

fn throughput(measure: &Measurement) -> Metrics {
    let seconds = measure.time.as_secs_f64();
    let mut metrics = vec![
        ("per_cpu_second", measure.per_cpu_second()),
        ("cpu_seconds_per_million", measure.broker_cpu.as_secs_f64() * 1e6 / measure.delivered.max(1) as f64),
        ("per_second", measure.delivered as f64 / seconds),
        ("broker_cpu_share", measure.broker_cpu.as_secs_f64() / seconds),
        ("generator_cpu_share", measure.own_cpu.as_secs_f64() / seconds),
        ("p50_us", micros(measure.latency.quantile(0.5))),
        ("p99_us", micros(measure.latency.quantile(0.99))),
        ("refused", measure.refused as f64),
    ];
    faults(&mut metrics, measure.faults);
    metrics
}

fn timed(options: &RunOptions) -> RunLength {
    RunLength::Time { warm: options.measure / 4, measure: options.measure }
}

/// Whether publishers and subscribers use the same node.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Nodes {
    Same,
    Different,
}

/// Connects 50 publishers, each with a topic and a subscriber of its own.
fn pairs_up(options: &RunOptions, qos: u8, pace: Pace, nodes: Nodes) -> Fallible<(Connections, Traffic)> {
    let mut connections = options.connections()?;
    let publishers = connect_clean(&mut connections, "p", 50)?;
    let subscribers = connect_clean_at(&mut connections, "s", 50, usize::from(nodes == Nodes::Different))?;
    subscribe_all(
        &mut connections,
        &one_filter_each(&subscribers, |n| format!("bench/pair/{n}")),
        qos,
        1,
        1,
    )?;
    if nodes == Nodes::Different {
        // The other nodes learn the routes shortly after the SUBACK.
        wait_idle(&mut connections, SETTLE)?;
    }
    let mut traffic = Traffic::new(options.payload, qos, 1, pace);
    for (n, &id) in publishers.iter().enumerate() {
        traffic.add_sender(&connections, id, &format!("bench/pair/{n}"), false);
    }
    for (n, &id) in (0..).zip(&subscribers) {
        traffic.add_receiver(id, n, 1);
    }
    Ok((connections, traffic))
}

fn pairs(options: &RunOptions, qos: u8) -> Fallible<Metrics> {
    let (mut connections, mut traffic) = pairs_up(options, qos, Pace::Window(options.window), Nodes::Same)?;
    Ok(throughput(&traffic.run(&mut connections, &options.brokers, timed(options))?))
}

fn across(options: &RunOptions, qos: u8) -> Fallible<Metrics> {
    if options.target.addresses.len() < 2 {
        return Err("this one needs the nodes of a cluster: -h HOST:PORT,HOST:PORT".into());
    }
    let (mut connections, mut traffic) =
        pairs_up(options, qos, Pace::Window(options.window), Nodes::Different)?;
    Ok(throughput(&traffic.run(&mut connections, &options.brokers, timed(options))?))
}

fn fan_out(options: &RunOptions) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let publisher = connect_clean(&mut connections, "p", 1)?;
    let subscribers = connect_clean(&mut connections, "s", 200)?;
    subscribe_all(&mut connections, &one_filter_each(&subscribers, |_| "bench/out".to_owned()), 0, 1, 1)?;
    let mut traffic = Traffic::new(options.payload, 0, 200, Pace::Window(options.window));
    traffic.add_sender(&connections, publisher[0], "bench/out", false);
    for &id in &subscribers {
        traffic.add_receiver(id, 0, 1);
    }
    Ok(throughput(&traffic.run(&mut connections, &options.brokers, timed(options))?))
}

fn fan_in(options: &RunOptions) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let publishers = connect_clean(&mut connections, "p", 50)?;
    let subscriber = connect_clean(&mut connections, "s", 1)?;
    subscribe_all(&mut connections, &one_filter_each(&subscriber, |_| "bench/in/+".to_owned()), 0, 1, 1)?;
    let mut traffic = Traffic::new(options.payload, 0, 1, Pace::Window(options.window));
    for (n, &id) in publishers.iter().enumerate() {
        traffic.add_sender(&connections, id, &format!("bench/in/{n}"), false);
    }
    traffic.add_receiver(subscriber[0], 0, 50);
    Ok(throughput(&traffic.run(&mut connections, &options.brokers, timed(options))?))
}

fn shared(options: &RunOptions) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let publishers = connect_clean(&mut connections, "p", 50)?;
    let members = connect_clean(&mut connections, "s", 10)?;
    subscribe_all(
        &mut connections,
        &one_filter_each(&members, |_| "$share/group/bench/shared/+".to_owned()),
        1,
        1,
        1,
    )?;
    let mut traffic = Traffic::new(options.payload, 1, 1, Pace::Window(options.window));
    for (n, &id) in publishers.iter().enumerate() {
        traffic.add_sender(&connections, id, &format!("bench/shared/{n}"), false);
    }
    for &id in &members {
        traffic.add_member(id, 50);
    }
    Ok(throughput(&traffic.run(&mut connections, &options.brokers, timed(options))?))
}

fn latencies(measure: &Measurement) -> Metrics {
    let mut metrics = vec![
        ("p50_us", micros(measure.latency.quantile(0.5))),
        ("p99_us", micros(measure.latency.quantile(0.99))),
        ("p999_us", micros(measure.latency.quantile(0.999))),
        ("cpu_us_per_message", micros(measure.broker_cpu) / measure.delivered.max(1) as f64),
        ("per_second", measure.delivered as f64 / measure.time.as_secs_f64()),
    ];
    faults(&mut metrics, measure.faults);
    metrics
}

fn latency(options: &RunOptions, qos: u8) -> Fallible<Metrics> {
    let (mut connections, mut traffic) = pairs_up(options, qos, Pace::Rate(5000.0), Nodes::Same)?;
    // A broker that has just started has other work too.
    wait_idle(&mut connections, SETTLE)?;
    Ok(latencies(&traffic.run(&mut connections, &options.brokers, timed(options))?))
}

/// Measures the latency at 70 % of saturation, the highest rate that both broker and generator sustain. The search starts at the
/// throughput with windows, which is higher because messages come in larger batches.
fn latency_at_70(options: &RunOptions) -> Fallible<Metrics> {
    let (mut connections, mut traffic) = pairs_up(options, 0, Pace::Window(options.window), Nodes::Same)?;
    let full = traffic.run(&mut connections, &options.brokers, timed(options))?;
    drop(connections);
    let mut rate = full.delivered as f64 / full.time.as_secs_f64();
    let at = |rate| -> Fallible<Measurement> {
        let (mut connections, mut traffic) = pairs_up(options, 0, Pace::Rate(rate), Nodes::Same)?;
        traffic.run(&mut connections, &options.brokers, timed(options))
    };
    while !is_sustained(&at(rate)?, rate) {
        rate *= 0.85;
        if rate < 1000.0 {
            return Err("no rate is sustained".into());
        }
    }
    let measure = at(rate * 0.7)?;
    let mut metrics = latencies(&measure);
    metrics.push(("saturation_per_second", rate));
    Ok(metrics)
}

/// True if all messages arrived, and the queue did not grow.
fn is_sustained(measure: &Measurement, rate: f64) -> bool {
    let delivered = measure.delivered as f64 / measure.time.as_secs_f64();
    measure.faults.lost == 0 && delivered > 0.97 * rate && measure.latency.quantile(0.99) < SETTLE / 20
}

fn idle(options: &RunOptions) -> Fallible<Metrics> {
    idle_clients(options, 15_000)
}

fn idle_tls(options: &RunOptions) -> Fallible<Metrics> {
    if options.target.layers.tls.is_none() {
        return Err("this one needs --ssl and the port of a TLS listener".into());
    }
    idle_clients(options, 1000)
}

fn idle_clients(options: &RunOptions, count: usize) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    // The first clients cause allocations that happen only once.
    connect_clean(&mut connections, "w", 200)?;
    wait_idle(&mut connections, SETTLE)?;
    let before = options.resident()?;
    let files = usize::try_from(process::raise_files_max()).unwrap_or(usize::MAX);
    let count = options.count(count).min(files.saturating_sub(500)).max(1);
    connect_clean(&mut connections, "i", count)?;
    wait_idle(&mut connections, SETTLE)?;
    let bytes = options.resident()? - before;
    let then = options.cpu()?;
    wait_idle(&mut connections, Duration::from_secs(1))?;
    let quiet = (options.cpu()? - then).as_secs_f64();
    Ok(vec![("bytes_per_connection", bytes / count as f64), ("cpu_share_when_idle", quiet)])
}

fn subscriptions(options: &RunOptions, clients_per_filter: usize) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let per_client = options.filters;
    let clients = options.count(1000).next_multiple_of(clients_per_filter);
    let ids = connect_all(&mut connections, &spread("s", clients), AT_ONCE)?;
    wait_idle(&mut connections, SETTLE)?;
    let subscriptions: Vec<Subscriptions> = (0..)
        .zip(&ids)
        .map(|(n, &id)| {
            let group = n / clients_per_filter;
            Subscriptions {
                id,
                filters: (0..per_client).map(|k| format!("device/{group}-{k}/state")).collect(),
            }
        })
        .collect();
    let (memory, cpu) = (options.resident()?, options.cpu()?);
    subscribe_all(&mut connections, &subscriptions, 0, 10, 2)?;
    let cpu = (options.cpu()? - cpu).as_secs_f64();
    wait_idle(&mut connections, SETTLE)?;
    let bytes = options.resident()? - memory;
    let count = (clients * per_client) as f64;
    Ok(vec![("bytes_per_subscription", bytes / count), ("subscribes_per_cpu_second", count / cpu.max(1e-9))])
}

fn queue(options: &RunOptions) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let sessions = 10;
    let count = options.count(100_000) as u64;
    let specs: Vec<ClientSpec> = names("q", sessions).into_iter().map(ClientSpec::persistent).collect();
    let publishers = connect_clean(&mut connections, "p", sessions)?;
    let subscribers = connect_all(&mut connections, &specs, AT_ONCE)?;
    subscribe_all(&mut connections, &one_filter_each(&subscribers, |n| format!("bench/queue/{n}")), 1, 1, 1)?;
    disconnect_all(&mut connections, &subscribers)?;
    wait_idle(&mut connections, SETTLE)?;
    let mut traffic = Traffic::new(options.payload, 1, 0, Pace::Window(options.window));
    for (n, &id) in publishers.iter().enumerate() {
        traffic.add_sender(&connections, id, &format!("bench/queue/{n}"), false);
    }
    let memory = options.resident()?;
    let inward = traffic.run(&mut connections, &options.brokers, RunLength::Count(count))?;
    wait_idle(&mut connections, SETTLE)?;
    let bytes = options.resident()? - memory;
    for (n, &id) in (0..).zip(&subscribers) {
        traffic.add_receiver(id, n, 1);
    }
    traffic.set_fan_out(1);
    let back: Vec<(usize, ClientSpec)> = subscribers.into_iter().zip(specs).collect();
    traffic.resume(&mut connections, &back)?;
    let outward = traffic.run(&mut connections, &options.brokers, RunLength::Count(0))?;
    // Connecting with a clean session deletes the persistent ones.
    let clean: Vec<ClientSpec> = names("q", sessions).into_iter().map(ClientSpec::clean).collect();
    let mut connections = options.connections()?;
    connect_and_disconnect(&mut connections, &clean, AT_ONCE)?;
    let mut metrics = vec![
        ("in_per_cpu_second", inward.per_cpu_second()),
        ("drained_per_cpu_second", outward.per_cpu_second()),
        ("bytes_per_message", bytes / count as f64),
        ("refused", inward.refused as f64),
    ];
    faults(&mut metrics, outward.faults);
    Ok(metrics)
}
