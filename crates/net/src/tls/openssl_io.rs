//! The input, output and errors of a connection in OpenSSL, for TLS and DTLS.

use std::io::{self, Cursor, Read, Write};

use openssl::ssl::{Error, SslRef};
use openssl::x509::X509VerifyResult;

use super::certificates::openssl_error_text;

/// In-memory buffers that OpenSSL reads and writes instead of a socket. Both are empty while a connection is idle.
#[derive(Default)]
pub(crate) struct MemoryTransport {
    pub input: Cursor<Vec<u8>>,
    pub output: Vec<u8>,
}

impl Read for MemoryTransport {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.input.read(buffer)? {
            0 => Err(io::ErrorKind::WouldBlock.into()),
            count => Ok(count),
        }
    }
}

impl Write for MemoryTransport {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.output.write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the cause of a fatal error, for the log file.
pub(crate) fn describe_failure(ssl: &SslRef, stop: &Error) -> String {
    match ssl.verify_result() {
        X509VerifyResult::OK => stop.ssl_error().map_or_else(|| stop.to_string(), openssl_error_text),
        verdict => {
            let subject = super::refusal::take().map(|subject| format!("; {subject}")).unwrap_or_default();
            format!("invalid peer certificate: {verdict}{subject}")
        }
    }
}
