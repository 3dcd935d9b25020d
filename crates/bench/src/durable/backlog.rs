//! One queue that exceeds the memory of its nodes: through `kill -9`, and while a node catches up.

use std::ops::Range;
use std::thread;
use std::time::{Duration, Instant};

use super::clients::{await_packets, client_id, create_offline, open, own_topic, resume};
use super::cluster::{Cluster, Node};
use super::setup::{Kind, Setup};
use super::{Options, disk};
use crate::fleet::ClientSpec;
use crate::wire::{Ack, Packet, PublishTemplate, Version, ack};
use crate::{Fallible, process};

const SETTINGS: &str = "node.max_memory = 128MB\n";
const PAYLOAD_BYTES: u64 = 10_000;
const WINDOW: usize = 100;
const LIMIT: Duration = Duration::from_secs(90);
const CATCH_UP_LIMIT: Duration = Duration::from_secs(600);
/// A drained node keeps less than this of log and spare files.
const DRAINED_BYTES: u64 = 128 << 20;
const MB: f64 = 1e6;

pub(super) fn through_kill(options: &Options, nodes: usize) -> Fallible<()> {
    let (mut cluster, count) = start(options, nodes)?;
    let begun = Instant::now();
    fill(&cluster.nodes[0], 0..count)?;
    println!("- all accepted in {:.1?}", begun.elapsed());
    await_copies(&cluster)?;
    print_each(&cluster, "peak memory, MB", peak)?;
    print_each(&cluster, "disk for a message beyond its payload, bytes (goal: 100)", |node| {
        Ok(journal(node) / count as f64 - PAYLOAD_BYTES as f64)
    })?;
    print_each(&cluster, "write_bytes to the log (goal: 1.2)", |node| {
        Ok(disk::written(node.pid())? as f64 / journal(node))
    })?;
    print_each(&cluster, "wchar to the log", |node| Ok(disk::passed(node.pid())? as f64 / journal(node)))?;

    // The kill follows an acknowledgement at once.
    fill(&cluster.nodes[0], count..count + 1)?;
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    let begun = Instant::now();
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    cluster.nodes.iter().try_for_each(|node| resume(node.address(), "probe0", 0, LIMIT))?;
    println!("- after kill -9 of all nodes, each has resumed a session in {:.2?} (goal: 5 s)", begun.elapsed());
    drain(&cluster.nodes[nodes - 1], count + 1)?;
    print_each(&cluster, "peak memory since the restart, MB", peak)?;
    print_each(&cluster, "written since the restart, MB", |node| Ok(disk::written(node.pid())? as f64 / MB))?;
    let begun = Instant::now();
    while begun.elapsed() < LIMIT && cluster.nodes.iter().any(|node| journal(node) > DRAINED_BYTES as f64) {
        thread::sleep(Duration::from_secs(1));
    }
    print_each(&cluster, &format!("disk {} s later, MB", begun.elapsed().as_secs()), |node| Ok(journal(node) / MB))
}

/// A follower misses a hundredth of the queue, and then a quarter.
pub(super) fn returning_node(options: &Options) -> Fallible<()> {
    let (mut cluster, count) = start(options, 3)?;
    let absences = [count.div_ceil(100), count / 4];
    let mut next = count - absences.iter().sum::<u64>();
    fill(&cluster.nodes[0], 0..next)?;
    let mut follower = 0;
    for missed in absences {
        let leader = await_copies(&cluster)?;
        follower = (leader + 1) % 3;
        cluster.nodes[follower].kill()?;
        fill(&cluster.nodes[leader], next..next + missed)?;
        next += missed;
        let begun = Instant::now();
        cluster.nodes[follower].start()?;
        resume(cluster.nodes[follower].address(), "probe0", 0, CATCH_UP_LIMIT)?;
        await_copies(&cluster)?;
        let bytes = (missed * PAYLOAD_BYTES) as f64;
        let ratio = cluster.nodes[follower].received()? as f64 / bytes;
        println!(
            "- a node has missed {:.1} MB of payloads, and receives {ratio:.2} times that in {:.1?} (goal: 1.2)",
            bytes / MB,
            begun.elapsed()
        );
    }
    drain(&cluster.nodes[follower], count)
}

