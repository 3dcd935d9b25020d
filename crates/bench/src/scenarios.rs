//! The loads of the broker comparison. Each connects its own clients, measures one thing and verifies every payload.

mod clients;
mod flow;
mod peaks;
mod probe;
mod retained;
mod state;
mod storms;

use std::convert::identity;
use std::time::Duration;

use crate::cluster::Needs;
use crate::fleet::ClientSpec;
use crate::load::{Load, Metric, higher, load, lower, noted, ratio};
pub(crate) use flow::Flow;
use flow::{FAN_64K, PAIRS_4K, PAIRS_256K, Shape, devices, devices_in};
use retained::retained;
pub(crate) use state::queues;

/// Time after which a broker has no more background work, so that its memory can be measured.
const SETTLE: Duration = Duration::from_millis(1500);

/// Shortest measurement of a p99, which needs more samples than a mean.
const PERCENTILE_MS: u64 = 300;

const DELIVERIES: Metric = higher("per_cpu_second", "deliveries per CPU-second");
const KERNEL: Metric = noted("kernel_share", "kernel's share of CPU time");
const PAGE_FAULTS: Metric = noted("page_faults", "page faults per delivery");
const QUIET: Metric = noted("quiet_p99_us", "p99 alone, µs");
const GROWTH: Metric = ratio("p99_growth", "p99 beside them ÷ p99 alone");

const LARGE: &[Metric] = &[DELIVERIES, PAGE_FAULTS, KERNEL];
const DURABLE: &[Metric] = &[
    DELIVERIES,
    higher("published_mb", "published, MB/s"),
    noted("disk_mb", "sequential rate of the disk, MB/s"),
    ratio("disk_share", "share of the disk's sequential rate"),
    PAGE_FAULTS,
    KERNEL,
];
const BESIDE: &[Metric] = &[lower("beside_p99_us", "p99, µs"), QUIET, GROWTH];
/// Each broker has another rate at full speed, so the latencies are not compared.
const BESIDE_FULL: &[Metric] =
    &[noted("beside_p99_us", "p99, µs"), QUIET, GROWTH, noted("per_second", "large messages a second")];
const THROUGHPUT: &[Metric] = &[DELIVERIES, KERNEL];
const LATENCY: &[Metric] = &[lower("p50_us", "p50, µs"), lower("p99_us", "p99, µs"), lower("p999_us", "p99.9, µs")];
const DEVICES: &[Metric] = &[DELIVERIES, lower("p50_us", "p50, µs"), lower("p99_us", "p99, µs"), KERNEL];
const STORM: &[Metric] = &[
    noted("quiet_p99_us", "p99 of a connected client before, µs"),
    lower("storm_p99_us", "p99 of a connected client, µs"),
    lower("all_connected_ms", "time until all are connected, ms"),
];
const CONNECTS: &[Metric] = &[higher("per_cpu_second", "connects per CPU-second")];
const IDLE: &[Metric] = &[
    lower("bytes_per_connection", "bytes per connection"),
    lower("data_per_connection", "the same without mapped files"),
    noted("kernel_bytes", "bytes of a socket in the kernel"),
    noted("empty_mb", "resident set before, MB"),
];
const STORED: &[Metric] = &[higher("stored_per_cpu_second", "stored per CPU-second")];
const SUBSCRIPTIONS: &[Metric] = &[
    lower("bytes_per_subscription", "bytes per subscription"),
    higher("subscribes_per_cpu_second", "subscribes per CPU-second, ten filters a packet"),
];

