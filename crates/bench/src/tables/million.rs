//! A million absent devices. Each has a user, a persistent session with two filters, and a retained status.

use std::ops::Range;
use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::{scope, sleep};
use std::time::{Duration, Instant};

use serde_json::json;

use super::logins::{FAST_HASH, add_users, announce_with, open_as, password, restart, username};
use super::views::median_ms;
use crate::blocking::BlockingConnection;
use crate::clients::{TURN, await_packets, client_id, open, own_topic, publish, random_message};
use crate::cluster::{ApiConnection, Cluster, Setup};
use crate::daemon::{Daemon, retry, retry_for};
use crate::fleet::ClientSpec;
use crate::load::{Load, Metric, Metrics, RunOptions, label, lower, micros, millis, noted, ratio, repeat, table};
use crate::wire::{self, Connect, Packet, Version};
use crate::{Fallible, process};

const FLEET: &[Metric] = &[
    lower("data_mb", "memory without mapped files, MB"),
    lower("clients_ms", "a page of clients, ms"),
    lower("subscriptions_ms", "of subscriptions"),
    lower("routes_ms", "of routes"),
    lower("users_ms", "of users"),
    lower("retained_ms", "of retained topics"),
    lower("of_user_ms", "one user's clients"),
    lower("users_s", "`users list`, s"),
    lower("clients_s", "`clients list`"),
    lower("subscriptions_s", "`subscriptions list`"),
    lower("restart_s", "restart until a login, s"),
    lower("puback_ms", "longest PUBACK beside a broadcast, ms"),
    lower("export_ms", "beside an export"),
    lower("backup_ms", "beside a backup"),
    lower("join_ms", "beside the join of two nodes"),
    lower("wills_s", "from the kill of one of them until the last of its 10,000 wills, s"),
];
const GROWTH: &[Metric] = &[
    ratio("clients", "clients"),
    ratio("subscriptions", "subscriptions"),
    ratio("routes", "routes"),
    ratio("users", "users"),
    ratio("retained", "retained topics"),
];
const SAVE: &[Metric] = &[lower("node_us", "CPU of the node, µs"), lower("total_us", "time of the command, µs")];
const WAYS: &[Metric] = &[
    noted("stream_us", "for a stream, µs"),
    noted("delayed_us", "delayed"),
    ratio("delayed_growth", "delayed ÷ stream"),
    lower("rest_us", "by REST"),
];

pub(super) const ROWS: &[Load] = &[
    table("million/fleet", FAST_HASH, FLEET).on_nodes(3).once().row("million-devices", "1,000,000 devices", fleet),
    table("million/pages", FAST_HASH, GROWTH).once().row("list-growth", "a page among 100,000 ÷ 10,000", growth),
    table("million/stream", Setup::bare(1), SAVE).row("stream-save", "`streams read --save`, for each message", save),
    table("million/publish", Setup::bare(1), WAYS).row("publish-ways", "CPU of a message", ways),
];

const COMMON: &str = "commands/all";
const BATCH: usize = 200;
const PAGE: usize = 100;
/// The time for a node to get or to load all data.
const LOAD_LIMIT: Duration = Duration::from_secs(300);

/// The first node is alone until the join.
fn fleet(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let count = options.count(1_000_000).next_multiple_of(BATCH);
    for node in &cluster.nodes[1..] {
        retry(|| node.control(&["cluster", "leave", "--yes"]))?;
    }
    add_devices(cluster, 0..count)?;
    // A node returns free memory every 5 s.
    options.pause(Duration::from_secs(11));
    let node = &mut cluster.nodes[0];
    let mut figures = vec![process::anonymous(node.pid())? as f64 / 1e6];
    figures.extend(pages_ms(node, count)?);
    figures.push(page_ms(node, &format!("clients?username={}", username(count / 2)), 1)?);
    for list in ["users", "clients", "subscriptions"] {
        figures.push(run(node, &[list, "list"])?.as_secs_f64());
    }
    figures.push(restart(node, count - 1)?.as_secs_f64());
    let (node, mut sender) = (&cluster.nodes[0], log_in(&cluster.nodes[0], 2)?);
    let archive = node.home.join("all.tar.zst");
    figures.push(longest_puback_ms(node, || send(&mut sender, COMMON))?);
    figures.push(longest_puback_ms(node, || run(node, &["data", "export", "--retained"]).map(drop))?);
    figures.push(longest_puback_ms(node, || run(node, &["backup", "create", &archive.to_string_lossy()]).map(drop))?);
    let join = || cluster.join().and_then(|()| retry_for(LOAD_LIMIT, || cluster.await_replicas().map(drop)));
    figures.push(longest_puback_ms(node, join)?);
    figures.push(time_of_wills(cluster, 4..4 + options.count(10_000))?.as_secs_f64());
    Ok(label(FLEET, figures))
}

