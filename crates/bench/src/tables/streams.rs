//! A stream of device readings on three nodes: appends, replays and its size. Each broker is used by its own protocol.

mod jetstream;

use super::pairs::{DISTURBANCE, Pairs};
use crate::clients::{await_packets, open, publish};
use crate::cluster::{Cluster, Kind, Setup};
use crate::daemon::Daemon;
use crate::fleet::ClientSpec;
use crate::load::{Load, Metric, Metrics, RunOptions, higher, label, lower, repeat, table};
use crate::traffic::Pace;
use crate::wire::{self, Packet, PublishTemplate, Version};
use crate::{Fallible, disk, process};
use jetstream::JetStream;

const COSTS: &[Metric] = &[
    higher("appends", "appends per CPU-second"),
    higher("replayed", "messages of a full replay per CPU-second"),
    lower("search", "CPU-seconds for the messages of one device"),
    lower("bytes", "bytes of a message on one disk"),
];

const STREAM: Load = table("streams", Setup::bare(3), COSTS).in_rounds(2, 2.0);

pub(super) const ROWS: &[Load] = &[
    STREAM.beside(&[Kind::Nats]).row("stream-history", "two million messages", |options, cluster| match cluster.kind {
        Kind::Nats => costs::<JetStream>(options, &cluster.nodes[0]),
        _ => costs::<Ours>(options, &cluster.nodes[0]),
    }),
    Load { metrics: &DISTURBANCE, ..STREAM }.row("stream-replay", "a reader replays them", replay_beside_clients),
];

/// Messages that the publisher sends before it waits for their acknowledgements.
const WINDOW: usize = 1_000;

/// A broker's stream of the readings.
trait Stream {
    fn create(node: &Daemon) -> Fallible<()>;

    fn append(node: &Daemon, readings: Readings) -> Fallible<()>;

    /// Reads so many messages from the start without acknowledgements: all, or those of one device.
    fn replay(node: &Daemon, device: Option<usize>, count: usize) -> Fallible<()>;
}

/// The devices take turns.
#[derive(Clone, Copy)]
struct Readings {
    count: usize,
    devices: usize,
}

impl Readings {
    fn new(options: &RunOptions) -> Readings {
        Readings { count: options.count(2_000_000), devices: options.count(100_000) }
    }

    fn device(self, number: usize) -> usize {
        number % self.devices
    }

    /// Returns about 100 bytes of JSON, with three random values.
    fn payload(self, number: usize) -> String {
        let random = (number as u64).wrapping_mul(0x9E37_79B9_7F4A_7C15);
        let random = (random ^ random >> 29).wrapping_mul(0xBF58_476D_1CE4_E5B9) >> 16;
        let [temp, humidity, volts] = [random % 4_000, (random >> 16) % 1_000, (random >> 32) % 100];
        let (device, time) = (self.device(number), 1_800_000_000 + number / 1_000);
        format!(r#"{{"device":"meter-{device:06}","time":{time},"temp":{}.{:02},"#, temp / 100, temp % 100)
            + &format!(r#""humidity":{}.{},"volts":3.{volts:02},"state":"ok"}}"#, humidity / 10, humidity % 10)
    }
}

fn costs<S: Stream>(options: &RunOptions, node: &Daemon) -> Fallible<Metrics> {
    let readings @ Readings { count, devices } = Readings::new(options);
    // All that follows from the work counts too.
    let cpu_of =
        |work: &dyn Fn() -> Fallible<()>| options.cpu_of(|| work().and(Ok(process::await_quiet(&options.brokers)?)));
    S::create(node)?;
    let append = cpu_of(&|| S::append(node, readings))?;
    let replay = cpu_of(&|| S::replay(node, None, count))?;
    let search = cpu_of(&|| S::replay(node, Some(readings.device(47)), count / devices))?;
    let (count, bytes) = (count as f64, disk::allocated(&node.data_dir()) as f64);
    Ok(label(COSTS, [count / append, count / replay, search, bytes / count]))
}

fn replay_beside_clients(options: &RunOptions, cluster: &mut Cluster) -> Fallible<Metrics> {
    let (node, readings) = (&cluster.nodes[0], Readings::new(options));
    Ours::create(node)?;
    Ours::append(node, readings)?;
    let mut pairs = Pairs::clean(options, None, 1, Pace::Rate(2_000.0))?;
    repeat(options, || {
        pairs.disturbed_by(|| {
            process::run_when_idle();
            Ours::replay(node, None, readings.count)
        })
    })
}

/// A stream of FlockMQ, used by MQTT 3.1.1.
struct Ours;

impl Stream for Ours {
    fn create(node: &Daemon) -> Fallible<()> {
        node.control(&["streams", "create", "meters", "dev/#", "--max-bytes", "50GB"]).map(drop)
    }

    fn append(node: &Daemon, readings: Readings) -> Fallible<()> {
        publish(node.address(), 0..readings.count, WINDOW, |number| {
            let topic = format!("dev/{}/data", readings.device(number));
            PublishTemplate::new(Version::V4, &topic, 1, false, readings.payload(number).as_bytes())
        })
    }

    fn replay(node: &Daemon, device: Option<usize>, count: usize) -> Fallible<()> {
        let mut connection = open(node.address(), &ClientSpec::clean("reader".into()))?;
        let filter = device.map_or_else(String::new, |device| format!("/dev/{device}/#"));
        wire::subscribe(&mut connection.out, Version::V4, 1, &[&format!("$stream/meters@earliest{filter}")], 0);
        await_packets(&mut connection, count, |packet| matches!(packet, Packet::Publish { .. }))
    }
}
