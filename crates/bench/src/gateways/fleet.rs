//! A node with one gateway, its devices and their subscriber.

use std::net::{Ipv4Addr, SocketAddr};
use std::ops::Range;
use std::time::{Duration, Instant};
use std::{fs, io, thread};

use super::GROUP;
use super::device::{Delivery, Device, PATIENCE, Protocol, mqtt_connect, number_of};
use crate::blocking::BlockingConnection;
use crate::durable::{Cluster, Kind, Options, Setup, retry};
use crate::histogram::Histogram;
use crate::wire::{self, Packet, Version};
use crate::{Fallible, process};

/// One node with one shard. All its clients pass the ACL.
pub(super) fn setup(options: &Options) -> Setup {
    let settings = "node.shards = 1\nacl_nomatch = allow\nzone.external.enable_acl = on\n";
    Setup { settings, ..Setup::ours(options, Kind::Memory, 1) }
}

/// Loads the plugin of a protocol with these further settings, and returns its address.
pub(super) fn load(cluster: &Cluster, protocol: Protocol, more: &[&str]) -> Fallible<SocketAddr> {
    let node = &cluster.nodes[0];
    let (plugin, settings) = match protocol {
        Protocol::Mqtt => return Ok(node.address()),
        Protocol::Sn => ("emqx_sn", "mqtt.sn.port = @"),
        Protocol::Stomp => ("emqx_stomp", "stomp.listener = @\nstomp.listener.max_connections = 100000"),
        Protocol::Coap => ("emqx_coap", "coap.bind.udp.1 = @"),
        Protocol::Lwm2m => ("emqx_lwm2m", "lwm2m.bind.udp.1 = @\nlwm2m.topics.notify = up/%e"),
    };
    let free = protocol.socket()?;
    free.bind(&SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).into())?;
    let address = free.local_addr()?.as_socket().ok_or("no free port")?;
    drop(free);
    let dir = node.data_dir().with_file_name("etc/plugins");
    fs::create_dir_all(&dir)?;
    let text = format!("{}\n{}\n", settings.replace('@', &address.to_string()), more.join("\n"));
    fs::write(dir.join(format!("{plugin}.conf")), text)?;
    node.control(&["plugins", "load", plugin])?;
    Ok(address)
}

pub(super) struct Gateway {
    cluster: Cluster,
    protocol: Protocol,
    address: SocketAddr,
}

impl Gateway {
    pub fn start(options: &Options, setup: &Setup, protocol: Protocol, settings: &[&str]) -> Fallible<Gateway> {
        let cluster = Cluster::start(options, setup)?;
        Ok(Gateway { address: load(&cluster, protocol, settings)?, cluster, protocol })
    }

    pub fn pid(&self) -> u32 {
        self.cluster.nodes[0].pid()
    }

    /// Logs these devices in, side by side.
    pub fn log_in(&self, numbers: Range<usize>) -> Fallible<Vec<Device>> {
        let mut devices =
            numbers.map(|number| Device::new(self.protocol, number, self.address)).collect::<Fallible<Vec<_>>>()?;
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

    pub fn expect_subscriptions(&self, count: usize) -> Fallible<()> {
        retry(|| {
            let stats = String::from_utf8(self.cluster.nodes[0].control(&["broker", "stats"])?)?;
            let line = stats.lines().find(|line| line.starts_with("subscriptions.count")).unwrap_or_default();
            let is_right = line.ends_with(&format!(" {count}"));
            if is_right { Ok(()) } else { Err(format!("{}: {line}, not {count}", self.protocol.name()).into()) }
        })
    }
}

/// The MQTT client that gets the messages of all devices, with QoS 0.
pub(super) struct Subscriber(BlockingConnection);

impl Subscriber {
    /// Waits briefly for messages, and counts them by their numbers. `on_first` gets the number of each new one.
    pub fn turn(&mut self, counts: &mut [u32], mut on_first: impl FnMut(usize)) -> io::Result<()> {
        self.0.turn(|packet, _| {
            if let Packet::Publish { payload, .. } = packet
                && let Some(number) = number_of(payload)
                && let Some(count) = counts.get_mut(number as usize)
            {
                *count += 1;
                if *count == 1 {
                    on_first(number as usize);
                }
            }
        })
    }

    /// Returns the number and the time of arrival of each message.
    fn await_all(&mut self, count: usize, limit: Duration) -> io::Result<Vec<(usize, Instant)>> {
        let (began, mut counts, mut arrivals) = (Instant::now(), vec![0; count], Vec::with_capacity(count));
        while arrivals.len() < count {
            if began.elapsed() > limit {
                return Err(io::Error::other(format!("{} messages are missing", count - arrivals.len())));
            }
            self.turn(&mut counts, |number| arrivals.push((number, Instant::now())))?;
        }
        Ok(arrivals)
    }
}

/// The result of one round of single messages.
pub(super) struct Sample {
    /// The node's CPU time for one message.
    pub cpu_micros: f64,
    /// From the device to the subscriber.
    pub latency: Histogram,
}

pub(super) struct Fleet {
    pub devices: Vec<Device>,
    pub subscriber: Subscriber,
    gateway: Gateway,
}

impl Fleet {
    pub fn start(options: &Options, protocol: Protocol, count: usize) -> Fallible<Fleet> {
        let is_observed = protocol == Protocol::Lwm2m;
        let gateway = Gateway::start(
            options,
            &setup(options),
            protocol,
            if is_observed { &["lwm2m.auto_observe = /3/0"] } else { &[] },
        )?;
        let (address, wait) = (gateway.cluster.nodes[0].address(), Duration::from_millis(1));
        let mut subscriber = BlockingConnection::open(address, &mqtt_connect("subscriber"), wait)?;
        wire::subscribe(&mut subscriber.out, Version::V4, 1, &["up/+"], 0);
        subscriber.flush()?;
        let mut devices = Vec::new();
        for first in (0..count).step_by(GROUP) {
            devices.extend(gateway.log_in(first..count.min(first + GROUP))?);
        }
        if is_observed {
            devices.iter_mut().try_for_each(Device::accept_observation)?;
        }
        gateway.expect_subscriptions(count + 1)?;
        Ok(Fleet { devices, subscriber: Subscriber(subscriber), gateway })
    }

    /// Sends single messages at an even rate, and waits for each answer and delivery.
    pub fn send(&mut self, delivery: Delivery, rate: u64, time: Duration) -> Fallible<Sample> {
        let count = (time.as_secs_f64() * rate as f64) as usize;
        let mut latency = Histogram::default();
        let before = process::cpu(self.gateway.pid())?;
        thread::scope(|scope| -> Fallible<()> {
            let received = scope.spawn(|| self.subscriber.await_all(count, time + PATIENCE));
            let sent_at = send_evenly(&mut self.devices, delivery, count, time)?;
            for (number, at) in received.join().map_err(|_| "the subscriber has failed")?? {
                latency.record((at - sent_at[number]).as_nanos() as u64);
            }
            Ok(())
        })
        .map_err(|why| format!("{}: {why}", self.gateway.protocol.name()))?;
        let cpu_micros = (process::cpu(self.gateway.pid())? - before).as_secs_f64() * 1e6 / count as f64;
        Ok(Sample { cpu_micros, latency })
    }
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
