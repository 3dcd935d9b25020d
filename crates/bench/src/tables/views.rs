//! The views of operators into large data: the time of a page, and the effect of a save on clients.

use std::io::{BufRead, BufReader};
use std::time::Instant;

use serde_json::{Value, json};

use super::pairs::{DISTURBANCE, Pairs};
use crate::clients::{client_id, create_offline, own_topic, publish, random_message};
use crate::cluster::{Cluster, Setup};
use crate::daemon::Daemon;
use crate::load::{Load, Metric, Metrics, RunOptions, label, lower, millis, repeat, table};
use crate::series::median;
use crate::traffic::Pace;
use crate::wire::{PublishTemplate, Version};
use crate::{Fallible, process};

const PAGES: &[Metric] =
    &[lower("first_ms", "first page, ms"), lower("middle_ms", "middle page, ms"), lower("last_ms", "last page, ms")];
const LEVELS: &[Metric] = &[lower("top_ms", "the top, ms"), lower("children_ms", "a page of its children, ms")];
const SAVED: [Metric; 2] = [lower("seconds", "seconds of a save"), lower("more_mb", "more memory, MB")];
const SAVE: &[Metric] = &[SAVED[0], SAVED[1], DISTURBANCE[0], DISTURBANCE[1], DISTURBANCE[2]];

const FEW: usize = 10_000;
const MANY: usize = 1_000_000;
const REPLICATED: Load = table("views/page", Setup::bare(1), PAGES);
const MEMORY: Load = REPLICATED.on(Setup::bare(1).in_memory());
const TREE: Load = table("views/retained", Setup::bare(1).in_memory(), LEVELS);

pub(super) const ROWS: &[Load] = &[
    MEMORY.row("page-memory", "session in memory, 10,000 messages", session::<FEW>),
    MEMORY.with_baseline("page-memory").row("page-memory-long", "1,000,000 messages", session::<MANY>),
    REPLICATED.row("page-replicated", "replicated session, 10,000 messages", session::<FEW>),
    REPLICATED.with_baseline("page-replicated").row("page-replicated-long", "1,000,000 messages", session::<MANY>),
    REPLICATED.row("page-group", "shared group, 10,000 messages", group::<FEW>),
    REPLICATED.with_baseline("page-group").row("page-group-long", "1,000,000 messages", group::<MANY>),
    TREE.row("tree-flat", "flat tree, 10,000 topics", flat::<FEW>),
    TREE.with_baseline("tree-flat").row("tree-flat-large", "1,000,000 topics", flat::<MANY>),
    TREE.row("tree-deep", "deep tree, 10,000 topics", deep::<FEW>),
    TREE.with_baseline("tree-deep").row("tree-deep-large", "1,000,000 topics", deep::<MANY>),
    table("views/save", Setup::bare(1), SAVE).row("queue-save", "a replicated queue of 1 GB is saved", save),
];

const PAGE: usize = 100;
/// Requests for the median of a round.
const REQUESTS: usize = 30;

fn session<const COUNT: usize>(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    pages(options, &cluster.nodes[0], own_topic, &format!("clients/{}", client_id(0)), COUNT)
}

fn group<const COUNT: usize>(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let filter = |number| format!("$share/g/{}", own_topic(number));
    pages(options, &cluster.nodes[0], filter, &format!("shared/{}", filter(0).replace('/', "%2F")), COUNT)
}

/// Creates one absent subscriber, and publishes to it.
fn fill(options: &RunOptions, filter: fn(usize) -> String, count: usize, bytes: usize) -> Fallible<()> {
    create_offline(&options.target, 0..1, filter)?;
    publish(options.target.addresses[0], 0..count, 1_000, |_| random_message(&own_topic(0), bytes))
}

