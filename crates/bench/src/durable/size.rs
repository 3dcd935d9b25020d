//! Memory and disk space of offline sessions and their messages, on three nodes.

use std::thread;
use std::time::{Duration, Instant};

use super::clients::{await_packets, client_id, create_offline, open, own_topic, publish, resume};
use super::cluster::{Cluster, Node};
use super::setup::{Kind, Setup};
use super::{Options, disk};
use crate::fleet::ClientSpec;
use crate::wire::{Packet, PublishTemplate, Version};
use crate::{Fallible, process};

const FAN_OUT_MESSAGES: usize = 100;
/// Sessions that are created before the measurement, so that it leaves out the buffers of connections.
const WARM_UP_SESSIONS: usize = 5_000;
const QUEUED: usize = 3;
const READING_BYTES: usize = 20;
const PASSING_BYTES: usize = 450;
const LIMIT: Duration = Duration::from_secs(10);

pub(super) fn fan_out(options: &Options) -> Fallible<()> {
    let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 3))?;
    let (sessions, bytes) = (options.scaled(10_000), options.payload_bytes);
    create_offline(&cluster, 0..sessions, |_| own_topic(0))?;
    println!(
        "One message of {bytes} bytes to {sessions} offline sessions (mean of {FAN_OUT_MESSAGES}, sent one by one):"
    );
    let topics = vec![own_topic(0); FAN_OUT_MESSAGES];
    print_growth(&cluster, topics.len(), || publish(cluster.nodes[0].address(), &topics, bytes, 1))?;
    Ok(resume(cluster.nodes[1].address(), &client_id(sessions - 1), topics.len(), LIMIT)?)
}

pub(super) fn sessions_and_messages(options: &Options) -> Fallible<()> {
    let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 3))?;
    let (sessions, bytes) = (options.scaled(200_000), options.payload_bytes);
    create_offline(&cluster, sessions..sessions + options.scaled(WARM_UP_SESSIONS), own_topic)?;
    println!("One offline session with a filter of its own (mean of {sessions}):");
    print_growth(&cluster, sessions, || create_offline(&cluster, 0..sessions, own_topic))?;
    let topics: Vec<String> = (0..sessions).map(own_topic).collect();
    for number in 1..=QUEUED {
        println!(
            "\nMessage {number} of a queue, with its payload of {bytes} bytes (goal for the first: 64 of memory):"
        );
        print_growth(&cluster, sessions, || publish(cluster.nodes[0].address(), &topics, bytes, 100))?;
    }
    Ok(resume(cluster.nodes[1].address(), &client_id(sessions - 1), QUEUED, LIMIT)?)
}

pub(super) fn long_queue(options: &Options) -> Fallible<()> {
    let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 3))?;
    let (topics, bytes) = (vec![own_topic(0); options.scaled(1_000_000)], options.payload_bytes);
    create_offline(&cluster, 0..1, own_topic)?;
    let fill = |topics| publish(cluster.nodes[0].address(), topics, bytes, 1_000);
    // The first messages fill buffers and caches.
    fill(&topics[..topics.len() / 2])?;
    println!(
        "One message of {bytes} bytes in a long queue (mean of {}; goal: 32 of memory, payload + 100 of disk):",
        topics.len()
    );
    print_growth(&cluster, topics.len(), || fill(&topics))
}

/// Small messages wait, and the larger ones between them have been taken.
pub(super) fn small_messages(options: &Options) -> Fallible<()> {
    let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 1))?;
    let (node, count) = (&cluster.nodes[0], options.scaled(400_000));
    create_offline(&cluster, 0..2, own_topic)?;
    let mut connection = open(node.address(), &ClientSpec::clean("filler".to_owned()), None)?;
    for batch in Vec::from_iter(0..count).chunks(100) {
        for (id, number) in (1..).step_by(2).zip(batch) {
            for (session, bytes) in [(0, READING_BYTES), (1, PASSING_BYTES)] {
                let payload = format!("{number:>bytes$}");
                PublishTemplate::new(Version::V4, &own_topic(session), 1, false, payload.as_bytes())
                    .write(&mut connection.out, id + session as u16);
            }
        }
        await_packets(&mut connection, 2 * batch.len(), |packet| matches!(packet, Packet::Ack { .. }))?;
    }
    resume(node.address(), &client_id(1), count, 12 * LIMIT)?;
    let queued = (count * (READING_BYTES + own_topic(0).len())) as f64;
    let (begun, times) = (Instant::now(), || disk::allocated(&node.data_dir().join("replica")) as f64 / queued);
    while times() > 5.0 && begun.elapsed() < 6 * LIMIT {
        thread::sleep(Duration::from_secs(1));
    }
    println!(
        "{count} messages of {READING_BYTES} bytes, with one of {PASSING_BYTES} bytes between each two that its client has taken:\n\
         - after {:.0?} the journal has {:.1} times their size with topic (goal: 5)",
        begun.elapsed(),
        times()
    );
    Ok(resume(node.address(), &client_id(0), count, 12 * LIMIT)?)
}

/// Runs a step, and prints the growth of each node divided by `count`.
fn print_growth(cluster: &Cluster, count: usize, step: impl FnOnce() -> Fallible<()>) -> Fallible<()> {
    let before = usage(cluster)?;
    step()?;
    let after = usage(cluster)?;
    for (at, name) in ["resident memory", "data in files", "dirtied page cache, an upper limit of the data written"]
        .iter()
        .enumerate()
    {
        let growth = before.iter().zip(&after).map(|(old, new)| new[at] as f64 - old[at] as f64);
        let cells: Vec<String> = growth.map(|bytes| format!("{:.0}", bytes / count as f64)).collect();
        println!("- {name}: {} bytes on the three nodes", cells.join(", "));
    }
    Ok(())
}

/// Returns resident, stored and written bytes of each node, once all nodes have the whole log and none writes a checkpoint.
fn usage(cluster: &Cluster) -> Fallible<Vec<[u64; 3]>> {
    let stored = || cluster.nodes.iter().map(|node| disk::stored(&node.data_dir())).collect::<Vec<_>>();
    let (begun, mut last) = (Instant::now(), Vec::new());
    while std::mem::replace(&mut last, stored()) != last {
        if begun.elapsed() > 3 * LIMIT {
            return Err("the nodes do not stop writing".into());
        }
        thread::sleep(Duration::from_secs(1));
    }
    cluster.await_leader()?;
    let of =
        |node: &Node| Ok([process::resident(node.pid())?, disk::stored(&node.data_dir()), disk::written(node.pid())?]);
    cluster.nodes.iter().map(of).collect()
}
