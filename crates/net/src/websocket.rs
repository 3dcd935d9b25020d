//! MQTT or STOMP over WebSocket on a non-blocking [`Wire`]: the upgrade, messages, and answers to plain HTTP requests.

mod decoder;
mod deflate;
mod framed;
#[cfg(test)]
mod fuzz;
mod relay;
mod request;
mod writer;

use std::io::{self, IoSlice, Write};
use std::sync::Arc;

use crate::stream::EMPTY_RECORDS_MAX;
use crate::wire::Wire;
use framed::OpenWebSocket;
pub use relay::{PROXY_HEADERS, Relay};
use request::UpgradeOutcome;

/// Maximum bytes of the upgrade request that one read takes.
const REQUEST_READ_BYTES: usize = 2048;

/// Rules of a WebSocket listener (`listener.ws.NAME.*`).
#[derive(Clone, Debug)]
pub struct WebSocketRules {
    /// Path of the upgrade request, such as `/mqtt`.
    pub path: String,
    /// Subprotocols in order of preference.
    pub subprotocols: Vec<String>,
    /// Whether a client must name a subprotocol.
    pub subprotocol_required: bool,
    /// Maximum length of a message, both before and after its decompression.
    pub message_bytes_max: usize,
    /// The origins of web pages that may connect; `None`: all.
    pub origins: Option<AllowedOrigins>,
    /// Headers in which a proxy names the client's address and port. An empty name: the header is ignored.
    pub address_header: String,
    pub port_header: String,
    /// The hosts from which these headers count.
    pub proxies: config::TrustedProxies,
    /// Compression for clients that offer it; `None`: off.
    pub compression: Option<config::Deflate>,
    pub content: InnerProtocol,
}

/// The protocol inside a WebSocket.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum InnerProtocol {
    /// A stream of bytes in binary messages.
    #[default]
    Mqtt,
    /// The client may send text too. Each write is one whole message, which is text if it is UTF-8.
    Stomp,
}

impl InnerProtocol {
    /// The protocol of a listener that belongs to this gateway, or to none.
    pub fn from_gateway(gateway: Option<config::gateways::Kind>) -> InnerProtocol {
        if gateway == Some(config::gateways::Kind::Stomp) { InnerProtocol::Stomp } else { InnerProtocol::Mqtt }
    }
}

/// The origins of web pages that may connect.
#[derive(Clone, Debug, Default)]
pub struct AllowedOrigins {
    pub allowed: Vec<String>,
    /// Whether clients without an Origin header may connect. Only browsers send one.
    pub absence: bool,
}

/// MQTT over WebSocket, as in §6 of MQTT 5.0.
pub struct WebStream {
    wire: Wire,
    state: WebStreamState,
    /// The statements of the upgrade request about its client, until they are taken.
    relay: Option<Box<Relay>>,
}

enum WebStreamState {
    /// The upgrade request is incomplete.
    Upgrading {
        rules: Arc<WebSocketRules>,
        head: Vec<u8>,
    },
    Open(OpenWebSocket),
    /// The request was no upgrade and has been answered. Further input is discarded.
    Refused,
}

impl WebStream {
    /// Creates a stream that awaits the upgrade request on `wire`.
    pub fn new(wire: Wire, rules: Arc<WebSocketRules>) -> WebStream {
        WebStream { wire, state: WebStreamState::Upgrading { rules, head: Vec::new() }, relay: None }
    }

    pub fn mark_authenticated(&mut self) {
        if let WebStreamState::Open(framed) = &mut self.state {
            framed.is_logged_in = true;
        }
    }

    pub fn take_relay(&mut self) -> Option<Box<Relay>> {
        self.relay.take()
    }

    /// See [`crate::stream::Stream::may_have_buffered_input`].
    pub fn may_have_buffered_input(&self) -> bool {
        let WebStreamState::Open(framed) = &self.state else { return true };
        framed.may_have_buffered_input()
    }

    /// See [`crate::stream::Stream::has_unsent`].
    pub fn has_unsent(&self) -> bool {
        self.wire.has_unsent() || matches!(&self.state, WebStreamState::Open(framed) if framed.writer.has_unsent())
    }

    pub fn wire(&mut self) -> &mut Wire {
        &mut self.wire
    }

    /// Reads like [`crate::stream::Stream::read`]. Fails with `ConnectionRefused` after answering a plain HTTP request. The
    /// caller must then close the connection in a way that lets the response arrive.
    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let (rules, head) = match &mut self.state {
            WebStreamState::Open(framed) => return framed.read(&mut self.wire, buffer),
            WebStreamState::Refused => return self.wire.read_bounded(buffer, EMPTY_RECORDS_MAX),
            WebStreamState::Upgrading { rules, head } => (rules, head),
        };
        let (seen, capacity) = (head.len(), buffer.len().min(REQUEST_READ_BYTES));
        match self.wire.read_bounded(&mut buffer[..capacity], EMPTY_RECORDS_MAX)? {
            0 => return Ok(0),
            count => head.extend_from_slice(&buffer[..count]),
        }
        let answer = if request::may_be_complete(head, seen) {
            request::answer_request(head, rules)
        } else {
            UpgradeOutcome::Incomplete
        };
        match answer {
            UpgradeOutcome::Incomplete => Err(io::ErrorKind::Interrupted.into()),
            UpgradeOutcome::Upgrade { request, response, relay, compression } => {
                self.relay = (relay != Relay::default()).then(|| Box::new(relay));
                self.state = WebStreamState::Open(OpenWebSocket::new(head.split_off(request), rules, compression));
                self.respond(&response)?;
                self.read(buffer)
            }
            UpgradeOutcome::Refusal { status, response } => {
                self.state = WebStreamState::Refused;
                self.respond(&response)?;
                let why = format!("a plain HTTP request, answered with {status}");
                Err(io::Error::new(io::ErrorKind::ConnectionRefused, why))
            }
        }
    }

    /// Sends the HTTP response. A new socket has room for it, so any error ends the connection, even `WouldBlock`.
    fn respond(&mut self, response: &[u8]) -> io::Result<()> {
        self.wire.write_all(response).map_err(io::Error::other)
    }

    /// Writes the pieces as one binary message, up to its maximum length.
    pub fn write(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let WebStreamState::Open(framed) = &mut self.state else { return Err(io::ErrorKind::WouldBlock.into()) };
        framed.write(&mut self.wire, pieces)
    }

    pub fn flush_unsent(&mut self) -> io::Result<bool> {
        let WebStreamState::Open(framed) = &mut self.state else { return self.wire.flush_unsent() };
        framed.writer.flush_unsent(&mut self.wire)
    }

    pub fn finish(&mut self) {
        if let WebStreamState::Open(framed) = &mut self.state {
            framed.finish(&mut self.wire);
        }
    }
}

#[cfg(test)]
mod tests;
