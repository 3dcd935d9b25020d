//! TLS with a client on a non-blocking socket. The ClientHello decides whether rustls or OpenSSL serves the client
//! (docs/dev/decisions/speed.md#tls-by-rustls-and-openssl). The libraries do no I/O; this module owns the socket and the buffers. An idle client has no buffer.

mod by_openssl;
mod by_rustls;
mod hello;

use std::cell::RefCell;
use std::io::{self, IoSlice, Read};
use std::ops::Range;
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;
use std::task::Poll;

use openssl::x509::X509;

use super::client_auth::Verifier;
use super::distribution_points::RevocationCheck;
use super::listener::StreamTls;
use super::refusal;
use super::weak::TlsWeaknesses;
use crate::pieces;
use crate::socket::Socket;
use crate::wire::{invalid_data_error, retry_on_interrupt, write_until_blocked};
use by_openssl::OpensslEngine;
use by_rustls::RustlsEngine;
use hello::ClientHelloKind;

/// Maximum length of plain text in one record.
const RECORD_BYTES: usize = 16 << 10;
/// Maximum plain text of one write to the socket.
const WRITE_BYTES: usize = 4 * RECORD_BYTES;
/// Minimum and maximum number of bytes that one read requests from the socket.
const READ_BYTES: (usize, usize) = (4 << 10, 64 << 10);
/// Maximum number of unsent bytes, against a client that provokes alerts and never reads. A handshake flight is shorter.
const UNSENT_BYTES_MAX: usize = 256 << 10;

