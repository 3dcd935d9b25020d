//! The commands `conn`, `pub` and `sub`: clients connect one after the other, stay connected, and their counts are printed each
//! second.

use std::collections::VecDeque;
use std::fs;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use mio::Events;
use serde_json::json;

use crate::Fallible;
use crate::connections::{Callbacks, Connections, Target};
use crate::histogram::Histogram;
use crate::verify::{HEADER_BYTES, Header, Order, Payload, SequenceCheck};
use crate::wire::{Connect, Packet, PublishTemplate, connect, ping, subscribe};

/// Unsent bytes at which a client that publishes without pause waits.
const OUT_BYTES_MAX: usize = 64 << 10;

/// The task of the clients.
#[derive(Clone, Debug)]
pub enum Kind {
    /// Stay connected.
    Conn,
    /// Subscribe and receive.
    Sub {
        /// The filter, with its placeholders.
        topic: String,
        /// QoS of the subscription.
        qos: u8,
    },
    /// Publish.
    Pub {
        /// The topic, with its placeholders.
        topic: String,
        /// QoS of the messages.
        qos: u8,
        /// Retain flag of the messages.
        retain: bool,
        /// Payload of the messages.
        payload: Vec<u8>,
        /// Time between two messages of a client; zero is as fast as possible.
        every: Duration,
        /// Number of messages of all clients together.
        limit: Option<u64>,
        /// Unacknowledged messages of QoS 1 and 2 that each client may have.
        inflight: u64,
    },
}

/// The arguments of a command.
pub struct Plan<'a> {
    /// The task of the clients.
    pub kind: Kind,
    /// Number of clients.
    pub count: u64,
    /// Number of the first client.
    pub first: u64,
    /// Time between two connects.
    pub connect_every: Duration,
    /// Options of CONNECT. Its client id is the start of all ids, before the number. Its user name may have placeholders.
    pub login: Connect<'a>,
    /// Payloads are verified.
    pub verify: bool,
    /// Length of the run; endless without it.
    pub time: Option<Duration>,
    /// Format of the reports.
    pub output: Output,
}

/// Format of the reports each second.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Output {
    /// No reports, only the summary.
    None,
    /// A line for each count.
    Text,
    /// A JSON object for each count, one a line.
    Json,
}

/// Returns the name of this host, for client ids.
pub fn host_name() -> String {
    fs::read_to_string("/proc/sys/kernel/hostname").map_or("localhost".to_owned(), |s| s.trim().to_owned())
}

/// Replaces `%u`, `%c`, `%i` and `%s` by user name, client id, client number and message number.
fn fill(pattern: &str, username: &str, client_id: &str, number: u64, message: u64) -> String {
    let mut pieces = pattern.split('%');
    let mut out = pieces.next().unwrap_or_default().to_owned();
    for piece in pieces {
        match piece.split_at_checked(1) {
            Some(("u", rest)) => out.extend([username, rest]),
            Some(("c", rest)) => out.extend([client_id, rest]),
            Some(("i", rest)) => out.extend([&number.to_string(), rest]),
            Some(("s", rest)) => out.extend([&message.to_string(), rest]),
            _ => out.extend(["%", piece]),
        }
    }
    out
}

#[derive(Default)]
struct Client {
    number: u64,
    client_id: String,
    username: String,
    template: Option<PublishTemplate>,
    sent: u64,
    in_flight: u64,
    packet_id: u16,
    connected: bool,
}

/// Names of the counts in the reports.
const COUNTS: [&str; 8] =
    ["connect_succ", "connect_fail", "disconnected", "sub", "sub_fail", "pub", "pub_fail", "recv"];
const CONNECT_SUCC: usize = 0;
const CONNECT_FAIL: usize = 1;
const DISCONNECTED: usize = 2;
const SUB: usize = 3;
const SUB_FAIL: usize = 4;
const PUB: usize = 5;
const PUB_FAIL: usize = 6;
const RECV: usize = 7;

