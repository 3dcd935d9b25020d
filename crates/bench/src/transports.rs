//! Instruction counts of a whole node for messages over each transport. They include the loop of the shard, TLS and WebSocket,
//! which the cases of `hot.rs` leave out. The publisher waits for each round, so all runs have nearly the same turns.

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use crate::Fallible;
use crate::cluster::{Broker, Cluster, Needs, Setup};
use crate::stream::{Layers, Stream};
use crate::wire::{self, Ack, Connect, Packet, PublishTemplate, Version};

/// A client publishes to itself, and to other subscribers.
struct Case {
    name: &'static str,
    transport: Needs,
    payload_bytes: usize,
    qos: u8,
    /// Messages of a round, which leave in one write.
    window: u16,
    subscribers: usize,
    rounds: usize,
    /// The messages are retained under so many topics in turn, and nobody receives them.
    retained_topics: Option<usize>,
}

const SINGLE: Case = Case {
    name: "node-q1",
    transport: Needs::Plain,
    payload_bytes: 100,
    qos: 1,
    window: 1,
    subscribers: 1,
    rounds: 10_000,
    retained_topics: None,
};
const LARGE: Case = Case { name: "node-256k", payload_bytes: 256 << 10, rounds: 2_000, ..SINGLE };
const CASES: [Case; 9] = [
    SINGLE,
    Case { name: "node-tls-q1", transport: Needs::Tls, ..SINGLE },
    Case { name: "node-ws-q1", transport: Needs::WebSocket, ..SINGLE },
    Case { name: "node-4k", payload_bytes: 4 << 10, window: 16, rounds: 1_000, ..SINGLE },
    Case { name: "node-fan-64k", payload_bytes: 64 << 10, qos: 0, subscribers: 100, rounds: 200, ..SINGLE },
    LARGE,
    Case { name: "node-tls-256k", transport: Needs::Tls, rounds: 30, ..LARGE },
    Case { name: "node-ws-256k", transport: Needs::WebSocket, rounds: 500, ..LARGE },
    Case { name: "node-retained", window: 64, rounds: 600, retained_topics: Some(20_000), ..SINGLE },
];
const TOPIC: &str = "bench/echo";
/// Time for an answer. A handshake under callgrind is slow.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Reports the name of each case, and the instructions of this program for a delivery.
pub fn count(program: &Path, mut report: impl FnMut(&str, f64)) -> Fallible<()> {
    let setup = Setup::bare(1).in_memory().counted().with("node.shards = 1\nmqtt.ignore_loop_deliver = false");
    let cluster = Cluster::start(&Broker::ours(program)?, setup, &std::env::temp_dir());
    let cluster = cluster.map_err(|e| format!("{} under valgrind: {e}", program.display()))?;
    let node = &cluster.nodes[0];
    for case in &CASES {
        let target = cluster.target(case.transport)?;
        let subscribe = |number| Client::subscribe(target.addresses[0], &target.layers, number);
        let mut clients = (0..case.subscribers).map(subscribe).collect::<Fallible<Vec<_>>>()?;
        // The first rounds fill caches and pools.
        case.run(&mut clients, case.rounds / 10)?;
        node.take_instructions()?;
        case.run(&mut clients, case.rounds)?;
        let deliveries = case.rounds * usize::from(case.window) * case.subscribers;
        report(case.name, node.take_instructions()? / deliveries as f64);
    }
    Ok(())
}

impl Case {
    fn run(&self, clients: &mut [Client], rounds: usize) -> Fallible<()> {
        let (payload, retain) = (vec![0; self.payload_bytes], self.retained_topics.is_some());
        let message = |topic: &str| PublishTemplate::new(Version::V4, topic, self.qos, retain, &payload);
        let messages = match self.retained_topics {
            Some(count) => (0..count).map(|n| message(&format!("kept/{n}"))).collect(),
            None => vec![message(TOPIC)],
        };
        let mut messages = messages.iter().cycle();
        let (publisher, others) = clients.split_first_mut().ok_or("a case needs a client")?;
        (0..rounds).try_for_each(|_| {
            for (id, message) in (1..=self.window).zip(&mut messages) {
                message.write(&mut publisher.out, id);
            }
            publisher.exchange(self.window * (u16::from(!retain) + u16::from(self.qos)))?;
            others.iter_mut().try_for_each(|other| other.exchange(self.window))
        })
    }
}

/// A subscriber of [`TOPIC`] on a blocking socket.
struct Client {
    stream: Stream,
    input: Vec<u8>,
    out: Vec<u8>,
}

impl Client {
    fn subscribe(address: SocketAddr, layers: &Layers, number: usize) -> Fallible<Client> {
        let tcp = TcpStream::connect(address)?;
        tcp.set_nodelay(true)?;
        tcp.set_read_timeout(Some(TIMEOUT))?;
        let stream = Stream::new(mio::net::TcpStream::from_std(tcp), address, layers)?;
        let mut client = Client { stream, input: vec![0; 2 * LARGE.payload_bytes], out: Vec::new() };
        wire::connect(&mut client.out, &Connect::new(Version::V4, &format!("echo-{number}")));
        wire::subscribe(&mut client.out, Version::V4, 1, &[TOPIC], 1);
        client.exchange(2)?;
        Ok(client)
    }

    /// Sends the output and waits for so many packets. The PUBACK for a message leaves with the next output.
    fn exchange(&mut self, awaited: u16) -> Fallible<()> {
        while !self.out.is_empty() {
            let written = self.stream.write(&self.out)?;
            self.out.drain(..written);
        }
        self.stream.flush()?;
        let (mut used, mut filled, mut packets) = (0, 0, 0);
        while packets < awaited {
            match wire::split(&self.input[used..filled], Version::V4).map_err(|_| "the answer is not MQTT")? {
                Some((packet, length)) => {
                    if let Packet::Publish { qos: 1, id, .. } = packet {
                        wire::ack(&mut self.out, Ack::PubAck, id);
                    }
                    (used, packets) = (used + length, packets + 1);
                }
                None => match self.stream.read(&mut self.input[filled..])? {
                    0 => return Err("the node has closed the connection".into()),
                    count => filled += count,
                },
            }
        }
        Ok(())
    }
}
