//! MQTT over WebSocket on a non-blocking [`Wire`]: the upgrade, binary messages, and answers to plain HTTP requests.

mod deflate;
mod request;

use std::io::{self, IoSlice, Read, Write};
use std::net::IpAddr;
use std::sync::Arc;

use tungstenite::protocol::{Role, WebSocketConfig};
use tungstenite::{Bytes, Message, WebSocket};

use crate::stream::EMPTY_RECORDS_MAX;
use crate::wire::Wire;
use deflate::Compression;
use request::Answer;

/// Size of the read buffer of each open WebSocket.
const WEB_READ_BYTES: usize = 2048;
/// Maximum bytes that one [`crate::stream::Stream::read`] takes from the wire. Frames without MQTT data must not keep other
/// clients waiting.
const WEB_TURN_BYTES: u32 = 16 << 10;
/// Maximum length of a WebSocket message to a client.
const WEB_WRITE_BYTES: usize = 64 << 10;
/// Before the login: maximum length of a message, and of unsent output. Enough for any CONNECT and its answer.
const WEB_BYTES_BEFORE_LOGIN: usize = 64 << 10;

/// Rules of a WebSocket listener (`listener.ws.NAME.*`).
#[derive(Clone, Debug)]
pub struct WebRules {
    /// Path of the upgrade request, such as `/mqtt`.
    pub path: String,
    /// Subprotocols in order of preference.
    pub subprotocols: Vec<String>,
    /// Whether a client must name a subprotocol.
    pub subprotocol_required: bool,
    /// Maximum length of a message, both before and after its decompression.
    pub message_bytes_max: usize,
    /// Web pages that may connect; `None`: all.
    pub origins: Option<Origins>,
    /// Headers in which a proxy names the client's address and port. An empty name: the header is ignored.
    pub address_header: String,
    pub port_header: String,
    /// Compression for clients that offer it; `None`: off.
    pub compression: Option<config::Deflate>,
}

/// Web pages that may connect.
#[derive(Clone, Debug, Default)]
pub struct Origins {
    pub allowed: Vec<String>,
    /// Whether clients without an Origin header may connect. Only browsers send one.
    pub absence: bool,
}

/// Address of a client, as a proxy has named it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Forwarded {
    pub address: Option<IpAddr>,
    pub port: Option<u16>,
}

/// MQTT over WebSocket [MQTT-6.0.0-1..4].
pub struct WebStream {
    state: WebState,
    /// The rest of a message that did not fit into the last read.
    unread: Bytes,
    /// The end of the stream, or an error, that the last read has found behind its messages.
    end: Option<io::Result<usize>>,
    /// Until the login a read takes one message, as the limits for the next one are not known.
    is_logged_in: bool,
    /// The address that a proxy has named in the upgrade request, until it is taken.
    forwarded: Option<Forwarded>,
    rules: Arc<WebRules>,
}

#[allow(clippy::large_enum_variant, reason = "nearly all are open, and that is the large one")]
enum WebState {
    /// The upgrade request is incomplete. The wire is `None` only while the state changes.
    Upgrading(Option<Metered>, Vec<u8>),
    Open(WebSocket<Metered>),
    /// The request was no upgrade and has been answered. Further input is discarded.
    Refused(Metered),
}

/// A wire that allows only a number of bytes to be read. Then it returns `WouldBlock`.
struct Metered {
    wire: Wire,
    bytes_left: u32,
    /// The last read has taken all input of the wire, so an event announces any more.
    is_drained: bool,
    /// It is here because it must see the input before the library does.
    compression: Option<Box<Compression>>,
}

impl Read for Metered {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.bytes_left == 0 {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        self.is_drained = false;
        let count = match self.wire.read_within(buffer, EMPTY_RECORDS_MAX) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {
                self.bytes_left = 0;
                return Err(io::ErrorKind::WouldBlock.into());
            }
            outcome => outcome?,
        };
        self.bytes_left = self.bytes_left.saturating_sub(count as u32);
        self.is_drained = count < buffer.len() && !self.wire.may_hold_more();
        if let Some(compression) = &mut self.compression {
            compression.marks.strip(&mut buffer[..count]);
        }
        Ok(count)
    }
}

impl Write for Metered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.wire.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.wire.flush()
    }
}

