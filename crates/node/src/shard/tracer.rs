//! Traces of a shard's clients. A tracer exists only while operators trace clients or follow messages.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;

use broker::ClientIdentity;
use mqtt::packet::{Ack, Packet};
use mqtt::session::OutputBuffer;
use mqtt::{Epoch, MessageRef, Version, frame_of};

use crate::follow::Follower;
use crate::measure::Measures;
use crate::trace::{Subject, Trace, packet_text};
use platform::log::Level;

/// Direction of a packet.
#[derive(Clone, Copy, Debug)]
pub enum Direction {
    /// From a client.
    Received,
    /// To a client.
    Sent,
}

/// The client of a traced connection.
struct TracedClient {
    client_id: String,
    peer: SocketAddr,
}

/// The traces of the node, and this shard's traced connections.
#[derive(Default)]
pub struct Tracer {
    traces: Vec<Arc<Trace>>,
    /// Present while an operator follows messages.
    pub follower: Option<Follower>,
    /// Present while operators measure topics or slow subscriptions.
    pub measures: Option<Measures>,
    /// By connection.
    clients: BTreeMap<u32, TracedClient>,
    /// Bytes of waiting output that have been traced, by connection.
    traced_bytes: BTreeMap<u32, usize>,
}

impl Tracer {
    /// Replaces the traces. The caller must report the connected clients again with [`Tracer::connected`].
    pub fn set_traces(&mut self, traces: &[Arc<Trace>]) {
        self.traces = traces.to_vec();
        self.clients.clear();
    }

    /// Returns whether the steps of messages are of interest.
    pub fn follows(&self) -> bool {
        self.follower.is_some() || self.measures.is_some()
    }

    /// Names the message of the next steps. Returns whether all its steps are of interest.
    pub fn follow(&mut self, message: &MessageRef<'_>) -> bool {
        let is_measured = self.measures.as_mut().is_some_and(|measures| measures.follow(message));
        self.follower.as_mut().is_some_and(|follower| follower.follow(message)) || is_measured
    }

    /// Returns whether the acknowledgements of clients are of interest.
    pub fn awaits_acknowledgements(&self) -> bool {
        self.follower.is_some() || self.measures.as_ref().is_some_and(Measures::awaits_acknowledgements)
    }

    /// Reports that a client has acknowledged a message.
    pub fn acknowledged(&mut self, client: &str, message: &MessageRef<'_>, ack: &Ack<'_>, now: Epoch) {
        if let Some(follower) = &mut self.follower {
            follower.acknowledged(client, message, ack);
        }
        if let Some(measures) = self.measures.as_mut().filter(|measures| measures.awaits_acknowledgements()) {
            measures.acknowledged(client, message, now);
        }
    }

    /// Reports the client of a connection.
    pub fn connected(&mut self, conn: u32, who: &ClientIdentity<'_>) {
        if self.traces.iter().any(|trace| trace.subject.matches_client(who)) {
            let client = TracedClient { client_id: who.client_id.to_owned(), peer: who.peer };
            self.clients.insert(conn, client);
        }
    }

    /// Reports a connection whose client id is not known yet.
    pub fn connected_unknown(&mut self, conn: u32, peer: SocketAddr) {
        self.connected(conn, &ClientIdentity { client_id: "", username: None, peer });
    }

    /// Returns whether packets of the connection may belong to a trace.
    pub fn is_relevant(&self, conn: u32) -> bool {
        self.clients.contains_key(&conn)
            || self.traces.iter().any(|trace| matches!(trace.subject, Subject::Topic(_)))
    }

    /// Writes packets to the traces that match.
    pub fn packets(
        &self,
        who: &ClientIdentity<'_>,
        version: Version,
        direction: Direction,
        mut bytes: &[u8],
    ) {
        let word = if let Direction::Received = direction { "RECV" } else { "SEND" };
        while let Ok(Some(frame)) = frame_of(version, bytes, usize::MAX) {
            let packet = Packet::decode(version, &frame);
            let matches = |trace: &&Arc<Trace>| {
                trace.subject.matches_client(who)
                    || packet.as_ref().is_ok_and(|packet| trace.subject.matches_packet(packet))
            };
            let mut text = String::new();
            for trace in self.traces.iter().filter(matches) {
                if text.is_empty() {
                    text = format!("[MQTT] {word} {}", packet_text::describe(&frame, &packet, version));
                }
                trace.write(Level::Debug, who, &text);
            }
            bytes = &bytes[frame.length..];
        }
    }

    /// Returns the client of a traced connection.
    pub fn client(&self, conn: u32) -> Option<ClientIdentity<'_>> {
        let TracedClient { client_id, peer } = self.clients.get(&conn)?;
        Some(ClientIdentity { client_id, username: None, peer: *peer })
    }

    /// Returns the output that was added since the last call.
    pub fn new_output(&mut self, conn: u32, out: &OutputBuffer) -> Vec<u8> {
        let mut seen = self.traced_bytes.get(&conn).copied().unwrap_or_default();
        let mut fresh = Vec::new();
        for piece in out.unwritten() {
            let known = seen.min(piece.len());
            fresh.extend_from_slice(&piece[known..]);
            seen -= known;
        }
        self.output_traced(conn, out.len());
        fresh
    }

    /// Notes that all `waiting` bytes of a connection's output have been traced.
    pub fn output_traced(&mut self, conn: u32, waiting: usize) {
        match waiting {
            0 => drop(self.traced_bytes.remove(&conn)),
            _ => drop(self.traced_bytes.insert(conn, waiting)),
        }
    }

    /// Writes an event of a connection to its traces.
    pub fn event(&self, conn: u32, text: &str) {
        let Some(who) = self.client(conn) else { return };
        for trace in self.traces.iter().filter(|trace| trace.subject.matches_client(&who)) {
            trace.write(Level::Info, &who, text);
        }
    }

    /// Reports the end of a connection.
    pub fn disconnected(&mut self, conn: u32, cause: &str) {
        self.event(conn, &format!("[CONN] closed: {cause}"));
        self.clients.remove(&conn);
        self.traced_bytes.remove(&conn);
    }
}
