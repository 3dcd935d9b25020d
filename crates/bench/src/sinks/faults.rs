//! A sink is away or a node dies: the time until records flow again, and the check that none is missing.

use std::thread;
use std::time::{Duration, Instant};

use rustix::process::Signal;

use super::publishers::Publishers;
use super::rule::{AT_LEAST_ONCE, BEST_EFFORT};
use super::server::{Server, System};
use super::table::Table;
use crate::durable::{Cluster, Kind, Options, Setup, retry};
use crate::rules::READING;
use crate::{Fallible, process};

const MEMORY: &str = "node.max_memory = 128MB\n";
/// The back-off has reached its longest wait by then.
const AWAY_SECONDS: usize = 15;
const RETURN_LIMIT: Duration = Duration::from_secs(60);

pub(super) fn outage(options: &Options) -> Fallible<()> {
    let mut server = Server::create(System::Postgres, &options.dir)?;
    let cluster = Cluster::start(options, &Setup { settings: MEMORY, ..Setup::ours(options, Kind::Quorum, 3) })?;
    AT_LEAST_ONCE.create(&cluster, &server)?;
    let payload_bytes = options.payload_bytes.max(READING.len());
    let mut publishers = Publishers::connect(&cluster, &[0, 1, 2], payload_bytes)?;
    let early = publishers.send(1)?;
    Table::open(&server)?.verify(early)?;
    println!("PostgreSQL is killed. at_least_once on three nodes with {}:", MEMORY.trim());
    print_memory(&cluster)?;
    server.kill()?;

    let begun = Instant::now();
    let count = publishers.send(options.backlog_bytes / payload_bytes as u64)?;
    println!("- {count} messages of {payload_bytes} bytes are acknowledged in {:.1?}", begun.elapsed());
    print_memory(&cluster)?;

    server.start()?;
    let (begun, mut table) = (Instant::now(), Table::open(&server)?);
    table.await_number("SELECT count(DISTINCT (clientid, payload)) FROM readings", early + 1)?;
    println!("- the first batch arrives {:.2?} after its return (goal 6 s)", begun.elapsed());
    table.await_ids(early + count)?;
    println!("- the last one arrives after {:.1?}", begun.elapsed());
    println!("- 0 missing, first copies in order, {} duplicates", table.verify(early + count)?);
    print_memory(&cluster)
}

fn print_memory(cluster: &Cluster) -> Fallible<()> {
    let peaks = cluster.nodes.iter().map(|node| Ok(process::resident_peak(node.pid())? / 1_000_000));
    println!("- peak memory of the nodes so far: {:?} MB", peaks.collect::<Fallible<Vec<_>>>()?);
    Ok(())
}

pub(super) fn returns(options: &Options) -> Fallible<()> {
    let away = Duration::from_secs(options.scaled(AWAY_SECONDS) as u64);
    println!("From the return of a sink after {away:?} until it confirms the first batch (goal 6 s):");
    for system in [System::Postgres, System::MySql, System::Redis, System::Kafka] {
        let mut server = Server::create(system, &options.dir)?;
        let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 1))?;
        let rules = [BEST_EFFORT, AT_LEAST_ONCE];
        rules.iter().try_for_each(|rule| rule.create(&cluster, &server))?;
        let mut publishers = Publishers::connect(&cluster, &[0], READING.len())?;
        let settle = |count| rules.iter().try_for_each(|rule| rule.await_delivered(&cluster, count));
        settle(publishers.send(1)?)?;
        for is_killed in [false, true].into_iter().filter(|is_killed| !is_killed || system != System::Kafka) {
            let before = publishers.acknowledged();
            if is_killed {
                server.kill()?
            } else {
                server.signal(Signal::STOP)?
            }
            publishers.send(1_000)?;
            thread::sleep(away);
            if is_killed {
                server.start()?
            } else {
                server.signal(Signal::CONT)?
            }
            let (begun, mut waiting) = (Instant::now(), rules.to_vec());
            while let Some(rule) = waiting.pop() {
                if rule.delivered(&cluster)?[0] > before {
                    let fault = if is_killed { "killed" } else { "hanging" };
                    println!("- {system:?} was {fault}, {}: {:.2?}", rule.0, begun.elapsed());
                } else if begun.elapsed() > RETURN_LIMIT {
                    return Err(format!("{} does not go on with {system:?}", rule.0).into());
                } else {
                    waiting.insert(0, rule);
                    thread::sleep(Duration::from_millis(20));
                }
            }
            settle(publishers.acknowledged())?;
        }
    }
    Ok(())
}

pub(super) fn fail_over(options: &Options) -> Fallible<()> {
    let server = Server::create(System::Postgres, &options.dir)?;
    let mut cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 3))?;
    AT_LEAST_ONCE.create(&cluster, &server)?;
    let mut table = Table::open(&server)?;
    println!(
        "From kill -9 of the sending node until PostgreSQL has its backlog and a later message of each client (goal 5 s):"
    );
    for _ in 0..options.scaled(6) {
        let (leader, victim) = (cluster.await_leader()?, sending_node(&cluster, &mut table)?);
        let mut publishers = Publishers::connect(&cluster, &[(victim + 1) % 3, (victim + 2) % 3], READING.len())?;
        table.clear()?;
        table.await_ids(publishers.send(options.scaled(20_000) as u64)? / 2)?;
        let begun = Instant::now();
        cluster.nodes[victim].kill()?;
        publishers.send(1)?;
        let count = publishers.acknowledged();
        table.await_messages(count)?;
        let (time, role) = (begun.elapsed(), if victim == leader { "the leader" } else { "a follower" });
        println!(
            "- {role}: {time:.2?}; 0 of {count} missing, first copies in order, {} duplicates",
            table.verify(count)?
        );
        cluster.nodes[victim].start()?;
    }
    Ok(())
}

/// Publishes some messages, and returns the node that has delivered them.
fn sending_node(cluster: &Cluster, table: &mut Table) -> Fallible<usize> {
    table.clear()?;
    let before = AT_LEAST_ONCE.delivered(cluster)?;
    table.await_messages(Publishers::connect(cluster, &[0, 1, 2], READING.len())?.send(1)?)?;
    retry(|| {
        let after = AT_LEAST_ONCE.delivered(cluster)?;
        Ok(after.iter().zip(&before).position(|(after, before)| after > before).ok_or("no node counts a delivery")?)
    })
}
