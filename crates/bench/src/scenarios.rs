//! The loads of the broker comparison. Each connects its own clients, measures one thing and verifies every payload.

mod clients;
mod devices;
mod flow;
mod metrics;
mod options;
mod probe;
mod retained;
mod scenario;
mod storms;

use std::convert::identity;
use std::time::{Duration, Instant};

use mio::Events;

use crate::Fallible;
use crate::connections::{Callbacks, Connections};
use crate::fleet::{
    ClientSpec, Subscriptions, connect_all, connect_and_disconnect, disconnect_all, subscribe_all, wait_idle,
};
use crate::process;
use crate::traffic::{Pace, RunLength, Traffic};
use crate::verify::{Faults, Header, Order, Payload, SequenceCheck};
use crate::wire::{Ack, Packet, PublishTemplate, subscribe};
use clients::{AT_ONCE, connect_clean, names, one_filter_each, spread};
use flow::{FAN_64K, Flow, PAIRS_4K, PAIRS_256K, Shape};
pub use metrics::{Goal, Metric, Metrics};
use metrics::{faults, higher, lower, micros, noted, throughput};
pub use options::RunOptions;
use options::timed;
use retained::retained;
use scenario::load;
pub use scenario::{Needs, Scenario};

/// Time after which a broker has no more background work, so that its memory can be measured.
const SETTLE: Duration = Duration::from_millis(2500);

const DELIVERIES: Metric = higher("per_cpu_second", "deliveries per CPU-second");
const KERNEL: Metric = noted("kernel_share", "kernel's share of CPU time");
const PAGE_FAULTS: Metric = noted("page_faults", "page faults per delivery");
const QUIET: Metric = noted("quiet_p99_us", "p99 alone, µs");
const GROWTH: Metric = noted("p99_growth", "p99 beside them ÷ p99 alone");

const LARGE: &[Metric] = &[DELIVERIES, PAGE_FAULTS, KERNEL];
const DURABLE: &[Metric] = &[
    DELIVERIES,
    higher("published_mb", "published, MB/s"),
    noted("disk_mb", "sequential rate of the disk, MB/s"),
    noted("disk_share", "share of that rate"),
    PAGE_FAULTS,
    KERNEL,
];
const BESIDE: &[Metric] = &[lower("beside_p99_us", "p99, µs"), QUIET, GROWTH];
/// Each broker has another rate at full speed, so the latencies are not compared.
const BESIDE_FULL: &[Metric] =
    &[noted("beside_p99_us", "p99, µs"), QUIET, GROWTH, noted("per_second", "large messages a second")];
const THROUGHPUT: &[Metric] = &[DELIVERIES, KERNEL];
const LATENCY: &[Metric] =
    &[lower("p50_us", "p50, µs"), lower("p99_us", "p99, µs"), lower("p999_us", "p99.9, µs")];
const DEVICES: &[Metric] = &[DELIVERIES, lower("p50_us", "p50, µs"), KERNEL];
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

