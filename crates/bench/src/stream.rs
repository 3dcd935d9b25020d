//! Non-blocking byte streams of clients over TCP, TLS, WebSocket, or WebSocket over TLS.

use std::io::{self, Read, Write};
use std::net::SocketAddr;
use std::sync::Arc;

use mio::net::TcpStream;
use rustls::{ClientConfig, ClientConnection};
use tungstenite::client::ClientRequestBuilder;
use tungstenite::client::IntoClientRequest;
use tungstenite::handshake::client::ClientHandshake;
use tungstenite::handshake::{HandshakeError, MidHandshake};
use tungstenite::http::Uri;
use tungstenite::{Bytes, Message, WebSocket};

/// Protocols between TCP and MQTT.
#[derive(Clone, Default)]
pub struct Layers {
    /// TLS settings, if TLS is used.
    pub tls: Option<Arc<ClientConfig>>,
    /// Path of the WebSocket, if one is used.
    pub web_path: Option<String>,
}

/// The stream of one connection.
pub enum Stream {
    /// MQTT on TCP or TLS.
    Plain(Transport),
    /// MQTT in WebSocket messages.
    Web(Box<Web>),
}

impl Stream {
    /// Creates a stream over a socket that is connecting to `address`.
    pub fn new(tcp: TcpStream, address: SocketAddr, layers: &Layers) -> io::Result<Stream> {
        let tls = match &layers.tls {
            None => None,
            Some(config) => {
                let name = rustls::pki_types::ServerName::from(address.ip());
                Some(Box::new(ClientConnection::new(config.clone(), name).map_err(io::Error::other)?))
            }
        };
        let transport = Transport { tcp, tls };
        match &layers.web_path {
            None => Ok(Stream::Plain(transport)),
            Some(path) => Ok(Stream::Web(Box::new(Web::new(transport, address, path)?))),
        }
    }

    /// Returns the socket. It is gone once a WebSocket handshake has failed.
    pub fn tcp(&mut self) -> Option<&mut TcpStream> {
        match self {
            Stream::Plain(plain) => Some(&mut plain.tcp),
            Stream::Web(web) => match &mut web.state {
                State::Handshake(Some(handshake)) => Some(&mut handshake.get_mut().get_mut().tcp),
                State::Handshake(None) => None,
                State::Open(socket) => Some(&mut socket.get_mut().tcp),
            },
        }
    }

    /// True if a layer may have buffered input, which a poll of the socket does not report.
    pub fn may_hold_more(&self) -> bool {
        match self {
            Stream::Plain(plain) => plain.tls.is_some(),
            Stream::Web(_) => true,
        }
    }

    /// Reads input. Returns 0 at the end of the stream.
    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(plain) => plain.read(buffer),
            Stream::Web(web) => web.read(buffer),
        }
    }

    /// Writes as many bytes as possible, and returns their number.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        match self {
            Stream::Plain(plain) => plain.write(bytes),
            Stream::Web(web) => web.write(bytes),
        }
    }

    /// Sends the buffered output of the layers. Returns true if none is left.
    pub fn flush(&mut self) -> io::Result<bool> {
        match self {
            Stream::Plain(plain) => plain.flush_tls(),
            Stream::Web(web) => web.flush(),
        }
    }
}

/// TCP, with or without TLS.
pub struct Transport {
    tcp: TcpStream,
    tls: Option<Box<ClientConnection>>,
}

impl Transport {
    fn flush_tls(&mut self) -> io::Result<bool> {
        let Some(tls) = &mut self.tls else { return Ok(true) };
        while tls.wants_write() {
            match tls.write_tls(&mut self.tcp) {
                Ok(_) => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(e) => return Err(e),
            }
        }
        Ok(true)
    }
}

