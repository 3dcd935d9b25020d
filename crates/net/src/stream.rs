//! The byte stream of a client over TCP or a Unix socket, with or without TLS and WebSocket, or in memory. It is driven by hand on a
//! non-blocking socket, so that it can move between threads and an idle one has no buffer. MQTT packets are unknown here.

use std::io::{self, IoSlice, Write};
use std::os::fd::{AsFd, BorrowedFd};
use std::sync::Arc;

use crate::pipe::ServerEnd;
use crate::proxy::{self, ProxyInfo};
use crate::socket::Socket;
use crate::tls::listener::StreamTls;
use crate::tls::weak::TlsWeaknesses;
use crate::websocket::{Relay, WebSocketRules, WebStream};
use crate::wire::Wire;

/// Maximum number of TLS records without data that one [`Stream::read`] handles.
pub(crate) const EMPTY_RECORDS_MAX: usize = 16;

/// A non-blocking byte stream of a client. Its methods return `WouldBlock` instead of waiting.
pub enum Stream {
    /// The PROXY header of a load balancer is not complete. Nothing else is read or written before [`Stream::read_proxy_header`]
    /// has succeeded.
    AwaitingProxy(Box<AwaitingProxy>),
    /// MQTT directly on TCP or TLS.
    Wire(Wire),
    /// MQTT in binary WebSocket messages.
    Web(Box<WebStream>),
    /// MQTT from a task of this process.
    Pipe(ServerEnd),
}

/// Protocols between the socket and MQTT.
#[derive(Clone, Default)]
pub struct TransportLayers {
    pub tls: Option<Arc<StreamTls>>,
    pub web: Option<Arc<WebSocketRules>>,
}

/// A stream that waits for its PROXY header.
pub struct AwaitingProxy {
    socket: Option<Socket>,
    header: proxy::PartialProxyHeader,
    layers: TransportLayers,
}

impl Stream {
    /// Creates the stream of an accepted connection.
    pub fn new(socket: Socket, layers: TransportLayers) -> Stream {
        let wire = match layers.tls {
            None => Wire::plain(socket),
            Some(config) => Wire::accept_client_tls(socket, config),
        };
        match layers.web {
            None => Stream::Wire(wire),
            Some(rules) => Stream::Web(Box::new(WebStream::new(wire, rules))),
        }
    }

    /// Creates a stream that begins with a PROXY header.
    pub fn behind_proxy(socket: Socket, layers: TransportLayers) -> Stream {
        let header = proxy::PartialProxyHeader::default();
        Stream::AwaitingProxy(Box::new(AwaitingProxy { socket: Some(socket), header, layers }))
    }

    /// Reads the PROXY header. Fails with `WouldBlock` until it is complete, and then begins the stream behind it. Returns `None`
    /// if no header is expected.
    pub fn read_proxy_header(&mut self) -> io::Result<Option<ProxyInfo>> {
        let Stream::AwaitingProxy(waiting) = self else { return Ok(None) };
        let Some(socket) = &mut waiting.socket else { return Err(io::ErrorKind::NotConnected.into()) };
        let info = waiting.header.read(socket)?;
        if let Some(socket) = waiting.socket.take() {
            *self = Stream::new(socket, std::mem::take(&mut waiting.layers));
        }
        Ok(Some(info))
    }

    /// Returns the client's certificate as DER, once the TLS handshake is done; `None` if there is none.
    pub fn peer_certificate(&mut self) -> Option<Vec<u8>> {
        let Wire::Client(tls) = self.wire()? else { return None };
        tls.peer_certificate()
    }

    /// Returns the certificates that the client has sent, as DER, its own one first.
    pub fn peer_chain(&mut self) -> Vec<Vec<u8>> {
        if let Stream::Pipe(pipe) = self {
            return pipe.peer_chain();
        }
        let Some(Wire::Client(tls)) = self.wire() else { return Vec::new() };
        tls.peer_chain()
    }

    /// Returns the identity of the client's pre-shared key, after the TLS handshake.
    pub fn psk_identity(&mut self) -> Option<&[u8]> {
        let Wire::Client(tls) = self.wire()? else { return None };
        tls.psk_identity()
    }

    /// Returns the host name that the client has asked for in its TLS handshake.
    pub fn server_name(&mut self) -> Option<&str> {
        let Wire::Client(tls) = self.wire()? else { return None };
        tls.server_name.as_deref()
    }

    /// Returns the outdated algorithms and parameters that the client's TLS connection uses.
    pub fn tls_weaknesses(&mut self) -> TlsWeaknesses {
        match self.wire() {
            Some(Wire::Client(tls)) => tls.weaknesses(),
            _ => TlsWeaknesses::default(),
        }
    }

