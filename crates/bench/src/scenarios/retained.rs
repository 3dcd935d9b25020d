//! The loads with retained messages.

use super::*;

const TOPICS: usize = 20_000;
const WAIT: Duration = Duration::from_millis(20);

/// Publishes to each topic in turn, with a window for each publisher. With QoS 0 a PINGRESP confirms a window.
struct Storing {
    templates: Vec<PublishTemplate>,
    qos: u8,
    window: usize,
    /// Messages of the run.
    count: usize,
    sent: usize,
    answers_missing: usize,
    refused: usize,
    failed: Option<String>,
}

impl Storing {
    /// An empty payload deletes the messages.
    fn new(connections: &Connections, topics: usize, payload: &[u8], qos: u8, window: usize) -> Storing {
        let template = |n: usize| {
            let (topic, mut payload) = (format!("kept/{}/{}", n / 1000, n % 1000), payload.to_vec());
            if !payload.is_empty() {
                Payload::seal(&mut payload, Header { publisher: 0, number: n as u64, stamp: 0 });
            }
            PublishTemplate::new(connections.version(), &topic, qos, true, &payload)
        };
        let templates = (0..topics).map(template).collect();
        Storing { templates, qos, window, count: 0, sent: 0, answers_missing: 0, refused: 0, failed: None }
    }

    /// Publishes so many messages, and waits for all answers.
    fn run(&mut self, connections: &mut Connections, ids: &[usize], count: usize) -> Fallible<()> {
        (self.count, self.sent) = (count, 0);
        ids.iter().for_each(|id| self.send(connections, *id, self.window));
        let (mut events, mut heard_at) = (Events::with_capacity(64), Instant::now());
        while self.answers_missing > 0 {
            if connections.turn(&mut events, WAIT, self)? > 0 {
                heard_at = Instant::now();
            } else if heard_at.elapsed() > Duration::from_secs(30) {
                return Err(format!("{} of {count} sent, then silence", self.sent).into());
            }
            if let Some(why) = self.failed.take() {
                return Err(why.into());
            }
        }
        Ok(())
    }

    fn send(&mut self, connections: &mut Connections, id: usize, most: usize) {
        let numbers = self.sent..self.count.min(self.sent + most);
        self.sent = numbers.end;
        for n in numbers.clone() {
            let packet_id = u16::try_from(n % 60_000 + 1).unwrap_or(1);
            self.templates[n % self.templates.len()].write(connections.out(id), packet_id);
        }
        if self.qos > 0 {
            self.answers_missing += numbers.len();
        } else if !numbers.is_empty() {
            crate::wire::ping(connections.out(id));
            self.answers_missing += 1;
        }
    }
}

impl Callbacks for Storing {
    fn opened(&mut self, _: &mut Connections, _: usize) {}
    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        let confirmed = match packet {
            Packet::Ack { kind: Ack::PubAck, reason, .. } => {
                self.refused += usize::from(reason >= 0x80);
                1
            }
            Packet::PingResp if self.qos == 0 => self.window,
            _ => return,
        };
        self.answers_missing = self.answers_missing.saturating_sub(1);
        self.send(connections, id, confirmed);
    }
    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        self.failed.get_or_insert(format!("a connection ended in the middle of the run: {why}"));
    }
}

/// Receives the retained messages of a new subscription.
struct Fetching {
    payload: Payload,
    check: SequenceCheck,
    received: usize,
    failed: Option<String>,
}

impl Callbacks for Fetching {
    fn opened(&mut self, _: &mut Connections, _: usize) {}
    fn packet(&mut self, _: &mut Connections, _: usize, packet: Packet<'_>) {
        if let Packet::Publish { payload, retain, .. } = packet {
            self.received += 1;
            match self.payload.open(payload) {
                Some(header) if retain => {
                    self.check.record(header);
                }
                _ => self.check.record_corrupt(),
            }
        }
    }
    fn closed(&mut self, _: &mut Connections, _: usize, why: &str) {
        self.failed.get_or_insert(format!("a connection ended in the middle of the run: {why}"));
    }
}

/// Measures the storing, the fetching and the memory of retained messages.
pub(super) fn retained(options: &RunOptions) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let count = options.count(TOPICS);
    let payload = Payload::new(options.payload);
    let ids = connect_clean(&mut connections, "r", 4)?;
    let mut events = Events::with_capacity(64);
    let mut storing = Storing::new(&connections, count, payload.blank(), 1, options.window as usize);
    wait_idle(&mut connections, SETTLE)?;
    let (growth, data, cpu) = (options.watch_memory()?, options.data()?, options.cpu()?);
    storing.run(&mut connections, &ids[..1], count)?;
    let (stored, at_once) = ((options.cpu()? - cpu).as_secs_f64(), growth()?);
    wait_idle(&mut connections, SETTLE)?;
    // This includes the sync that follows the last PUBACK, but also the timers of an idle broker.
    let settled = (options.cpu()? - cpu).as_secs_f64();
    let (bytes, data) = (at_once.max(growth()?), options.data()? - data);
    let mut sum = Faults::default();
    let before = options.cpu()?;
    for &id in &ids[1..] {
        let check = SequenceCheck::new(0, 1, Order::Any);
        let mut fetching = Fetching { payload: payload.clone(), check, received: 0, failed: None };
        let version = connections.version();
        subscribe(connections.out(id), version, 1, &["kept/#"], 0);
        let mut silent = 0;
        while fetching.received < count && silent < 100 {
            silent = if connections.turn(&mut events, WAIT, &mut fetching)? == 0 { silent + 1 } else { 0 };
        }
        if let Some(why) = fetching.failed {
            return Err(why.into());
        }
        sum.add(fetching.check.faults(|_| count as u64));
    }
    let fetched = (count * (ids.len() - 1)) as f64 / (options.cpu()? - before).as_secs_f64().max(1e-9);
    let mut metrics = vec![
        ("bytes_per_message", bytes / count as f64),
        ("data_per_message", data / count as f64),
        ("fetched_per_cpu_second", fetched),
        ("stored_per_cpu_second", count as f64 / stored.max(1e-9)),
        ("settled_per_cpu_second", count as f64 / settled.max(1e-9)),
        ("refused", storing.refused as f64),
    ];
    faults(&mut metrics, sum);
    delete(&mut connections, ids[0], count)?;
    Ok(metrics)
}

/// Measures the storing of so many messages, which replace earlier ones after the first 20,000.
pub(super) fn store(
    options: &RunOptions,
    messages: usize,
    publishers: usize,
    qos: u8,
    window: usize,
) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let (topics, messages) = (options.count(TOPICS.min(messages)), options.count(messages));
    let ids = connect_clean(&mut connections, "r", publishers)?;
    let mut storing = Storing::new(&connections, topics, Payload::new(options.payload).blank(), qos, window);
    let before = options.cpu()?;
    storing.run(&mut connections, &ids, messages)?;
    let stored = messages as f64 / (options.cpu()? - before).as_secs_f64().max(1e-9);
    delete(&mut connections, ids[0], topics)?;
    Ok(vec![("stored_per_cpu_second", stored), ("refused", storing.refused as f64)])
}

/// Deletes the messages, so that the next round starts without any.
fn delete(connections: &mut Connections, id: usize, topics: usize) -> Fallible<()> {
    Storing::new(connections, topics, &[], 0, 1_000).run(connections, &[id], topics)
}
