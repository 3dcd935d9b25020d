//! Comparisons of CPU time and rate. The sides of a comparison take turns, so that a change of the machine's speed meets all.

use std::fs;
use std::time::{Duration, Instant};

use super::publishers::Publishers;
use super::rule::{AT_LEAST_ONCE, BEST_EFFORT, Rule};
use super::server::{Server, System};
use super::subscriber::Subscriber;
use super::table::{BATCH_ROWS, INSERT, Table};
use crate::durable::{Cluster, Kind, Options, Setup, median};
use crate::fleet::ClientSpec;
use crate::rules::{Devices, READING, setup};
use crate::{Fallible, process};

/// Single messages in a second.
const RATE: usize = 20_000;
/// The same for three nodes, or for Mosquitto and its subscriber. Two cores cannot do much more.
const LOW_RATE: usize = 10_000;
/// Messages of a turn at full speed.
const FLOOD: usize = 200_000;
/// The default `batch_pool_size` of an action.
const CONNECTIONS: usize = 8;

pub(super) fn best_effort(options: &Options, system: System) -> Fallible<()> {
    let (server, rate) = (Server::create(system, &options.dir)?, options.scaled(RATE) as u64);
    let (plain, ours) = (Cluster::start(options, &setup(options))?, Cluster::start(options, &setup(options))?);
    BEST_EFFORT.create(&ours, &server)?;
    let (mut to_plain, mut to_ours) =
        (Devices::connect(&plain, Some("in/+"), rate)?, Devices::connect(&ours, None, rate)?);
    let rounds = Rounds::run(options, || {
        Ok([1e6 / to_plain.run(options.measure)?.cpu, through_sink(options, &ours, &mut to_ours, BEST_EFFORT)?])
    })?;
    println!("Messages per CPU-second of the node, at {rate} single messages a second:");
    rounds.print(0, "no rule, one subscriber");
    rounds.print_ratio(1, 0, "best_effort (goal 0.7)");
    Ok(())
}

pub(super) fn at_least_once(options: &Options) -> Fallible<()> {
    let (server, rate) = (Server::create(System::Postgres, &options.dir)?, options.scaled(LOW_RATE) as u64);
    // The subscriber may have as many messages in flight as the sink.
    let setup = Setup {
        settings: "node.shards = 1\nzone.external.max_inflight = 800\n",
        ..Setup::ours(options, Kind::Quorum, 3)
    };
    let (plain, ours) = (Cluster::start(options, &setup)?, Cluster::start(options, &setup)?);
    AT_LEAST_ONCE.create(&ours, &server)?;
    let leader = plain.nodes[plain.await_leader()?].address();
    let mut subscriber = Subscriber::connect(leader, &ClientSpec::persistent("subscriber".into()), None)?;
    let (mut to_plain, mut to_ours) = (Devices::connect(&plain, None, rate)?, Devices::connect(&ours, None, rate)?);
    let rounds = Rounds::run(options, || {
        let count = to_plain.count(options.measure);
        let base = Cost::of(&plain, || subscriber.receive(count, || to_plain.run(options.measure)))?;
        Ok([per_second(count, base.cpu), through_sink(options, &ours, &mut to_ours, AT_LEAST_ONCE)?])
    })?;
    println!("Messages per CPU-second of three nodes, at {rate} single messages a second:");
    rounds.print(0, "one persistent subscriber");
    rounds.print_ratio(1, 0, "at_least_once to PostgreSQL (goal 0.7)");

    let connect = |cluster| Publishers::connect(cluster, &[0, 1, 2], READING.len());
    let (mut to_plain, mut to_ours, mut table) = (connect(&plain)?, connect(&ours)?, Table::open(&server)?);
    let count = flood(options);
    let rounds = Rounds::run(options, || {
        table.clear()?;
        let base = Cost::of(&plain, || subscriber.receive(count, || to_plain.send(count)))?;
        let sink = Cost::of(&ours, || table.await_ids(to_ours.send(count)?))?;
        table.verify(count)?;
        Ok([base.cpu, sink.cpu, base.time, sink.time].map(|time| per_second(count, time)))
    })?;
    for (at, unit) in [(0, "per CPU-second of three nodes"), (2, "a second")] {
        println!("Messages {unit}, at full speed:");
        rounds.print(at, "one persistent subscriber");
        rounds.print_ratio(at + 1, at, "at_least_once to PostgreSQL");
    }
    Ok(())
}