    /// Returns the statements of the upgrade request about its client. Later calls return `None`.
    pub fn take_relay(&mut self) -> Option<Box<Relay>> {
        let Stream::Web(web) = self else { return None };
        web.take_relay()
    }

    /// Returns whether the TLS handshake is not done yet.
    pub fn is_handshaking(&mut self) -> bool {
        matches!(self.wire(), Some(Wire::Client(tls)) if tls.is_handshaking())
    }

    /// Returns whether the client has begun a TLS handshake that has neither ended nor been refused.
    pub fn is_handshake_cut_off(&mut self) -> bool {
        matches!(self.wire(), Some(Wire::Client(tls)) if tls.is_handshake_cut_off())
    }

    /// Advances the TLS handshake. Returns true when it is done, and false if the client has ended the stream.
    pub fn advance_handshake(&mut self) -> io::Result<bool> {
        match self.wire() {
            Some(Wire::Client(tls)) => tls.advance_handshake(),
            _ => Ok(true),
        }
    }

    /// Returns whether the handshake waits for the download of a revocation list. No event of the socket reports its end.
    pub fn awaits_revocation_list(&mut self) -> bool {
        matches!(self.wire(), Some(Wire::Client(tls)) if tls.awaits_revocation_list())
    }

    /// Returns the socket if MQTT runs directly on it.
    pub fn plain_socket(&self) -> Option<BorrowedFd<'_>> {
        let Stream::Wire(Wire::Plain(socket)) = self else { return None };
        Some(socket.as_fd())
    }

    /// Returns the socket, for registration with a poll; `None` for a pipe.
    pub fn socket(&mut self) -> Option<&mut Socket> {
        match self {
            Stream::AwaitingProxy(waiting) => waiting.socket.as_mut(),
            _ => self.wire().map(Wire::socket),
        }
    }

    fn wire(&mut self) -> Option<&mut Wire> {
        match self {
            Stream::AwaitingProxy(_) | Stream::Pipe(_) => None,
            Stream::Wire(wire) => Some(wire),
            Stream::Web(web) => Some(web.wire()),
        }
    }

    /// Replaces the limits for unauthenticated clients by the listener's limits, after the client has authenticated.
    pub fn mark_authenticated(&mut self) {
        if let Stream::Web(web) = self {
            web.mark_authenticated();
        }
    }

    /// Reads up to the size of `buffer`. Returns 0 if the client has ended the stream. Fails with `Interrupted` if there was no
    /// data so far, but there may be more input.
    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self {
            Stream::AwaitingProxy(_) => Err(io::ErrorKind::WouldBlock.into()),
            Stream::Wire(wire) => wire.read_bounded(buffer, EMPTY_RECORDS_MAX),
            Stream::Web(web) => web.read(buffer),
            Stream::Pipe(pipe) => pipe.read(buffer),
        }
    }

    /// Returns whether input may remain after a short read, although polling the socket does not report it.
    pub fn may_have_buffered_input(&self) -> bool {
        match self {
            Stream::AwaitingProxy(_) | Stream::Pipe(_) => false,
            Stream::Wire(wire) => wire.may_have_buffered_input(),
            Stream::Web(web) => web.may_have_buffered_input(),
        }
    }

    /// Returns whether a layer holds output that the socket did not take. A read can cause this. Only [`Stream::flush`] sends it.
    pub fn has_unsent(&self) -> bool {
        match self {
            Stream::AwaitingProxy(_) | Stream::Pipe(_) => false,
            Stream::Wire(wire) => wire.has_unsent(),
            Stream::Web(web) => web.has_unsent(),
        }
    }

    /// Writes as much of the pieces as possible and returns the number of bytes.
    pub fn write(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Stream::AwaitingProxy(_) => Err(io::ErrorKind::WouldBlock.into()),
            Stream::Wire(wire) => wire.write_vectored(pieces),
            Stream::Web(web) => web.write(pieces),
            Stream::Pipe(pipe) => pipe.write(pieces),
        }
    }

    /// Sends output that the layers hold. Returns true if nothing is left.
    pub fn flush(&mut self) -> io::Result<bool> {
        match self {
            Stream::AwaitingProxy(_) | Stream::Pipe(_) => Ok(true),
            Stream::Wire(wire) => wire.flush_unsent(),
            Stream::Web(web) => web.flush_unsent(),
        }
    }

    /// Ends the stream in each layer, with a WebSocket close frame and a TLS close_notify. The socket is closed when the
    /// stream is dropped.
    pub fn finish(&mut self) {
        match self {
            Stream::Web(web) => web.finish(),
            Stream::Pipe(pipe) => pipe.finish(),
            Stream::AwaitingProxy(_) | Stream::Wire(_) => {}
        }
        if let Some(wire) = self.wire() {
            wire.finish();
        }
    }
}
