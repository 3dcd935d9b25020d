//! The time from `kill -9` of a node until its clients have their queues from the other nodes.

use std::time::{Duration, Instant};
use std::{io, thread};

use super::Options;
use super::clients::{client_id, own_topic, publish, resume, subscribe};
use super::cluster::Cluster;
use super::setup::{Kind, Setup};
use crate::Fallible;
use crate::histogram::Histogram;

const NODES: usize = 3;
const CLIENTS: usize = 20;
const QUEUED: usize = 10;
const LIMIT: Duration = Duration::from_secs(20);

pub(super) fn run(options: &Options) -> Fallible<()> {
    let mut cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, NODES))?;
    let kills = options.scaled(10);
    println!(
        "From kill -9 until a client has its {QUEUED} messages from another node; {CLIENTS} clients for each kill:"
    );
    for (offset, role) in ["the leader", "a follower"].into_iter().enumerate() {
        let mut times = Histogram::default();
        for kill in 0..kills {
            let victim = (cluster.await_leader()? + offset) % NODES;
            for time in fail_over(options, &mut cluster, victim, (offset * kills + kill) * CLIENTS)? {
                times.record(time.as_nanos() as u64);
            }
            cluster.nodes[victim].start()?;
        }
        let [p50, p99, max] = [0.5, 0.99, 1.0].map(|share| times.quantile(share));
        println!("- {kills} kills of {role}: p50 {p50:.2?}, p99 {p99:.2?}, longest {max:.2?}");
    }
    Ok(())
}

/// Kills a node whose clients have not read their messages yet. Returns the time of each client.
fn fail_over(options: &Options, cluster: &mut Cluster, victim: usize, first: usize) -> Fallible<Vec<Duration>> {
    let (mut connections, numbers) = (cluster.connections()?, first..first + CLIENTS);
    subscribe(&mut connections, numbers.clone(), |_| victim, own_topic)?;
    let topics: Vec<String> = numbers.clone().cycle().take(CLIENTS * QUEUED).map(own_topic).collect();
    publish(cluster.nodes[victim].address(), &topics, options.payload_bytes, CLIENTS)?;
    let killed_at = Instant::now();
    cluster.nodes[victim].kill()?;
    let clients: Vec<_> = numbers
        .map(|n| {
            let address = cluster.nodes[(victim + 1 + n % (NODES - 1)) % NODES].address();
            thread::spawn(move || resume(address, &client_id(n), QUEUED, LIMIT).map(|()| killed_at.elapsed()))
        })
        .collect();
    Ok(clients.into_iter().map(|client| client.join().expect("a client does not panic")).collect::<io::Result<_>>()?)
}
