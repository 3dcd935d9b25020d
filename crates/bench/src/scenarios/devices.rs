//! Thousands of devices that each send one message now and then, on a topic of their own. No two messages arrive in one read.

use std::time::Duration;

use super::clients::{AT_ONCE, connect_clean, delete_sessions, names, one_filter_each};
use super::metrics::{Metrics, throughput};
use super::options::RunOptions;
use super::rounds::repeat;
use crate::connections::Connections;
use crate::fleet::{ClientSpec, connect_all, subscribe_all};
use crate::traffic::{Pace, Traffic};
use crate::{Fallible, process};

/// A prime. Devices send in this step through the order of their connects, so that neighbours in memory do not follow one another.
const STRIDE: usize = 7_919;
/// Files that a broker or the generator needs beside those of the clients.
const OTHER_FILES: u64 = 2_000;
const PAIRS: usize = 2_000;

/// Each device has a subscriber of its own.
pub(crate) fn pairs(options: &RunOptions, qos: u8, rate: f64) -> Fallible<Metrics> {
    Devices::connect(options, options.count(PAIRS), qos, rate)?.run_in_pairs(ClientSpec::clean)
}

/// The same with QoS 1 and persistent subscribers.
pub(crate) fn durable(options: &RunOptions, rate: f64) -> Fallible<Metrics> {
    let count = options.count(PAIRS);
    let metrics = Devices::connect(options, count, 1, rate)?.run_in_pairs(ClientSpec::persistent)?;
    delete_sessions(options, "s", count)?;
    Ok(metrics)
}

/// One subscriber gets 20,000 messages a second of so many devices, or of as many as the limit of open files allows.
pub(super) fn fan_in(options: &RunOptions, devices: usize, qos: u8) -> Fallible<Metrics> {
    let files = process::raise_files_max().saturating_sub(OTHER_FILES).max(1);
    let count = options.count(devices).min(usize::try_from(files).unwrap_or(usize::MAX));
    let mut devices = Devices::connect(options, count, qos, 20_000.0)?;
    let subscriber = connect_clean(&mut devices.connections, "s", 1)?;
    let filter = one_filter_each(&subscriber, |_| "bench/device/+".to_owned());
    subscribe_all(&mut devices.connections, &filter, qos, 1, 1)?;
    devices.traffic.add_receiver(subscriber[0], 0, count);
    devices.run()
}

fn topic(device: usize) -> String {
    format!("bench/device/{device}")
}

struct Devices<'o> {
    options: &'o RunOptions,
    connections: Connections,
    traffic: Traffic,
    count: usize,
    qos: u8,
    /// The time between two messages of a device.
    period: Duration,
    /// Memory of the broker without the clients.
    data_before: f64,
}

impl Devices<'_> {
    fn connect(options: &RunOptions, count: usize, qos: u8, rate: f64) -> Fallible<Devices<'_>> {
        let (mut connections, data_before) = (options.connections()?, options.data()?);
        let ids = connect_clean(&mut connections, "d", count)?;
        let stride = if count.is_multiple_of(STRIDE) { 1 } else { STRIDE };
        let mut traffic = Traffic::new(options.payload, qos, 1, Pace::Rate(rate));
        for n in 0..count {
            traffic.add_sender(&connections, ids[n * stride % count], &topic(n), false);
        }
        let period = Duration::from_secs_f64(count as f64 / rate);
        Ok(Devices { options, connections, traffic, count, qos, period, data_before })
    }

    fn run_in_pairs(mut self, subscriber: fn(String) -> ClientSpec) -> Fallible<Metrics> {
        let specs: Vec<ClientSpec> = names("s", self.count).into_iter().map(subscriber).collect();
        let subscribers = connect_all(&mut self.connections, &specs, AT_ONCE)?;
        subscribe_all(&mut self.connections, &one_filter_each(&subscribers, topic), self.qos, 1, 1)?;
        for (n, &id) in (0..).zip(&subscribers) {
            self.traffic.add_receiver(id, n, 1);
        }
        self.run()
    }

    fn run(self) -> Fallible<Metrics> {
        let Devices { options, mut connections, mut traffic, .. } = self;
        // The first message of a device costs more than its later ones.
        traffic.warm_up(&mut connections, self.period)?;
        let bytes = (options.data()? - self.data_before) / connections.open() as f64;
        repeat(options, || {
            let mut metrics = throughput(&traffic.round(&mut connections, &options.brokers, options.measure)?);
            metrics.extend([("devices", self.count as f64), ("bytes_per_client", bytes)]);
            Ok(metrics)
        })
    }
}
