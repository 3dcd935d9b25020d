//! The gateways: the cost of single messages beside MQTT, and the memory of idle devices.

mod device;

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::Fallible;
use crate::blocking::BlockingConnection;
use crate::cluster::{Cluster, Setup};
use crate::daemon::{Daemon, retry};
use crate::load::{Load, Metric, Metrics, RunOptions, higher, label, lower, millis, repeat, table};
use crate::ports::Ports;
use crate::series::median;
use crate::wire::{self, Connect, Packet, Version};
use device::Protocol::{self, Coap, Lwm2m, Mqtt, Sn, Stomp};
use device::{Delivery, Device, PATIENCE, number_of};

/// Messages in a second, of all devices.
const RATES: [usize; 3] = [500, 5_000, 20_000];
/// Three figures for each rate.
const COSTS: &[Metric] = &[
    higher("slow", "500 a second: per CPU-second"),
    higher("slow_confirmed", "the same, confirmed"),
    lower("slow_p50_ms", "its median, ms"),
    higher("medium", "5,000 a second: per CPU-second"),
    higher("medium_confirmed", "the same, confirmed"),
    lower("medium_p50_ms", "its median, ms"),
    higher("fast", "20,000 a second: per CPU-second"),
    higher("fast_confirmed", "the same, confirmed"),
    lower("fast_p50_ms", "its median, ms"),
];
const BYTES: &[Metric] = &[lower("bytes", "bytes of an idle device with one subscription")];

const NODE: Setup<'_> = Setup::bare(1).in_memory();
/// All clients pass the ACL.
const CPU: Load =
    table("gateways/cpu", NODE.with("node.shards = 1\nzone.external.enable_acl = on"), COSTS).in_rounds(9, 0.5);
const GATEWAY: Load = CPU.with_baseline("gateway-none");
/// With a second shard the node has a table of routes too.
const IDLE: Load = table("gateways/idle", NODE.with("node.shards = 2"), BYTES).once();

pub(super) const ROWS: &[Load] = &[
    CPU.row("gateway-none", "MQTT over TCP", |options, cluster| single(options, cluster, Mqtt)),
    GATEWAY.row("gateway-sn", "MQTT-SN", |options, cluster| single(options, cluster, Sn)),
    GATEWAY.row("gateway-stomp", "STOMP", |options, cluster| single(options, cluster, Stomp)),
    GATEWAY.row("gateway-coap", "CoAP", |options, cluster| single(options, cluster, Coap)),
    GATEWAY.row("gateway-lwm2m", "LwM2M", |options, cluster| single(options, cluster, Lwm2m)),
    IDLE.row("idle-sn", "MQTT-SN", |options, cluster| idle(options, cluster, Sn)),
    IDLE.row("idle-coap", "CoAP", |options, cluster| idle(options, cluster, Coap)),
    IDLE.row("idle-lwm2m", "LwM2M", |options, cluster| idle(options, cluster, Lwm2m)),
];

/// Devices that log in side by side.
const GROUP: usize = 200;

/// One MQTT client gets the messages of 2,000 devices, with QoS 0.
fn single(options: &RunOptions, cluster: &Cluster, protocol: Protocol) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(2_000));
    let address = load(node, protocol, if protocol == Lwm2m { "lwm2m.auto_observe = /3/0" } else { "" })?;
    let mut subscriber =
        BlockingConnection::open(node.address(), &Connect::new(Version::V4, "subscriber"), Duration::from_millis(1))?;
    wire::subscribe(&mut subscriber.out, Version::V4, 1, &["up/+"], 0);
    subscriber.flush()?;
    let mut devices = Vec::new();
    for first in (0..count).step_by(GROUP) {
        devices.extend(log_in(protocol, address, first..count.min(first + GROUP))?);
    }
    if protocol == Lwm2m {
        devices.iter_mut().try_for_each(Device::accept_observation)?;
    }
    expect_subscriptions(node, count + 1)?;
    let mut round = || {
        let mut values = Vec::new();
        for rate in RATES {
            let count = (options.measure.as_secs_f64() * options.count(rate) as f64).ceil() as usize;
            let mut send = |delivery| send(options, &mut devices, &mut subscriber, delivery, count);
            let ([unconfirmed, _], confirmed) = (send(Delivery::Unconfirmed)?, send(Delivery::Confirmed)?);
            values.extend([unconfirmed].into_iter().chain(confirmed));
        }
        Ok(label(COSTS, values))
    };
    // The first round warms up.
    round()?;
    repeat(options, round)
}

fn idle(options: &RunOptions, cluster: &Cluster, protocol: Protocol) -> Fallible<Metrics> {
    let (node, count) = (&cluster.nodes[0], options.count(100_000));
    let (address, before) = (load(node, protocol, "")?, options.data()?);
    // The node does not notice that the sockets close.
    for first in (0..count).step_by(GROUP) {
        log_in(protocol, address, first..count.min(first + GROUP))?;
    }
    // A node returns its freed memory every 5 s.
    options.pause(Duration::from_secs(6));
    let bytes = (options.data()? - before) / count as f64;
    expect_subscriptions(node, count)?;
    Ok(label(BYTES, [bytes]))
}

