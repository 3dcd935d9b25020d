//! Log lines for client connections that end: one line each, with client id, address and reason. The level is `error` for
//! invalid packets, `notice` for other abnormal ends, `info` for those by an operator, and `debug` for all others.

use std::io;
use std::net::SocketAddr;

use broker::{ClientIdentity, ConnectionEndCause};
use mqtt::Reason;
use mqtt::codec::announced_bytes;
use mqtt::gateway::EndReason;
use mqtt::packet::{Connect, kind};
use platform::log::{NOTICE, admit_client_line};

/// The fixed header of an invalid packet that causes its connection to be closed, for the log line.
#[derive(Clone, Copy, Debug)]
pub(super) struct BadPacket {
    name: &'static str,
    /// Length of the whole packet, as its header says.
    bytes: Option<usize>,
    /// Maximum length of a packet.
    limit: usize,
}

impl BadPacket {
    /// Describes the packet at the front of `bytes`.
    pub(super) fn new(bytes: &[u8], limit: usize) -> BadPacket {
        let name = bytes.first().map_or("none", |first| packet_name(first >> 4));
        BadPacket { name, bytes: announced_bytes(bytes), limit }
    }
}

/// Logs the disconnect of a client that had logged in.
pub(super) fn log_client_disconnected(
    client: &ClientIdentity<'_>,
    cause: ConnectionEndCause,
    packet: Option<BadPacket>,
) {
    let (clientid, peer, reason) = (client.client_id, client.peer, cause.name());
    let name = packet.map(|packet| packet.name);
    let abnormal = |message: &str| {
        if admit_client_line((clientid, reason)) {
            tracing::warn!(target: NOTICE, clientid, %peer, reason, "{message}");
        }
    };
    match cause {
        ConnectionEndCause::Refused(Reason::PacketTooLarge) => {
            let (bytes, limit) = (packet.and_then(|packet| packet.bytes), packet.map(|packet| packet.limit));
            tracing::error!(
                clientid, %peer, reason, packet = name, bytes, limit,
                "a client was disconnected: its packet is larger than max_packet_size allows"
            );
        }
        ConnectionEndCause::Refused(broken) if breaks_protocol(broken) => tracing::error!(
            clientid, %peer, reason, packet = name,
            "a client was disconnected: it sent a packet that MQTT does not allow"
        ),
        ConnectionEndCause::TakenOver | ConnectionEndCause::Discarded => {
            abnormal("a client was disconnected: another connection uses the same client id")
        }
        ConnectionEndCause::Gateway(kind, EndReason::TimedOut) if kind.properties().is_timeout_normal => {
            tracing::debug!(clientid, %peer, reason, "a client's connection has ended");
        }
        ConnectionEndCause::KeepAlive | ConnectionEndCause::Gateway(_, EndReason::TimedOut | EndReason::Overslept) => {
            abnormal("a client was disconnected: it was silent for longer than its keep-alive allows")
        }
        ConnectionEndCause::AckTimeout => abnormal("a worker was disconnected: it has acknowledged no job in time"),
        ConnectionEndCause::NoQuorum => abnormal("a client was disconnected: this node reaches no quorum of disks"),
        ConnectionEndCause::Lost | ConnectionEndCause::Gateway(_, EndReason::Lost) => {
            abnormal("a client's connection has ended without a DISCONNECT")
        }
        ConnectionEndCause::Adopted => {
            tracing::info!(clientid, %peer, reason, "a client was disconnected: its session moves to the disks of the cluster")
        }
        ConnectionEndCause::Kicked => {
            tracing::info!(clientid, %peer, reason, "a client was disconnected by an operator or a ban");
        }
        ConnectionEndCause::Overfull => tracing::warn!(
            clientid, %peer, reason,
            "a client was disconnected, and its session deleted: more messages wait for it than force_shutdown_policy allows"
        ),
        ConnectionEndCause::Overload => tracing::warn!(
            clientid, %peer, reason,
            "a client was disconnected, and its session deleted: the node is short of memory, see node.max_memory"
        ),
        ConnectionEndCause::Refused(_) | ConnectionEndCause::Gateway(_, EndReason::ProtocolError) => {
            abnormal("a client was disconnected")
        }
        ConnectionEndCause::ListenerRemoved => tracing::info!(clientid, %peer, reason, "a client was disconnected"),
        ConnectionEndCause::Normal
        | ConnectionEndCause::Stopping
        | ConnectionEndCause::Evacuated
        | ConnectionEndCause::Gateway(..) => {
            tracing::debug!(clientid, %peer, reason, "a client's connection has ended");
        }
    }
}

