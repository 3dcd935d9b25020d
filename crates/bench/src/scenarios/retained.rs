//! The loads with retained messages.

use std::time::Duration;

use super::SETTLE;
use super::clients::connect_clean;
use crate::Fallible;
use crate::connections::Connections;
use crate::fleet::{await_total, turn, wait_idle};
use crate::load::{Metrics, RunOptions, faults};
use crate::verify::{Faults, Header, Order, Payload, SequenceCheck};
use crate::wire::{Ack, Packet, PublishTemplate, ping, subscribe};

const TOPICS: usize = 20_000;
const WAIT: Duration = Duration::from_millis(20);

/// Publishes to each topic in turn, with a window for each publisher. With QoS 0 a PINGRESP confirms a window.
struct Storing {
    templates: Vec<PublishTemplate>,
    qos: u8,
    window: usize,
    refused: usize,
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
        Storing { templates, qos, window, refused: 0 }
    }

    /// Publishes so many messages, and waits for all answers.
    fn run(&mut self, connections: &mut Connections, ids: &[usize], count: usize) -> Fallible<()> {
        let Storing { ref templates, qos, window, ref mut refused } = *self;
        let mut numbers = 0..count;
        let mut send = |connections: &mut Connections, id, most| {
            let is_empty = numbers.is_empty();
            for n in numbers.by_ref().take(most) {
                templates[n % templates.len()].write(connections.out(id), (n % 60_000) as u16 + 1);
            }
            if qos == 0 && !is_empty {
                ping(connections.out(id));
            }
        };
        ids.iter().for_each(|&id| send(connections, id, window));
        await_total(connections, count, "messages confirmed", |connections, id, packet| {
            let confirmed = match packet {
                Packet::Ack { kind: Ack::PubAck, reason, .. } => {
                    *refused += usize::from(reason >= 0x80);
                    1
                }
                Packet::PingResp if qos == 0 => window,
                _ => 0,
            };
            send(connections, id, confirmed);
            Ok(confirmed)
        })
    }
}

/// Subscribes, and checks the retained messages.
fn fetch(connections: &mut Connections, id: usize, expected: &Payload, count: usize) -> Fallible<Faults> {
    let (version, mut check) = (connections.version(), SequenceCheck::new(0, 1, Order::Any));
    let (mut received, mut silent) = (0, 0);
    subscribe(connections.out(id), version, 1, &["kept/#"], 0);
    while received < count && silent < 100 {
        let with_input = turn(connections, WAIT, |_, _, packet| {
            if let Packet::Publish { payload, retain, .. } = packet {
                received += 1;
                match expected.open(payload) {
                    Some(header) if retain => _ = check.record(header),
                    _ => check.record_corrupt(),
                }
            }
            Ok(())
        })?;
        silent = if with_input == 0 { silent + 1 } else { 0 };
    }
    Ok(check.faults(|_| count as u64))
}

/// Measures the storing, the fetching and the memory of retained messages.
pub(super) fn retained(options: &RunOptions) -> Fallible<Metrics> {
    let mut connections = options.connections()?;
    let count = options.count(TOPICS);
    let payload = Payload::new(options.payload);
    let ids = connect_clean(&mut connections, "r", 4)?;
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
    let mut fetch_all = |id: &usize| fetch(&mut connections, *id, &payload, count).map(|faults| sum.add(faults));
    let fetched = (count * (ids.len() - 1)) as f64 / options.cpu_of(|| ids[1..].iter().try_for_each(&mut fetch_all))?;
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
    let stored = messages as f64 / options.cpu_of(|| storing.run(&mut connections, &ids, messages))?;
    delete(&mut connections, ids[0], topics)?;
    Ok(vec![("stored_per_cpu_second", stored), ("refused", storing.refused as f64)])
}

/// Deletes the messages, so that the next round starts without any.
fn delete(connections: &mut Connections, id: usize, topics: usize) -> Fallible<()> {
    Storing::new(connections, topics, &[], 0, 1_000).run(connections, &[id], topics)
}