struct Clients<'a> {
    plan: Plan<'a>,
    /// By connection id.
    clients: Vec<Option<Client>>,
    counts: [u64; COUNTS.len()],
    /// Times of the next messages, by client. The pause is the same for all clients, so a queue keeps them sorted.
    schedule: VecDeque<(Instant, usize)>,
    /// Clients that may publish at once.
    ready: Vec<usize>,
    /// Times of the next PINGREQs, by client.
    pings: VecDeque<(Instant, usize)>,
    sent: u64,
    /// First message number that was received from each publisher.
    first_message: Vec<Option<u64>>,
    check: SequenceCheck,
    latency: Histogram,
}

fn unix_nanos() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_nanos()).unwrap_or(u64::MAX)
}

/// Runs a command until its limits are reached.
pub fn run(target: Target, mut plan: Plan<'_>) -> Fallible<()> {
    if let (Kind::Pub { payload, .. }, true) = (&mut plan.kind, plan.verify) {
        *payload = Payload::new(payload.len().max(HEADER_BYTES)).blank().to_vec();
    }
    let mut connections = Connections::new(target)?;
    let mut events = Events::with_capacity(1024);
    let start = Instant::now();
    let (mut dialed, mut report_at, mut seconds) = (0, start + Duration::from_secs(1), 0);
    let mut last = [0; COUNTS.len()];
    let publishers = 1 << 16;
    let mut clients = Clients {
        clients: Vec::new(),
        counts: [0; COUNTS.len()],
        schedule: VecDeque::new(),
        ready: Vec::new(),
        pings: VecDeque::new(),
        sent: 0,
        first_message: vec![None; if plan.verify { publishers } else { 0 }],
        check: SequenceCheck::new(0, if plan.verify { publishers } else { 0 }, Order::Strict),
        latency: Histogram::default(),
        plan,
    };
    loop {
        let now = Instant::now();
        while dialed < clients.plan.count && now >= start + clients.plan.connect_every * u32::try_from(dialed)? {
            let id = connections.dial(usize::try_from(dialed)?)?;
            clients.add_client(&mut connections, id, clients.plan.first + dialed);
            dialed += 1;
        }
        clients.publish_due(&mut connections, now);
        clients.ping_due(&mut connections, now);
        if now >= report_at {
            seconds += 1;
            report_at += Duration::from_secs(1);
            clients.report(seconds, &mut last);
        }
        let over = clients.plan.time.is_some_and(|time| now - start >= time);
        if over || clients.is_complete() {
            // The last messages are still in the output buffers.
            connections.turn(&mut events, Duration::ZERO, &mut clients)?;
            clients.report(seconds + 1, &mut last);
            clients.summary();
            return Ok(());
        }
        let mut wait = report_at - now;
        if dialed < clients.plan.count {
            wait =
                wait.min((start + clients.plan.connect_every * u32::try_from(dialed)?).saturating_duration_since(now));
        }
        for due in [clients.schedule.front(), clients.pings.front()].into_iter().flatten() {
            wait = wait.min(due.0.saturating_duration_since(now));
        }
        if !clients.ready.is_empty() {
            wait = Duration::ZERO;
        }
        connections.turn(&mut events, wait, &mut clients)?;
    }
}