pub(super) fn log_idle_reader(client: &ClientIdentity<'_>) {
    let (clientid, peer) = (client.client_id, client.peer);
    tracing::warn!(clientid, %peer, reason = "send_timeout", "a client was disconnected: it has read nothing for send_timeout");
}

/// Logs a client whose CONNECT is valid and was refused.
pub(super) fn log_client_refused(client: &ClientIdentity<'_>, reason: Reason) {
    let is_for_id = reason == Reason::ClientIdNotValid;
    let (clientid, peer, reason) = (client.client_id, client.peer, reason.name());
    if is_for_id {
        tracing::warn!(
            clientid, username = client.username, %peer, reason,
            "a client was refused: its client id is not valid, or has a session of another user or protocol"
        );
    } else {
        tracing::info!(clientid, %peer, reason, "a client was refused");
    }
}

/// Logs a connection whose first bytes are not a valid CONNECT.
pub(super) fn log_invalid_connect(peer: SocketAddr, listener: &str, bytes: &[u8], reason: Reason) {
    let clientid = claimed_client_id(bytes);
    let (why, reason) = (explain_invalid_connect(bytes, reason), reason.name());
    tracing::error!(clientid, %peer, listener, reason, "a connection was refused: {why}");
}

/// Logs a connection that ended before its CONNECT was complete.
pub(super) fn log_closed_before_login(peer: SocketAddr, listener: &str, reason: &str) {
    tracing::debug!(%peer, listener, reason, "a connection has ended before its CONNECT");
}

/// Logs a failed TLS handshake. Connections that only open and close are port scans or health checks and not logged.
pub(super) fn log_handshake_failure(peer: SocketAddr, listener: &str, error: &io::Error) {
    use io::ErrorKind::{BrokenPipe, ConnectionReset, UnexpectedEof};
    if !matches!(error.kind(), BrokenPipe | ConnectionReset | UnexpectedEof) {
        tracing::warn!(%peer, listener, %error, "a TLS handshake failed");
    }
}

/// Logs a handshake that the client has left. Many devices do that without an alert if they do not trust the certificate.
pub(super) fn log_unfinished_handshake(peer: SocketAddr, listener: &str, reason: &str) {
    if admit_client_line((peer.ip(), listener)) {
        tracing::warn!(target: NOTICE, %peer, listener, reason, "a TLS handshake failed: the client has not finished it");
    }
}

/// Returns whether the reason is a protocol error of the client, and not a limit or a missing permission.
fn breaks_protocol(reason: Reason) -> bool {
    matches!(
        reason,
        Reason::MalformedPacket
            | Reason::ProtocolError
            | Reason::TopicFilterInvalid
            | Reason::TopicNameInvalid
            | Reason::TopicAliasInvalid
            | Reason::ReceiveMaximumExceeded
            | Reason::PayloadFormatInvalid
            | Reason::UnsupportedProtocolVersion
    )
}

fn explain_invalid_connect(bytes: &[u8], reason: Reason) -> &'static str {
    const METHODS: [&[u8]; 7] = [b"GET ", b"HEAD ", b"POST ", b"PUT ", b"OPTIONS ", b"CONNECT ", b"DELETE "];
    if METHODS.iter().any(|method| bytes.starts_with(method)) {
        return "it speaks HTTP, and this port speaks MQTT. Health checks need a plain TCP connect or a WebSocket port";
    }
    if bytes.starts_with(&[0x16, 0x03]) {
        return "it speaks TLS, and this listener does not. Use the port of a TLS listener";
    }
    if bytes.starts_with(b"PROXY ") || bytes.starts_with(b"\r\n\r\n\0\r\nQUIT") {
        return "a load balancer sends the PROXY protocol. Set proxy_protocol = on for this listener";
    }
    match reason {
        Reason::PacketTooLarge => "its CONNECT is too large",
        Reason::BadUserNameOrPassword => "the name in its certificate can be no client id and no user name",
        Reason::UnsupportedProtocolVersion => "it speaks a version of MQTT other than 3.1, 3.1.1 and 5.0",
        _ if bytes.first().is_some_and(|first| first >> 4 == kind::CONNECT) => "its CONNECT is malformed",
        _ => "its first packet is no CONNECT",
    }
}

