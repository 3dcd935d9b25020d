//! Packet traces of this node (`emqx_ctl trace`) and of all nodes (`emqx_ctl traces`): the packets of one client, one address or one
//! topic, each trace in a file of its own.

mod file;
mod packet_text;

use std::fmt;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use broker::{ClientIdentity, Event, EventKind, Gateway, Selector, SelectorScope};
use mqtt::packet::Packet;
use mqtt::{Epoch, Version};
use node::Observer;
use platform::log::{Level, escape_control_chars, now_as_rfc3339};

use file::TraceFileQueue;

/// Maximum number of traces that run only on this node at the same time.
pub const TRACES_MAX: usize = 30;

/// Maximum length of a line in bytes. Clients choose the length of their topics, and lines wait in memory for the disk.
const LINE_BYTES_MAX: usize = 4096;

/// The client, topic or address whose packets a trace records.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum TraceTarget {
    /// Connections with this client id.
    Client(String),
    /// Messages and subscriptions of all clients that this filter matches.
    Topic(String),
    /// Connections from this address.
    Address(IpAddr),
    /// Connections from all addresses whose text begins with this prefix.
    AddressStart(String),
}

impl TraceTarget {
    /// Parses the target of a trace. `kind` is one of the names that [`TraceTarget::kind`] returns.
    ///
    /// # Errors
    /// An error message for operators.
    pub fn parse(kind: &str, name: &str) -> Result<TraceTarget, String> {
        match kind {
            "clientid" if !name.is_empty() => Ok(TraceTarget::Client(name.to_owned())),
            "topic" if mqtt::topic::valid_filter(name, None) => Ok(TraceTarget::Topic(name.to_owned())),
            "ip_address" => {
                name.parse().map(TraceTarget::Address).map_err(|_| format!("{name} is no address of a client"))
            }
            "clientid" | "topic" => Err(format!("\"{name}\" is no {kind}")),
            _ => Err(format!("{kind} cannot be traced; there are clientid, topic and ip_address")),
        }
    }

    /// Returns the name of the kind, as the trace lists of EMQ X 4.4 show it.
    pub fn kind(&self) -> &'static str {
        match self {
            TraceTarget::Client(_) => "clientid",
            TraceTarget::Topic(_) => "topic",
            TraceTarget::Address(_) | TraceTarget::AddressStart(_) => "ip_address",
        }
    }

    /// True if the trace contains this packet of a selected client. `None` is an invalid packet.
    fn matches_packet(&self, packet: Option<&Packet<'_>>) -> bool {
        let TraceTarget::Topic(traced) = self else { return true };
        let matches = |topic: &str| topic == traced || mqtt::topic::matches(traced, topic);
        match packet {
            Some(Packet::Publish(publish)) => matches(publish.topic),
            Some(Packet::Subscribe(subscribe)) => subscribe.filters().any(|subscription| matches(subscription.filter)),
            Some(Packet::Unsubscribe(unsubscribe)) => unsubscribe.filters().any(matches),
            _ => false,
        }
    }
}

impl fmt::Display for TraceTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TraceTarget::Client(name) | TraceTarget::Topic(name) | TraceTarget::AddressStart(name) => f.write_str(name),
            TraceTarget::Address(address) => address.fmt(f),
        }
    }
}

/// A packet trace. Its file is complete and closed after the last clone is dropped.
#[derive(Debug, Clone)]
pub struct Trace {
    pub subject: TraceTarget,
    /// The lowest level that is written: packets are *debug*, the end of a connection is *info*.
    pub level: Level,
    /// The path of the file as the operator entered it. A relative path starts from the directory of the installation.
    pub path: PathBuf,
    /// If set, the trace has only the clients of this tenant, under their own ids.
    tenant: Option<String>,
    lines: TraceFileQueue,
}

impl Trace {
    /// Opens the file. Lines are appended if it exists.
    pub fn open(subject: TraceTarget, level: Level, path: &Path) -> io::Result<Trace> {
        let lines = TraceFileQueue::open(path, file::BYTES_MAX)?;
        Ok(Trace { subject, level, path: path.to_owned(), tenant: None, lines })
    }

    /// Opens the file of a tenant's trace. `subject` has the name that its devices use.
    pub fn open_for_tenant(tenant: &str, subject: TraceTarget, path: &Path) -> io::Result<Trace> {
        let lines = TraceFileQueue::open(path, file::TENANT_BYTES_MAX)?;
        Ok(Trace { subject, level: Level::All, path: path.to_owned(), tenant: Some(tenant.to_owned()), lines })
    }

