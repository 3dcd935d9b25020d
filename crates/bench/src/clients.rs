//! Steps of clients that several loads need: create sessions, fill their queues, and resume them.

use std::collections::BTreeSet;
use std::hash::{BuildHasher, Hasher, RandomState};
use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};
use std::{io, thread};

use crate::Fallible;
use crate::blocking::BlockingConnection;
use crate::connections::{Connections, Target};
use crate::fleet::{ClientSpec, Subscriptions, connect_all, disconnect_all, subscribe_all};
use crate::wire::{Ack, Connect, Packet, PublishTemplate, Version, ack};

/// Sessions that are created at a time.
const BATCH: usize = 500;
pub(crate) const TURN: Duration = Duration::from_millis(100);
const RECONNECT_DELAY: Duration = Duration::from_millis(10);
const SILENCE_LIMIT: Duration = Duration::from_secs(20);

pub(crate) fn client_id(number: usize) -> String {
    format!("device-{number:07}")
}

pub(crate) fn own_topic(number: usize) -> String {
    format!("bench/{number:07}")
}

/// Connects persistent clients, each with one filter at QoS 1. Returns their connections.
pub(crate) fn subscribe(
    connections: &mut Connections,
    numbers: Range<usize>,
    node: impl Fn(usize) -> usize,
    filter: fn(usize) -> String,
) -> Fallible<Vec<usize>> {
    let specs: Vec<_> = numbers.clone().map(|n| ClientSpec::persistent(client_id(n)).at(node(n))).collect();
    let ids = connect_all(connections, &specs, BATCH)?;
    let filters: Vec<_> = numbers.zip(&ids).map(|(n, &id)| Subscriptions { id, filters: vec![filter(n)] }).collect();
    subscribe_all(connections, &filters, 1, 1, 1)?;
    Ok(ids)
}

/// Creates sessions on all nodes in turn, and disconnects their clients.
pub(crate) fn create_offline(target: &Target, numbers: Range<usize>, filter: fn(usize) -> String) -> Fallible<()> {
    let mut connections = Connections::new(target.clone())?;
    for first in numbers.clone().step_by(BATCH) {
        if first > 0 && first % 100_000 == 0 {
            eprintln!("{first} of {} sessions", numbers.end);
        }
        let ids = subscribe(&mut connections, first..numbers.end.min(first + BATCH), |n| n, filter)?;
        disconnect_all(&mut connections, &ids)?;
    }
    Ok(())
}

pub(crate) fn open(address: SocketAddr, spec: &ClientSpec) -> io::Result<BlockingConnection> {
    let options = Connect { clean: spec.clean, keep_alive: 300, ..Connect::new(Version::V4, &spec.client_id) };
    BlockingConnection::open(address, &options, TURN)
}

/// Returns a message of QoS 1. Its payload is random, so that no broker can compress it.
pub(crate) fn random_message(topic: &str, payload_bytes: usize) -> PublishTemplate {
    let (mut random, mut payload) = (RandomState::new().build_hasher(), vec![0; payload_bytes]);
    for part in payload.chunks_mut(8) {
        random.write_u8(0);
        part.copy_from_slice(&random.finish().to_le_bytes()[..part.len()]);
    }
    PublishTemplate::new(Version::V4, topic, 1, false, &payload)
}

/// Publishes a message of QoS 1 for each number, `window` at a time.
pub(crate) fn publish(
    address: SocketAddr,
    numbers: Range<usize>,
    window: usize,
    mut message: impl FnMut(usize) -> PublishTemplate,
) -> Fallible<()> {
    let mut connection = open(address, &ClientSpec::clean("filler".to_owned()))?;
    for first in numbers.clone().step_by(window) {
        let batch = first..numbers.end.min(first + window);
        for (id, number) in (1..).zip(batch.clone()) {
            message(number).write(&mut connection.out, id);
        }
        await_packets(&mut connection, batch.len(), |packet| matches!(packet, Packet::Ack { .. }))?;
    }
    Ok(())
}

/// Sends the output of a connection, and waits for so many answers of one kind.
pub(crate) fn await_packets(
    connection: &mut BlockingConnection,
    count: usize,
    counts: fn(&Packet<'_>) -> bool,
) -> Fallible<()> {
    let (mut heard_at, mut answers) = (Instant::now(), 0);
    while answers < count {
        let before = answers;
        connection.turn(|packet, _| answers += usize::from(counts(&packet)))?;
        if answers > before {
            heard_at = Instant::now();
        } else if heard_at.elapsed() > SILENCE_LIMIT {
            return Err(format!("the broker has sent only {answers} of {count} packets").into());
        }
    }
    Ok(())
}

/// Connects a persistent client again and again until it has a CONNACK and so many different messages.
pub(crate) fn resume(address: SocketAddr, client_id: &str, messages: usize, limit: Duration) -> io::Result<()> {
    let (begun, mut payloads) = (Instant::now(), BTreeSet::new());
    let mut attempt = || {
        let mut connection = open(address, &ClientSpec::persistent(client_id.to_owned()))?;
        let mut is_accepted = false;
        while !is_accepted || payloads.len() < messages {
            if begun.elapsed() > limit {
                return Err(io::Error::other(format!("timed out with {} of {messages} messages", payloads.len())));
            }
            connection.turn(|packet, out| {
                is_accepted = true;
                if let Packet::Publish { id, payload, .. } = packet {
                    payloads.insert(payload.to_vec());
                    ack(out, Ack::PubAck, id);
                }
            })?;
        }
        connection.flush()
    };
    while let Err(e) = attempt() {
        if begun.elapsed() > limit {
            return Err(io::Error::other(format!("{client_id} at {address}: {e}")));
        }
        thread::sleep(RECONNECT_DELAY);
    }
    Ok(())
}
