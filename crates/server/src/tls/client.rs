//! TLS with a client on a non-blocking socket.

use std::cell::RefCell;
use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsRawFd, RawFd};

use openssl::ssl::{Error, ErrorCode, Ssl, SslContextRef, SslStream};

use super::ffi;
use super::weak::Weaknesses;
use crate::socket::Socket;
use crate::wire::retry;

/// Maximum length of plain text in one record.
const RECORD_BYTES: usize = 16 << 10;

thread_local! {
    /// Buffer for the plain text of one record, joined from several pieces.
    static GATHERED: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
}

pub struct ClientTls(SslStream<Buffered>);

/// The socket for the library. A write always succeeds: bytes that the socket does not take are kept.
struct Buffered {
    socket: Socket,
    /// Encrypted bytes that the socket has not taken: at most one record, or one flight of the handshake.
    unsent: Vec<u8>,
    /// The current read has taken all input of the socket, so an event announces any more.
    is_drained: bool,
}

impl ClientTls {
    pub fn accept(socket: Socket, context: &SslContextRef) -> io::Result<ClientTls> {
        let mut ssl = Ssl::new(context)?;
        ssl.set_accept_state();
        ffi::drop_settings_after_handshake(&mut ssl);
        Ok(ClientTls(SslStream::new(ssl, Buffered { socket, unsent: Vec::new(), is_drained: false })?))
    }

    pub fn socket(&mut self) -> &mut Socket {
        &mut self.0.get_mut().socket
    }

    pub fn is_handshaking(&self) -> bool {
        ffi::is_handshaking(self.0.ssl())
    }

    /// Returns the client's certificate as DER; `None` if there is none.
    pub fn peer_certificate(&self) -> Option<Vec<u8>> {
        self.0.ssl().peer_certificate()?.to_der().ok()
    }

    /// Returns the outdated parts of the client's TLS.
    pub fn weaknesses(&self) -> Weaknesses {
        Weaknesses::of(self.0.ssl())
    }

    pub fn has_unsent(&self) -> bool {
        !self.0.get_ref().unsent.is_empty()
    }

    pub fn may_hold_more(&self) -> bool {
        !self.0.get_ref().is_drained || ffi::has_more(self.0.ssl())
    }

    pub fn push(&mut self) -> io::Result<bool> {
        self.0.get_mut().push()
    }

    /// Reads all records that have arrived and fit into `buffer`. Returns 0 if the client has ended the stream.
    pub fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let outcome = self.read_records(buffer);
        self.push_after(outcome)
    }

    /// See [`crate::stream::Stream::shake_hands`].
    pub fn shake_hands(&mut self) -> io::Result<bool> {
        let outcome = self.0.do_handshake().map(|()| true).or_else(|error| ended(error).map(|_| false));
        self.push_after(outcome)
    }

    /// The socket reports that it is writable only after it has refused something, so unsent bytes must be offered to it.
    fn push_after<T>(&mut self, outcome: io::Result<T>) -> io::Result<T> {
        let pushed = if self.has_unsent() { self.push() } else { Ok(true) };
        match outcome {
            Err(error) if error.kind() == io::ErrorKind::WouldBlock => pushed.and(Err(error)),
            outcome => outcome,
        }
    }

    fn read_records(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let mut count = 0;
        self.0.get_mut().is_drained = false;
        loop {
            match self.0.ssl_read(&mut buffer[count..]) {
                Ok(read) => count += read,
                Err(_) if count > 0 => {
                    // The library reports the error again at the next read.
                    self.0.get_mut().is_drained = false;
                    return Ok(count);
                }
                Err(error) => return ended(error),
            }
            if count == buffer.len() || !ffi::has_more(self.0.ssl()) {
                return Ok(count);
            }
        }
    }

    pub fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        if !self.push()? {
            return Err(io::ErrorKind::WouldBlock.into());
        }
        GATHERED.with_borrow_mut(|record| {
            let mut taken = 0;
            while !self.has_unsent() {
                gather(pieces, taken, record);
                if record.is_empty() {
                    return Ok(taken);
                }
                match self.0.ssl_write(record) {
                    Ok(written) => taken += written,
                    Err(_) if taken > 0 => break,
                    Err(error) => {
                        return match ended(error)? {
                            0 => Err(io::ErrorKind::BrokenPipe.into()),
                            taken => Ok(taken),
                        };
                    }
                }
            }
            Ok(taken)
        })
    }

    pub fn finish(&mut self) {
        let _ = self.0.shutdown();
        let _ = self.push();
    }
}

/// Fills `record` with the bytes of `pieces` after the first `skip`.
fn gather(pieces: &[IoSlice<'_>], mut skip: usize, record: &mut Vec<u8>) {
    record.clear();
    for piece in pieces {
        let rest = piece.get(skip..).unwrap_or_default();
        skip = skip.saturating_sub(piece.len());
        let room = RECORD_BYTES - record.len();
        record.extend_from_slice(&rest[..rest.len().min(room)]);
    }
}

/// Translates the error of a read or write.
fn ended(error: Error) -> io::Result<usize> {
    match error.code() {
        ErrorCode::WANT_READ | ErrorCode::WANT_WRITE => Err(io::ErrorKind::WouldBlock.into()),
        ErrorCode::ZERO_RETURN => Ok(0),
        // Packets have their own length, so a connection that ends without close_notify cannot truncate one unnoticed.
        ErrorCode::SYSCALL => error.into_io_error().map_or(Ok(0), Err),
        _ => Err(io::Error::new(io::ErrorKind::InvalidData, error)),
    }
}

impl Buffered {
    fn push(&mut self) -> io::Result<bool> {
        let mut sent = 0;
        while sent < self.unsent.len() {
            match retry(|| self.socket.write(&self.unsent[sent..])) {
                Ok(count) => sent += count,
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                    self.unsent.drain(..sent);
                    return Ok(false);
                }
                Err(e) => return Err(e),
            }
        }
        // An idle client has no buffer.
        self.unsent = Vec::new();
        Ok(true)
    }
}

impl Read for Buffered {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = retry(|| self.socket.read(buffer))?;
        self.is_drained = count < buffer.len();
        Ok(count)
    }
}

impl Write for Buffered {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let sent = if self.push()? {
            match retry(|| self.socket.write(bytes)) {
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => 0,
                outcome => outcome?,
            }
        } else {
            0
        };
        self.unsent.extend_from_slice(&bytes[sent..]);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl AsRawFd for ClientTls {
    fn as_raw_fd(&self) -> RawFd {
        self.0.get_ref().socket.as_raw_fd()
    }
}