fn growth(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let few = options.count(10_000).next_multiple_of(BATCH);
    add_devices(cluster, 0..few)?;
    let before = pages_ms(&cluster.nodes[0], few)?;
    add_devices(cluster, few..10 * few)?;
    let after = pages_ms(&cluster.nodes[0], 10 * few)?;
    Ok(label(GROWTH, after.into_iter().zip(before).map(|(after, before)| after / before)))
}

fn add_devices(cluster: &mut Cluster, devices: Range<usize>) -> Fallible<()> {
    add_users(cluster, devices.end)?;
    for first in devices.clone().step_by(BATCH) {
        announce_with(cluster.nodes[0].address(), first..first + BATCH, &[COMMON], &[b'x'; 100])?;
        if (first + BATCH).is_multiple_of(100_000) {
            eprintln!("{} of {} devices", first + BATCH, devices.end);
        }
    }
    Ok(process::await_quiet(&cluster.pids())?)
}

/// Returns the time of the first or the last page of each list, whichever is longer.
fn pages_ms(node: &Daemon, devices: usize) -> Fallible<Vec<f64>> {
    let lists = [("clients", 1), ("subscriptions", 2), ("routes", 1), ("auth_username", 1), ("retainer/topics", 1)];
    let slower = |(list, each): (&str, usize)| {
        let time = |page: usize| page_ms(node, &format!("{list}?_limit={PAGE}&_page={page}"), PAGE);
        Ok(time(1)?.max(time(each * devices / PAGE)?))
    };
    lists.into_iter().map(slower).collect()
}

fn page_ms(node: &Daemon, path: &str, items: usize) -> Fallible<f64> {
    let line = format!("GET /api/v4/{path}");
    if node.request(&line, &json!({}))?.as_array().map(Vec::len) != Some(items) {
        return Err(format!("{path} has not {items} items").into());
    }
    median_ms(|| Ok(std::io::copy(&mut node.send(&line, &json!({}))?, &mut std::io::sink()).map(drop)?))
}

/// Returns the time that a command takes.
fn run(node: &Daemon, words: &[&str]) -> Fallible<Duration> {
    let begun = Instant::now();
    let status = Command::new(node.home.join("bin/flockmq")).args(words).stdout(Stdio::null()).status()?;
    if status.success() { Ok(begun.elapsed()) } else { Err(format!("{words:?} has failed").into()) }
}

fn log_in(node: &Daemon, user: usize) -> Fallible<BlockingConnection> {
    let mut connection = open_as(node.address(), user, &password(user), true)?;
    await_packets(&mut connection, 1, |packet| matches!(packet, Packet::ConnAck { .. }))?;
    Ok(connection)
}

fn send(connection: &mut BlockingConnection, topic: &str) -> Fallible<()> {
    random_message(topic, 100).write(&mut connection.out, 1);
    await_packets(connection, 1, |packet| matches!(packet, Packet::Ack { .. }))
}

/// Returns the longest wait of a client that publishes to one absent device during `work`.
fn longest_puback_ms(node: &Daemon, work: impl FnOnce() -> Fallible<()>) -> Fallible<f64> {
    let (mut connection, is_over) = (log_in(node, 1)?, &AtomicBool::new(false));
    process::await_quiet(&[node.pid()])?;
    let watch = move || -> Result<f64, String> {
        let (topic, mut longest) = (format!("commands/{}", username(3)), Duration::ZERO);
        while longest.is_zero() || !is_over.load(Relaxed) {
            sleep(Duration::from_millis(5));
            let begun = Instant::now();
            send(&mut connection, &topic).map_err(|why| why.to_string())?;
            longest = longest.max(begun.elapsed());
        }
        Ok(millis(longest))
    };
    scope(|threads| {
        let (watcher, done) = (threads.spawn(watch), work());
        is_over.store(true, Relaxed);
        done.and(watcher.join().expect("a client does not panic").map_err(Into::into))
    })
}

