//! Loads that make a broker hold state: idle connections, subscriptions and queued messages.

use std::time::Duration;

use super::SETTLE;
use super::clients::{AT_ONCE, connect_clean, delete_sessions, names, one_filter_each, spread};
use crate::fleet::{ClientSpec, Subscriptions, connect_all, disconnect_all, subscribe_all, wait_idle};
use crate::load::{Metrics, RunOptions, faults};
use crate::traffic::{Pace, RunLength, Traffic};
use crate::{Fallible, process};

pub(super) fn idle_tls(options: &RunOptions) -> Fallible<Metrics> {
    if options.target.layers.tls.is_none() {
        return Err("this one needs --ssl and the port of a TLS listener".into());
    }
    idle(options, 1000)
}

pub(super) fn idle(options: &RunOptions, count: usize) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    // The first clients cause allocations that happen only once.
    connect_clean(&mut connections, "w", 200)?;
    wait_idle(&mut connections, SETTLE)?;
    let (resident, data, kernel) = (options.resident()?, options.data()?, process::kernel_objects()? as f64);
    let growth = options.watch_memory()?;
    let files = usize::try_from(process::raise_files_max()).unwrap_or(usize::MAX);
    let count = options.count(count).min(files.saturating_sub(500)).max(1);
    connect_clean(&mut connections, "i", count)?;
    wait_idle(&mut connections, SETTLE * 2 / 3)?;
    let then = options.cpu()?;
    wait_idle(&mut connections, SETTLE / 3)?;
    Ok(vec![
        ("bytes_per_connection", growth()? / count as f64),
        ("data_per_connection", (options.data()? - data) / count as f64),
        // Over loopback this host has both ends of each connection.
        ("kernel_bytes", (process::kernel_objects()? as f64 - kernel) / (2 * count) as f64),
        ("empty_mb", resident / 1e6),
        ("cpu_share_when_idle", (options.cpu()? - then).div_duration_f64(SETTLE / 3)),
    ])
}

pub(super) fn subscriptions(options: &RunOptions, clients_per_filter: usize) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let per_client = options.filters;
    let clients = options.count(1000).next_multiple_of(clients_per_filter);
    let ids = connect_all(&mut connections, &spread("s", clients), AT_ONCE)?;
    wait_idle(&mut connections, SETTLE)?;
    let subscriptions: Vec<Subscriptions> = (0..)
        .zip(&ids)
        .map(|(n, &id)| {
            let group = n / clients_per_filter;
            Subscriptions { id, filters: (0..per_client).map(|k| format!("device/{group}-{k}/state")).collect() }
        })
        .collect();
    let growth = options.watch_memory()?;
    let cpu = options.cpu_of(|| subscribe_all(&mut connections, &subscriptions, 0, 10, 2))?;
    wait_idle(&mut connections, SETTLE)?;
    let bytes = growth()?;
    let count = (clients * per_client) as f64;
    Ok(vec![("bytes_per_subscription", bytes / count), ("subscribes_per_cpu_second", count / cpu)])
}

pub(super) fn queue(options: &RunOptions) -> Fallible<Metrics> {
    queues(options, 10, 10_000, SETTLE)
}

/// Fills the queues of absent sessions with `length` messages each, and drains them. The broker gets a pause before both steps.
pub(crate) fn queues(options: &RunOptions, sessions: usize, length: usize, pause: Duration) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let count = options.count(sessions * length) as u64;
    let specs: Vec<ClientSpec> = names("q", sessions).into_iter().map(ClientSpec::persistent).collect();
    let publishers = connect_clean(&mut connections, "p", sessions)?;
    let subscribers = connect_all(&mut connections, &specs, AT_ONCE)?;
    subscribe_all(&mut connections, &one_filter_each(&subscribers, |n| format!("bench/queue/{n}")), 1, 1, 1)?;
    disconnect_all(&mut connections, &subscribers)?;
    wait_idle(&mut connections, pause)?;
    let mut traffic = Traffic::new(options.payload, 1, 0, Pace::Window(options.window));
    for (n, &id) in publishers.iter().enumerate() {
        traffic.add_sender(&connections, id, &format!("bench/queue/{n}"), false);
    }
    let growth = options.watch_memory()?;
    let inward = traffic.run(&mut connections, &options.brokers, RunLength::Count(count))?;
    wait_idle(&mut connections, pause)?;
    let bytes = growth()?;
    for (n, &id) in (0..).zip(&subscribers) {
        traffic.add_receiver(id, n, 1);
    }
    traffic.set_fan_out(1);
    let back: Vec<(usize, ClientSpec)> = subscribers.into_iter().zip(specs).collect();
    let before = options.cpu()?;
    traffic.resume(&mut connections, &back)?;
    let outward = traffic.run(&mut connections, &options.brokers, RunLength::Count(0))?;
    // The broker still has to process the last PUBACKs.
    wait_idle(&mut connections, Duration::from_millis(20))?;
    process::await_quiet(&options.brokers)?;
    let settled = (options.cpu()? - before).as_secs_f64();
    delete_sessions(options, "q", sessions)?;
    let mut metrics = vec![
        ("in_per_cpu_second", inward.per_cpu_second()),
        ("drained_per_cpu_second", outward.per_cpu_second()),
        ("settled_per_cpu_second", count as f64 / settled.max(1e-9)),
        ("drain_ms", outward.time.as_secs_f64() * 1e3),
        ("bytes_per_message", bytes / count as f64),
        ("refused", inward.refused as f64),
    ];
    faults(&mut metrics, outward.faults);
    Ok(metrics)
}
