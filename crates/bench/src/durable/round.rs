//! The loads in which a commit round carries little, with two builds in turn.

use super::clients::{create_offline, own_topic};
use super::cluster::Cluster;
use super::rate::{WARM_UP, connect_pairs};
use super::setup::{Kind, Setup};
use super::{Options, median};
use crate::Fallible;
use crate::process::Usage;
use crate::traffic::{Measurement, Pace, RunLength};
use crate::verify::Faults;

/// A load. It returns a figure that is better if it is higher.
type Load = fn(&Options, Setup) -> Fallible<f64>;

const LOADS: [(&str, Load); 3] = [
    ("single messages per CPU-second on one node, relative to sessions in memory", single_messages),
    ("messages a second of 50 publishers with one in flight, on three nodes", waiting_publishers),
    ("persistent clients that connect, subscribe and disconnect per CPU-second, on one node", visits),
];

pub(super) fn run(options: &Options) -> Fallible<()> {
    let other = options.against.as_ref().ok_or("name the other build with --against")?;
    println!("| load | this build | the other | median of the ratios |\n|---|---|---|---|");
    for (name, load) in LOADS {
        let ours = || Setup::ours(options, Kind::Quorum, 1);
        let turn = |_| Ok((load(options, ours())?, load(options, Setup { program: other.clone(), ..ours() })?));
        let turns = (0..options.rounds).map(turn).collect::<Fallible<Vec<_>>>()?;
        let of = |figure: fn(&(f64, f64)) -> f64| median(turns.iter().map(figure));
        println!("| {name} | {:.2} | {:.2} | {:.2} |", of(|it| it.0), of(|it| it.1), of(|it| it.0 / it.1));
    }
    Ok(())
}

fn send(options: &Options, setup: &Setup, pairs: usize, pace: Pace) -> Fallible<Measurement> {
    let cluster = Cluster::start(options, setup)?;
    let (mut connections, mut traffic) = connect_pairs(options, &cluster, pairs)?;
    traffic.set_pace(pace);
    let length = RunLength::Time { warm: WARM_UP, measure: options.measure };
    let run = traffic.run(&mut connections, &cluster.pids(), length)?;
    if run.faults == Faults::default() { Ok(run) } else { Err(format!("{:?}", run.faults).into()) }
}

fn single_messages(options: &Options, setup: Setup) -> Fallible<f64> {
    let cost = |setup: &Setup| send(options, setup, options.scaled(2_000), Pace::Rate(10_000.0));
    let (durable, in_memory) = (cost(&setup)?, cost(&Setup { kind: Kind::Memory, ..setup })?);
    eprintln!("p50 {:.1?}, p99 {:.1?}", durable.latency.quantile(0.5), durable.latency.quantile(0.99));
    Ok(durable.per_cpu_second() / in_memory.per_cpu_second())
}

fn waiting_publishers(options: &Options, setup: Setup) -> Fallible<f64> {
    let run = send(options, &Setup { nodes: 3, ..setup }, 50, Pace::Window(1))?;
    Ok(run.delivered as f64 / run.time.as_secs_f64())
}

fn visits(options: &Options, setup: Setup) -> Fallible<f64> {
    let (cluster, count) = (Cluster::start(options, &setup)?, options.scaled(20_000));
    let before = Usage::of(&cluster.pids())?;
    create_offline(&cluster, 0..count, own_topic)?;
    Ok(count as f64 / Usage::of(&cluster.pids())?.since(before).cpu.as_secs_f64())
}
