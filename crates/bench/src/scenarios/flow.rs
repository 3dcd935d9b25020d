//! Publishers and their subscribers: a few that send messages in a row, or thousands of devices that each send one now and then, so
//! that no two arrive in one read.

use std::time::Duration;

use super::clients::{AT_ONCE, connect_clean, delete_sessions, names, one_filter_each};
use super::probe::Probe;
use crate::connections::Connections;
use crate::fleet::{ClientSpec, connect_all, subscribe_all};
use crate::load::{Metrics, RunOptions, faults, micros, repeat, throughput};
use crate::traffic::{Pace, Traffic};
use crate::{Fallible, disk, process};

pub(super) const PAIRS_256K: Flow = Flow::new(Shape::Pairs(8), 1).large(256 << 10, 4);
pub(super) const PAIRS_4K: Flow = Flow::pairs(1).large(4 << 10, 16);
pub(super) const FAN_64K: Flow = Flow::new(Shape::FanOut(100), 0).large(64 << 10, 4);

/// A prime. Devices send in this step through the order of their connects, so that neighbours in memory do not follow one another.
const STRIDE: usize = 7_919;
/// Files that a broker or the generator needs beside those of the clients.
const OTHER_FILES: u64 = 2_000;

/// The publishers and their subscribers.
#[derive(Clone, Copy)]
pub(super) enum Shape {
    /// So many publishers, each with a subscriber of its own.
    Pairs(usize),
    /// One publisher, and so many subscribers.
    FanOut(usize),
    /// So many publishers, and one subscriber.
    FanIn(usize),
    /// A shared subscription gets the messages of all publishers.
    Shared { publishers: usize, members: usize },
}

/// A load of messages.
#[derive(Clone, Copy)]
pub(crate) struct Flow {
    shape: Shape,
    qos: u8,
    /// Replaces the payload size of the options.
    payload: Option<usize>,
    /// Replaces the window of the options.
    pace: Option<Pace>,
    /// The index of the subscribers' node.
    subscribers_at: usize,
    is_persistent: bool,
    /// With devices, the time between two messages of one.
    period: Option<Duration>,
}

pub(super) fn devices(options: &RunOptions, qos: u8, rate: f64) -> Fallible<Metrics> {
    Flow::devices(options, qos, rate).run(options)
}

/// One subscriber gets 20,000 messages a second of so many devices, or of as many as the limit of open files allows.
pub(super) fn devices_in(options: &RunOptions, devices: usize, qos: u8) -> Fallible<Metrics> {
    let files = process::raise_files_max().saturating_sub(OTHER_FILES).max(1);
    let count = options.count(devices).min(usize::try_from(files).unwrap_or(usize::MAX));
    Flow::new(Shape::FanIn(count), qos).scattered(20_000.0).run(options)
}

impl Flow {
    pub(super) const fn new(shape: Shape, qos: u8) -> Flow {
        Flow { shape, qos, payload: None, pace: None, subscribers_at: 0, is_persistent: false, period: None }
    }

    pub const fn pairs(qos: u8) -> Flow {
        Flow::new(Shape::Pairs(50), qos)
    }

    const fn large(self, bytes: usize, window: u64) -> Flow {
        Flow { payload: Some(bytes), pace: Some(Pace::Window(window)), ..self }
    }

    pub fn at_rate(self, per_second: f64) -> Flow {
        Flow { pace: Some(Pace::Rate(per_second)), ..self }
    }

    /// 2,000 devices, each with a subscriber of its own.
    pub fn devices(options: &RunOptions, qos: u8, rate: f64) -> Flow {
        Flow::new(Shape::Pairs(options.count(2_000)), qos).scattered(rate)
    }

    fn scattered(self, rate: f64) -> Flow {
        Flow { period: Some(Duration::from_secs_f64(self.clients().0 as f64 / rate)), ..self.at_rate(rate) }
    }

