//! The load with retained messages.

use super::*;

/// Publishes one message to each of many topics, with QoS 1 and a window.
struct Storing {
    templates: Vec<PublishTemplate>,
    next: usize,
    acknowledged: usize,
    refused: usize,
    failed: Option<String>,
}

impl Storing {
    fn send(&mut self, connections: &mut Connections, id: usize) {
        if let Some(template) = self.templates.get(self.next) {
            let number = self.next as u64;
            let packet_id = u16::try_from(self.next % 60_000 + 1).unwrap_or(1);
            Payload::seal(
                template.write(connections.out(id), packet_id),
                Header { publisher: 0, number, stamp: 0 },
            );
            self.next += 1;
        }
    }
}

impl Callbacks for Storing {
    fn opened(&mut self, _: &mut Connections, _: usize) {}
    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        if let Packet::Ack { kind: Ack::PubAck, reason, .. } = packet {
            self.acknowledged += 1;
            self.refused += usize::from(reason >= 0x80);
            self.send(connections, id);
        }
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
    let count = options.count(50_000);
    let payload = Payload::new(options.payload);
    let ids = connect_clean(&mut connections, "r", 4)?;
    let mut events = Events::with_capacity(64);
    let wait = Duration::from_millis(20);
    let template = |n: usize| {
        let topic = format!("kept/{}/{}", n / 1000, n % 1000);
        PublishTemplate::new(connections.version(), &topic, 1, true, payload.blank())
    };
    let templates = (0..count).map(template).collect();
    let mut storing = Storing { templates, next: 0, acknowledged: 0, refused: 0, failed: None };
    wait_idle(&mut connections, SETTLE)?;
    let (memory, cpu) = (options.resident()?, options.cpu()?);
    for _ in 0..options.window {
        storing.send(&mut connections, ids[0]);
    }
    let (mut progress, mut progress_at) = (0, Instant::now());
    while storing.acknowledged < count {
        connections.turn(&mut events, wait, &mut storing)?;
        if storing.acknowledged > progress {
            (progress, progress_at) = (storing.acknowledged, Instant::now());
        } else if progress_at.elapsed() > Duration::from_secs(5) {
            return Err(format!("{progress} of {count} acknowledged, then silence").into());
        }
        if let Some(why) = storing.failed {
            return Err(why.into());
        }
    }
    let stored = (options.cpu()? - cpu).as_secs_f64();
    wait_idle(&mut connections, SETTLE)?;
    let bytes = options.resident()? - memory;
    let mut sum = Faults::default();
    let before = options.cpu()?;
    for &id in &ids[1..] {
        let check = SequenceCheck::new(0, 1, Order::Any);
        let mut fetching = Fetching { payload: payload.clone(), check, received: 0, failed: None };
        let version = connections.version();
        subscribe(connections.out(id), version, 1, &["kept/#"], 0);
        let mut silent = 0;
        while fetching.received < count && silent < 100 {
            silent = if connections.turn(&mut events, wait, &mut fetching)? == 0 { silent + 1 } else { 0 };
        }
        if let Some(why) = fetching.failed {
            return Err(why.into());
        }
        sum.add(fetching.check.faults(|_| count as u64));
    }
    let fetched = (count * (ids.len() - 1)) as f64 / (options.cpu()? - before).as_secs_f64().max(1e-9);
    let mut metrics = vec![
        ("bytes_per_message", bytes / count as f64),
        ("fetched_per_cpu_second", fetched),
        ("stored_per_cpu_second", count as f64 / stored.max(1e-9)),
        ("refused", storing.refused as f64),
    ];
    faults(&mut metrics, sum);
    // The retained messages are deleted, so that the next round starts with an empty store.
    let templates = (0..count).map(|n| {
        let topic = format!("kept/{}/{}", n / 1000, n % 1000);
        PublishTemplate::new(connections.version(), &topic, 0, true, &[])
    });
    let templates: Vec<PublishTemplate> = templates.collect();
    for template in &templates {
        template.write(connections.out(ids[0]), 0);
    }
    wait_idle(&mut connections, SETTLE)?;
    Ok(metrics)
}