thread_local! {
    static INPUT: RefCell<Vec<u8>> = RefCell::new(vec![0; READ_BYTES.1]);
    /// The plain text of one record, joined from several pieces.
    static RECORD: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    /// Encrypted records that are ready to be written to the socket.
    static OUTPUT: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

pub struct InboundTls {
    socket: Socket,
    state: InboundTlsState,
    /// Plain text that did not fit into the buffer of the last read.
    unread: Vec<u8>,
    /// Encrypted bytes that the socket has not taken: at most the records of one write, or one flight of the handshake.
    unsent: Vec<u8>,
    /// True if the last read has emptied the socket, so new input will trigger a readiness event.
    is_drained: bool,
    /// The end of input or an error. A read reports it only after all plain text that came before it.
    end: Option<io::Result<()>>,
    /// True once the input has ended with an error of TLS.
    is_refused: bool,
    /// The host name that the client has asked for (SNI).
    pub(crate) server_name: Option<Box<str>>,
    /// `Some` until the list that the client's certificate names has cleared it. No plain text passes before that.
    revocation: Option<Box<PendingRevocation>>,
}

struct PendingRevocation {
    verifier: Arc<Verifier>,
    /// `None` until the library has finished its handshake.
    check: Option<RevocationCheck>,
}

enum InboundTlsState {
    /// The client's first TLS record (the ClientHello) has not completely arrived.
    Greeting {
        config: Arc<StreamTls>,
        received: Vec<u8>,
    },
    Served(Box<dyn TlsEngine>),
}

/// The server side of a TLS connection in rustls or OpenSSL. Records for the client are appended to `output`.
trait TlsEngine: Send + Sync {
    /// Processes all of `input`. Returns false if the client has ended the stream. Must not be called after that or an
    /// error.
    fn receive(&mut self, input: &mut [u8], text: &mut PlainTextSink<'_>, output: &mut Vec<u8>) -> io::Result<bool>;
    fn send(&mut self, text: &[u8], output: &mut Vec<u8>) -> io::Result<()>;
    /// Sends close_notify.
    fn close(&mut self, output: &mut Vec<u8>);
    fn is_handshaking(&self) -> bool;
    fn is_older_than_tls_1_2(&self) -> bool;
    fn peer_certificate(&self) -> Option<Vec<u8>>;
    /// Returns the further certificates that the client has sent, as DER.
    fn peer_intermediates(&self) -> Vec<Vec<u8>>;
    fn psk_identity(&self) -> Option<&[u8]> {
        None
    }
}

/// The destination of decrypted bytes: the caller's read buffer, and an overflow buffer for the bytes that do not fit.
struct PlainTextSink<'a> {
    buffer: &'a mut [u8],
    count: usize,
    overflow: Vec<u8>,
}

impl InboundTls {
    pub fn accept(socket: Socket, config: Arc<StreamTls>) -> InboundTls {
        let revocation =
            config.late_verifier.clone().map(|verifier| Box::new(PendingRevocation { verifier, check: None }));
        let state = InboundTlsState::Greeting { config, received: Vec::new() };
        InboundTls {
            socket,
            state,
            unread: Vec::new(),
            unsent: Vec::new(),
            is_drained: false,
            end: None,
            is_refused: false,
            server_name: None,
            revocation,
        }
    }

    pub fn socket(&mut self) -> &mut Socket {
        &mut self.socket
    }

    fn engine(&self) -> Option<&dyn TlsEngine> {
        let InboundTlsState::Served(engine) = &self.state else { return None };
        Some(&**engine)
    }

    pub fn is_handshaking(&self) -> bool {
        self.revocation.is_some() || self.engine().is_none_or(TlsEngine::is_handshaking)
    }

    pub fn is_handshake_cut_off(&self) -> bool {
        let is_silent = matches!(&self.state, InboundTlsState::Greeting { received, .. } if received.is_empty());
        self.is_handshaking() && !is_silent && !self.is_refused
    }

    pub fn awaits_revocation_list(&self) -> bool {
        self.revocation.as_ref().is_some_and(|pending| pending.check.is_some())
    }

    /// Returns the client's certificate as DER; `None` if there is none.
    pub fn peer_certificate(&self) -> Option<Vec<u8>> {
        self.engine()?.peer_certificate()
    }

    /// Returns the client's certificate and the further ones that it has sent, as DER.
    pub fn peer_chain(&self) -> Vec<Vec<u8>> {
        self.peer_certificate()
            .into_iter()
            .chain(self.engine().into_iter().flat_map(|it| it.peer_intermediates()))
            .collect()
    }

    /// Returns the identity of the client's pre-shared key.
    pub fn psk_identity(&self) -> Option<&[u8]> {
        self.engine()?.psk_identity()
    }

    /// Returns the outdated algorithms and parameters that the client's TLS connection uses.
    pub fn weaknesses(&self) -> TlsWeaknesses {
        let of_certificate = self.peer_certificate().map(|der| TlsWeaknesses::from_certificate(&der));
        TlsWeaknesses {
            version: self.engine().is_some_and(TlsEngine::is_older_than_tls_1_2),
            ..of_certificate.unwrap_or_default()
        }
    }

    pub fn has_unsent(&self) -> bool {
        !self.unsent.is_empty()
    }

    pub fn may_have_buffered_input(&self) -> bool {
        !self.is_drained || !self.unread.is_empty() || self.end.is_some()
    }

    /// Reads like [`crate::wire::Wire::read_bounded`]. Returns 0 if the client has ended the stream.
    pub(crate) fn read_bounded(&mut self, buffer: &mut [u8], empty_reads_max: usize) -> io::Result<usize> {
        if self.revocation.is_some() && !self.advance_handshake()? {
            return Ok(0);
        }
        if !self.unread.is_empty() {
            let count = buffer.len().min(self.unread.len());
            buffer[..count].copy_from_slice(&self.unread[..count]);
            self.unread = self.unread.split_off(count);
            // Read the socket again later: this read may have consumed its readiness event, and an edge-triggered event is
            // not repeated.
            self.is_drained = false;
            return Ok(count);
        }
        for _ in 0..empty_reads_max {
            if self.has_ended()? {
                return Ok(0);
            }
            if let count @ 1.. = self.receive(buffer)? {
                return Ok(count);
            }
        }
        Err(io::ErrorKind::Interrupted.into())
    }

    /// Advances the handshake. See [`crate::stream::Stream::advance_handshake`].
    pub fn advance_handshake(&mut self) -> io::Result<bool> {
        while self.engine().is_none_or(TlsEngine::is_handshaking) {
            if self.has_ended()? {
                return Ok(false);
            }
            self.receive(&mut [])?;
        }
        self.check_revocation().inspect_err(|why| self.is_refused = why.kind() != io::ErrorKind::WouldBlock)?;
        self.revocation = None;
        Ok(true)
    }

    /// Looks the client's certificate up in the list that it names. Fails with `WouldBlock` during the download.
    fn check_revocation(&mut self) -> io::Result<()> {
        let (Some(pending), InboundTlsState::Served(engine)) = (&mut self.revocation, &self.state) else {
            return Ok(());
        };
        let refused = |why| {
            engine.peer_certificate().and_then(|own| X509::from_der(&own).ok()).inspect(|own| refusal::note(own, None));
            with_refused_subject(invalid_data_error(format!("invalid peer certificate: {why}")))
        };
        if pending.check.is_none() {
            let Some(own) = engine.peer_certificate() else { return Ok(()) };
            let others = engine.peer_intermediates().iter().filter_map(|der| X509::from_der(der).ok()).collect();
            let path = pending.verifier.verified_path(&X509::from_der(&own)?, others);
            pending.check = RevocationCheck::new(&path.map_err(refused)?);
        }
        let (check, cache) =
            pending.check.as_mut().zip(pending.verifier.rules.crl_cache()).ok_or(io::ErrorKind::InvalidData)?;
        match check.poll(cache) {
            Poll::Ready(verdict) => verdict.map_err(refused),
            Poll::Pending => Err(io::ErrorKind::WouldBlock.into()),
        }
    }

    /// Returns whether the input has ended. If an error has ended the input, that error is returned once.
    fn has_ended(&mut self) -> io::Result<bool> {
        self.end.as_mut().map_or(Ok(false), |end| std::mem::replace(end, Ok(())).map(|()| true))
    }

    /// Reads the socket once, and returns the length of the plain text in `buffer`.
    fn receive(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        // Flush first: the socket signals that it is writable only after a write has blocked. The error can be ignored,
        // because a broken socket also fails the read, after its last input.
        let _ = self.flush_unsent();
        INPUT.with_borrow_mut(|input| {
            let input = &mut input[..buffer.len().clamp(READ_BYTES.0, READ_BYTES.1)];
            let count = retry_on_interrupt(|| self.socket.read(input))?;
            self.is_drained = count < input.len();
            if count == 0 {
                // MQTT packets carry their own length, so an end without close_notify cannot truncate a packet unnoticed.
                self.end = Some(Ok(()));
                return Ok(0);
            }
            let mut text = PlainTextSink { buffer, count: 0, overflow: std::mem::take(&mut self.unread) };
            let mut name = None;
            let (outcome, _) =
                self.run_and_send(|state, output| state.receive(&mut input[..count], &mut text, output, &mut name));
            if name.is_some() {
                self.server_name = name;
            }
            self.unread = text.overflow;
            self.end = match outcome {
                Ok(true) if self.unsent.len() > UNSENT_BYTES_MAX => {
                    Some(Err(invalid_data_error("the client does not read")))
                }
                Ok(true) => None,
                outcome => Some(outcome.map(drop).map_err(with_refused_subject)),
            };
            self.is_refused = matches!(self.end, Some(Err(_)));
            Ok(text.count)
        })
    }

    pub fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        if !self.flush_unsent()? || self.is_handshaking() {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        let (mut taken, length) = (0, pieces::total_length(pieces));
        while taken < length && !self.has_unsent() {
            let end = length.min(taken + WRITE_BYTES);
            let (encrypted, written) = self.run_and_send(|state, output| state.send(pieces, taken..end, output));
            encrypted.and(written)?;
            taken = end;
        }
        Ok(taken)
    }

    pub fn finish(&mut self) {
        let _ = self.flush_unsent();
        let _ = self.run_and_send(|state, output| {
            if let InboundTlsState::Served(engine) = state {
                engine.close(output);
            }
        });
    }

    /// Runs `step`, then sends the TLS records that it has produced, or buffers them. Returns the results of both.
    fn run_and_send<T>(&mut self, step: impl FnOnce(&mut InboundTlsState, &mut Vec<u8>) -> T) -> (T, io::Result<()>) {
        OUTPUT.with_borrow_mut(|output| {
            output.clear();
            let outcome = step(&mut self.state, output);
            let sent = if self.has_unsent() { Ok(0) } else { write_until_blocked(&mut self.socket, output) };
            (outcome, sent.map(|sent| self.unsent.extend_from_slice(&output[sent..])))
        })
    }

    /// Sends unsent bytes. Returns true if none are left.
    pub fn flush_unsent(&mut self) -> io::Result<bool> {
        if let sent @ 1.. = write_until_blocked(&mut self.socket, &self.unsent)? {
            self.unsent = self.unsent.split_off(sent);
        }
        Ok(self.unsent.is_empty())
    }
}

fn with_refused_subject(error: io::Error) -> io::Error {
    let Some(subject) = refusal::take() else { return error };
    io::Error::new(error.kind(), format!("{error}; {subject}"))
}

impl InboundTlsState {
    /// Encrypts a byte range of `pieces`, and appends the TLS records to `output`.
    fn send(&mut self, pieces: &[IoSlice<'_>], range: Range<usize>, output: &mut Vec<u8>) -> io::Result<()> {
        let InboundTlsState::Served(engine) = self else { return Err(io::ErrorKind::NotConnected.into()) };
        RECORD.with_borrow_mut(|record| {
            range.clone().step_by(RECORD_BYTES).try_for_each(|start| {
                engine
                    .send(pieces::contiguous_range(pieces, start..range.end.min(start + RECORD_BYTES), record), output)
            })
        })
    }

    fn receive(
        &mut self,
        input: &mut [u8],
        text: &mut PlainTextSink<'_>,
        output: &mut Vec<u8>,
        server_name: &mut Option<Box<str>>,
    ) -> io::Result<bool> {
        let (config, received) = match self {
            InboundTlsState::Served(engine) => return engine.receive(input, text, output),
            InboundTlsState::Greeting { config, received } => (config, received),
        };
        received.extend_from_slice(input);
        *server_name = hello::server_name(received);
        match (ClientHelloKind::classify(received), &config.rustls) {
            (ClientHelloKind::Incomplete, _) => return Ok(true),
            (ClientHelloKind::Ordinary, Some(config)) => {
                // Try rustls first, because only an attempt shows whether it supports this ClientHello. Nothing has been
                // sent yet, so OpenSSL can still take over.
                let mut engine = RustlsEngine::new(config.clone())?;
                if let Ok(is_open) = engine.receive(&mut received.clone(), text, output) {
                    *self = InboundTlsState::Served(Box::new(engine));
                    return Ok(is_open);
                }
                output.clear();
            }
            (ClientHelloKind::Ordinary | ClientHelloKind::Special, _) => {}
        }
        let mut engine = OpensslEngine::new(&config.openssl)?;
        let outcome = engine.receive(received, text, output);
        *self = InboundTlsState::Served(Box::new(engine));
        outcome
    }
}

impl PlainTextSink<'_> {
    fn append(&mut self, text: &[u8]) {
        let (fitting, rest) = text.split_at(text.len().min(self.buffer.len() - self.count));
        self.buffer[self.count..][..fitting.len()].copy_from_slice(fitting);
        self.count += fitting.len();
        self.overflow.extend_from_slice(rest);
    }
}

impl AsRawFd for InboundTls {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}

#[cfg(test)]
mod tests {
    use openssl::ssl::{SslContext, SslMethod};

    use super::*;

    #[test]
    fn a_read_of_the_overflow_alone_does_not_count_the_socket_as_drained() {
        let (socket, _client) = mio::net::UnixStream::pair().unwrap();
        let openssl = SslContext::builder(SslMethod::tls_server()).unwrap().build();
        let mut tls =
            InboundTls::accept(socket.into(), Arc::new(StreamTls { rustls: None, openssl, late_verifier: None }));
        (tls.unread, tls.is_drained) = (b"rest".to_vec(), true);
        assert_eq!(tls.read_bounded(&mut [0; 100], 1).unwrap(), 4);
        assert!(tls.may_have_buffered_input(), "more input may have come since the socket was read");
    }
}