    /// Runs with all clients on the first node.
    pub fn run(self, options: &RunOptions) -> Fallible<Metrics> {
        let data_before = options.data()?;
        let (mut connections, mut traffic) = self.connect(options)?;
        if self.subscribers_at > 0 {
            // The other nodes learn the routes shortly after the SUBACK.
            Probe::connect(options, |spec| spec, 1)?.await_route()?;
        }
        traffic.warm_up(&mut connections, self.warm_up_time())?;
        let bytes = (options.data()? - data_before) / connections.open() as f64;
        let of_devices = self.period.map(|_| [("devices", self.clients().0 as f64), ("bytes_per_client", bytes)]);
        repeat(options, || {
            let mut metrics = throughput(&traffic.round(&mut connections, &options.brokers, options.measure)?);
            metrics.extend(of_devices.into_iter().flatten());
            Ok(metrics)
        })
    }

    /// The same with persistent subscribers.
    pub fn persistent(self, options: &RunOptions) -> Fallible<Metrics> {
        let metrics = Flow { is_persistent: true, ..self }.run(options)?;
        delete_sessions(options, "s", self.clients().1)?;
        Ok(metrics)
    }

    /// Runs with the subscribers on the second node.
    pub fn across(self, options: &RunOptions) -> Fallible<Metrics> {
        if options.target.addresses.len() < 2 {
            return Err("this one needs the nodes of a cluster: -h HOST:PORT,HOST:PORT".into());
        }
        Flow { subscribers_at: 1, ..self }.run(options)
    }

    /// Runs with persistent subscribers, and with QoS 1, as QoS 0 does not wait for the disk. Compares the published bytes with
    /// the sequential rate of the disk.
    pub fn durable(self, options: &RunOptions) -> Fallible<Metrics> {
        // The file stays until the end, because the disk would free its blocks during the load.
        let (disk_rate, _file) = disk::sequential_rate(&options.dir, options.count(256))?;
        let (mut connections, mut traffic) = Flow { qos: 1, is_persistent: true, ..self }.connect(options)?;
        // A short round would leave out the checkpoints.
        let run = traffic.round(&mut connections, &options.brokers, options.at_least(1000).measure)?;
        delete_sessions(options, "s", self.clients().1)?;
        let published = run.delivered as f64 / self.fan_out() as f64;
        let rate = published * self.payload.unwrap_or(options.payload) as f64 / run.time.as_secs_f64();
        let mut metrics = throughput(&run);
        metrics.extend([("published_mb", rate / 1e6), ("disk_mb", disk_rate / 1e6), ("disk_share", rate / disk_rate)]);
        Ok(metrics)
    }

    /// Measures the latency of small messages of other clients: first alone, then beside this load.
    pub fn noticed(self, options: &RunOptions) -> Fallible<Metrics> {
        let mut probe = Probe::connect(options, |spec| spec, 0)?;
        let (mut connections, mut traffic) = self.connect(options)?;
        traffic.warm_up(&mut connections, self.warm_up_time())?;
        repeat(options, || {
            let quiet = micros(probe.quiet(options.measure)?.quantile(0.99));
            let (times, run) = probe.beside(|| traffic.round(&mut connections, &options.brokers, options.measure))?;
            let beside = micros(times.quantile(0.99));
            let mut metrics = vec![
                ("quiet_p99_us", quiet),
                ("beside_p50_us", micros(times.quantile(0.5))),
                ("beside_p99_us", beside),
                ("p99_growth", beside / quiet),
                ("per_second", run.delivered as f64 / run.time.as_secs_f64()),
            ];
            faults(&mut metrics, run.faults);
            Ok(metrics)
        })
    }

    /// Returns the time before the first round, in which a broker grows and touches its buffers. The first message of a device costs
    /// more than its later ones.
    fn warm_up_time(self) -> Duration {
        self.period.unwrap_or(Duration::from_millis(if self.payload.is_some() { 500 } else { 50 }))
    }

