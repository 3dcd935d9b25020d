//! The size of a broker after a peak of clients or subscriptions has gone, while a few late clients stay.

use std::time::{Duration, Instant};

use super::SETTLE;
use super::clients::connect_clean;
use crate::connections::Connections;
use crate::fleet::{Subscriptions, disconnect_all, subscribe_all, wait_idle};
use crate::load::{Metric, Metrics, RunOptions, lower, noted};
use crate::{Fallible, process};

pub(super) const METRICS: &[Metric] = &[
    lower("after", "resident set after ÷ before"),
    noted("data_after", "the same without mapped files"),
    noted("peak", "resident set at the peak ÷ before"),
    noted("seconds", "seconds until then"),
];

const LATE_CLIENTS: usize = 10;
/// A load ends when the broker is within this factor of its size before, or after this time.
const RETURNED: f64 = 1.2;
const PATIENCE: Duration = Duration::from_secs(60);
/// Time for which it then waits for the data alone to return as well.
const DATA_PATIENCE: Duration = Duration::from_secs(6);

pub(super) fn clients(options: &RunOptions) -> Fallible<Metrics> {
    let files = usize::try_from(process::raise_files_max()).unwrap_or(usize::MAX);
    let count = options.count(15_000).min(files / 8 * 7);
    measure(options, count, connect_clean)
}

/// 1,000,000 different filters that end with `last_level`.
pub(super) fn subscriptions(options: &RunOptions, last_level: &str) -> Fallible<Metrics> {
    measure(options, options.count(10_000), |connections, name, count| {
        let ids = connect_clean(connections, name, count)?;
        let filters = |id| (0..100).map(|k| format!("device/{id}-{k}/{last_level}")).collect();
        let all: Vec<_> = ids.iter().map(|&id| Subscriptions { id, filters: filters(id) }).collect();
        all.chunks(500).try_for_each(|some| subscribe_all(connections, some, 0, 100, 1))?;
        Ok(ids)
    })
}

/// `arrive` brings a number of clients with a name.
fn measure(
    options: &RunOptions,
    count: usize,
    arrive: impl Fn(&mut Connections, &str, usize) -> Fallible<Vec<usize>>,
) -> Fallible<Metrics> {
    if options.brokers.is_empty() {
        return Err("this one needs the process of the broker: name it with --pid".into());
    }
    let mut connections = options.connections()?;
    wait_idle(&mut connections, SETTLE)?;
    let (before, data_before) = (options.resident()?, options.data()?);
    let crowd = arrive(&mut connections, "peak", count)?;
    arrive(&mut connections, "late", LATE_CLIENTS)?;
    let peak = options.resident()? / before;
    disconnect_all(&mut connections, &crowd)?;
    let gone_at = Instant::now();
    loop {
        wait_idle(&mut connections, Duration::from_millis(500))?;
        let (after, data) = (options.resident()? / before, options.data()? / data_before);
        let time = gone_at.elapsed();
        if time >= PATIENCE || (after <= RETURNED && (data <= RETURNED || time >= DATA_PATIENCE)) {
            return Ok(vec![("after", after), ("data_after", data), ("peak", peak), ("seconds", time.as_secs_f64())]);
        }
    }
}
