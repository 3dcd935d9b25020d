//! Instruction counts of a whole node for messages over each transport. They include the loop of the shard, TLS and WebSocket,
//! which the cases of `hot.rs` leave out. One client waits for each message, so every run has the same turns.

use std::net::{Ipv4Addr, SocketAddr, TcpStream};
use std::path::Path;
use std::time::Duration;

use crate::contender::Ports;
use crate::durable::{Cluster, Kind, Options, Setup};
use crate::stream::{Layers, Stream};
use crate::wire::{self, Ack, Connect, Packet, PublishTemplate, Version};
use crate::{Fallible, tls};

/// The end of a case's name, the bytes of a payload, and the number of messages.
const LOADS: [(&str, usize, usize); 2] = [("q1", 100, 20_000), ("60kB", 60_000, 2_000)];
const TOPIC: &str = "bench/echo";
/// Time for an answer. A handshake under callgrind is slow.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Reports the name of each case, and the instructions of this program for a message of QoS 1.
pub fn count(program: &Path, mut report: impl FnMut(&str, f64)) -> Fallible<()> {
    let ports = Ports::free()?;
    let settings = format!(
        "node.shards = 1\n\
         mqtt.ignore_loop_deliver = false\n\
         listener.ssl.external = 127.0.0.1:{}\n\
         listener.ssl.external.certfile = etc/certs/cert.pem\n\
         listener.ssl.external.keyfile = etc/certs/key.pem\n\
         listener.ws.external = 127.0.0.1:{}\n",
        ports.tls, ports.web
    );
    let options = Options { ours: program.to_owned(), dir: std::env::temp_dir(), ..Options::default() };
    let setup =
        Setup { is_counted: true, settings: settings.leak(), ..Setup::ours(&options, Kind::Memory, 1) };
    let cluster =
        Cluster::start(&options, &setup).map_err(|e| format!("{} under valgrind: {e}", program.display()))?;
    let node = &cluster.nodes[0];
    let transports = [
        ("tcp", node.address().port(), Layers::default()),
        ("tls", ports.tls, Layers { tls: Some(tls::config(None, None, None)?), web_path: None }),
        ("ws", ports.web, Layers { tls: None, web_path: Some("/mqtt".to_owned()) }),
    ];
    for (transport, port, layers) in transports {
        let mut client = Echo::connect((Ipv4Addr::LOCALHOST, port).into(), &layers)?;
        for (load, bytes, messages) in LOADS {
            // The first messages fill caches and pools.
            client.publish(bytes, messages / 10)?;
            node.take_instructions()?;
            client.publish(bytes, messages)?;
            report(&format!("node-{transport}-{load}"), node.take_instructions()? / messages as f64);
        }
    }
    Ok(())
}

/// A client on a blocking socket that subscribes to its own topic.
struct Echo {
    stream: Stream,
    input: Vec<u8>,
    out: Vec<u8>,
}

impl Echo {
    fn connect(address: SocketAddr, layers: &Layers) -> Fallible<Echo> {
        let tcp = TcpStream::connect(address)?;
        tcp.set_nodelay(true)?;
        tcp.set_read_timeout(Some(TIMEOUT))?;
        let stream = Stream::new(mio::net::TcpStream::from_std(tcp), address, layers)?;
        let mut client = Echo { stream, input: vec![0; 128 << 10], out: Vec::new() };
        let connect = Connect {
            version: Version::V4,
            client_id: "echo",
            clean: true,
            keep_alive: 0,
            username: None,
            password: None,
            session_expiry: 0,
            will: None,
        };
        wire::connect(&mut client.out, &connect);
        wire::subscribe(&mut client.out, Version::V4, 1, &[TOPIC], 1);
        client.exchange()?;
        Ok(client)
    }

    fn publish(&mut self, bytes: usize, messages: usize) -> Fallible<()> {
        let message = PublishTemplate::new(Version::V4, TOPIC, 1, false, &vec![0; bytes]);
        (0..messages).try_for_each(|_| {
            message.write(&mut self.out, 1);
            self.exchange()
        })
    }

    /// Sends the output and waits for two packets. The PUBACK for a message leaves with the next output.
    fn exchange(&mut self) -> Fallible<()> {
        while !self.out.is_empty() {
            let written = self.stream.write(&self.out)?;
            self.out.drain(..written);
        }
        self.stream.flush()?;
        let (mut used, mut filled, mut packets) = (0, 0, 0);
        while packets < 2 {
            match wire::split(&self.input[used..filled], Version::V4).map_err(|_| "the answer is not MQTT")? {
                Some((packet, length)) => {
                    if let Packet::Publish { id, .. } = packet {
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
