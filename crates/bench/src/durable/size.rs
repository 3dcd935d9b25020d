//! Memory and disk space of offline sessions and their messages, on three nodes.

use std::thread;
use std::time::{Duration, Instant};

use super::clients::{client_id, create_offline, own_topic, publish, resume};
use super::cluster::{Cluster, Node};
use super::setup::{Kind, Setup};
use super::{Options, disk};
use crate::{Fallible, process};

const FAN_OUT_MESSAGES: usize = 100;
/// Sessions that are created before the measurement, so that it leaves out the buffers of connections.
const WARM_UP_SESSIONS: usize = 5_000;
const QUEUED: usize = 2;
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
    let topics: Vec<String> = (0..sessions).cycle().take(sessions * QUEUED).map(own_topic).collect();
    println!("\nOne queued message, with its payload of {bytes} bytes (mean of {}):", topics.len());
    print_growth(&cluster, topics.len(), || publish(cluster.nodes[0].address(), &topics, bytes, 100))?;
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

/// Runs a step, and prints the growth of each node divided by `count`.
fn print_growth(cluster: &Cluster, count: usize, step: impl FnOnce() -> Fallible<()>) -> Fallible<()> {
    let before = usage(cluster)?;
    step()?;
    let after = usage(cluster)?;
    for (at, name) in
        ["resident memory", "data in files", "dirtied page cache, an upper limit of the data written"]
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
    let of = |node: &Node| {
        Ok([process::resident(node.pid())?, disk::stored(&node.data_dir()), disk::written(node.pid())?])
    };
    cluster.nodes.iter().map(of).collect()
}
