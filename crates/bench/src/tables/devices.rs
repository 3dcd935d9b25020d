//! Requests to devices, their records, and a rule over history.

use std::iter::repeat_with;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::json;

use crate::clients::{await_packets, client_id, open, own_topic, publish};
use crate::cluster::{ApiConnection, Cluster, Setup};
use crate::daemon::{Daemon, retry};
use crate::fleet::{ClientSpec, connect_all, disconnect_all};
use crate::load::{Load, Metric, Metrics, RunOptions, higher, label, lower, millis, noted, ratio, repeat, table};
use crate::wire::{self, Packet, PublishTemplate, Version};
use crate::{Fallible, process};

const REQUESTS: &[Metric] = &[higher("per_s", "answers a second"), lower("p99_ms", "p99, ms")];
const CONNECTS: &[Metric] = &[
    noted("without_us", "CPU of a visit without, µs"),
    noted("with_us", "with records, µs"),
    ratio("cpu_growth", "with ÷ without"),
];
const FLEET: &[Metric] = &[lower("record_bytes", "bytes of a record"), lower("list_s", "seconds of the list")];
const REPLAY: &[Metric] = &[higher("per_cpu_s", "messages per CPU-second")];
const ASKING: Load = table("last-seen/requests", Setup::bare(3), REQUESTS);
/// Each of them asks its own device.
const CALLERS: usize = 48;

pub(super) const ROWS: &[Load] = &[
    ASKING.row("requests-full", "as many as the nodes take", |it, cluster| requests(it, cluster, Duration::ZERO)),
    ASKING.row("requests-paced", "1,000 a second", |it, cluster| {
        requests(it, cluster, Duration::from_millis(CALLERS as u64))
    }),
    table("last-seen/connects", Setup::bare(1), CONNECTS).row("record-cpu", "a connect and a disconnect", connects),
    table("last-seen/fleet", Setup::bare(1), FLEET).once().row("record-fleet", "a million devices", fleet),
    table("last-seen/replay", Setup::bare(1), REPLAY).row("rule-replay", "a rule over a stream", replay),
];

fn requests(options: &RunOptions, cluster: &mut Cluster, period: Duration) -> Fallible<Metrics> {
    let (nodes, is_over, time) = (&cluster.nodes, AtomicBool::new(false), options.shortened(Duration::from_secs(4)));
    let mut devices = open(nodes[0].address(), &ClientSpec::clean("devices".to_owned()))?;
    wire::subscribe(&mut devices.out, Version::V4, 1, &["bench/+"], 0);
    await_packets(&mut devices, 1, |packet| matches!(packet, Packet::SubAck { .. }))?;
    let mut answer = || {
        devices.turn(|packet, out| {
            if let Packet::Publish { topic, payload, .. } = packet {
                let reply = format!("{}/reply", String::from_utf8_lossy(topic));
                PublishTemplate::new(Version::V4, &reply, 0, false, payload).write(out, 0);
            }
        })
    };
    scope(|threads| {
        threads.spawn(|| repeat_with(&mut answer).any(|turn| turn.is_err() || is_over.load(Ordering::Relaxed)));
        let measured = repeat(options, || {
            let mut times = scope(|threads| {
                let caller = |n: usize| {
                    threads.spawn(move || ask(&nodes[n % nodes.len()], n, period, time).map_err(|why| why.to_string()))
                };
                let callers = Vec::from_iter((0..CALLERS).map(caller));
                callers
                    .into_iter()
                    .map(|it| it.join().map_err(|_| "a caller has failed")?)
                    .collect::<Result<Vec<_>, String>>()
            })?
            .concat();
            times.sort();
            Ok(label(REQUESTS, [times.len() as f64 / time.as_secs_f64(), millis(times[times.len() * 99 / 100])]))
        });
        is_over.store(true, Ordering::Relaxed);
        measured
    })
}

/// Sends one request after the other, at most one in each `period`. Returns the time of each.
fn ask(node: &Daemon, caller: usize, period: Duration, time: Duration) -> Fallible<Vec<Duration>> {
    let mut api = ApiConnection::open(node)?;
    let (first, mut times) = (Instant::now() + period * caller as u32 / CALLERS as u32, Vec::new());
    while first.elapsed() < time {
        sleep((first + period * times.len() as u32).saturating_duration_since(Instant::now()));
        let (mark, begun) = (format!("{caller}-{}", times.len()), Instant::now());
        let answer = api.post("/api/v4/mqtt/request", &json!({"topic": own_topic(caller), "payload": mark}))?;
        times.push(begun.elapsed());
        if !answer.contains(&format!(r#""payload":"{mark}""#)) {
            return Err(format!("the request {mark} has got {answer}").into());
        }
    }
    Ok(times)
}

/// Each device connects with a clean session, and disconnects.
fn visit(options: &RunOptions, count: usize) -> Fallible<()> {
    let mut connections = options.connections()?;
    for first in (0..count).step_by(500) {
        let specs = Vec::from_iter((first..count.min(first + 500)).map(|n| ClientSpec::clean(client_id(n))));
        let ids = connect_all(&mut connections, &specs, specs.len())?;
        disconnect_all(&mut connections, &ids)?;
    }
    Ok(process::await_quiet(&options.brokers)?)
}

fn connects(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(20_000));
    let cpu = |kept: &str| -> Fallible<f64> {
        node.control(&["conf", "set", "broker.last_seen", kept])?;
        process::await_quiet(&options.brokers)?;
        let before = options.cpu()?;
        visit(options, count)?;
        Ok((options.cpu()? - before).as_secs_f64() * 1e6 / count as f64)
    };
    repeat(options, || {
        let (without, with) = (cpu("off")?, cpu("30d")?);
        Ok(label(CONNECTS, [without, with, with / without]))
    })
}

fn fleet(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(1_000_000));
    node.control(&["conf", "set", "broker.last_seen", "30d"])?;
    let before = process::anonymous(node.pid())?;
    visit(options, count)?;
    let (bytes, begun) = (process::anonymous(node.pid())?.saturating_sub(before), Instant::now());
    node.control(&["devices", "list", "--offline", "1h"])?;
    let seconds = begun.elapsed().as_secs_f64();
    node.control(&["devices", "show", &client_id(count - 1)])?;
    Ok(label(FLEET, [bytes as f64 / count as f64, seconds]))
}

fn replay(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(500_000));
    retry(|| node.control(&["streams", "create", "meters", "bench/#"]))?;
    let reading = |n: usize| format!(r#"{{"celsius":{},"note":"ok"}}"#, n % 40);
    publish(node.address(), 0..count, 1_000, |n| {
        PublishTemplate::new(Version::V4, &own_topic(n % 100), 1, false, reading(n).as_bytes())
    })?;
    // The server never answers, so the work ends in the buffer.
    let server = std::net::TcpListener::bind("127.0.0.1:0")?;
    let config = json!({"url": format!("http://{}", server.local_addr()?)}).to_string();
    node.control(&["resources", "create", "web_hook", "-i", "app", "-c", &config])?;
    let action = r#"[{"name": "data_to_webserver", "params": {"$resource": "app"}}]"#;
    node.control(&[
        "rules",
        "create",
        r#"SELECT timestamp, clientid, payload.celsius AS celsius FROM "bench/+""#,
        action,
        "-i",
        "r",
    ])?;
    repeat(options, || {
        let before = options.cpu()?;
        if node.json(&["rules", "replay", "r", "--stream", "meters"])?["progress"]["messages"] != count {
            return Err("the replay lacks messages".into());
        }
        Ok(label(REPLAY, [count as f64 / (options.cpu()? - before).as_secs_f64()]))
    })
}
