//! A client's connection in a shard: its stream, the bytes of an incomplete packet, and its phase from accept to close.

use std::io::{self, IoSlice};
use std::sync::Arc;

use mio::Interest;
use mqtt::session::OutputBuffer;
use mqtt::{Now, Version};
use net::stream::Stream;
use net::tls::identity::CertNames;

use super::bulk::PacketSizeClass;
use super::coalescing::ClientActivity;
use super::partial::UnhandledInput;
use super::pending::{PendingConnection, PendingStep};
use super::rate_limit::RateLimiter;
use crate::listener::Listener;

/// Maximum number of output slices in one write system call.
const PIECES_MAX: usize = 64;
/// Maximum bytes of one read or write step, which takes about 50 µs. With TLS or WebSocket each byte costs more.
const STEP_BYTES: usize = 272 << 10;
/// Maximum bytes of input that a closing connection may still send before it is dropped.
const LINGER_BYTES: u32 = 256 << 10;

/// A connection from accept to close.
pub struct Conn {
    pub stream: Stream,
    pub partial: UnhandledInput,
    pub bulk_size: PacketSizeClass,
    pub phase: ConnectionPhase,
    /// Protocol version, known after the CONNECT.
    pub version: Version,
    pub listener: Arc<Listener>,
    /// The events that the shard's poll reports for the socket; `None`: it is not registered yet.
    pub watched: Option<Interest>,
    /// True if the socket's send buffer is full. A poll event signals when it is writable again.
    pub write_blocked: bool,
    /// True if the client's output buffer has grown large. The broker is notified when the buffer has drained.
    pub slow_reader: bool,
    /// True if unhandled input is waiting, in `partial` or in the socket, because the connection was paused.
    pub input_deferred: bool,
    /// True if the connection is in the worker's read queue, because it may have input for which no poll event will come.
    pub in_read_queue: bool,
    /// The client has closed its side. Input that has arrived is still read.
    pub read_closed: bool,
    /// The client has closed its side, and all its input has been read.
    pub all_input_read: bool,
    /// True if the last read was small, so that the next read may be part of an io_uring batch.
    pub reads_little: bool,
    pub activity: ClientActivity,
    /// The client's sending rate against its limits, if there are any.
    pub rate_limiter: Option<Box<RateLimiter>>,
}

/// Phase of a connection.
pub enum ConnectionPhase {
    /// The client has not logged in yet.
    Pending(Box<PendingConnection>),
    /// The client has logged in, and the broker's shard knows the connection.
    Open,
    /// The last output is being sent. Input is discarded.
    Closing { deadline: Now, bytes_left: u32 },
}

/// Outcome of a flush.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FlushOutcome {
    /// The kernel has taken all output.
    Complete,
    /// The byte limit of one write step was reached; the rest is written in the next step.
    Yielded,
    /// The socket's send buffer is full.
    Blocked,
    /// The connection is broken.
    Broken,
}

impl Conn {
    /// The address to which the client has connected. It takes a system call if the listener has a wildcard address.
    pub fn local_address(&mut self) -> std::net::SocketAddr {
        let bound = self.listener.endpoint.address;
        match self.stream.socket() {
            Some(net::socket::Socket::Tcp(tcp)) if bound.ip().is_unspecified() => tcp.local_addr().unwrap_or(bound),
            _ => bound,
        }
    }

    /// Returns the gateway of the client, if any. The client's protocol version is included only until the client has logged
    /// in.
    pub fn gateway(&self) -> Option<broker::Gateway> {
        match &self.phase {
            ConnectionPhase::Pending(pending) => pending.endpoint(&self.listener).gateway,
            ConnectionPhase::Open | ConnectionPhase::Closing { .. } => self.listener.endpoint.gateway,
        }
    }

    /// Buffers more bytes of an incomplete packet. Before the login the allocation never exceeds the limit for a CONNECT.
    pub fn buffer_partial_input(&mut self, bytes: &[u8]) {
        let capacity_max = if self.is_open() { usize::MAX } else { self.pending_bytes_max() };
        self.partial.extend(bytes, capacity_max);
    }

    /// Returns whether the client is sending large messages.
    pub fn is_bulk(&self) -> bool {
        self.bulk_size.is_bulk() || self.partial.has_large()
    }

    /// Returns the maximum number of bytes to read or write before other connections are served.
    pub fn step_bytes(&self) -> usize {
        if self.stream.plain_socket().is_some() { STEP_BYTES } else { STEP_BYTES / 4 }
    }