impl Clients<'_> {
    fn add_client(&mut self, connections: &mut Connections, id: usize, number: u64) {
        let login = &self.plan.login;
        let client_id = format!("{}{number}", login.client_id);
        let username = fill(login.username.unwrap_or(""), "", &client_id, number, 0);
        connect(
            connections.out(id),
            &Connect { client_id: &client_id, username: login.username.and(Some(&username)), ..*login },
        );
        if self.clients.len() <= id {
            self.clients.resize_with(id + 1, || None);
        }
        self.clients[id] = Some(Client { number, client_id, username, packet_id: 1, ..Client::default() });
    }

    fn connected(&mut self, connections: &mut Connections, id: usize) {
        self.counts[CONNECT_SUCC] += 1;
        let Some(Some(client)) = self.clients.get_mut(id) else { return };
        client.connected = true;
        let now = Instant::now();
        if self.plan.login.keep_alive > 0 {
            self.pings.push_back((now + Duration::from_secs(u64::from(self.plan.login.keep_alive)) / 2, id));
        }
        let version = connections.version();
        match &self.plan.kind {
            Kind::Conn => {}
            Kind::Sub { topic, qos } => {
                let filter = fill(topic, &client.username, &client.client_id, client.number, 0);
                subscribe(connections.out(id), version, 1, &[&filter], *qos);
            }
            Kind::Pub { topic, qos, retain, payload, every, .. } => {
                let topic = fill(topic, &client.username, &client.client_id, client.number, 0);
                client.template = Some(PublishTemplate::new(version, &topic, *qos, *retain, payload));
                if every.is_zero() {
                    self.ready.push(id);
                } else {
                    self.schedule.push_back((now + *every, id));
                }
            }
        }
    }

    fn publish_due(&mut self, connections: &mut Connections, now: Instant) {
        let Kind::Pub { every, inflight, qos, .. } = self.plan.kind else { return };
        while let Some(&(due, id)) = self.schedule.front()
            && due <= now
        {
            self.schedule.pop_front();
            if self.clients.get(id).is_some_and(Option::is_some) {
                self.publish(connections, id);
                self.schedule.push_back((due + every, id));
            }
        }
        for id in std::mem::take(&mut self.ready) {
            while let Some(Some(client)) = self.clients.get(id)
                && (qos == 0 || client.in_flight < inflight)
                && connections.out(id).len() < OUT_BYTES_MAX
                && self.publish(connections, id)
            {}
            if qos == 0 && self.clients.get(id).is_some_and(Option::is_some) {
                self.ready.push(id);
            }
        }
    }

    fn publish(&mut self, connections: &mut Connections, id: usize) -> bool {
        let Kind::Pub { topic, qos, retain, payload, limit, .. } = &self.plan.kind else { return false };
        let Some(Some(client)) = self.clients.get_mut(id) else { return false };
        let Some(template) = &client.template else { return false };
        if limit.is_some_and(|limit| self.sent >= limit) {
            return false;
        }
        let with_number;
        let template = if topic.contains("%s") {
            let topic = fill(topic, &client.username, &client.client_id, client.number, client.sent);
            with_number = PublishTemplate::new(connections.version(), &topic, *qos, *retain, payload);
            &with_number
        } else {
            template
        };
        let payload = template.write(connections.out(id), client.packet_id);
        if self.plan.verify {
            let publisher = u32::try_from(client.number).unwrap_or(u32::MAX);
            Payload::seal(payload, Header { publisher, number: client.sent, stamp: unix_nanos() });
        }
        client.sent += 1;
        self.sent += 1;
        if *qos > 0 {
            client.in_flight += 1;
            client.packet_id = client.packet_id.checked_add(1).unwrap_or(1);
        } else {
            self.counts[PUB] += 1;
        }
        true
    }

    fn ping_due(&mut self, connections: &mut Connections, now: Instant) {
        while let Some(&(due, id)) = self.pings.front()
            && due <= now
        {
            self.pings.pop_front();
            if self.clients.get(id).is_some_and(Option::is_some) {
                ping(connections.out(id));
                let pause = Duration::from_secs(u64::from(self.plan.login.keep_alive)) / 2;
                self.pings.push_back((now + pause, id));
            }
        }
    }

    fn is_complete(&self) -> bool {
        let Kind::Pub { limit: Some(limit), qos, .. } = self.plan.kind else { return false };
        let answered = self.counts[PUB] + self.counts[PUB_FAIL] >= limit;
        self.sent >= limit && (qos == 0 || answered)
    }

    fn receive(&mut self, payload: &[u8]) {
        self.counts[RECV] += 1;
        if !self.plan.verify {
            return;
        }
        let Some(header) = Payload::header(payload) else { return self.check.record_corrupt() };
        // Publishers may have started long before this subscriber, so the first number of each counts as 0.
        let Some(first) = self.first_message.get_mut(header.publisher as usize) else {
            return self.check.record_corrupt();
        };
        let first = *first.get_or_insert(header.number);
        let number = header.number.wrapping_sub(first);
        self.check.record(Header { number, ..header });
        self.latency.record(unix_nanos().saturating_sub(header.stamp));
    }

    fn report(&self, seconds: u64, last: &mut [u64; COUNTS.len()]) {
        for ((name, total), last) in COUNTS.iter().zip(self.counts).zip(last) {
            if total != *last {
                let rate = total - *last;
                match self.plan.output {
                    Output::None => {}
                    Output::Text => println!("{seconds}s {name} total={total} rate={rate}.00/sec"),
                    Output::Json => {
                        println!("{}", json!({ "second": seconds, "what": name, "total": total, "rate": rate }));
                    }
                }
                *last = total;
            }
        }
    }

    fn summary(&self) {
        if !self.plan.verify || self.latency.count() == 0 {
            return;
        }
        let faults = self.check.faults(|_| 0);
        let micros = |share| self.latency.quantile(share).as_secs_f64() * 1e6;
        let summary = json!({
            "lost": faults.lost, "duplicated": faults.duplicated, "reordered": faults.reordered,
            "corrupt": faults.corrupt,
            "p50_us": micros(0.5), "p99_us": micros(0.99), "p999_us": micros(0.999),
        });
        if self.plan.output == Output::Json {
            println!("{summary}");
        } else if let Some(map) = summary.as_object() {
            let words: Vec<String> = map.iter().map(|(name, value)| format!("{name}={value}")).collect();
            println!("{}", words.join(" "));
        }
    }
}

