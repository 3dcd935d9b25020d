//! Thousands of devices that each send one message now and then, on a topic of their own. No two messages arrive in one read.

use super::*;

/// A prime. Devices send in this step through the order of their connects, so that neighbours in memory do not follow one another.
const STRIDE: usize = 7_919;
/// Files that a broker or the generator needs beside those of the clients.
const OTHER_FILES: u64 = 2_000;

/// Each of 2,000 devices has a subscriber of its own.
pub(super) fn pairs(options: &RunOptions, qos: u8, rate: f64) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let count = options.count(2_000);
    let mut traffic = connect_devices(options, &mut connections, count, qos, rate)?;
    let subscribers = connect_clean(&mut connections, "s", count)?;
    subscribe_all(&mut connections, &one_filter_each(&subscribers, topic), qos, 1, 1)?;
    for (n, &id) in (0..).zip(&subscribers) {
        traffic.add_receiver(id, n, 1);
    }
    Ok(throughput(&traffic.run(&mut connections, &options.brokers, timed(options))?))
}

/// One subscriber gets 20,000 messages a second of so many devices, or of as many as the limit of open files allows.
pub(super) fn fan_in(options: &RunOptions, devices: usize, qos: u8) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let files = process::raise_files_max().saturating_sub(OTHER_FILES).max(1);
    let count = options.count(devices).min(usize::try_from(files).unwrap_or(usize::MAX));
    let mut traffic = connect_devices(options, &mut connections, count, qos, 20_000.0)?;
    let subscriber = connect_clean(&mut connections, "s", 1)?;
    subscribe_all(
        &mut connections,
        &one_filter_each(&subscriber, |_| "bench/device/+".to_owned()),
        qos,
        1,
        1,
    )?;
    traffic.add_receiver(subscriber[0], 0, count);
    // The first message of a device costs more than its later ones.
    let warm = (options.measure / 4).max(Duration::from_secs_f64(count as f64 / 20_000.0));
    let run = traffic.run(
        &mut connections,
        &options.brokers,
        RunLength::Time { warm, measure: options.measure },
    )?;
    let mut metrics = throughput(&run);
    metrics.push(("devices", count as f64));
    Ok(metrics)
}

fn topic(device: usize) -> String {
    format!("bench/device/{device}")
}

fn connect_devices(
    options: &RunOptions,
    connections: &mut Connections,
    count: usize,
    qos: u8,
    rate: f64,
) -> Fallible<Traffic> {
    let devices = connect_clean(connections, "d", count)?;
    let stride = if count.is_multiple_of(STRIDE) { 1 } else { STRIDE };
    let mut traffic = Traffic::new(options.payload, qos, 1, Pace::Rate(rate));
    for n in 0..count {
        traffic.add_sender(connections, devices[n * stride % count], &topic(n), false);
    }
    Ok(traffic)
}
