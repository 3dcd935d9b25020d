//! The routing tables as they grow: the time of a look-up and the memory of a filter, for three shapes of filters. Uses the table of a
//! shard and the `Interest` of a node directly, without a broker.

use std::hint::black_box;

use broker::routing::routes::{Change, Destination, Interest, Member, Table};

use crate::cluster::Setup;
use crate::dice::Dice;
use crate::load::{Load, Metric, Metrics, RunOptions, label, lower, table};
use crate::{Fallible, process};

const SIZES: [usize; 4] = [1_000, 10_000, 100_000, 1_000_000];
const BYTES: &[Metric] = &[
    lower("bytes_1k", "bytes of each of 1,000"),
    lower("bytes_10k", "of 10,000"),
    lower("bytes_100k", "of 100,000"),
    lower("bytes_1m", "of 1,000,000"),
];
const TIMES: &[Metric] = &[
    lower("ns_1k", "ns of a look-up among 1,000"),
    lower("ns_10k", "among 10,000"),
    lower("ns_100k", "among 100,000"),
    lower("ns_1m", "among 1,000,000"),
];

/// Each row is a process, so they share no memory.
const MEMORY: Load = table("routes", Setup::bare(0), BYTES).once();
const TIME: Load = Load { metrics: TIMES, ..MEMORY };

pub(super) const ROWS: &[Load] = &[
    TIME.row("match-plain", "`device/N/state`", |options, _| look_ups(options, PLAIN, PLAIN)),
    TIME.row("match-wildcard", "`device/N/+`", |options, _| look_ups(options, WILDCARD, PLAIN)),
    TIME.row("match-deep", "`site/+/hall/N/#`", |options, _| look_ups(options, DEEP, DEEP_TOPIC)),
    MEMORY.row("filters-plain", "filters `device/N/state`", |options, _| filters(options, PLAIN)),
    MEMORY.row("filters-wildcard", "filters `device/N/+`", |options, _| filters(options, WILDCARD)),
    MEMORY.row("filters-deep", "filters `site/+/hall/N/#`", |options, _| filters(options, DEEP)),
    MEMORY.row("routes-plain", "routes of another node, `device/N/state`", |options, _| routes(options, PLAIN)),
    MEMORY.row("routes-wildcard", "routes of another node, `device/N/+`", |options, _| routes(options, WILDCARD)),
    MEMORY.row("routes-deep", "routes of another node, `site/+/hall/N/#`", |options, _| routes(options, DEEP)),
];

/// Returns the filter or the topic with a number.
type Shape = fn(usize) -> String;

const PLAIN: Shape = |n| format!("device/{n}/state");
const WILDCARD: Shape = |n| format!("device/{n}/+");
const DEEP: Shape = |n| format!("site/+/hall/{n}/#");
const DEEP_TOPIC: Shape = |n| format!("site/a/hall/{n}/line/3/motor");

/// A session as a shard's table stores it.
#[derive(Clone, Copy)]
struct Session(u32, #[allow(dead_code, reason = "it has the size of the subscription options")] u32);

impl Member for Session {
    fn key(&self) -> u64 {
        u64::from(self.0)
    }
}

/// Each topic matches one filter. They come in random order.
fn look_ups(options: &RunOptions, filter: Shape, topic: Shape) -> Fallible<Metrics> {
    let (mut dice, mut times, own) = (Dice::new(1, "topics"), Vec::new(), std::process::id());
    for count in SIZES.map(|size| options.count(size)) {
        let mut table = Table::new(1);
        for n in 0..count {
            table.insert(filter(n), Session(n as u32, 0));
        }
        let topics = Vec::from_iter((0..options.count(200_000)).map(|_| topic(dice.roll(0..count as u64) as usize)));
        let (begun, mut found) = (process::cpu(own)?, 0);
        for topic in &topics {
            table.matches(topic, |_, sessions| found += black_box(sessions).len());
        }
        times.push((process::cpu(own)? - begun).as_nanos() as f64 / topics.len() as f64);
        if found != topics.len() {
            return Err(format!("{found} of {} topics were found", topics.len()).into());
        }
    }
    Ok(label(TIMES, times))
}

fn filters(options: &RunOptions, filter: Shape) -> Fallible<Metrics> {
    let mut table = Table::new(1);
    bytes_of_each(options, |n| _ = black_box(&mut table).insert(filter(n), Session(n as u32, 0)))
}

/// A node has two copies of its `Interest`, which share the text. It knows two peers.
fn routes(options: &RunOptions, filter: Shape) -> Fallible<Metrics> {
    let mut copies = [Interest::new(1), Interest::new(1)];
    bytes_of_each(options, |n| {
        let change = Change::Add { destination: Destination::peer(n as u16 % 2), filter: filter(n).into() };
        black_box(&mut copies).iter_mut().for_each(|copy| copy.apply(&change));
    })
}

fn bytes_of_each(options: &RunOptions, mut add: impl FnMut(usize)) -> Fallible<Metrics> {
    let (before, mut added, mut bytes) = (process::resident(std::process::id())?, 0, Vec::new());
    for count in SIZES.map(|size| options.count(size)) {
        (std::mem::replace(&mut added, count)..count).for_each(&mut add);
        bytes.push(process::resident(std::process::id())?.saturating_sub(before) as f64 / count as f64);
    }
    Ok(label(BYTES, bytes))
}