impl WebStream {
    /// Creates a stream that awaits the upgrade request on `wire`.
    pub fn new(wire: Wire, rules: Arc<WebRules>) -> WebStream {
        let metered = Metered { wire, bytes_left: WEB_TURN_BYTES, is_drained: false, compression: None };
        WebStream {
            state: WebState::Upgrading(Some(metered), Vec::new()),
            unread: Bytes::new(),
            end: None,
            is_logged_in: false,
            forwarded: None,
            rules,
        }
    }

    pub fn logged_in(&mut self) {
        let WebState::Open(socket) = &mut self.state else { return };
        self.is_logged_in = true;
        let message_bytes_max = self.rules.message_bytes_max;
        socket.set_config(|config| {
            config.max_message_size = Some(message_bytes_max);
            config.max_frame_size = Some(message_bytes_max);
            // Capacity for one message, and for answers to pings that the client has not taken.
            config.max_write_buffer_size = 2 * WEB_WRITE_BYTES;
        });
    }

    /// Takes the address that a proxy has named in the upgrade request.
    pub fn forwarded(&mut self) -> Option<Forwarded> {
        self.forwarded.take()
    }

    /// See [`crate::stream::Stream::may_hold_more`].
    pub fn may_hold_more(&self) -> bool {
        let is_drained = matches!(&self.state, WebState::Open(socket) if socket.get_ref().is_drained);
        !(is_drained && self.is_logged_in && self.end.is_none())
    }

    fn metered(&mut self) -> Option<&mut Metered> {
        match &mut self.state {
            WebState::Upgrading(metered, _) => metered.as_mut(),
            WebState::Open(socket) => Some(socket.get_mut()),
            WebState::Refused(metered) => Some(metered),
        }
    }

    pub fn wire(&mut self) -> Option<&mut Wire> {
        self.metered().map(|metered| &mut metered.wire)
    }

    /// Reads more of the upgrade request and answers it once it is complete.
    fn upgrade(&mut self) -> io::Result<()> {
        let WebState::Upgrading(metered, head) = &mut self.state else { return Ok(()) };
        let Some(wire) = metered else { return Err(io::ErrorKind::NotConnected.into()) };
        let answer = loop {
            let mut buffer = [0; WEB_READ_BYTES];
            let count = wire.read(&mut buffer)?;
            if count == 0 {
                return Err(io::ErrorKind::ConnectionAborted.into());
            }
            let seen = head.len();
            head.extend_from_slice(&buffer[..count]);
            if request::may_end(head, seen) {
                match request::answer(head, &self.rules) {
                    Answer::Incomplete => {}
                    answer => break answer,
                }
            }
        };
        let (Some(mut wire), mut head) = (metered.take(), std::mem::take(head)) else { return Ok(()) };
        match answer {
            Answer::Incomplete => {}
            Answer::Upgrade { request, response, forwarded, compression } => {
                wire.write_all(&response)?;
                self.forwarded = (forwarded != Forwarded::default()).then_some(forwarded);
                let config = config_before_login(self.rules.message_bytes_max);
                let mut behind = head.split_off(request);
                if let Some(agreed) = compression {
                    wire.compression.insert(Box::new(Compression::new(&agreed))).marks.strip(&mut behind);
                }
                let socket = WebSocket::from_partially_read(wire, behind, Role::Server, Some(config));
                self.state = WebState::Open(socket);
            }
            Answer::Refusal { status, response } => {
                wire.write_all(&response)?;
                self.state = WebState::Refused(wire);
                let why = format!("a plain HTTP request, answered with {status}");
                return Err(io::Error::new(io::ErrorKind::ConnectionRefused, why));
            }
        }
        Ok(())
    }

