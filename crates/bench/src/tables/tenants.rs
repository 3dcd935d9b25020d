//! The cost of tenants, and the effect of one on another. Each node has one shard.

use std::time::{Duration, Instant};

use serde_json::json;

use super::pairs::{DISTURBANCE, Pairs, topic};
use crate::Fallible;
use crate::cluster::{Cluster, Setup};
use crate::daemon::Daemon;
use crate::fleet::{LOGIN, wait_idle};
use crate::load::{Load, Metric, Metrics, RunOptions, higher, label, lower, millis, repeat, table};
use crate::traffic::Pace;
use crate::wire::{PublishTemplate, Version};

const SPEED: &[Metric] = &[higher("per_cpu_second", "deliveries per CPU-second")];
const EACH: &[Metric] = &[
    lower("kilobytes", "memory of each, kB"),
    lower("time_ms", "time to create and use each, ms"),
    lower("idle_percent", "CPU of the idle node, % of a core"),
];

const NODE: Setup<'_> = Setup::bare(1).in_memory().with("node.shards = 1");
const INSIDE: Load = table("tenants/cpu", NODE, SPEED).in_rounds(7, 1.0);
const MOUNTED: Load = INSIDE.on(NODE.with("node.shards = 1\nzone.external.mountpoint = customer/acme/"));
const NEIGHBOUR: Load = table("tenants/neighbour", NODE, &DISTURBANCE).in_rounds(7, 1.0);
const MANY: Load = table("tenants/many", NODE, EACH).once();

pub(super) const ROWS: &[Load] = &[
    MOUNTED.row("mounted-single", "mount point, single messages", |options, cluster| cpu(options, cluster, None, 1, 1)),
    INSIDE
        .with_baseline("mounted-single")
        .row("tenant-single", "tenant, single messages", |options, cluster| cpu(options, cluster, Some("acme"), 1, 1)),
    MOUNTED.row("mounted-bursts", "mount point, bursts", |options, cluster| cpu(options, cluster, None, 0, 64)),
    INSIDE
        .with_baseline("mounted-bursts")
        .row("tenant-bursts", "tenant, bursts", |options, cluster| cpu(options, cluster, Some("acme"), 0, 64)),
    NEIGHBOUR.row("tenant-neighbour", "another tenant sends ten times its limit", neighbour),
    MANY.row("tenants-1000", "1,000 tenants", |options, cluster| many(options, cluster, 1_000)),
    MANY.row("tenants-10000", "10,000 tenants", |options, cluster| many(options, cluster, 10_000)),
];

fn add_tenant(node: &Daemon, name: &str, rate: usize) -> Fallible<()> {
    let limits = json!({"max_connections": 5_000, "max_publish_rate": rate, "max_queue_messages": 100_000});
    node.request("POST /api/v4/tenants", &json!({"name": name, "limits": limits})).map(drop)
}

/// Adds a tenant, and a user of the same name.
fn add_customer(node: &Daemon, name: &str, rate: usize) -> Fallible<()> {
    add_tenant(node, name, rate)?;
    node.control(&["users", "add", name, LOGIN.1, "--tenant", name]).map(drop)
}

/// Fails unless the node has counted messages for a tenant.
fn expect_messages(node: &Daemon, tenant: &str) -> Fallible<()> {
    let usage = node.request(&format!("GET /api/v4/tenants/{tenant}/usage"), &json!({}))?;
    if usage["messages_in"].as_u64() > Some(0) { Ok(()) } else { Err("the load has not run inside its tenant".into()) }
}

fn cpu(
    options: &RunOptions,
    cluster: &Cluster,
    tenant: Option<&'static str>,
    qos: u8,
    window: u64,
) -> Fallible<Metrics> {
    let node = &cluster.nodes[0];
    tenant.map_or(Ok(()), |name| add_customer(node, name, 1_000_000_000))?;
    let mut pairs = Pairs::clean(options, tenant, qos, Pace::Window(window))?;
    repeat(options, || {
        let run = pairs.round()?;
        tenant.map_or(Ok(()), |name| expect_messages(node, name))?;
        Ok(label(SPEED, [run.per_cpu_second()]))
    })
}

/// The neighbour sends messages of QoS 0, whether or not the node reads them. It uses up its saved tokens in the warm-up of the round.
fn neighbour(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, limit) = (&cluster.nodes[0], options.count(2_000));
    add_customer(node, "acme", 2 * limit)?;
    add_customer(node, "loud", limit)?;
    let mut quiet = Pairs::clean(options, Some("acme"), 1, Pace::Rate(limit as f64))?;
    let Pairs { mut connections, senders, .. } = Pairs::clean(options, Some("loud"), 0, Pace::Window(1))?;
    let (mut begun, mut sent, payload) = (None, 0, vec![0; options.payload]);
    let metrics = quiet.disturbed_by(|| {
        while (sent as f64) < begun.get_or_insert_with(Instant::now).elapsed().as_secs_f64() * 10.0 * limit as f64 {
            let pair = sent % senders.len();
            PublishTemplate::new(Version::V4, &topic(pair), 0, false, &payload)
                .write(connections.out(senders[pair]), 0);
            sent += 1;
        }
        wait_idle(&mut connections, Duration::from_millis(2))
    })?;
    expect_messages(node, "loud")?;
    Ok(metrics)
}

/// Each tenant has limits, and has published a message.
fn many(options: &RunOptions, cluster: &Cluster, count: usize) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(count));
    let add = |name: &str| {
        add_tenant(node, name, 2_000)?;
        node.request(&format!("POST /api/v4/mqtt/publish?_tenant={name}"), &json!({"topic": "t"})).map(drop)
    };
    add("first")?;
    expect_messages(node, "first")?;
    let (before, begun) = (options.data()?, Instant::now());
    (0..count).try_for_each(|n| add(&format!("customer-{n}")))?;
    // In this time a node measures all tenants, and takes a sample for their histories.
    let (time, idle) = (begun.elapsed(), options.idle_percent(Duration::from_secs(4))?);
    Ok(label(EACH, [(options.data()? - before) / 1e3 / count as f64, millis(time) / count as f64, idle]))
}
