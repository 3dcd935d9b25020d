//! A fleet that connects: the cost of a connect, and the delay for a client that is connected already.

use std::time::{Duration, Instant};

use super::clients::{AT_ONCE, spread};
use super::probe::Probe;
use crate::Fallible;
use crate::connections::Connections;
use crate::fleet::{ClientSpec, connect_all, connect_and_disconnect};
use crate::load::{Metrics, RunOptions, micros, repeat};

/// So many clients connect and disconnect, each as `kind` changes it.
pub(super) fn connects(options: &RunOptions, count: usize, kind: fn(ClientSpec) -> ClientSpec) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let count = options.count(count);
    let mut round = 0;
    repeat(options, || {
        // Known client ids would resume their sessions.
        round += 1;
        let specs: Vec<_> = spread(&format!("c{round}"), AT_ONCE + count).into_iter().map(kind).collect();
        let (warm, measured) = specs.split_at(AT_ONCE);
        connect_and_disconnect(&mut connections, warm, AT_ONCE)?;
        let cpu = options.cpu_of(|| connect_and_disconnect(&mut connections, measured, AT_ONCE))?;
        Ok(vec![("per_cpu_second", count as f64 / cpu), ("cpu_us_each", cpu * 1e6 / count as f64)])
    })
}

/// A client publishes to another: first they are alone, then 2,000 clients connect at once.
pub(super) fn noticed(options: &RunOptions, kind: fn(ClientSpec) -> ClientSpec) -> Fallible<Metrics> {
    let mut probe = Probe::connect(options, kind, 0)?;
    let quiet = probe.quiet(options.measure)?;
    let specs: Vec<ClientSpec> = spread("c", options.count(2_000)).into_iter().map(kind).collect();
    let storm = || -> Fallible<(Connections, Duration)> {
        let (mut connections, begun) = (options.connections()?, Instant::now());
        connect_all(&mut connections, &specs, specs.len())?;
        Ok((connections, begun.elapsed()))
    };
    let (during, (_connections, time)) = probe.beside(storm)?;
    Ok(vec![
        ("quiet_p99_us", micros(quiet.quantile(0.99))),
        ("storm_p50_us", micros(during.quantile(0.5))),
        ("storm_p99_us", micros(during.quantile(0.99))),
        ("all_connected_ms", micros(time) / 1e3),
    ])
}