    /// Reads like [`crate::stream::Stream::read`]. Fails with `ConnectionRefused` after a plain HTTP request. It has been
    /// answered, and the connection must be closed so that the answer arrives.
    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if let Some(metered) = self.metered() {
            (metered.bytes_left, metered.is_drained) = (WEB_TURN_BYTES, false);
        }
        let first = self.end.take().unwrap_or_else(|| self.read_message(buffer));
        let mut count = first.map_err(|error| match self.metered() {
            Some(Metered { bytes_left: 0, .. }) if error.kind() == io::ErrorKind::WouldBlock => {
                io::ErrorKind::Interrupted.into()
            }
            _ => error,
        })?;
        while self.is_logged_in && (1..buffer.len()).contains(&count) && self.end.is_none() {
            // Only the messages that the library has buffered are left then. That saves a system call.
            if let Some(metered) = self.metered().filter(|metered| metered.is_drained) {
                metered.bytes_left = 0;
            }
            match self.read_message(&mut buffer[count..]) {
                Ok(more @ 1..) => count += more,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => break,
                end => self.end = Some(end),
            }
        }
        Ok(count)
    }

    fn read_message(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.upgrade() {
            Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => return Ok(0),
            outcome => outcome?,
        }
        let socket = match &mut self.state {
            WebState::Open(socket) => socket,
            WebState::Refused(metered) => return metered.read(buffer),
            WebState::Upgrading(..) => return Err(io::ErrorKind::NotConnected.into()),
        };
        while self.unread.is_empty() {
            let bytes_max = socket.get_config().max_message_size;
            if let Some(compression) = &mut socket.get_mut().compression
                && let Some(count) = compression.inflater.read(buffer, bytes_max.unwrap_or(usize::MAX))?
            {
                return Ok(count);
            }
            match socket.read().map_err(into_io) {
                Ok(Message::Binary(bytes)) => {
                    if let Some(compression) = &mut socket.get_mut().compression
                        && compression.marks.take()
                    {
                        compression.inflater.begin(bytes);
                    } else {
                        self.unread = bytes;
                    }
                }
                Ok(Message::Ping(_) | Message::Pong(_) | Message::Frame(_)) => {}
                Ok(Message::Close(_)) => {
                    // Sends the answer to the close frame. Without it a browser reports a broken connection.
                    let _ = socket.flush();
                    return Ok(0);
                }
                // MQTT uses binary frames only [MQTT-6.0.0-1].
                Ok(Message::Text(_)) => return Err(io::ErrorKind::InvalidData.into()),
                Err(e) if e.kind() == io::ErrorKind::ConnectionAborted => return Ok(0),
                Err(e) => return Err(e),
            }
        }
        let taken = self.unread.split_to(self.unread.len().min(buffer.len()));
        buffer[..taken.len()].copy_from_slice(&taken);
        Ok(taken.len())
    }

    /// Writes the pieces as one binary message, up to its maximum length.
    pub fn write(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        let WebState::Open(socket) = &mut self.state else { return Err(io::ErrorKind::WouldBlock.into()) };
        match socket.flush().map_err(into_io) {
            Ok(()) => {}
            Err(e) => return Err(e),
        }
        let most = pieces.iter().map(|p| p.len()).sum::<usize>().min(WEB_WRITE_BYTES);
        let mut message = Vec::with_capacity(most);
        for piece in pieces {
            let space = most - message.len();
            message.extend_from_slice(&piece[..piece.len().min(space)]);
        }
        let bytes = message.len();
        let message = match &mut socket.get_mut().compression {
            // A compressor is large, so a stranger gets none.
            Some(compression) if self.is_logged_in => compression.deflater.message(message)?,
            _ => Message::Binary(message.into()),
        };
        match socket.write(message).map_err(into_io) {
            Ok(()) => Ok(bytes),
            // The message is in the buffer of the socket. `push` sends the rest.
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(bytes),
            Err(e) => Err(e),
        }
    }

    pub fn push(&mut self) -> io::Result<bool> {
        let WebState::Open(socket) = &mut self.state else {
            return self.wire().map_or(Ok(true), Wire::push);
        };
        match socket.flush().map_err(into_io) {
            Ok(()) => socket.get_mut().wire.push(),
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(e) => Err(e),
        }
    }

    pub fn finish(&mut self) {
        if let WebState::Open(socket) = &mut self.state {
            let _ = socket.close(None);
            let _ = socket.flush();
        }
    }
}

/// Returns the limits before the login.
fn config_before_login(message_bytes_max: usize) -> WebSocketConfig {
    let message_bytes_max = Some(WEB_BYTES_BEFORE_LOGIN.min(message_bytes_max));
    WebSocketConfig::default()
        .read_buffer_size(WEB_READ_BYTES)
        .write_buffer_size(0)
        .max_write_buffer_size(WEB_BYTES_BEFORE_LOGIN)
        .max_message_size(message_bytes_max)
        .max_frame_size(message_bytes_max)
}

fn into_io(error: tungstenite::Error) -> io::Error {
    match error {
        tungstenite::Error::Io(e) => e,
        tungstenite::Error::ConnectionClosed | tungstenite::Error::AlreadyClosed => {
            io::ErrorKind::ConnectionAborted.into()
        }
        other => io::Error::new(io::ErrorKind::InvalidData, other),
    }
}
