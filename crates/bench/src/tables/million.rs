//! One node with a million absent devices. Each has a user, a persistent session with two filters, and a retained status.

use std::process::{Command, Stdio};
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::thread::scope;
use std::time::{Duration, Instant};

use serde_json::json;

use super::logins::{FAST_HASH, add_users, announce_with, open_as, password, restart, username};
use super::views::median_ms;
use crate::clients::{await_packets, own_topic, publish, random_message};
use crate::cluster::{Cluster, Setup};
use crate::daemon::{Daemon, retry};
use crate::load::{Load, Metric, Metrics, RunOptions, label, lower, millis, repeat, table};
use crate::wire::Packet;
use crate::{Fallible, process};

const FLEET: &[Metric] = &[
    lower("data_mb", "memory without mapped files, MB"),
    lower("clients_ms", "a page of clients, ms"),
    lower("subscriptions_ms", "of subscriptions"),
    lower("users_ms", "of users"),
    lower("of_user_ms", "one user's clients"),
    lower("users_s", "`users list`, s"),
    lower("clients_s", "`clients list`"),
    lower("subscriptions_s", "`subscriptions list`"),
    lower("restart_s", "restart until a login, s"),
    lower("puback_ms", "longest PUBACK beside a broadcast, ms"),
];
const SAVE: &[Metric] = &[lower("node_us", "CPU of the node, µs"), lower("total_us", "time of the command, µs")];

pub(super) const ROWS: &[Load] = &[
    table("million/fleet", FAST_HASH, FLEET).once().row("million-devices", "1,000,000 devices", fleet),
    table("million/stream", Setup::bare(1), SAVE).row("stream-save", "`streams read --save`, for each message", save),
];

const COMMON: &str = "commands/all";
const BATCH: usize = 200;
const PAGE: usize = 100;

fn fleet(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let count = options.count(1_000_000).next_multiple_of(BATCH);
    add_users(cluster, count)?;
    let node = &mut cluster.nodes[0];
    for first in (0..count).step_by(BATCH) {
        announce_with(node.address(), first..first + BATCH, &[COMMON], &[b'x'; 100])?;
        if (first + BATCH).is_multiple_of(100_000) {
            eprintln!("{} of {count} devices", first + BATCH);
        }
    }
    // A node returns free memory every 5 s.
    options.pause(Duration::from_secs(11));
    let mut figures = vec![process::anonymous(node.pid())? as f64 / 1e6];
    for (list, items) in [("clients", count), ("subscriptions", 2 * count), ("auth_username", count)] {
        let time = |page: usize| page_ms(node, &format!("{list}?_limit={PAGE}&_page={page}"), PAGE);
        figures.push(time(1)?.max(time(items / PAGE)?));
    }
    figures.push(page_ms(node, &format!("clients?username={}", username(count / 2)), 1)?);
    for list in ["users", "clients", "subscriptions"] {
        figures.push(run(node, &[list, "list"])?.as_secs_f64());
    }
    figures.push(restart(node, count - 1)?.as_secs_f64());
    figures.push(millis(longest_puback_beside_broadcast(node)?));
    Ok(label(FLEET, figures))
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

fn longest_puback_beside_broadcast(node: &Daemon) -> Fallible<Duration> {
    let (address, is_over) = (node.address(), &AtomicBool::new(false));
    let send = move |user: usize, topic: &str, is_last: &dyn Fn() -> bool| -> Fallible<Duration> {
        let (mut connection, mut longest) = (open_as(address, user, &password(user), true)?, Duration::ZERO);
        await_packets(&mut connection, 1, |packet| matches!(packet, Packet::ConnAck { .. }))?;
        while longest.is_zero() || !is_last() {
            let begun = Instant::now();
            random_message(topic, 100).write(&mut connection.out, 1);
            await_packets(&mut connection, 1, |packet| matches!(packet, Packet::Ack { .. }))?;
            longest = longest.max(begun.elapsed());
        }
        Ok(longest)
    };
    scope(|threads| {
        let own = format!("commands/{}", username(3));
        let other = threads.spawn(move || send(1, &own, &|| is_over.load(Relaxed)).map_err(|why| why.to_string()));
        let broadcast = send(2, COMMON, &|| true);
        is_over.store(true, Relaxed);
        broadcast.and(other.join().expect("a client does not panic").map_err(Into::into))
    })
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