/// These devices connect to the last node, which is then killed.
fn time_of_wills(cluster: &mut Cluster, devices: Range<usize>) -> Fallible<Duration> {
    process::raise_files_max();
    let mut watcher = log_in(&cluster.nodes[0], 1)?;
    wire::subscribe(&mut watcher.out, Version::V4, 1, &["wills/+"], 0);
    await_packets(&mut watcher, 1, |packet| matches!(packet, Packet::SubAck { .. }))?;
    let connect = |device| -> Fallible<_> {
        let (name, secret, topic) = (username(device), password(device), format!("wills/{device}"));
        let will = Some(wire::Will { topic: &topic, payload: b"offline", qos: 1, delay: 0, retain: false });
        let login = Connect { username: Some(&name), password: Some(&secret), ..Connect::new(Version::V4, &name) };
        let options = Connect { clean: false, keep_alive: 600, will, ..login };
        let mut connection = BlockingConnection::open(cluster.nodes[2].address(), &options, TURN)?;
        await_packets(&mut connection, 1, |packet| matches!(packet, Packet::ConnAck { .. }))?;
        Ok(connection)
    };
    // The users reach a new node in the background.
    let connected = devices.map(|it| retry_for(LOAD_LIMIT, || connect(it))).collect::<Fallible<Vec<_>>>()?;
    process::await_quiet(&cluster.pids())?;
    let (begun, mut wills) = (Instant::now(), 0);
    cluster.nodes[2].kill()?;
    while wills < connected.len() {
        watcher.turn(|packet, _| wills += usize::from(matches!(packet, Packet::Publish { .. })))?;
        if begun.elapsed() > LOAD_LIMIT {
            return Err(format!("only {wills} of {} wills have come", connected.len()).into());
        }
    }
    Ok(begun.elapsed())
}

fn save(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(500_000));
    retry(|| node.control(&["streams", "create", "meters", "bench/#"]))?;
    publish(node.address(), 0..count, 1_000, |n| random_message(&own_topic(n % 100), options.payload))?;
    let file = node.home.join("saved.jsonl");
    repeat(options, || {
        let before = options.cpu()?;
        let time = run(node, &["streams", "read", "meters", "--save", &file.to_string_lossy()])?;
        let cpu = options.cpu()? - before;
        if std::fs::read_to_string(&file)?.lines().count() != count {
            return Err("the file lacks messages".into());
        }
        std::fs::remove_file(&file)?;
        Ok(label(SAVE, [cpu, time].map(|it| it.as_secs_f64() * 1e6 / count as f64)))
    })
}

/// Each of 200 devices has one message in flight. REST has one caller.
fn ways(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(20_000).next_multiple_of(BATCH));
    retry(|| node.control(&["streams", "create", "meters", "bench/#"]))?;
    node.control(&["modules", "load", "emqx_mod_delayed"])?;
    let cpu = |work: &mut dyn FnMut() -> Fallible<()>| -> Fallible<f64> {
        let before = options.cpu()?;
        work()?;
        process::await_quiet(&options.brokers)?;
        Ok(micros(options.cpu()? - before) / count as f64)
    };
    let open = |n| open(node.address(), &ClientSpec::clean(client_id(n)));
    let mut devices = (0..BATCH).map(open).collect::<std::io::Result<Vec<_>>>()?;
    let mut by_mqtt = |topic| {
        let mut round = || -> Fallible<()> {
            for device in &mut devices {
                random_message(topic, 100).write(&mut device.out, 1);
                device.flush()?;
            }
            devices.iter_mut().try_for_each(|it| await_packets(it, 1, |packet| matches!(packet, Packet::Ack { .. })))
        };
        cpu(&mut || (0..count / BATCH).try_for_each(|_| round()))
    };
    let (mut api, message) = (ApiConnection::open(node)?, json!({"topic": "t", "qos": 1, "payload": "x".repeat(100)}));
    let mut post = || match api.post("/api/v4/mqtt/publish", &message)? {
        answer if answer.starts_with(r#"{"code":0"#) => Ok(()),
        answer => Err(answer.into()),
    };
    repeat(options, || {
        let (stream, delayed) = (by_mqtt("bench/1")?, by_mqtt("$delayed/3600/t")?);
        Ok(label(WAYS, [stream, delayed, delayed / stream, cpu(&mut || (0..count).try_for_each(|_| post()))?]))
    })
}
