//! Rate, latency and CPU time of QoS 1 messages to connected persistent sessions.

use std::time::Duration;

use super::clients::{own_topic, subscribe};
use super::cluster::Cluster;
use super::setup::{Kind, Setup};
use super::{Options, median};
use crate::Fallible;
use crate::connections::Connections;
use crate::fleet::{ClientSpec, connect_all, wait_idle};
use crate::traffic::{Pace, RunLength, Traffic};
use crate::verify::Faults;

const PAIRS: usize = 50;
/// A broker gets no window that it would need longer to drain, at the rate of its previous window.
const BACKLOG_SECONDS_MAX: f64 = 2.0;
pub(super) const WARM_UP: Duration = Duration::from_millis(500);

/// The messages of a run.
struct Rate {
    per_second: f64,
    per_cpu_second: f64,
}

pub(super) fn ours(options: &Options) -> Fallible<()> {
    print_head(options);
    let run = |kind, nodes| print_rows(options, &Setup::ours(options, kind, nodes));
    let (memory, local, quorum) = (run(Kind::Memory, 1)?, run(Kind::Local, 1)?, run(Kind::Quorum, 1)?);
    run(Kind::Quorum, 3)?;
    println!("\nMessages per CPU-second on one node, relative to memory:");
    for (at, window) in options.windows.iter().enumerate().take(memory.len().min(local.len()).min(quorum.len())) {
        println!(
            "- window {window}: local {:.2}, quorum {:.2}",
            local[at].per_cpu_second / memory[at].per_cpu_second,
            quorum[at].per_cpu_second / memory[at].per_cpu_second
        );
    }
    Ok(())
}

/// Runs two builds in turn, so that a change of the machine's speed meets both.
pub(super) fn against(options: &Options) -> Fallible<()> {
    let program = options.against.as_ref().ok_or("name the other build with --against")?;
    print_head(options);
    let mut summary = String::new();
    for (kind, nodes) in [(Kind::Memory, 1), (Kind::Local, 1), (Kind::Quorum, 1), (Kind::Quorum, 3)] {
        let ours = Setup::ours(options, kind, nodes);
        let other = Setup { name: format!("other {}", ours.name), program: program.clone(), ..ours };
        let turn = |_| Ok((print_rows(options, &ours)?, print_rows(options, &other)?));
        let turns = (0..options.rounds).map(turn).collect::<Fallible<Vec<_>>>()?;
        for (at, window) in options.windows.iter().enumerate() {
            let pairs = || turns.iter().filter_map(|(ours, other)| ours.get(at).zip(other.get(at)));
            let rate = median(pairs().map(|(ours, other)| ours.per_second / other.per_second));
            let cpu = median(pairs().map(|(ours, other)| ours.per_cpu_second / other.per_cpu_second));
            summary += &format!(
                "- {} on {nodes}, window {window}: {rate:.2} per second, {cpu:.2} per CPU-second\n",
                ours.name
            );
        }
    }
    print!("\nMessages relative to the other build, median of the turns (goal: 0.9):\n{summary}");
    Ok(())
}

pub(super) fn peers(options: &Options) -> Fallible<()> {
    print_head(options);
    let mut failures = Vec::new();
    for peer in &options.peers {
        for setup in Setup::of_peer(peer)? {
            if let Err(e) = print_rows(options, &setup) {
                failures.push(format!("{}, {} nodes: {e}", setup.name, setup.nodes));
            }
        }
    }
    if failures.is_empty() { Ok(()) } else { Err(failures.join("\n").into()) }
}

fn print_head(options: &Options) {
    println!(
        "{PAIRS} publishers, each with one persistent subscriber on the next node; QoS 1, {} bytes. \
         Latency is from PUBLISH to delivery.\n\n\
         | broker | nodes | window | messages/s | p50 | p99 | CPU per message | cores: brokers + load | at its PUBACK a message is |\n\
         |---|---|---|---|---|---|---|---|---|",
        options.payload_bytes
    );
}

/// Prints a row for each window, and returns the rate of each.
fn print_rows(options: &Options, setup: &Setup) -> Fallible<Vec<Rate>> {
    let cluster = Cluster::start(options, setup)?;
    let pids = cluster.pids();
    let (mut connections, mut traffic) = connect_pairs(options, &cluster, PAIRS)?;
    let (mut rates, mut rate) = (Vec::new(), f64::INFINITY);
    for &window in &options.windows {
        if PAIRS as f64 * window as f64 > rate * BACKLOG_SECONDS_MAX {
            break;
        }
        traffic.set_pace(Pace::Window(window));
        let run = traffic.run(&mut connections, &pids, RunLength::Time { warm: WARM_UP, measure: options.measure })?;
        rate = run.delivered as f64 / run.time.as_secs_f64();
        println!(
            "| {} | {} | {window} | {rate:.0} | {:.1?} | {:.1?} | {:.1}µs | {:.2} + {:.2} | {} |",
            setup.name,
            setup.nodes,
            run.latency.quantile(0.5),
            run.latency.quantile(0.99),
            1e6 / run.per_cpu_second(),
            run.broker_cpu.div_duration_f64(run.time),
            run.own_cpu.div_duration_f64(run.time),
            setup.promise(),
        );
        if run.faults != Faults::default() {
            return Err(format!("{:?}; very late messages count as lost", run.faults).into());
        }
        rates.push(Rate { per_second: rate, per_cpu_second: run.per_cpu_second() });
    }
    Ok(rates)
}

/// Connects clean publishers, each with a persistent subscriber on the next node.
pub(crate) fn connect_pairs(options: &Options, cluster: &Cluster, pairs: usize) -> Fallible<(Connections, Traffic)> {
    let mut connections = cluster.connections()?;
    let mut traffic = Traffic::new(options.payload_bytes, 1, 1, Pace::Window(1));
    let receivers = subscribe(&mut connections, 0..pairs, |n| n + 1, own_topic)?;
    let senders: Vec<_> = (0..pairs).map(|n| ClientSpec::clean(format!("p{n}")).at(n)).collect();
    let senders = connect_all(&mut connections, &senders, PAIRS)?;
    for (publisher, (n, (sender, receiver))) in (0..).zip(senders.into_iter().zip(receivers).enumerate()) {
        traffic.add_sender(&connections, sender, &own_topic(n), false);
        traffic.add_receiver(receiver, publisher, 1);
    }
    // Other nodes may learn a route shortly after its SUBACK.
    wait_idle(&mut connections, Duration::from_millis(200))?;
    Ok((connections, traffic))
}
