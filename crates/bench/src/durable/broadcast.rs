//! Messages to very many offline sessions: the memory of the nodes, and the pauses of other clients.

use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};
use std::{io, thread};

use super::Options;
use super::clients::{client_id, create_offline, open, own_topic, resume};
use super::cluster::{Cluster, Node};
use super::setup::{Kind, Setup};
use crate::blocking::BlockingConnection;
use crate::fleet::ClientSpec;
use crate::wire::{self, Connect, Packet, PublishTemplate, Version};
use crate::{Fallible, process};

/// The default in a container of 512 MiB.
const SETTINGS: &str = "node.max_memory = 409MB\n";
const BROADCASTS: u16 = 200;
/// Enough to meet each shard of a node.
const BYSTANDERS: usize = 8;
const PING_EVERY: Duration = Duration::from_millis(5);
const LIMIT: Duration = Duration::from_secs(300);

pub(super) fn burst(options: &Options) -> Fallible<()> {
    let setup = Setup { settings: SETTINGS, ..Setup::ours(options, Kind::Quorum, 3) };
    let (mut cluster, sessions) = (Cluster::start(options, &setup)?, options.scaled(200_000));
    create_offline(&cluster, 0..sessions, |_| own_topic(0))?;
    println!("{BROADCASTS} messages at once to {sessions} offline sessions, with {}:", SETTINGS.trim());
    let begun = Instant::now();
    let (queued, pause) = beside_bystanders(&cluster, || broadcast(&cluster, BROADCASTS, options.payload_bytes))?;
    let refused = usize::from(BROADCASTS) - queued;
    println!("- {queued} are queued and {refused} refused, in {:.1?}", begun.elapsed());
    println!("- longest pause of another client: {pause:.1?}");
    print_peaks(&cluster, "peak memory")?;
    cluster.nodes.iter_mut().try_for_each(Node::kill)?;
    cluster.nodes.iter_mut().try_for_each(Node::start)?;
    for (node, number) in cluster.nodes.iter().zip([0, sessions / 2, sessions - 1]) {
        resume(node.address(), &client_id(number), queued, LIMIT)?;
    }
    print_peaks(&cluster, "after kill -9 of all nodes, sessions have these messages; peak memory")
}

pub(super) fn pause(options: &Options) -> Fallible<()> {
    let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 1))?;
    let sessions = options.scaled(1_000_000);
    create_offline(&cluster, 0..sessions, |_| own_topic(0))?;
    println!("One message to {sessions} offline sessions of one node (goal: a pause of 50 ms):");
    for _ in 0..options.rounds {
        let begun = Instant::now();
        let (queued, pause) = beside_bystanders(&cluster, || broadcast(&cluster, 1, options.payload_bytes))?;
        println!("- {queued} queued in {:.1?}; longest pause of another client: {pause:.1?}", begun.elapsed());
    }
    Ok(())
}

fn print_peaks(cluster: &Cluster, title: &str) -> Fallible<()> {
    let peak = |node: &Node| Ok((process::resident_peak(node.pid())? >> 20).to_string());
    println!("- {title}: {} MiB", cluster.nodes.iter().map(peak).collect::<Fallible<Vec<_>>>()?.join(", "));
    Ok(())
}

/// Sends messages without waiting. Returns the number that the broker has not refused.
fn broadcast(cluster: &Cluster, count: u16, bytes: usize) -> Fallible<usize> {
    let options = Connect::new(Version::V5, "back-end");
    let mut connection = BlockingConnection::open(cluster.nodes[0].address(), &options, PING_EVERY)?;
    for id in 1..=count {
        let payload = format!("{id:>bytes$}");
        PublishTemplate::new(Version::V5, &own_topic(0), 1, false, payload.as_bytes()).write(&mut connection.out, id);
    }
    let (begun, mut answers, mut queued) = (Instant::now(), 0, 0);
    while answers < count {
        connection.turn(|packet, _| {
            if let Packet::Ack { reason, .. } = packet {
                (answers, queued) = (answers + 1, queued + usize::from(reason < 0x80));
            }
        })?;
        if begun.elapsed() > LIMIT {
            return Err(format!("only {answers} messages are answered").into());
        }
    }
    Ok(queued)
}

/// Returns the result of the work, and the longest time for which a ping has waited meanwhile.
fn beside_bystanders<T>(cluster: &Cluster, work: impl FnOnce() -> Fallible<T>) -> Fallible<(T, Duration)> {
    let is_over = &AtomicBool::new(false);
    thread::scope(|scope| {
        let nodes = cluster.addresses().into_iter().cycle().take(BYSTANDERS * cluster.nodes.len());
        let all: Vec<_> = nodes.enumerate().map(|(n, node)| scope.spawn(move || ping(node, n, is_over))).collect();
        let result = work();
        is_over.store(true, Ordering::Relaxed);
        let mut longest = Duration::ZERO;
        for bystander in all {
            longest = longest.max(bystander.join().map_err(|_| "a bystander has panicked")??);
        }
        Ok((result?, longest))
    })
}

fn ping(address: SocketAddr, number: usize, is_over: &AtomicBool) -> io::Result<Duration> {
    let mut connection = open(address, &ClientSpec::clean(format!("bystander-{number}")), None)?;
    let mut longest = Duration::ZERO;
    while !is_over.load(Ordering::Relaxed) {
        let (begun, mut is_answered) = (Instant::now(), false);
        wire::ping(&mut connection.out);
        while !is_answered && begun.elapsed() < LIMIT {
            connection.turn(|packet, _| is_answered |= matches!(packet, Packet::PingResp))?;
        }
        longest = longest.max(begun.elapsed());
        thread::sleep(PING_EVERY);
    }
    Ok(longest)
}
