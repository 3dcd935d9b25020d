//! A non-blocking socket with or without TLS, for clients and for links between nodes.

use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use rustls::pki_types::ServerName;
use rustls::{ClientConfig, ClientConnection, ServerConfig, ServerConnection};

use crate::socket::Socket;
use crate::tls::inbound::InboundTls;
use crate::tls::link::LinkTls;
use crate::tls::listener::StreamTls;

/// A non-blocking socket with or without TLS. Its methods return `WouldBlock` instead of waiting.
pub enum Wire {
    Plain(Socket),
    /// TLS with a client.
    Client(Box<InboundTls>),
    /// TLS between nodes.
    Link(Box<LinkTls>),
}

impl Wire {
    /// Creates a wire without TLS.
    pub fn plain(socket: impl Into<Socket>) -> Wire {
        Wire::Plain(socket.into())
    }

    /// Creates the server side of TLS with a client. Reads perform the handshake.
    pub fn accept_client_tls(socket: Socket, config: Arc<StreamTls>) -> Wire {
        Wire::Client(Box::new(InboundTls::accept(socket, config)))
    }

    /// Creates the TLS server side of a link between nodes.
    pub fn accept_link_tls(socket: impl Into<Socket>, config: Arc<ServerConfig>) -> Result<Wire, rustls::Error> {
        Ok(Wire::Link(Box::new(LinkTls::new(socket.into(), ServerConnection::new(config)?.into()))))
    }

    /// Creates the TLS client side of a link between nodes. The certificate of the other node must be valid for `name`.
    pub fn connect_link_tls(
        socket: impl Into<Socket>,
        config: Arc<ClientConfig>,
        name: ServerName<'static>,
    ) -> Result<Wire, rustls::Error> {
        Ok(Wire::Link(Box::new(LinkTls::new(socket.into(), ClientConnection::new(config, name)?.into()))))
    }

    /// Returns the socket.
    pub fn socket(&mut self) -> &mut Socket {
        match self {
            Wire::Plain(socket) => socket,
            Wire::Client(tls) => tls.socket(),
            Wire::Link(tls) => tls.socket(),
        }
    }

    /// Returns whether the wire uses TLS.
    pub fn is_tls(&self) -> bool {
        !matches!(self, Wire::Plain(_))
    }

    /// See [`crate::stream::Stream::may_have_buffered_input`].
    pub fn may_have_buffered_input(&self) -> bool {
        match self {
            Wire::Plain(_) => false,
            Wire::Client(tls) => tls.may_have_buffered_input(),
            Wire::Link(_) => true,
        }
    }

    /// Returns keying material that only the two ends of this link have (RFC 8446 §7.5). `None` without TLS and before the end of
    /// the handshake.
    pub fn keying_material(&self) -> Option<[u8; 32]> {
        match self {
            Wire::Link(tls) => tls.keying_material(),
            Wire::Plain(_) | Wire::Client(_) => None,
        }
    }

    /// Returns whether TLS buffers bytes that the socket did not take. Only [`Wire::flush_unsent`] sends them.
    pub fn has_unsent(&self) -> bool {
        match self {
            Wire::Plain(_) => false,
            Wire::Client(tls) => tls.has_unsent(),
            Wire::Link(tls) => tls.has_unsent(),
        }
    }

    /// Sends the bytes that TLS has buffered. Returns true if nothing is left.
    pub fn flush_unsent(&mut self) -> io::Result<bool> {
        match self {
            Wire::Plain(_) => Ok(true),
            Wire::Client(tls) => tls.flush_unsent(),
            Wire::Link(tls) => tls.flush_unsent(),
        }
    }

    /// Reads, but handles at most `empty_records_max` TLS records without data, and then fails with `Interrupted`. So a peer that
    /// sends only such records does not keep others waiting.
    pub(crate) fn read_bounded(&mut self, buffer: &mut [u8], empty_records_max: usize) -> io::Result<usize> {
        match self {
            Wire::Plain(socket) => retry_on_interrupt(|| socket.read(buffer)),
            Wire::Client(tls) => tls.read_bounded(buffer, empty_records_max),
            Wire::Link(tls) => tls.read_bounded(buffer, empty_records_max),
        }
    }

    /// Sends the TLS close_notify and closes this side of the connection.
    pub fn finish(&mut self) {
        match self {
            Wire::Plain(_) => {}
            Wire::Client(tls) => tls.finish(),
            Wire::Link(tls) => tls.finish(),
        }
        let _ = self.socket().shutdown(std::net::Shutdown::Write);
    }
}

impl AsRawFd for Wire {
    fn as_raw_fd(&self) -> RawFd {
        match self {
            Wire::Plain(socket) => socket.as_raw_fd(),
            Wire::Client(tls) => tls.as_raw_fd(),
            Wire::Link(tls) => tls.as_raw_fd(),
        }
    }
}

impl Read for Wire {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        self.read_bounded(buffer, usize::MAX)
    }
}

impl Write for Wire {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.write_vectored(&[IoSlice::new(bytes)])
    }

    fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        match self {
            Wire::Plain(socket) => retry_on_interrupt(|| socket.write_vectored(pieces)),
            Wire::Client(tls) => tls.write_vectored(pieces),
            Wire::Link(tls) => tls.write_vectored(pieces),
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        if self.flush_unsent()? { Ok(()) } else { Err(io::ErrorKind::WouldBlock.into()) }
    }
}

/// Repeats a call that a signal has interrupted.
pub fn retry_on_interrupt(mut io: impl FnMut() -> io::Result<usize>) -> io::Result<usize> {
    loop {
        match io() {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
            outcome => return outcome,
        }
    }
}

/// Writes until the socket refuses more, and returns the number of bytes.
#[inline]
pub(crate) fn write_until_blocked(socket: &mut impl Write, bytes: &[u8]) -> io::Result<usize> {
    let mut sent = 0;
    while sent < bytes.len() {
        match retry_on_interrupt(|| socket.write(&bytes[sent..])) {
            Ok(count) => sent += count,
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => break,
            Err(error) => return Err(error),
        }
    }
    Ok(sent)
}

/// Returns the error for input that violates a protocol.
pub(crate) fn invalid_data_error(cause: impl Into<Box<dyn std::error::Error + Send + Sync>>) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, cause)
}
