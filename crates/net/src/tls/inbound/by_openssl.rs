//! A connection in OpenSSL, which reads and writes memory instead of a socket.

use std::io::{self, Cursor};

use openssl::error::ErrorStack;
use openssl::ssl::{Error, ErrorCode, Ssl, SslContextRef, SslStream, SslVersion};

use super::{PlainTextSink, TlsEngine, invalid_data_error};
use crate::tls::openssl_io::{MemoryTransport, describe_failure};

/// Maximum number of input bytes without any plain text. Otherwise OpenSSL would answer renegotiation requests forever.
const IDLE_BYTES_MAX: usize = 128 << 10;

pub(super) struct OpensslEngine {
    stream: SslStream<MemoryTransport>,
    /// True during the first handshake. OpenSSL's own flag is also set by a key update or a failure.
    is_handshaking: bool,
    /// Bytes received since the last plain text.
    idle_bytes: usize,
}

impl OpensslEngine {
    pub fn new(context: &SslContextRef) -> io::Result<OpensslEngine> {
        let mut ssl = Ssl::new(context)?;
        ssl.set_accept_state();
        Ok(OpensslEngine {
            stream: SslStream::new(ssl, MemoryTransport::default())?,
            is_handshaking: true,
            idle_bytes: 0,
        })
    }

    /// Makes `input` and `output` available to OpenSSL for the duration of `call`.
    fn with_io_buffers<T>(&mut self, input: &[u8], output: &mut Vec<u8>, call: impl FnOnce(&mut Self) -> T) -> T {
        // Clear this thread's error queue, or OpenSSL would report an old error as a failure of this connection.
        drop(ErrorStack::get());
        *self.stream.get_mut() = MemoryTransport { input: Cursor::new(input.to_vec()), output: std::mem::take(output) };
        let outcome = call(self);
        *output = std::mem::take(self.stream.get_mut()).output;
        outcome
    }

    /// Reads plain text until OpenSSL needs more input or fails, and returns that reason.
    fn read_all(&mut self, text: &mut PlainTextSink<'_>) -> Error {
        if self.is_handshaking
            && let Err(error) = self.stream.do_handshake()
        {
            return error;
        }
        self.is_handshaking = false;
        let mut piece = [0; 4 << 10];
        loop {
            match self.stream.ssl_read(&mut piece) {
                Ok(count) => text.append(&piece[..count]),
                Err(error) => return error,
            }
            self.idle_bytes = 0;
        }
    }
}

impl TlsEngine for OpensslEngine {
    fn receive(&mut self, input: &mut [u8], text: &mut PlainTextSink<'_>, output: &mut Vec<u8>) -> io::Result<bool> {
        self.idle_bytes += input.len();
        let stop = self.with_io_buffers(input, output, |engine| engine.read_all(text));
        match stop.code() {
            ErrorCode::WANT_READ if self.idle_bytes > IDLE_BYTES_MAX => {
                Err(invalid_data_error("too many records without data"))
            }
            ErrorCode::WANT_READ => Ok(true),
            ErrorCode::ZERO_RETURN => Ok(false),
            _ => Err(invalid_data_error(describe_failure(self.stream.ssl(), &stop))),
        }
    }

    fn send(&mut self, text: &[u8], output: &mut Vec<u8>) -> io::Result<()> {
        self.with_io_buffers(&[], output, |engine| engine.stream.ssl_write(text)).map(drop).map_err(invalid_data_error)
    }

    fn close(&mut self, output: &mut Vec<u8>) {
        let _ = self.with_io_buffers(&[], output, |engine| engine.stream.shutdown());
    }

    fn is_handshaking(&self) -> bool {
        self.is_handshaking
    }

    fn is_older_than_tls_1_2(&self) -> bool {
        matches!(self.stream.ssl().version2(), Some(SslVersion::TLS1 | SslVersion::TLS1_1))
    }

    fn peer_intermediates(&self) -> Vec<Vec<u8>> {
        self.stream.ssl().peer_cert_chain().into_iter().flatten().filter_map(|it| it.to_der().ok()).collect()
    }

    fn peer_certificate(&self) -> Option<Vec<u8>> {
        self.stream.ssl().peer_certificate()?.to_der().ok()
    }

    fn psk_identity(&self) -> Option<&[u8]> {
        self.stream.ssl().psk_identity()
    }
}