    /// Returns the maximum input that is buffered before the login. An already decoded CONNECT counts against this limit.
    pub fn pending_bytes_max(&self) -> usize {
        let decoded =
            if let ConnectionPhase::Pending(pending) = &self.phase { pending.step.connect_packet_bytes() } else { 0 };
        self.listener.connect_bytes_max().saturating_sub(decoded)
    }

    pub fn is_open(&self) -> bool {
        matches!(self.phase, ConnectionPhase::Open)
    }

    pub fn is_closing(&self) -> bool {
        matches!(self.phase, ConnectionPhase::Closing { .. })
    }

    /// Returns the state of the pending connection; `None` once the client has logged in or the connection is closing.
    pub fn pending(&mut self) -> Option<&mut PendingConnection> {
        match &mut self.phase {
            ConnectionPhase::Pending(pending) => Some(pending),
            ConnectionPhase::Open | ConnectionPhase::Closing { .. } => None,
        }
    }

    /// Updates a pending connection after it has sent data. The CONNECT timeout starts when the TLS handshake ends. The
    /// upgrade request of a WebSocket may supply the client's address. Returns whether the TLS handshake has just ended.
    pub fn advance_handshake(&mut self, now: Now) -> bool {
        let ConnectionPhase::Pending(pending) = &mut self.phase else { return false };
        let has_tls_begun = matches!(pending.step, PendingStep::Tls) && !self.stream.is_handshaking();
        if has_tls_begun {
            pending.begin_next_step(&mut self.stream, &self.listener, now);
            // Names from a PROXY header have priority: the certificate of this TLS connection may be the load balancer's own.
            if pending.names.is_none() && self.listener.identity.psk_is_login {
                pending.names = self.stream.psk_identity().map(|identity| Arc::new(CertNames::of_psk_login(identity)));
            }
            if pending.names.is_none() {
                let certificate = self.stream.peer_certificate();
                pending.names = certificate.map(|der| Arc::new(self.listener.identity.names_from_certificate(&der)));
            }
        }
        if let Some((relay, rules)) = self.stream.take_relay().zip(self.listener.web.as_ref()) {
            let client = relay.client_address(pending.peer, &rules.proxies);
            pending.hidden_peer = client.ip().is_unspecified().then_some(pending.peer);
            pending.peer = client;
        }
        has_tls_begun
    }

    /// The phase in which the last output is sent and input is discarded, until `deadline` at the latest.
    pub fn closing_phase(deadline: Now) -> ConnectionPhase {
        ConnectionPhase::Closing { deadline, bytes_left: LINGER_BYTES }
    }

    /// Writes at most [`Conn::step_bytes`] of `out`. When `out` is empty, its buffer moves to `spare` for reuse.
    pub fn flush(&mut self, out: &mut OutputBuffer, spare: &mut Vec<u8>) -> FlushOutcome {
        let outcome = self.try_flush(out, spare).unwrap_or_else(|error| match error.kind() {
            io::ErrorKind::WouldBlock => FlushOutcome::Blocked,
            _ => FlushOutcome::Broken,
        });
        self.write_blocked |= outcome == FlushOutcome::Blocked;
        outcome
    }

    fn try_flush(&mut self, out: &mut OutputBuffer, spare: &mut Vec<u8>) -> io::Result<FlushOutcome> {
        let mut left = self.step_bytes();
        while !out.is_empty() {
            if left == 0 {
                return Ok(FlushOutcome::Yielded);
            }
            let written = match out.as_contiguous_slice() {
                Some(piece) => self.stream.write(&[IoSlice::new(&piece[..piece.len().min(left)])])?,
                None => {
                    let mut pieces = [IoSlice::new(&[]); PIECES_MAX];
                    let count = out.fill_io_slices(&mut pieces, left);
                    self.stream.write(&pieces[..count])?
                }
            };
            if written == 0 {
                return Err(io::ErrorKind::WriteZero.into());
            }
            left -= written;
            if written == out.len() {
                *spare = out.reclaim_buffer();
            } else {
                out.advance(written);
            }
        }
        Ok(if self.stream.flush()? { FlushOutcome::Complete } else { FlushOutcome::Blocked })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::shard::output::ConnectionOutput;

    /// Every idle connection costs this much: see docs/performance.md.
    #[test]
    fn a_connection_stays_small() {
        assert!(size_of::<Conn>() <= 96, "{}", size_of::<Conn>());
        assert!(size_of::<ConnectionOutput>() <= 72, "{}", size_of::<ConnectionOutput>());
    }
}
