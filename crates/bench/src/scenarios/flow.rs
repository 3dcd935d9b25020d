//! A few clients that send messages in a row: as fast as the broker takes them, or at a rate.

use std::time::Duration;

use super::clients::{AT_ONCE, connect_clean, delete_sessions, names, one_filter_each};
use super::metrics::{Metrics, faults, micros, throughput};
use super::options::RunOptions;
use super::probe::Probe;
use super::rounds::repeat;
use crate::connections::Connections;
use crate::fleet::{ClientSpec, connect_all, subscribe_all};
use crate::traffic::{Pace, Traffic};
use crate::{Fallible, disk};

pub(super) const PAIRS_256K: Flow = Flow::new(Shape::Pairs(8), 1).large(256 << 10, 4);
pub(super) const PAIRS_4K: Flow = Flow::pairs(1).large(4 << 10, 16);
pub(super) const FAN_64K: Flow = Flow::new(Shape::FanOut(100), 0).large(64 << 10, 4);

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

/// A load of messages in a row.
#[derive(Clone, Copy)]
pub(super) struct Flow {
    shape: Shape,
    qos: u8,
    /// Replaces the payload size of the options.
    payload: Option<usize>,
    /// Replaces the window of the options.
    pace: Option<Pace>,
    /// Creates a subscriber from its client id.
    subscriber: fn(String) -> ClientSpec,
}

impl Flow {
    pub const fn new(shape: Shape, qos: u8) -> Flow {
        Flow { shape, qos, payload: None, pace: None, subscriber: ClientSpec::clean }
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

    /// Runs with all clients on the first node.
    pub fn run(self, options: &RunOptions) -> Fallible<Metrics> {
        let (mut connections, mut traffic) = self.connect(options)?;
        traffic.warm_up(&mut connections, self.warm_up_time())?;
        repeat(options, || Ok(throughput(&traffic.round(&mut connections, &options.brokers, options.measure)?)))
    }

    /// Runs with the subscribers on the second node.
    pub fn across(self, options: &RunOptions) -> Fallible<Metrics> {
        if options.target.addresses.len() < 2 {
            return Err("this one needs the nodes of a cluster: -h HOST:PORT,HOST:PORT".into());
        }
        let flow = Flow { subscriber: |name| ClientSpec::clean(name).at(1), ..self };
        let (mut connections, mut traffic) = flow.connect(options)?;
        // The other nodes learn the routes shortly after the SUBACK.
        Probe::connect(options, |spec| spec, 1)?.await_route()?;
        traffic.warm_up(&mut connections, self.warm_up_time())?;
        repeat(options, || Ok(throughput(&traffic.round(&mut connections, &options.brokers, options.measure)?)))
    }

    /// Runs with persistent subscribers, and with QoS 1, as QoS 0 does not wait for the disk. Compares the published bytes with
    /// the sequential rate of the disk.
    pub fn durable(self, options: &RunOptions) -> Fallible<Metrics> {
        // The file stays until the end, because the disk would free its blocks during the load.
        let (disk_rate, _file) = disk::sequential_rate(&options.dir, options.count(256))?;
        let (mut connections, mut traffic) =
            Flow { qos: 1, subscriber: ClientSpec::persistent, ..self }.connect(options)?;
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

    /// Returns the time before the first round, in which a broker grows and touches its buffers.
    fn warm_up_time(self) -> Duration {
        Duration::from_millis(if self.payload.is_some() { 500 } else { 50 })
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
        let specs: Vec<ClientSpec> = names("s", receivers).into_iter().map(self.subscriber).collect();
        let subscribers = connect_all(&mut connections, &specs, AT_ONCE)?;
        let topic = |publisher: usize| format!("bench/flow/{publisher}");
        let filter = |subscriber| match self.shape {
            Shape::Pairs(_) => topic(subscriber),
            Shape::FanOut(_) => topic(0),
            Shape::FanIn(_) => "bench/flow/+".to_owned(),
            Shape::Shared { .. } => "$share/group/bench/flow/+".to_owned(),
        };
        subscribe_all(&mut connections, &one_filter_each(&subscribers, filter), self.qos, 1, 1)?;
        let pace = self.pace.unwrap_or(Pace::Window(options.window));
        let mut traffic = Traffic::new(self.payload.unwrap_or(options.payload), self.qos, self.fan_out(), pace);
        for (n, &id) in publishers.iter().enumerate() {
            traffic.add_sender(&connections, id, &topic(n), false);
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