pub(super) fn new_node(options: &Options) -> Fallible<()> {
    let (mut cluster, count) = start(options, 2)?;
    fill(&cluster.nodes[0], 0..count)?;
    let least = process::resident(cluster.nodes[0].pid())?.min(process::resident(cluster.nodes[1].pid())?) as f64 / MB;
    let begun = Instant::now();
    cluster.grow(options, &setup(options, 1))?;
    await_copies(&cluster)?;
    println!("- a third node votes after {:.1?}", begun.elapsed());
    print_each(&cluster, "peak memory, MB", peak)?;
    println!(
        "- its peak is {:+.1} MB from its smaller peer before the join (goal: +64)",
        peak(&cluster.nodes[2])? - least
    );
    drain(&cluster.nodes[2], count)
}

fn setup(options: &Options, nodes: usize) -> Setup {
    Setup { settings: SETTINGS, ..Setup::ours(options, Kind::Quorum, nodes) }
}

/// Returns nodes with one absent session, and the number of messages for it.
fn start(options: &Options, nodes: usize) -> Fallible<(Cluster, u64)> {
    let (cluster, count) = (Cluster::start(options, &setup(options, nodes))?, options.backlog_bytes / PAYLOAD_BYTES);
    create_offline(&cluster, 0..1, own_topic)?;
    println!("{count} messages of {PAYLOAD_BYTES} bytes for an absent session, with {}:", SETTINGS.trim());
    Ok((cluster, count))
}

fn payload(number: u64) -> Vec<u8> {
    format!("{number:>10}").repeat(PAYLOAD_BYTES as usize / 10).into_bytes()
}

fn fill(node: &Node, numbers: Range<u64>) -> Fallible<()> {
    let mut connection = open(node.address(), &ClientSpec::clean("filler".to_owned()), None)?;
    for batch in Vec::from_iter(numbers).chunks(WINDOW) {
        for (id, number) in (1..).zip(batch) {
            PublishTemplate::new(Version::V4, &own_topic(0), 1, false, &payload(*number))
                .write(&mut connection.out, id);
        }
        await_packets(&mut connection, batch.len(), |packet| matches!(packet, Packet::Ack { .. }))
            .map_err(|e| format!("not accepted after {} messages: {e}", batch[0]))?;
    }
    Ok(())
}

/// Takes the queue on one connection, and compares each byte.
fn drain(node: &Node, count: u64) -> Fallible<()> {
    let mut connection = open(node.address(), &ClientSpec::persistent(client_id(0)), None)?;
    let begun = Instant::now();
    let (mut next, mut heard_at, mut is_intact) = (0, begun, true);
    while next < count {
        connection.turn(|packet, out| {
            if let Packet::Publish { id, payload: got, .. } = packet {
                is_intact &= got == payload(next);
                (next, heard_at) = (next + u64::from(is_intact), Instant::now());
                ack(out, Ack::PubAck, id);
            }
        })?;
        if !is_intact || heard_at.elapsed() > LIMIT {
            return Err(format!("message {next} of {count} is missing, damaged or out of order").into());
        }
    }
    println!("- drained whole and in order in {:.1?}", begun.elapsed());
    Ok(connection.flush()?)
}

/// Like [`Cluster::await_leader`], with time for a large copy.
fn await_copies(cluster: &Cluster) -> Fallible<usize> {
    let begun = Instant::now();
    loop {
        let leader = cluster.await_leader();
        if leader.is_ok() || begun.elapsed() > CATCH_UP_LIMIT {
            return leader;
        }
    }
}

fn journal(node: &Node) -> f64 {
    disk::allocated(&node.data_dir().join("replica")) as f64
}

fn peak(node: &Node) -> Fallible<f64> {
    Ok(process::resident_peak(node.pid())? as f64 / MB)
}

fn print_each(cluster: &Cluster, name: &str, value: impl Fn(&Node) -> Fallible<f64>) -> Fallible<()> {
    let cells = cluster.nodes.iter().map(|node| Ok(format!("{:.2}", value(node)?)));
    println!("- {name}: {}", cells.collect::<Fallible<Vec<_>>>()?.join(", "));
    Ok(())
}
