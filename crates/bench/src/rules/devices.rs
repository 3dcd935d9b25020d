//! Devices that send single readings as JSON, with QoS 1 and each to a topic of its own.

use std::time::Duration;

use mio::Events;

use crate::connections::{Callbacks, Connections};
use crate::durable::Cluster;
use crate::fleet::{ClientSpec, Subscriptions, connect_all, subscribe_all};
use crate::histogram::Histogram;
use crate::wire::{Ack, Packet, PublishTemplate, Version, ack};
use crate::{Fallible, process};

const DEVICES: usize = 2_000;
/// 120 bytes. The digits are replaced by the time at which the message is due.
pub(crate) const READING: &str = r#"{"at":"0000000000000000","device":"sensor-0001","temp":21.5,"hum":48,"battery":3.29,"state":"running","firmware":"1.24"}"#;
pub(crate) const DIGITS: std::ops::Range<usize> = 7..23;
const DRAIN_NANOS: u64 = 10_000_000_000;

pub(crate) struct Devices {
    connections: Connections,
    senders: Vec<(usize, PublishTemplate)>,
    has_subscriber: bool,
    /// Messages in a second, of all devices.
    rate: u64,
    pid: u32,
    pub sent: u64,
}

#[derive(Default)]
struct Answers {
    acknowledged: u64,
    latencies: Histogram,
    failure: Option<String>,
}

pub(crate) struct Measurement {
    /// CPU time of the first node for a message, in microseconds.
    pub cpu: f64,
    /// Until the subscriber has a message.
    pub p99: Duration,
}

impl Devices {
    /// The devices publish to `in/N`. One subscriber takes `filter`.
    pub fn connect(cluster: &Cluster, filter: Option<&str>, rate: u64) -> Fallible<Devices> {
        let mut connections = cluster.connections()?;
        let specs: Vec<_> = (0..=DEVICES).map(|n| ClientSpec::clean(format!("device-{n}")).at(n)).collect();
        let ids = connect_all(&mut connections, &specs, 100)?;
        let filters = filter.into_iter().map(str::to_owned).collect();
        subscribe_all(&mut connections, &[Subscriptions { id: ids[DEVICES], filters }], 1, 1, 1)?;
        let message = |n| PublishTemplate::new(Version::V4, &format!("in/{n}"), 1, false, READING.as_bytes());
        // A prime step keeps neighbours in memory from following one another.
        let senders = (0..DEVICES).map(|n| (ids[n * 7_919 % DEVICES], message(n))).collect();
        Ok(Devices {
            connections,
            senders,
            has_subscriber: filter.is_some(),
            rate,
            pid: cluster.nodes[0].pid(),
            sent: 0,
        })
    }

    /// Returns the number of messages of a run.
    pub fn count(&self, time: Duration) -> u64 {
        (time.as_secs_f64() * self.rate as f64) as u64
    }

    /// Sends for a time, and waits for each acknowledgement and delivery.
    pub fn run(&mut self, time: Duration) -> Fallible<Measurement> {
        let (count, cpu, began) = (self.count(time), process::cpu(self.pid)?, self.connections.now());
        let (mut answers, mut events, mut sent) = (Answers::default(), Events::with_capacity(1024), 0);
        let due = |number: u64| began + number * (1_000_000_000 / self.rate);
        while answers.acknowledged < count || (self.has_subscriber && answers.latencies.count() < count) {
            let now = self.connections.now();
            while sent < count && due(sent) <= now {
                let (id, message) = &self.senders[sent as usize % DEVICES];
                let payload = message.write(self.connections.out(*id), (sent % 60_001) as u16 + 1);
                payload[DIGITS].copy_from_slice(format!("{:016}", due(sent)).as_bytes());
                sent += 1;
            }
            self.connections.turn(&mut events, Duration::ZERO, &mut answers)?;
            if let Some(why) =
                answers.failure.take().or((now > due(count) + DRAIN_NANOS).then(|| "messages are missing".into()))
            {
                return Err(why.into());
            }
        }
        self.sent += count;
        let cpu = process::cpu(self.pid)?.saturating_sub(cpu).as_secs_f64() * 1e6 / count as f64;
        Ok(Measurement { cpu, p99: answers.latencies.quantile(0.99) })
    }
}

impl Callbacks for Answers {
    fn opened(&mut self, _: &mut Connections, _: usize) {}

    fn packet(&mut self, connections: &mut Connections, connection: usize, packet: Packet<'_>) {
        match packet {
            Packet::Ack { .. } => self.acknowledged += 1,
            Packet::Publish { id, payload, .. } => {
                ack(connections.out(connection), Ack::PubAck, id);
                match payload.get(DIGITS).and_then(|digits| str::from_utf8(digits).ok()?.parse().ok()) {
                    Some(due) => self.latencies.record(connections.read_at().saturating_sub(due)),
                    None => self.failure = Some("a payload has changed".into()),
                }
            }
            _ => {}
        }
    }

    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        self.failure = Some(format!("a connection ended: {why}"));
    }
}