pub(super) fn price_of_delivery(options: &Options) -> Fallible<()> {
    let (server, count) = (Server::create(System::Postgres, &options.dir)?, flood(options));
    let side = |rule: Rule| -> Fallible<_> {
        let cluster = Cluster::start(options, &Setup { kind: Kind::Quorum, ..setup(options) })?;
        rule.create(&cluster, &server)?;
        let mut devices = Publishers::connect_some(&cluster, &[0], READING.len(), 200)?;
        devices.window = 1;
        Ok((rule, cluster, devices))
    };
    let mut sides = [side(AT_LEAST_ONCE)?, side(BEST_EFFORT)?];
    let rounds = Rounds::run(options, || {
        let [durable, plain] = sides.each_mut().map(|(rule, cluster, devices)| {
            Cost::of(cluster, || {
                devices.send(count).and_then(|_| rule.await_delivered(cluster, devices.acknowledged()))
            })
        });
        Ok([durable?.cpu, plain?.cpu].map(|time| per_second(count, time)))
    })?;
    println!("Messages to PostgreSQL per CPU-second of a node, from 200 devices with one message in flight:");
    rounds.print(0, "at_least_once");
    rounds.print_ratio(1, 0, "best_effort (goal: at most 1.3)");
    Ok(())
}

pub(super) fn beside_mosquitto(options: &Options) -> Fallible<()> {
    let (server, rate) = (Server::create(System::Postgres, &options.dir)?, options.scaled(LOW_RATE) as u64);
    let peer = Cluster::start(options, &Setup::of_peer("mosquitto")?[0])?;
    let ours = Cluster::start(options, &setup(options))?;
    BEST_EFFORT.create(&ours, &server)?;
    let mut subscriber =
        Subscriber::connect(peer.nodes[0].address(), &ClientSpec::clean("subscriber".into()), Some(&server))?;
    let (mut to_peer, mut to_ours) = (Devices::connect(&peer, None, rate)?, Devices::connect(&ours, None, rate)?);
    let single = Rounds::run(options, || {
        let count = to_peer.count(options.measure);
        let base = Cost::of(&peer, || subscriber.receive(count, || to_peer.run(options.measure)))?;
        Ok([per_second(count, base.cpu + base.result), through_sink(options, &ours, &mut to_ours, BEST_EFFORT)?])
    })?;

    let connect = |cluster| Publishers::connect(cluster, &[0], READING.len());
    let (mut to_peer, mut to_ours, mut table) = (connect(&peer)?, connect(&ours)?, Table::open(&server)?);
    let count = (flood(options) / 10).next_multiple_of(BATCH_ROWS as u64);
    let fast = Rounds::run(options, || {
        let base = Cost::of(&peer, || subscriber.receive(count, || to_peer.send(count)))?;
        table.await_ids(count)?;
        table.clear()?;
        let sink = Cost::of(&ours, || table.await_ids(to_ours.send(count)?))?;
        table.verify(count)?;
        table.clear()?;
        Ok([base.cpu + base.result, sink.cpu].map(|time| per_second(count, time)))
    })?;
    for (rounds, load) in [(single, format!("{rate} single messages a second")), (fast, "full speed".into())] {
        println!("Messages to PostgreSQL per CPU-second of broker and subscriber, at {load}:");
        rounds.print(0, "Mosquitto and a subscriber");
        rounds.print_ratio(1, 0, "best_effort (goal 3)");
    }
    Ok(())
}

