//! The cost of a durable message by the number of nodes, with one session group and with twelve. A small host cannot show the rate of
//! many machines, so this part measures CPU time and bytes, and calculates the capacity from them.

use std::time::Duration;
use std::{fs, thread};

use super::clients::{create_offline, own_topic, publish};
use super::cluster::{Cluster, Node};
use super::rate::{WARM_UP, connect_pairs};
use super::setup::{Kind, Setup};
use super::{Options, disk};
use crate::Fallible;
use crate::process::{self, Usage};
use crate::report::capacity::{self, NineNodes};
use crate::traffic::{Pace, RunLength};
use crate::verify::Faults;

/// Enough sessions that each group has about the same number.
const PAIRS: usize = 1_200;
const SINGLE_PER_SECOND: f64 = 3_000.0;
const FULL_WINDOW: u64 = 16;
const QUEUED_BYTES: usize = 1_000;
const IDLE: Duration = Duration::from_secs(5);

/// The CPU time for one message, in seconds.
struct MessageCost {
    all_nodes: f64,
    busiest_thread: f64,
}

pub(super) fn run(options: &Options) -> Fallible<()> {
    println!(
        "QoS 1 messages of {} bytes to connected persistent sessions on other nodes, and of {QUEUED_BYTES} bytes to absent ones.\n\n\
         | groups | nodes | idle node, % of a core | CPU of all nodes for a single message | p99 | the same at full load | of the busiest thread \
         | bytes between nodes for a queued byte | share of the fullest node |\n|---|---|---|---|---|---|---|---|---|",
        options.payload_bytes
    );
    let mut of_nine = [NineNodes::default(); 2];
    for nodes in [3, 6, 9] {
        for (groups, last) in [1, 12].into_iter().zip(&mut of_nine) {
            *last = print_row(options, nodes, groups)?;
        }
    }
    let file = options.dir.join("capacity.svg");
    fs::write(&file, capacity::plot(of_nine))?;
    println!("\nThe capacity by nodes is plotted in {}", file.display());
    Ok(())
}

fn print_row(options: &Options, nodes: usize, groups: u8) -> Fallible<NineNodes> {
    let settings = if groups > 1 { "mqtt.session_groups = 12\n" } else { "" };
    let cluster = Cluster::start(options, &Setup { settings, ..Setup::ours(options, Kind::Quorum, nodes) })?;
    let idle = idle_share(&cluster)?;
    let (sent, fullest) = fill_queues(options, &cluster)?;
    let (mut connections, mut traffic) = connect_pairs(options, &cluster, options.scaled(PAIRS))?;
    let mut measure = |pace| -> Fallible<_> {
        traffic.set_pace(pace);
        let (pids, length) = (cluster.pids(), RunLength::Time { warm: WARM_UP, measure: options.measure });
        let before = process::cpu_by_thread(&pids)?;
        let run = traffic.run(&mut connections, &pids, length)?;
        if run.faults != Faults::default() || run.refused > 0 {
            return Err(format!("{:?}, {} refused", run.faults, run.refused).into());
        }
        let after = process::cpu_by_thread(&pids)?.into_iter();
        let used: Vec<f64> =
            after.map(|(id, cpu)| (cpu - before.get(&id).copied().unwrap_or_default()).as_secs_f64()).collect();
        let (all_nodes, most) = (1.0 / run.per_cpu_second(), used.iter().copied().fold(0.0, f64::max));
        let cost = MessageCost { all_nodes, busiest_thread: all_nodes * most / used.iter().sum::<f64>() };
        Ok((cost, run.latency.quantile(0.99)))
    };
    let ((single, p99), (full, _)) = (measure(Pace::Rate(SINGLE_PER_SECOND))?, measure(Pace::Window(FULL_WINDOW))?);
    println!(
        "| {groups} | {nodes} | {:.2} | {:.0} µs | {p99:.1?} | {:.1} µs | {:.2} µs | {sent:.1} | {:.0} % |",
        100.0 * idle,
        1e6 * single.all_nodes,
        1e6 * full.all_nodes,
        1e6 * full.busiest_thread,
        100.0 * fullest
    );
    Ok(NineNodes { busiest_thread: full.busiest_thread })
}

/// Returns the mean share of a core that a node without clients uses.
fn idle_share(cluster: &Cluster) -> Fallible<f64> {
    let before = Usage::of(&cluster.pids())?;
    thread::sleep(IDLE);
    Ok(Usage::of(&cluster.pids())?.since(before).cpu.div_duration_f64(IDLE) / cluster.nodes.len() as f64)
}

/// Queues messages for absent sessions through all nodes. Returns the bytes between the nodes for one queued byte, and the largest share
/// of the queued bytes that one node stores.
fn fill_queues(options: &Options, cluster: &Cluster) -> Fallible<(f64, f64)> {
    let sessions = options.scaled(PAIRS)..2 * options.scaled(PAIRS);
    create_offline(cluster, sessions.clone(), own_topic)?;
    let stored = |node: &Node| disk::stored(&node.data_dir()) as f64;
    let received = || cluster.nodes.iter().map(Node::received).sum::<Fallible<u64>>();
    let (sizes, earlier): (Vec<f64>, _) = (cluster.nodes.iter().map(stored).collect(), received()?);
    let topics: Vec<String> =
        sessions.cycle().take(options.scaled(50_000) / cluster.nodes.len()).map(own_topic).collect();
    // These connections are closed before the next count, which therefore has only the bytes between nodes.
    cluster.nodes.iter().try_for_each(|node| publish(node.address(), &topics, QUEUED_BYTES, 500))?;
    cluster.await_replicas()?;
    let queued = (topics.len() * cluster.nodes.len() * QUEUED_BYTES) as f64;
    let fullest = cluster.nodes.iter().zip(sizes).map(|(node, size)| stored(node) - size).fold(0.0, f64::max);
    Ok((received()?.saturating_sub(earlier) as f64 / queued, fullest / queued))
}