/// All scenarios.
pub const SCENARIOS: &[Scenario] = &[
    // Scenarios with a baseline follow it closely, because the speed of the machine changes with time.
    load("pairs-q0", "1→1, 50 pairs, QoS 0", THROUGHPUT, |s| Flow::pairs(0).run(s)).with_relay(),
    load("two-q0", "1→1, 50 pairs, QoS 0, two cores", THROUGHPUT, |s| Flow::pairs(0).run(s))
        .with_needs(Needs::TwoCores)
        .with_baseline("pairs-q0"),
    load("local-q0", "1→1 on one of three nodes, QoS 0", THROUGHPUT, |s| Flow::pairs(0).run(s))
        .with_needs(Needs::Cluster)
        .with_baseline("pairs-q0"),
    load("across-q0", "1→1 across three nodes, QoS 0", THROUGHPUT, |s| Flow::pairs(0).across(s))
        .with_needs(Needs::Cluster)
        .with_baseline("pairs-q0"),
    load("pairs-q1", "1→1, 50 pairs, QoS 1", THROUGHPUT, |s| Flow::pairs(1).run(s)).with_relay(),
    load("two-q1", "1→1, 50 pairs, QoS 1, two cores", THROUGHPUT, |s| Flow::pairs(1).run(s))
        .with_needs(Needs::TwoCores)
        .with_baseline("pairs-q1"),
    load("local-q1", "1→1 on one of three nodes, QoS 1", THROUGHPUT, |s| Flow::pairs(1).run(s))
        .with_needs(Needs::Cluster)
        .with_baseline("pairs-q1"),
    load("quorum-q1", "1→1, 50 pairs, QoS 1, `quorum`", DURABLE, |s| Flow::pairs(1).durable(s))
        .with_needs(Needs::Quorum)
        .with_baseline("pairs-q1"),
    load("across-q1", "1→1 across three nodes, QoS 1", THROUGHPUT, |s| Flow::pairs(1).across(s))
        .with_needs(Needs::Cluster)
        .with_baseline("pairs-q1"),
    load("pairs-q2", "1→1, 50 pairs, QoS 2", THROUGHPUT, |s| Flow::pairs(2).run(s)),
    load("fan-out", "fan-out 1→200, QoS 0", THROUGHPUT, |s| Flow::new(Shape::FanOut(200), 0).run(s))
        .with_relay(),
    load("fan-in", "fan-in 50→1, QoS 0", THROUGHPUT, |s| Flow::new(Shape::FanIn(50), 0).run(s)).with_relay(),
    load("shared", "shared, 50→10 members, QoS 1", THROUGHPUT, |s| {
        Flow::new(Shape::Shared { publishers: 50, members: 10 }, 1).run(s)
    }),
    load("pairs-256k", "8 pairs, 256 KiB, QoS 1", LARGE, |s| PAIRS_256K.run(s)).with_relay(),
    load("across-256k", "8 pairs, 256 KiB, QoS 1, across two nodes", LARGE, |s| PAIRS_256K.across(s))
        .with_needs(Needs::TwoNodes)
        .with_baseline("pairs-256k"),
    load("quorum-256k", "8 pairs, 256 KiB, QoS 1, `quorum`", DURABLE, |s| PAIRS_256K.durable(s))
        .with_needs(Needs::Quorum)
        .with_baseline("pairs-256k"),
    load("pairs-4k", "50 pairs, 4 KiB, QoS 1", LARGE, |s| PAIRS_4K.run(s)).with_relay(),
    load("across-4k", "50 pairs, 4 KiB, QoS 1, across two nodes", LARGE, |s| PAIRS_4K.across(s))
        .with_needs(Needs::TwoNodes)
        .with_baseline("pairs-4k"),
    load("quorum-4k", "50 pairs, 4 KiB, QoS 1, `quorum`", DURABLE, |s| PAIRS_4K.durable(s))
        .with_needs(Needs::Quorum)
        .with_baseline("pairs-4k"),
    load("fan-64k", "1→100, 64 KiB, QoS 0", LARGE, |s| FAN_64K.run(s)).with_relay(),
    load("across-64k", "1→100, 64 KiB, QoS 0, across two nodes", LARGE, |s| FAN_64K.across(s))
        .with_needs(Needs::TwoNodes)
        .with_baseline("fan-64k"),
    load("quorum-64k", "1→100, 64 KiB, QoS 1, `quorum`", DURABLE, |s| FAN_64K.durable(s))
        .with_needs(Needs::Quorum)
        .with_baseline("fan-64k"),
    load("beside-256k", "small messages beside 400/s of 256 KiB", BESIDE, |s| {
        PAIRS_256K.at_rate(400.0).noticed(s)
    })
    .with_relay(),
    load("beside-full", "small messages beside 256 KiB at full speed", BESIDE_FULL, |s| {
        PAIRS_256K.noticed(s)
    })
    .with_relay(),
    load("devices-q0", "2,000 pairs, 20,000/s, QoS 0", DEVICES, |s| devices::pairs(s, 0, 20_000.0))
        .with_relay(),
    load("devices-two-q0", "4,000 pairs, 40,000/s, QoS 0, two cores", THROUGHPUT, |s| {
        devices::pairs(&s.doubled(), 0, 40_000.0)
    })
    .with_needs(Needs::TwoCores)
    .with_baseline("devices-q0"),
    load("devices-q1", "2,000 pairs, 10,000/s, QoS 1", DEVICES, |s| devices::pairs(s, 1, 10_000.0))
        .with_relay(),
    load("devices-two-q1", "4,000 pairs, 20,000/s, QoS 1, two cores", THROUGHPUT, |s| {
        devices::pairs(&s.doubled(), 1, 20_000.0)
    })
    .with_needs(Needs::TwoCores)
    .with_baseline("devices-q1"),
    load("devices-in-q0", "4,000 devices→1, 20,000/s, QoS 0", DEVICES, |s| devices::fan_in(s, 4_000, 0))
        .with_relay(),
    load("devices-in-q1", "4,000 devices→1, 20,000/s, QoS 1", DEVICES, |s| devices::fan_in(s, 4_000, 1))
        .with_relay(),
    load(
        "devices-many",
        "up to 100,000 devices→1, 20,000/s, QoS 0",
        &[DELIVERIES, noted("devices", "devices within the limit of open files")],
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
    load("latency-q0", "5,000/s over 50 pairs, QoS 0", LATENCY, |s| Flow::pairs(0).at_rate(5_000.0).run(s))
        .with_relay(),
    load("latency-q1", "5,000/s over 50 pairs, QoS 1", LATENCY, |s| Flow::pairs(1).at_rate(5_000.0).run(s))
        .with_relay(),
    load("latency-busy", "20,000/s over 50 pairs, QoS 0", LATENCY, |s| {
        Flow::pairs(0).at_rate(20_000.0).run(s)
    })
    .with_relay(),
    load("connects", "connects", CONNECTS, |s| storms::connects(s, 5_000, identity)).with_relay(),
    load("connects-three", "connects to three nodes in turn", CONNECTS, |s| {
        storms::connects(s, 5_000, identity)
    })
    .with_needs(Needs::Cluster)
    .with_relay(),
    load("connects-persistent", "connects with persistent sessions", CONNECTS, |s| {
        storms::connects(s, 5_000, ClientSpec::kept)
    })
    .with_needs(Needs::Memory),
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
    })
    .with_needs(Needs::Memory),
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
    )
    .with_needs(Needs::Memory),
];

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
