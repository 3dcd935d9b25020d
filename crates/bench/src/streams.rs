//! Measures a stream of device readings: appends, replays and its size. Each broker is used by its own protocol.

mod jetstream;
mod ours;

use std::io::Write;
use std::ops::Range;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use crate::durable::{Cluster, Kind, Options, Part, Setup, median};
use crate::process::{self, Usage};
use crate::tenants::Load;
use crate::traffic::Pace;
use crate::{Fallible, disk};
use jetstream::JetStream;
use ours::Ours;

pub(crate) const PARTS: &[(&str, Part)] = &[("peers", beside_peers), ("large", large)];

const DEVICES: usize = 100_000;
/// Messages that the publisher sends before it waits for their acknowledgements.
const WINDOW: usize = 1_000;
/// The device that is searched.
const WANTED: usize = 47;

/// A broker's stream of the readings.
trait Stream {
    fn create(cluster: &Cluster) -> Fallible<()>;

    fn append(cluster: &Cluster, readings: Readings, numbers: Range<usize>) -> Fallible<()>;

    /// Reads so many messages from the start without acknowledgements: all, or those of one device.
    fn replay(cluster: &Cluster, device: Option<usize>, count: usize) -> Fallible<()>;
}

/// The devices take turns.
#[derive(Clone, Copy)]
struct Readings {
    devices: usize,
}

impl Readings {
    fn device(self, number: usize) -> usize {
        number % self.devices
    }