    /// Returns the numbers of publishers and of subscribers.
    fn clients(self) -> (usize, usize) {
        match self.shape {
            Shape::Pairs(count) => (count, count),
            Shape::FanOut(count) => (1, count),
            Shape::FanIn(count) => (count, 1),
            Shape::Shared { publishers, members } => (publishers, members),
        }
    }

    /// Returns the deliveries of each message.
    fn fan_out(self) -> u64 {
        if let Shape::FanOut(count) = self.shape { count as u64 } else { 1 }
    }

    fn connect(self, options: &RunOptions) -> Fallible<(Connections, Traffic)> {
        let mut connections = options.connections()?;
        let (senders, receivers) = self.clients();
        let publishers = connect_clean(&mut connections, "p", senders)?;
        let session = if self.is_persistent { ClientSpec::persistent } else { ClientSpec::clean };
        let specs = Vec::from_iter(names("s", receivers).into_iter().map(|name| session(name).at(self.subscribers_at)));
        let subscribers = connect_all(&mut connections, &specs, AT_ONCE)?;
        let level = if self.period.is_some() { "device" } else { "flow" };
        let topic = |publisher: usize| format!("bench/{level}/{publisher}");
        let filter = |subscriber| match self.shape {
            Shape::Pairs(_) => topic(subscriber),
            Shape::FanOut(_) => topic(0),
            Shape::FanIn(_) => format!("bench/{level}/+"),
            Shape::Shared { .. } => "$share/group/bench/flow/+".to_owned(),
        };
        subscribe_all(&mut connections, &one_filter_each(&subscribers, filter), self.qos, 1, 1)?;
        let pace = self.pace.unwrap_or(Pace::Window(options.window));
        let mut traffic = Traffic::new(self.payload.unwrap_or(options.payload), self.qos, self.fan_out(), pace);
        let stride = if self.period.is_some() && !senders.is_multiple_of(STRIDE) { STRIDE } else { 1 };
        for n in 0..senders {
            traffic.add_sender(&connections, publishers[n * stride % senders], &topic(n), false);
        }
        for (n, &id) in (0..).zip(&subscribers) {
            match self.shape {
                Shape::Pairs(_) => traffic.add_receiver(id, n, 1),
                Shape::FanOut(_) | Shape::FanIn(_) => traffic.add_receiver(id, 0, senders),
                Shape::Shared { .. } => traffic.add_member(id, senders),
            }
        }
        Ok((connections, traffic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::connections::Target;
    use crate::relay;
    use crate::traffic::RunLength;
    use crate::wire::Version;

    #[test]
    fn small_and_large_messages_pass_the_relay_unchanged() {
        let listener = mio::net::TcpListener::bind(([127, 0, 0, 1], 0).into()).unwrap();
        let addresses = vec![listener.local_addr().unwrap()];
        std::thread::spawn(|| relay::serve(listener));
        let options = RunOptions {
            target: Target { addresses, version: Version::V4, layers: Default::default(), sources: vec![] },
            brokers: vec![],
            measure: Default::default(),
            payload: 100,
            window: 8,
            filters: 1,
            scale: 1.0,
            dir: Default::default(),
            ours: Default::default(),
            is_on_demand: false,
        };
        let uneven = Flow::new(Shape::FanIn(3), 1).large(100_001, 8);
        for (flow, count) in [(Flow::pairs(0), 1000), (PAIRS_256K, 80), (PAIRS_4K, 2000), (FAN_64K, 6), (uneven, 60)] {
            let (mut connections, mut traffic) = flow.connect(&options).unwrap();
            // A run gives up on late messages, which a busy machine causes.
            traffic.run(&mut connections, &[], RunLength::Count(count)).unwrap();
            for _ in 0..20 {
                traffic.run(&mut connections, &[], RunLength::Count(0)).unwrap();
            }
            assert_eq!((traffic.received(), traffic.faults().total()), (count * flow.fan_out(), 0));
        }
    }
}
