//! Publishers that send numbered readings with QoS 1, as fast as the broker acknowledges them.

use std::io::Write;
use std::time::{Duration, Instant};

use mio::Events;

use crate::Fallible;
use crate::connections::{Callbacks, Connections};
use crate::durable::Cluster;
use crate::fleet::{ClientSpec, connect_all};
use crate::rules::{DIGITS, READING};
use crate::wire::{Packet, PublishTemplate, Version};

const PUBLISHERS: u64 = 50;
/// Messages that each publisher has in flight.
const WINDOW: u64 = 64;
const PROGRESS_LIMIT: Duration = Duration::from_secs(30);

pub(super) struct Publishers {
    connections: Connections,
    senders: Vec<Sender>,
    answers: Answers,
    pub window: u64,
}

struct Sender {
    connection: usize,
    message: PublishTemplate,
    sent: u64,
}

struct Answers {
    /// By connection.
    acknowledged: Vec<u64>,
    failure: Option<String>,
}

impl Publishers {
    /// Connects to these nodes in turn. Blanks fill a reading up to `payload_bytes`.
    pub fn connect(cluster: &Cluster, nodes: &[usize], payload_bytes: usize) -> Fallible<Publishers> {
        Publishers::connect_some(cluster, nodes, payload_bytes, PUBLISHERS)
    }

    pub fn connect_some(cluster: &Cluster, nodes: &[usize], payload_bytes: usize, count: u64) -> Fallible<Publishers> {
        let mut connections = cluster.connections()?;
        let places = (0..count).zip(nodes.iter().cycle());
        let specs: Vec<_> = places.map(|(n, node)| ClientSpec::clean(format!("publisher-{n}")).at(*node)).collect();
        let ids = connect_all(&mut connections, &specs, specs.len())?;
        let payload = READING.to_owned() + &" ".repeat(payload_bytes.saturating_sub(READING.len()));
        let message = |n| PublishTemplate::new(Version::V4, &format!("in/{n}"), 1, false, payload.as_bytes());
        let senders =
            ids.iter().map(|&connection| Sender { connection, message: message(connection), sent: 0 }).collect();
        let acknowledged = vec![0; ids.iter().max().map_or(0, |last| last + 1)];
        Ok(Publishers { connections, senders, answers: Answers { acknowledged, failure: None }, window: WINDOW })
    }

    /// Sends at least `count` messages, as many of each publisher. Returns their number when all are acknowledged.
    pub fn send(&mut self, count: u64) -> Fallible<u64> {
        let publishers = self.senders.len() as u64;
        let (before, each) = (self.acknowledged(), count.div_ceil(publishers));
        let (end, mut events, mut heard_at) = (before / publishers + each, Events::with_capacity(256), Instant::now());
        while self.acknowledged() < end * publishers {
            for Sender { connection, message, sent } in &mut self.senders {
                while *sent < end.min(self.answers.acknowledged[*connection] + self.window) {
                    let payload = message.write(self.connections.out(*connection), (*sent % 60_001) as u16 + 1);
                    write!(&mut payload[DIGITS], "{sent:016}")?;
                    *sent += 1;
                }
            }
            let acknowledged = self.acknowledged();
            self.connections.turn(&mut events, Duration::from_millis(20), &mut self.answers)?;
            if self.acknowledged() > acknowledged {
                heard_at = Instant::now();
            }
            let silence = (heard_at.elapsed() > PROGRESS_LIMIT).then(|| "no acknowledgement".into());
            if let Some(why) = self.answers.failure.take().or(silence) {
                return Err(format!("after {acknowledged} messages: {why}").into());
            }
        }
        Ok(each * publishers)
    }

    pub fn acknowledged(&self) -> u64 {
        self.answers.acknowledged.iter().sum()
    }
}

impl Callbacks for Answers {
    fn opened(&mut self, _: &mut Connections, _: usize) {}

    fn packet(&mut self, _: &mut Connections, connection: usize, packet: Packet<'_>) {
        self.acknowledged[connection] += u64::from(matches!(packet, Packet::Ack { .. }));
    }

    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        self.failure = Some(format!("a connection ended: {why}"));
    }
}