/// All scenarios.
pub(crate) const SCENARIOS: &[Load] = &[
    load("pairs-q0", "1→1, 50 pairs, QoS 0", THROUGHPUT, |s| Flow::pairs(0).run(s)).with_relay(),
    load("two-q0", "1→1, 50 pairs, QoS 0, two cores", THROUGHPUT, |s| Flow::pairs(0).run(s))
        .with_needs(Needs::TwoCores)
        .with_baseline("pairs-q0"),
    load("local-q0", "1→1 on one of three nodes, QoS 0", THROUGHPUT, |s| Flow::pairs(0).run(s))
        .on_nodes(3)
        .with_baseline("pairs-q0"),
    load("across-q0", "1→1 across three nodes, QoS 0", THROUGHPUT, |s| Flow::pairs(0).across(s))
        .on_nodes(3)
        .with_baseline("pairs-q0"),
    load("pairs-q1", "1→1, 50 pairs, QoS 1", THROUGHPUT, |s| Flow::pairs(1).run(s)).with_relay(),
    load("two-q1", "1→1, 50 pairs, QoS 1, two cores", THROUGHPUT, |s| Flow::pairs(1).run(s))
        .with_needs(Needs::TwoCores)
        .with_baseline("pairs-q1"),
    load("local-q1", "1→1 on one of three nodes, QoS 1", THROUGHPUT, |s| Flow::pairs(1).run(s))
        .on_nodes(3)
        .with_baseline("pairs-q1"),
    load("quorum-q1", "1→1, 50 pairs, QoS 1, `quorum`", DURABLE, |s| Flow::pairs(1).durable(s)).with_needs(Needs::Disk),
    load("across-q1", "1→1 across three nodes, QoS 1", THROUGHPUT, |s| Flow::pairs(1).across(s))
        .on_nodes(3)
        .with_baseline("pairs-q1"),
    load("pairs-q2", "1→1, 50 pairs, QoS 2", THROUGHPUT, |s| Flow::pairs(2).run(s)),
    load("fan-out", "fan-out 1→200, QoS 0", THROUGHPUT, |s| Flow::new(Shape::FanOut(200), 0).run(s)).with_relay(),
    load("fan-out-acl", "fan-out 1→200, QoS 0, ACL at delivery", THROUGHPUT, |s| {
        Flow::new(Shape::FanOut(200), 0).run(s)
    })
    .with_needs(Needs::ReadCheck)
    .with_baseline("fan-out"),
    load("fan-out-q1", "fan-out 1→200, QoS 1", THROUGHPUT, |s| Flow::new(Shape::FanOut(200), 1).run(s)),
    load("fan-out-q1-acl", "fan-out 1→200, QoS 1, ACL at delivery", THROUGHPUT, |s| {
        Flow::new(Shape::FanOut(200), 1).run(s)
    })
    .with_needs(Needs::ReadCheck)
    .with_baseline("fan-out-q1"),
    load("fan-in", "fan-in 50→1, QoS 0", THROUGHPUT, |s| Flow::new(Shape::FanIn(50), 0).run(s)).with_relay(),
    load("shared", "shared, 50→10 members, QoS 1", THROUGHPUT, |s| {
        Flow::new(Shape::Shared { publishers: 50, members: 10 }, 1).run(s)
    }),
    load("pairs-256k", "8 pairs, 256 KiB, QoS 1", LARGE, |s| PAIRS_256K.run(s)).with_large_messages().with_relay(),
    load("across-256k", "8 pairs, 256 KiB, QoS 1, across two nodes", LARGE, |s| PAIRS_256K.across(s))
        .on_nodes(2)
        .with_baseline("pairs-256k"),
    load("quorum-256k", "8 pairs, 256 KiB, QoS 1, `quorum`", DURABLE, |s| PAIRS_256K.durable(s))
        .with_needs(Needs::Disk),
    load("pairs-4k", "50 pairs, 4 KiB, QoS 1", LARGE, |s| PAIRS_4K.run(s)).with_large_messages().with_relay(),
    load("across-4k", "50 pairs, 4 KiB, QoS 1, across two nodes", LARGE, |s| PAIRS_4K.across(s))
        .on_nodes(2)
        .with_baseline("pairs-4k"),
    load("quorum-4k", "50 pairs, 4 KiB, QoS 1, `quorum`", DURABLE, |s| PAIRS_4K.durable(s)).with_needs(Needs::Disk),
    load("fan-64k", "1→100, 64 KiB, QoS 0", LARGE, |s| FAN_64K.run(s)).with_large_messages().with_relay(),
    load("across-64k", "1→100, 64 KiB, QoS 0, across two nodes", LARGE, |s| FAN_64K.across(s))
        .on_nodes(2)
        .with_baseline("fan-64k"),
    load("quorum-64k", "1→100, 64 KiB, QoS 1, `quorum`", DURABLE, |s| FAN_64K.durable(s)).with_needs(Needs::Disk),
    load("beside-256k", "small messages beside 400/s of 256 KiB", BESIDE, |s| {
        PAIRS_256K.at_rate(400.0).noticed(&s.at_least(PERCENTILE_MS))
    })
    .with_large_messages()
    .with_relay(),
    load("beside-full", "small messages beside 256 KiB at full speed", BESIDE_FULL, |s| {
        PAIRS_256K.noticed(&s.at_least(PERCENTILE_MS))
    })
    .with_large_messages()
    .with_relay(),
    load("devices-q0", "2,000 pairs, 20,000/s, QoS 0", DEVICES, |s| devices(s, 0, 20_000.0)).with_relay(),
    load("devices-two-q0", "4,000 pairs, 40,000/s, QoS 0, two cores", THROUGHPUT, |s| {
        devices(&s.doubled(), 0, 40_000.0)
    })
    .with_needs(Needs::TwoCores)
    .with_baseline("devices-q0"),
    load("devices-q1", "2,000 pairs, 10,000/s, QoS 1", DEVICES, |s| devices(s, 1, 10_000.0)).with_relay(),
    load("devices-light-q1", "2,000 pairs, 2,000/s, QoS 1", DEVICES, |s| devices(s, 1, 2_000.0)),
    load("devices-busy-q1", "2,000 pairs, 20,000/s, QoS 1", DEVICES, |s| devices(s, 1, 20_000.0)),
    load("devices-full-q1", "2,000 pairs, 30,000/s, QoS 1", DEVICES, |s| devices(s, 1, 30_000.0)),
    load("devices-two-q1", "4,000 pairs, 20,000/s, QoS 1, two cores", THROUGHPUT, |s| {
        devices(&s.doubled(), 1, 20_000.0)
    })
    .with_needs(Needs::TwoCores)
    .with_baseline("devices-q1"),
    load("devices-quorum", "2,000 pairs, 10,000/s, QoS 1, `quorum`", DEVICES, |s| {
        Flow::devices(s, 1, 10_000.0).persistent(s)
    })
    .with_needs(Needs::Disk)
    .with_baseline("devices-q1"),
    load("devices-in-q0", "4,000 devices→1, 20,000/s, QoS 0", DEVICES, |s| devices_in(s, 4_000, 0)).with_relay(),
    load("devices-in-q1", "4,000 devices→1, 20,000/s, QoS 1", DEVICES, |s| devices_in(s, 4_000, 1)).with_relay(),
    load(
        "devices-many",
        "up to 100,000 devices→1, 20,000/s, QoS 0",
        &[DELIVERIES, noted("devices", "devices within the limit of open files")],
        |s| devices_in(s, 100_000, 0),
    ),
    load("devices-tls-q0", "2,000 pairs, 10,000/s, QoS 0, TLS", THROUGHPUT, |s| devices(s, 0, 10_000.0))
        .with_needs(Needs::Tls),
    load("devices-tls-q1", "2,000 pairs, 5,000/s, QoS 1, TLS", THROUGHPUT, |s| devices(s, 1, 5_000.0))
        .with_needs(Needs::Tls),
    load("devices-tls-light-q1", "2,000 pairs, 1,500/s, QoS 1, TLS", DEVICES, |s| devices(s, 1, 1_500.0))
        .with_needs(Needs::Tls),
    load("devices-tls-full-q1", "2,000 pairs, 15,000/s, QoS 1, TLS", DEVICES, |s| devices(s, 1, 15_000.0))
        .with_needs(Needs::Tls),
    load("devices-ws-q0", "2,000 pairs, 10,000/s, QoS 0, WebSocket", THROUGHPUT, |s| devices(s, 0, 10_000.0))
        .with_needs(Needs::WebSocket),
    load("devices-ws-q1", "2,000 pairs, 5,000/s, QoS 1, WebSocket", THROUGHPUT, |s| devices(s, 1, 5_000.0))
        .with_needs(Needs::WebSocket),
    load("latency-q0", "5,000/s over 50 pairs, QoS 0", LATENCY, |s| {
        Flow::pairs(0).at_rate(5_000.0).run(&s.at_least(PERCENTILE_MS))
    })
    .with_relay(),
    load("latency-q1", "5,000/s over 50 pairs, QoS 1", LATENCY, |s| {
        Flow::pairs(1).at_rate(5_000.0).run(&s.at_least(PERCENTILE_MS))
    })
    .with_relay(),
    load("latency-busy", "20,000/s over 50 pairs, QoS 0", LATENCY, |s| {
        Flow::pairs(0).at_rate(20_000.0).run(&s.at_least(PERCENTILE_MS))
    })
    .with_relay(),
    load("connects", "connects", CONNECTS, |s| storms::connects(s, 2_500, identity)).with_relay(),
    load("connects-three", "connects to three nodes in turn", CONNECTS, |s| storms::connects(s, 2_500, identity))
        .on_nodes(3)
        .with_relay(),
    load("connects-persistent", "connects with persistent sessions", CONNECTS, |s| {
        storms::connects(s, 2_500, ClientSpec::kept)
    })
    .with_needs(Needs::Memory),
    load("connects-login", "connects with a password", CONNECTS, |s| {
        storms::connects(s, 2_500, ClientSpec::with_login)
    })
    .with_needs(Needs::Login),
    load("connects-tls", "connects with a full TLS handshake", CONNECTS, |s| storms::connects(s, 400, identity))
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
        .with_needs(Needs::Hosts)
        .on_nodes(3),
    load("storm-tls", "2,000 connects at once, TLS", STORM, |s| storms::noticed(s, identity)).with_needs(Needs::Tls),
    load("idle", "10,000 idle connections", IDLE, |s| state::idle(s, 10_000)),
    load("idle-tls", "1,000 idle TLS connections", IDLE, state::idle_tls).with_needs(Needs::Tls),
    load("subs-own", "each filter of one client", SUBSCRIPTIONS, |s| state::subscriptions(s, 1)),
    load("subs-ten", "each filter of ten clients", SUBSCRIPTIONS, |s| state::subscriptions(s, 10)),
    load(
        "retained",
        "20,000 retained messages",
        &[
            lower("bytes_per_message", "bytes each"),
            lower("data_per_message", "the same without mapped files"),
            higher("fetched_per_cpu_second", "fetched per CPU-second"),
            higher("stored_per_cpu_second", "stored per CPU-second"),
            higher("settled_per_cpu_second", "the same with the CPU time of the next 1.5 s"),
        ],
        retained,
    ),
    load("retained-q0", "retained messages replaced, QoS 0", STORED, |s| retained::store(s, 100_000, 1, 0, 500)),
    load("retained-many", "retained messages replaced, 50 publishers, QoS 1, 8 in flight", STORED, |s| {
        retained::store(s, 60_000, 50, 1, 8)
    }),
    load("retained-single", "retained messages, QoS 1, one at a time", STORED, |s| retained::store(s, 3_000, 1, 1, 1)),
    load(
        "queue",
        "offline queue in memory, QoS 1",
        &[
            higher("in_per_cpu_second", "in per CPU-second"),
            higher("drained_per_cpu_second", "drained per CPU-second"),
            lower("bytes_per_message", "bytes each"),
        ],
        state::queue,
    )
    .with_needs(Needs::Memory),
    load("return-clients", "15,000 clients have gone", peaks::METRICS, peaks::clients).once(),
    load("return-clients-tls", "15,000 TLS clients have gone", peaks::METRICS, peaks::clients)
        .with_needs(Needs::Tls)
        .once(),
    load("return-clients-ws", "15,000 WebSocket clients have gone", peaks::METRICS, peaks::clients)
        .with_needs(Needs::WebSocket)
        .once(),
    load("return-subscriptions", "1,000,000 subscriptions have gone", peaks::METRICS, |s| {
        peaks::subscriptions(s, "state")
    })
    .once(),
    load("return-wildcards", "1,000,000 wildcard subscriptions have gone", peaks::METRICS, |s| {
        peaks::subscriptions(s, "+")
    })
    .once(),
];