pub(super) fn beside_pgbench(options: &Options) -> Fallible<()> {
    let (server, ours) = (Server::create(System::Postgres, &options.dir)?, Cluster::start(options, &setup(options))?);
    BEST_EFFORT.create(&ours, &server)?;
    let (mut publishers, mut table) = (Publishers::connect(&ours, &[0], READING.len())?, Table::open(&server)?);
    let count = flood(options);
    let rounds = Rounds::run(options, || {
        table.clear()?;
        let one = pgbench(&server, 1, count)?;
        table.clear()?;
        let many = pgbench(&server, CONNECTIONS, count)?;
        table.clear()?;
        let live = Cost::of(&ours, || table.await_ids(publishers.send(count)?))?;
        table.verify(count)?;
        table.clear()?;
        table.database.query("BEGIN; LOCK readings")?;
        publishers.send(count)?;
        table.database.query("COMMIT")?;
        let backlog = Cost::of(&ours, || table.await_ids(count))?;
        table.verify(count)?;
        Ok([one, many, per_second(count, live.time), per_second(count, backlog.time)])
    })?;
    println!("Rows a second, in batches of {BATCH_ROWS} (goal 0.8):");
    for (at, connections) in [1, CONNECTIONS].into_iter().enumerate() {
        rounds.print(at, &format!("pgbench -c {connections}"));
        rounds.print_ratio(2, at, "best_effort while the publishers share the cores");
        rounds.print_ratio(3, at, "best_effort from its buffer");
    }
    Ok(())
}

/// Returns the rows a second. `pgbench` takes at most 255 parameters, so it sends the texts of a row, and its numbers are constants.
fn pgbench(server: &Server, connections: usize, rows: u64) -> Fallible<f64> {
    let values = ["(:clientid, 21.5, 48, :payload)"; BATCH_ROWS].join(", ");
    fs::write(server.home.join("insert.sql"), format!("{INSERT}{values};\n"))?;
    let (port, batches) = (server.address().port(), rows.div_ceil((connections * BATCH_ROWS) as u64));
    let report = server.run(&format!(
        "pgbench -h 127.0.0.1 -p {port} -U postgres -n -M prepared -c {connections} -t {batches} -f insert.sql \
         -D clientid=publisher-10 -D payload={READING} postgres"
    ))?;
    let rate = report.lines().find_map(|line| line.strip_prefix("tps = ")?.split(' ').next()?.parse::<f64>().ok());
    Ok(rate.ok_or_else(|| format!("pgbench names no rate: {report}"))? * BATCH_ROWS as f64)
}

/// Returns the single messages per CPU-second of the nodes, until the sink has confirmed the last one.
fn through_sink(options: &Options, cluster: &Cluster, devices: &mut Devices, rule: Rule) -> Fallible<f64> {
    let cost = Cost::of(cluster, || {
        devices.run(options.measure)?;
        rule.await_delivered(cluster, devices.sent)
    })?;
    Ok(per_second(devices.count(options.measure), cost.cpu))
}

/// Whole batches, which the publishers can share evenly.
fn flood(options: &Options) -> u64 {
    options.scaled(FLOOD).next_multiple_of(BATCH_ROWS) as u64
}

fn per_second(count: u64, time: Duration) -> f64 {
    count as f64 / time.as_secs_f64()
}

struct Cost<T> {
    time: Duration,
    /// Of all nodes.
    cpu: Duration,
    result: T,
}

impl<T> Cost<T> {
    fn of(cluster: &Cluster, work: impl FnOnce() -> Fallible<T>) -> Fallible<Cost<T>> {
        let cpu = || cluster.nodes.iter().map(|node| process::cpu(node.pid())).sum::<Result<Duration, _>>();
        let (before, begun) = (cpu()?, Instant::now());
        let result = work()?;
        Ok(Cost { time: begun.elapsed(), cpu: cpu()?.saturating_sub(before), result })
    }
}

/// The `N` figures of each round.
struct Rounds<const N: usize>(Vec<[f64; N]>);

impl<const N: usize> Rounds<N> {
    /// One more round warms up connections and caches.
    fn run(options: &Options, mut round: impl FnMut() -> Fallible<[f64; N]>) -> Fallible<Self> {
        round()?;
        Ok(Rounds((0..options.rounds).map(|_| round()).collect::<Fallible<_>>()?))
    }

    fn median(&self, at: usize) -> f64 {
        median(self.0.iter().map(|round| round[at]))
    }

    fn print(&self, at: usize, name: &str) {
        println!("- {name}: {:.0}", self.median(at));
    }

    fn print_ratio(&self, at: usize, base: usize, name: &str) {
        let ratios = || self.0.iter().map(|round| round[at] / round[base]);
        let (least, most) = (ratios().fold(f64::NAN, f64::min), ratios().fold(f64::NAN, f64::max));
        println!("  - {name}: {:.0}, ratio {:.2} ({least:.2} to {most:.2})", self.median(at), median(ratios()));
    }
}