    /// Writes about 100 bytes of JSON, with three random values.
    fn payload(self, number: usize, out: &mut Vec<u8>) {
        let random = (number as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let random = (random ^ random >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9) >> 16;
        let [temp, humidity, volts] = [random % 4_000, (random >> 16) % 1_000, (random >> 32) % 100];
        let (device, time) = (self.device(number), 1_800_000_000 + number / 1_000);
        out.clear();
        _ = write!(out, r#"{{"device":"meter-{device:06}","time":{time},"temp":{}.{:02},"#, temp / 100, temp % 100);
        _ = write!(out, r#""humidity":{}.{},"volts":3.{volts:02},"state":"ok"}}"#, humidity / 10, humidity % 10);
    }
}

/// Returns the CPU seconds of all nodes for some work, and for all that follows from it.
fn cpu_secs(cluster: &Cluster, work: impl FnOnce() -> Fallible<()>) -> Fallible<f64> {
    let before = Usage::of(&cluster.pids())?;
    work()?;
    process::await_quiet(&cluster.pids())?;
    Ok(Usage::of(&cluster.pids())?.since(before).cpu.as_secs_f64())
}

/// The CPU seconds for appends, a full replay and one device; then the bytes of a message on one disk.
fn measure<S: Stream>(options: &Options, cluster: &Cluster, count: usize) -> Fallible<[f64; 4]> {
    let readings = Readings { devices: options.scaled(DEVICES).max(WANTED + 1) };
    S::create(cluster)?;
    let append = cpu_secs(cluster, || S::append(cluster, readings, 0..count))?;
    let replay = cpu_secs(cluster, || S::replay(cluster, None, count))?;
    let search = cpu_secs(cluster, || S::replay(cluster, Some(WANTED), count / readings.devices))?;
    Ok([append, replay, search, disk::allocated(&cluster.nodes[0].data_dir()) as f64 / count as f64])
}

fn beside_peers(options: &Options) -> Fallible<()> {
    let count = options.scaled(2_000_000);
    let peers = options.peers.iter().map(|word| Setup::of_peer(word)).collect::<Fallible<Vec<_>>>()?;
    let nats = peers.into_iter().flatten().find(|it| (it.kind, it.nodes) == (Kind::Nats, 3));
    let nats = nats.map(|setup| Setup { has_api: true, ..setup });
    let (mut own, mut other, mut ratios) = (Vec::new(), Vec::new(), Vec::new());
    for _ in 0..options.rounds {
        let cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 3))?;
        own.push(measure::<Ours>(options, &cluster, count)?);
        ratios.push(latency_during_replay(options, &cluster, count)?);
        drop(cluster);
        if let Some(setup) = &nats {
            other.push(measure::<JetStream>(options, &Cluster::start(options, setup)?, count)?);
        }
    }
    println!("{count} messages on three nodes:\n");
    println!(
        "| | appends per CPU-second | replayed per CPU-second | one device, CPU-s | bytes of a message on a disk |"
    );
    println!("|---|---|---|---|---|");
    for (name, rounds) in [("FlockMQ", own)].into_iter().chain(nats.as_ref().map(|it| (&*it.name, other))) {
        let [append, replay, search, bytes] = [0, 1, 2, 3].map(|at| median(rounds.iter().map(|it| it[at])));
        println!("| {name} | {:.0} | {:.0} | {search:.2} | {bytes:.0} |", count as f64 / append, count as f64 / replay);
    }
    let [quiet, loud] = [0, 1].map(|at| median(ratios.iter().map(|it| it[at])));
    println!("\np99 of other clients during a replay: {loud:.2} ms; quiet {quiet:.2} ms, ratio {:.2}", loud / quiet);
    Ok(())
}

/// Returns the p99 in milliseconds without a replay, and with one.
fn latency_during_replay(options: &Options, cluster: &Cluster, count: usize) -> Fallible<[f64; 2]> {
    let mut load = Load::connect(options, cluster, None, 1, Pace::Rate(2_000.0))?;
    let mut p99_ms = || -> Fallible<f64> {
        let rounds = (0..3).map(|_| Ok(load.round(options.measure)?.latency.quantile(0.99).as_secs_f64() * 1e3));
        Ok(median(rounds.collect::<Fallible<Vec<_>>>()?.into_iter()))
    };
    let (quiet, is_over) = (p99_ms()?, AtomicBool::new(false));
    thread::scope(|scope| {
        let reader = scope.spawn(|| -> Result<(), String> {
            process::run_when_idle();
            while !is_over.load(Ordering::Relaxed) {
                Ours::replay(cluster, None, count).map_err(|error| error.to_string())?;
            }
            Ok(())
        });
        let loud = p99_ms();
        is_over.store(true, Ordering::Relaxed);
        reader.join().map_err(|_| "the thread of the reader has panicked")??;
        Ok([quiet, loud?])
    })
}

fn large(options: &Options) -> Fallible<()> {
    let (count, readings) =
        (options.scaled(100_000_000), Readings { devices: options.scaled(DEVICES).max(WANTED + 1) });
    let mut cluster = Cluster::start(options, &Setup::ours(options, Kind::Quorum, 1))?;
    Ours::create(&cluster)?;
    let memory_at_rest = |cluster: &Cluster| -> Fallible<f64> {
        process::await_quiet(&cluster.pids())?;
        // The allocator returns free memory after some seconds.
        thread::sleep(Duration::from_secs(12));
        Ok(process::anonymous(cluster.nodes[0].pid())? as f64 / 1e6)
    };
    let (empty, step) = (memory_at_rest(&cluster)?, count.div_ceil(10));
    for first in (0..count).step_by(step) {
        Ours::append(&cluster, readings, first..count.min(first + step))?;
        eprintln!("{} of {count} messages", count.min(first + step));
    }
    let (memory, bytes) = (memory_at_rest(&cluster)? - empty, disk::allocated(&cluster.nodes[0].data_dir()));
    let search = cpu_secs(&cluster, || Ours::replay(&cluster, Some(WANTED), count / readings.devices))?;
    cluster.nodes[0].stop()?;
    let began = Instant::now();
    cluster.nodes[0].start()?;
    crate::durable::retry(|| Ours::replay(&cluster, None, 1))?;
    let start = began.elapsed().as_secs_f64();
    println!("{count} messages on one node, with {:.0} bytes each on the disk:", bytes as f64 / count as f64);
    println!("- one device: {search:.2} CPU-s\n- the first message after a start: {start:.1} s");
    println!(
        "- memory at rest, beyond an empty stream: {memory:.1} MB; after a start {:.1} MB",
        memory_at_rest(&cluster)? - empty
    );
    Ok(())
}