/// Loads the plugin of a protocol with a further setting, and returns its address.
fn load(node: &Daemon, protocol: Protocol, more: &str) -> Fallible<SocketAddr> {
    let (plugin, settings) = match protocol {
        Mqtt => return Ok(node.address()),
        Sn => ("emqx_sn", "mqtt.sn.port = @"),
        Stomp => ("emqx_stomp", "stomp.listener = @\nstomp.listener.max_connections = 100000"),
        Coap => ("emqx_coap", "coap.bind.udp.1 = @"),
        Lwm2m => ("emqx_lwm2m", "lwm2m.bind.udp.1 = @\nlwm2m.topics.notify = up/%e"),
    };
    let address = SocketAddr::from((Ipv4Addr::LOCALHOST, Ports::free()?.plain));
    let text = format!("{}\n{more}\n", settings.replace('@', &address.to_string()));
    node.write(&format!("etc/plugins/{plugin}.conf"), &text)?;
    node.control(&["plugins", "load", plugin])?;
    Ok(address)
}

/// Logs these devices in, side by side.
fn log_in(protocol: Protocol, address: SocketAddr, numbers: Range<usize>) -> Fallible<Vec<Device>> {
    let mut devices = numbers.map(|number| Device::new(protocol, number, address)).collect::<Fallible<Vec<_>>>()?;
    let logins: Vec<_> = devices.iter().map(Device::login).collect();
    for step in 0..logins[0].len() {
        for (device, login) in devices.iter().zip(&logins) {
            device.socket.send(&login[step])?;
        }
        for device in &mut devices {
            device.read()?;
        }
    }
    Ok(devices)
}

fn expect_subscriptions(node: &Daemon, count: usize) -> Fallible<()> {
    retry(|| {
        let stats = node.control(&["broker", "stats"])?;
        let line = stats.lines().find(|line| line.starts_with("subscriptions.count")).unwrap_or_default();
        if line.ends_with(&format!(" {count}")) { Ok(()) } else { Err(format!("{line}, not {count}").into()) }
    })
}

/// Sends single messages, and waits for each answer and delivery. Returns the messages per CPU-second, and their median time in ms.
fn send(
    options: &RunOptions,
    devices: &mut [Device],
    subscriber: &mut BlockingConnection,
    delivery: Delivery,
    count: usize,
) -> Fallible<[f64; 2]> {
    let mut times = Vec::new();
    let cpu = options.cpu_of(|| {
        thread::scope(|scope| {
            let arrivals = scope.spawn(|| await_all(subscriber, count, options.measure + PATIENCE));
            let sent = send_evenly(devices, delivery, count, options.measure)?;
            let arrivals = arrivals.join().map_err(|_| "the subscriber has failed")??;
            times.extend(arrivals.into_iter().flatten().zip(sent).map(|(arrival, sent)| millis(arrival - sent)));
            Ok(())
        })
    })?;
    Ok([count as f64 / cpu, median(times)])
}

/// Returns the time of arrival of each message, by its number.
fn await_all(subscriber: &mut BlockingConnection, count: usize, limit: Duration) -> io::Result<Vec<Option<Instant>>> {
    let (begun, mut missing, mut arrivals) = (Instant::now(), count, vec![None; count]);
    while missing > 0 {
        if begun.elapsed() > limit {
            return Err(io::Error::other(format!("{missing} messages are missing")));
        }
        subscriber.turn(|packet, _| {
            if let Packet::Publish { payload, .. } = packet
                && let Some(arrival @ None) = number_of(payload).and_then(|number| arrivals.get_mut(number as usize))
            {
                (*arrival, missing) = (Some(Instant::now()), missing - 1);
            }
        })?;
    }
    Ok(arrivals)
}

/// Returns the time of each message. A device reads its answer only before its next message, so no answer wakes this thread.
fn send_evenly(devices: &mut [Device], delivery: Delivery, count: usize, time: Duration) -> Fallible<Vec<Instant>> {
    let (began, fleet, mut sent_at) = (Instant::now(), devices.len(), Vec::with_capacity(count));
    for number in 0..count + fleet {
        // A prime step keeps neighbours in memory from following one another.
        let device = &mut devices[number * 7_919 % fleet];
        if number >= fleet && device.is_answered(delivery) {
            let answer = device.read()?;
            if !device.is_confirmation(&answer) {
                return Err(format!("no confirmation: {}", answer.escape_ascii()).into());
            }
        }
        if number < count {
            let message = device.message(delivery, number as u64);
            while began.elapsed() < time.mul_f64(number as f64 / count as f64) {
                thread::yield_now();
            }
            sent_at.push(Instant::now());
            device.socket.send(&message)?;
        }
    }
    Ok(sent_at)
}