impl Callbacks for Clients<'_> {
    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        let is_answered = connections.acknowledge(id, &packet);
        match packet {
            Packet::ConnAck { reason: 0, .. } => self.connected(connections, id),
            Packet::ConnAck { .. } => self.counts[CONNECT_FAIL] += 1,
            Packet::SubAck { reasons, .. } => {
                let refused = reasons.iter().filter(|&&reason| reason >= 0x80).count();
                self.counts[SUB_FAIL] += refused as u64;
                self.counts[SUB] += (reasons.len() - refused) as u64;
            }
            Packet::Publish { payload, .. } => self.receive(payload),
            Packet::Ack { .. } if is_answered => {}
            Packet::Ack { reason, .. } => {
                self.counts[if reason < 0x80 { PUB } else { PUB_FAIL }] += 1;
                if let Some(Some(client)) = self.clients.get_mut(id) {
                    client.in_flight = client.in_flight.saturating_sub(1);
                    if matches!(self.plan.kind, Kind::Pub { every: Duration::ZERO, .. }) {
                        self.ready.push(id);
                    }
                }
            }
            Packet::UnsubAck { .. } | Packet::PingResp | Packet::Disconnect { .. } | Packet::Other => {}
        }
    }

    fn closed(&mut self, _: &mut Connections, id: usize, why: &str) {
        let Some(client) = self.clients.get_mut(id).and_then(Option::take) else { return };
        self.counts[if client.connected { DISCONNECTED } else { CONNECT_FAIL }] += 1;
        eprintln!("client({}): {why}", client.number);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn placeholders_are_filled() {
        assert_eq!(fill("a/%i/%c/%u/%s", "me", "id7", 7, 3), "a/7/id7/me/3");
        assert_eq!(fill("100%", "", "", 1, 0), "100%");
        assert_eq!(fill("%%i %x", "", "", 1, 0), "%1 %x");
    }
}