    /// Returns the id of a client in the file; `None` if the trace must not show that client.
    fn shown_id<'a>(&self, who: &ClientIdentity<'a>) -> Option<&'a str> {
        self.tenant.as_ref().map_or(Some(who.client_id), |tenant| mqtt::tenant::strip(tenant, who.client_id))
    }

    fn write_packets(
        &self,
        word: &str,
        who: &ClientIdentity<'_>,
        version: Version,
        gateway: Option<Gateway>,
        mut bytes: &[u8],
    ) {
        if self.shown_id(who).is_none() {
            return;
        }
        while let Ok(Some(frame)) = mqtt::frame_for_version(version, bytes, usize::MAX) {
            let packet = Packet::decode(version, &frame);
            if self.subject.matches_packet(packet.as_ref().ok()) {
                let text = packet_text::describe(&frame, &packet, version, gateway);
                self.write(Level::Debug, who, &format!("[MQTT] {word} {text}"));
            }
            bytes = &bytes[frame.length..];
        }
    }

    /// Writes a line such as `2026-11-25T03:31:52.123Z [debug] ID@127.0.0.1:50412 [MQTT] RECV PINGREQ(Q0, R0, D0)`
    fn write(&self, level: Level, who: &ClientIdentity<'_>, text: &str) {
        if let Some(id) = self.shown_id(who).filter(|_| level >= self.level) {
            let mut line = escape_control_chars(&format!("{id}@{} {text}", who.peer));
            if line.len() > LINE_BYTES_MAX {
                line.truncate(line.floor_char_boundary(LINE_BYTES_MAX));
                line.push_str("...");
            }
            self.lines.write(format!("{} [{}] {line}\n", now_as_rfc3339(), level.as_str()));
        }
    }
}

impl Observer for Trace {
    fn selector(&self) -> Selector {
        use EventKind::*;
        let scope = match self.subject.clone() {
            TraceTarget::Topic(_) => {
                return Selector::new(&[PacketsReceived, PacketsSent], SelectorScope::All);
            }
            TraceTarget::Client(id) => SelectorScope::Client(
                self.tenant.as_ref().map(|tenant| mqtt::tenant::qualify(tenant, &id)).unwrap_or(id),
            ),
            TraceTarget::Address(address) => SelectorScope::Addresses(Arc::new(move |ip| ip == address.to_canonical())),
            TraceTarget::AddressStart(start) => {
                SelectorScope::Addresses(Arc::new(move |ip| ip.to_string().starts_with(&start)))
            }
        };
        Selector::new(&[PacketsReceived, PacketsSent, Denied, Closed], scope)
    }

    fn on_event(&mut self, event: &Event<'_>, _: Epoch) {
        match *event {
            Event::PacketsReceived { client, version, gateway, bytes } => {
                self.write_packets("RECV", &client, version, gateway, bytes)
            }
            Event::PacketsSent { client, version, bytes } => self.write_packets("SEND", &client, version, None, bytes),
            Event::Denied { client, operation, topic } => {
                let operation = if operation.is_publish() { "publish" } else { "subscribe" };
                self.write(Level::Info, &client.identity(), &format!("[ACL] may not {operation} to {topic}"));
            }
            Event::Closed { client, counter } => self.write(Level::Info, &client, &format!("[CONN] closed: {counter}")),
            _ => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped_and_long_lines_are_cut() {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("new/trace.log");
        let trace = Trace::open(TraceTarget::Client("c".into()), Level::All, &file).unwrap();
        let peer = ([127, 0, 0, 1], 1883).into();
        let who = ClientIdentity { client_id: "c\n2026 [error] d", username: None, peer };
        trace.write(Level::Debug, &who, &"é".repeat(60_000));
        trace.write(Level::Debug, &who, "last");
        drop(trace);
        let start = std::time::Instant::now();
        let mut text = String::new();
        while !text.ends_with("last\n") {
            assert!(start.elapsed().as_secs() < 10, "the trace is not written");
            text = std::fs::read_to_string(&file).unwrap();
        }
        let lines: Vec<&str> = text.lines().collect();
        assert_eq!(lines.len(), 2);
        assert!(lines[0].ends_with("é...") && lines[0].len() < LINE_BYTES_MAX + 50, "{}", lines[0].len());
        assert!(lines[1].ends_with("[debug] c\\n2026 [error] d@127.0.0.1:1883 last"), "{}", lines[1]);
    }
}