/// The client id in a CONNECT that is incomplete, or malformed after the client id.
fn claimed_client_id(bytes: &[u8]) -> Option<&str> {
    let length_end = bytes.iter().skip(1).position(|byte| byte & 0x80 == 0)? + 2;
    let is_connect = bytes.first().is_some_and(|first| first >> 4 == kind::CONNECT);
    if is_connect { Connect::claimed_client_id(bytes.get(length_end..)?) } else { None }
}

fn packet_name(packet: u8) -> &'static str {
    match packet {
        kind::CONNECT => "CONNECT",
        kind::CONNACK => "CONNACK",
        kind::PUBLISH => "PUBLISH",
        kind::PUBACK => "PUBACK",
        kind::PUBREC => "PUBREC",
        kind::PUBREL => "PUBREL",
        kind::PUBCOMP => "PUBCOMP",
        kind::SUBSCRIBE => "SUBSCRIBE",
        kind::SUBACK => "SUBACK",
        kind::UNSUBSCRIBE => "UNSUBSCRIBE",
        kind::UNSUBACK => "UNSUBACK",
        kind::PINGREQ => "PINGREQ",
        kind::PINGRESP => "PINGRESP",
        kind::DISCONNECT => "DISCONNECT",
        kind::AUTH => "AUTH",
        _ => "reserved",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_log_explains_first_bytes_that_are_no_connect() {
        let cases: [(&[u8], Reason, &str); 8] = [
            (b"GET / HTTP/1.1\r\n", Reason::ProtocolError, "it speaks HTTP"),
            (b"HEAD / HTTP/1.0\r\n", Reason::MalformedPacket, "it speaks HTTP"),
            (b"\x16\x03\x01\x02\0\x01", Reason::MalformedPacket, "it speaks TLS"),
            (b"PROXY TCP4 10.0.0.1", Reason::ProtocolError, "a load balancer sends the PROXY"),
            (b"\r\n\r\n\0\r\nQUIT\n\x21\x11", Reason::MalformedPacket, "a load balancer sends the PROXY"),
            (b"\x10\x02\0\x04", Reason::MalformedPacket, "its CONNECT is malformed"),
            (b"\x10\xff\xff\x7f", Reason::PacketTooLarge, "its CONNECT is too large"),
            (b"\xc0\0", Reason::ProtocolError, "its first packet is no CONNECT"),
        ];
        for (bytes, reason, words) in cases {
            assert!(explain_invalid_connect(bytes, reason).starts_with(words), "{bytes:?}");
        }
    }

    #[test]
    fn the_client_id_is_found_in_a_malformed_connect() {
        let cases: [(&[u8], Option<&str>); 6] = [
            // In this order: a reserved flag; a missing will; 5.0 with a property; a cut packet; invalid UTF-8; another packet
            // type.
            (b"\x10\x0f\0\x04MQTT\x04\x03\0\x3c\0\x03abc", Some("abc")),
            (b"\x10\x8f\0\0\x04MQTT\x04\x06\0\x3c\0\x03abc", Some("abc")),
            (b"\x10\x13\0\x04MQTT\x05\x02\0\x3c\x03\x21\0\0\0\x03abc", Some("abc")),
            (b"\x10\x0f\0\x04MQTT\x04\x02\0\x3c\0\x0aabc", None),
            (b"\x10\x0f\0\x04MQTT\x04\x02\0\x3c\0\x03a\xc3(", None),
            (b"\x30\x0f\0\x04MQTT\x04\x02\0\x3c\0\x03abc", None),
        ];
        for (bytes, id) in cases {
            assert_eq!(claimed_client_id(bytes), id, "{bytes:?}");
        }
    }

    #[test]
    fn a_bad_packet_is_described_by_its_header() {
        let packet = BadPacket::new(&[0x30, 0xa0, 0xac, 0x4f, 0, 1], 1 << 20);
        assert_eq!((packet.name, packet.bytes), ("PUBLISH", Some(1_300_004)));
        assert_eq!(BadPacket::new(&[0x82, 0x80], 1 << 20).bytes, None);
    }
}