fn pages(
    options: &RunOptions,
    node: &Daemon,
    filter: fn(usize) -> String,
    queue: &str,
    count: usize,
) -> Fallible<Metrics> {
    let count = options.count(count).max(2 * PAGE);
    fill(options, filter, count, options.payload)?;
    let read = |position: &str, limit: usize| -> Fallible<String> {
        let line = format!("GET /api/v4/{queue}/mqueue_messages?position={position}&limit={limit}");
        let page = node.request(&line, &json!({}))?;
        let is_right = page["count"] == count && page["messages"].as_array().map(Vec::len) == Some(limit);
        Ok(page["position"].as_str().filter(|_| is_right).ok_or("the queue lacks messages")?.to_owned())
    };
    let (mut position, mut passed, mut positions) = ("none".to_owned(), 0, Vec::new());
    for start in [0, count / 2, count - PAGE] {
        while passed < start {
            let step = (start - passed).min(5_000);
            (position, passed) = (read(&position, step)?, passed + step);
        }
        positions.push(position.clone());
    }
    let time = |position: &String| median_ms(|| read(position, PAGE).map(drop));
    repeat(options, || Ok(label(PAGES, positions.iter().map(time).collect::<Fallible<Vec<_>>>()?)))
}

pub(super) fn median_ms(mut request: impl FnMut() -> Fallible<()>) -> Fallible<f64> {
    let time = |_| {
        let begun = Instant::now();
        request().map(|()| millis(begun.elapsed()))
    };
    Ok(median((0..REQUESTS).map(time).collect::<Fallible<Vec<_>>>()?))
}

fn flat<const COUNT: usize>(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    levels(options, &cluster.nodes[0], COUNT, |n| format!("t/{n:07}"))
}

fn deep<const COUNT: usize>(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    levels(options, &cluster.nodes[0], COUNT, |n| format!("t/{}/{}/{}/state", n % 100, n / 100 % 100, n / 10_000))
}

/// Retains messages, and goes through the pages of two levels of their tree.
fn levels(options: &RunOptions, node: &Daemon, count: usize, topic: fn(usize) -> String) -> Fallible<Metrics> {
    let (count, payload) = (options.count(count), vec![b'x'; options.payload]);
    publish(node.address(), 0..count, 1_000, |n| PublishTemplate::new(Version::V4, &topic(n), 1, true, &payload))?;
    let time = |prefix| {
        let mut cursor = String::new();
        median_ms(|| {
            let page =
                node.request(&format!("GET /api/v4/retainer/tree?prefix={prefix}&cursor={cursor}"), &json!({}))?;
            cursor = page["cursor"].as_str().unwrap_or_default().to_owned();
            let is_right = page["count"] == count && !page["branches"][0].is_null();
            if is_right { Ok(()) } else { Err(format!("the level has {} of {count} topics", page["count"]).into()) }
        })
    };
    repeat(options, || Ok(label(LEVELS, [time("t")?, time("t/")?])))
}

fn save(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(MANY));
    fill(options, own_topic, count, 1_000)?;
    process::await_quiet(&options.brokers)?;
    let mut pairs = Pairs::clean(options, None, 1, Pace::Rate(2_000.0))?;
    pairs.round()?;
    let before = options.data()?;
    repeat(options, || {
        let (mut peak, mut seconds) = (before, Vec::new());
        let disturbance = pairs.disturbed_by(|| {
            process::run_when_idle();
            download(options, node, count, &mut peak).map(|time| seconds.push(time))
        })?;
        Ok([label(&SAVED, [median(seconds), (peak - before) / 1e6]), disturbance].concat())
    })
}

/// Reads the whole queue as fast as possible, and raises `peak` to the node's memory meanwhile. Returns the seconds.
fn download(options: &RunOptions, node: &Daemon, count: usize, peak: &mut f64) -> Fallible<f64> {
    let (begun, mut objects, mut last) = (Instant::now(), 0, Vec::new());
    let stream = node.send(&format!("GET /api/v4/clients/{}/mqueue_download", client_id(0)), &json!({}))?;
    for line in BufReader::with_capacity(256 << 10, stream).split(b'\n') {
        last = line?;
        objects += usize::from(last.starts_with(b"{"));
        if objects % 5_000 == 1 {
            *peak = peak.max(options.data()?);
        }
    }
    let is_complete = serde_json::from_slice::<Value>(&last)?["messages"] == count && objects == count + 1;
    if is_complete { Ok(begun.elapsed().as_secs_f64()) } else { Err("the saved queue lacks messages".into()) }
}