impl Read for Transport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        loop {
            let Some(tls) = &mut self.tls else { return self.tcp.read(buffer) };
            match tls.reader().read(buffer) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                outcome => return outcome,
            }
            if tls.read_tls(&mut self.tcp)? == 0 {
                return Ok(0);
            }
            tls.process_new_packets().map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
            self.flush_tls()?;
        }
    }
}

impl Write for Transport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let taken = match &mut self.tls {
            None => return self.tcp.write(bytes),
            Some(tls) => tls.writer().write(bytes)?,
        };
        self.flush_tls()?;
        // The buffer of TLS is full until the handshake ends or the socket is writable.
        if taken == 0 && !bytes.is_empty() { Err(io::ErrorKind::WouldBlock.into()) } else { Ok(taken) }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.flush_tls()? { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }
}

/// MQTT over WebSocket [MQTT-6.0.0-1..4].
pub struct Web {
    state: State,
    /// The part of the last message that did not fit the reader's buffer.
    rest: Bytes,
}

enum State {
    Handshake(Option<MidHandshake<ClientHandshake<Transport>>>),
    Open(WebSocket<Transport>),
}

impl Web {
    fn new(transport: Transport, address: SocketAddr, path: &str) -> io::Result<Web> {
        let scheme = if transport.tls.is_some() { "wss" } else { "ws" };
        let uri: Uri = format!("{scheme}://{address}{path}").parse().map_err(io::Error::other)?;
        let request = ClientRequestBuilder::new(uri).with_sub_protocol("mqtt").into_client_request();
        let request = request.map_err(into_io)?;
        // The default buffer has 128 KiB for each connection, and each read fills it with zeros.
        let config = tungstenite::protocol::WebSocketConfig::default().read_buffer_size(4 << 10);
        let handshake = ClientHandshake::start(transport, request, Some(config)).map_err(into_io)?;
        Ok(Web { state: State::Handshake(Some(handshake)), rest: Bytes::new() })
    }

    fn socket(&mut self) -> io::Result<&mut WebSocket<Transport>> {
        if let State::Handshake(handshake) = &mut self.state {
            let Some(pending) = handshake.take() else { return Err(io::ErrorKind::NotConnected.into()) };
            match pending.handshake() {
                Ok((socket, _)) => self.state = State::Open(socket),
                Err(HandshakeError::Interrupted(pending)) => {
                    *handshake = Some(pending);
                    return Err(io::ErrorKind::WouldBlock.into());
                }
                Err(HandshakeError::Failure(cause)) => return Err(into_io(cause)),
            }
        }
        match &mut self.state {
            State::Open(socket) => Ok(socket),
            State::Handshake(_) => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.rest.is_empty() {
            match self.socket()?.read() {
                Ok(Message::Binary(bytes)) => self.rest = bytes,
                Ok(Message::Close(_)) | Err(tungstenite::Error::ConnectionClosed) => return Ok(0),
                Ok(Message::Text(_)) => return Err(io::ErrorKind::InvalidData.into()),
                Ok(_) => {}
                Err(e) => return Err(into_io(e)),
            }
        }
        let taken = self.rest.split_to(self.rest.len().min(buffer.len()));
        buffer[..taken.len()].copy_from_slice(&taken);
        Ok(taken.len())
    }

    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let socket = self.socket()?;
        socket.flush().map_err(into_io)?;
        match socket.write(Message::Binary(bytes.to_vec().into())).map_err(into_io) {
            Ok(()) => {}
            // The WebSocket has buffered the message, and `flush` sends the rest of it.
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
            Err(e) => return Err(e),
        }
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<bool> {
        match self.socket() {
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
            Err(e) => Err(e),
            Ok(socket) => match socket.flush().map_err(into_io) {
                Ok(()) => socket.get_mut().flush_tls(),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => Ok(false),
                Err(e) => Err(e),
            },
        }
    }
}

fn into_io(error: tungstenite::Error) -> io::Error {
    match error {
        tungstenite::Error::Io(e) => e,
        other => io::Error::new(io::ErrorKind::InvalidData, other),
    }
}
