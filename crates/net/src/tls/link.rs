//! TLS of a link between nodes on a non-blocking socket.

use std::io::{self, IoSlice, Read, Write};
use std::os::fd::{AsRawFd, RawFd};
use std::sync::Arc;

use rustls::crypto::{CryptoProvider, aws_lc_rs};
use rustls::pki_types::PrivatePkcs8KeyDer;
use rustls::{ClientConfig, Connection, ServerConfig};

use super::{TlsError, TlsFiles, client_config};
use crate::socket::Socket;
use crate::wire::retry_on_interrupt;

/// Maximum bytes of plain text that TLS buffers. The link limits its own queue.
const WAITING_BYTES_MAX: usize = 64 << 10;

/// Returns both sides of TLS 1.3 with a new key that nobody verifies. The nodes bind their proofs to the channel instead.
pub fn self_made_configs() -> Result<(Arc<ServerConfig>, Arc<ClientConfig>), TlsError> {
    let made = rcgen::generate_simple_self_signed(Vec::new()).map_err(TlsError::config)?;
    let key = PrivatePkcs8KeyDer::from(made.signing_key.serialize_der());
    let cipher_suites = vec![aws_lc_rs::cipher_suite::TLS13_AES_128_GCM_SHA256];
    let provider = CryptoProvider { cipher_suites, ..aws_lc_rs::default_provider() };
    let builder = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&[&rustls::version::TLS13])
        .map_err(TlsError::config)?
        .with_no_client_auth();
    let mut server = builder.with_single_cert(vec![made.cert.der().clone()], key.into()).map_err(TlsError::config)?;
    server.send_tls13_tickets = 0;
    Ok((Arc::new(server), client_config(&TlsFiles::default())?))
}

pub struct LinkTls {
    socket: Socket,
    tls: Connection,
}

impl LinkTls {
    pub fn new(socket: Socket, mut tls: Connection) -> LinkTls {
        tls.set_buffer_limit(Some(WAITING_BYTES_MAX));
        LinkTls { socket, tls }
    }

    pub fn socket(&mut self) -> &mut Socket {
        &mut self.socket
    }

    pub fn keying_material(&self) -> Option<[u8; 32]> {
        self.tls.export_keying_material([0; 32], b"EXPORTER-flockmq-bus", None).ok()
    }

    pub fn has_unsent(&self) -> bool {
        self.tls.wants_write()
    }

    pub fn flush_unsent(&mut self) -> io::Result<bool> {
        while self.tls.wants_write() {
            match self.tls.write_tls(&mut self.socket) {
                Ok(_) => {}
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(false),
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(true)
    }

    /// Reads like [`crate::wire::Wire::read_bounded`].
    pub(crate) fn read_bounded(&mut self, buffer: &mut [u8], empty_records_max: usize) -> io::Result<usize> {
        for _ in 0..empty_records_max {
            match self.tls.reader().read(buffer) {
                Ok(n) => return Ok(n),
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => {}
                // Frames carry their own length, so an end without close_notify cannot truncate a frame unnoticed.
                Err(e) if e.kind() == io::ErrorKind::UnexpectedEof => return Ok(0),
                Err(e) => return Err(e),
            }
            if retry_on_interrupt(|| self.tls.read_tls(&mut self.socket))? == 0 {
                return Ok(0);
            }
            let outcome = self.tls.process_new_packets();
            // There may be an alert or an answer of the handshake to send.
            self.flush_unsent()?;
            outcome.map_err(|e| io::Error::new(io::ErrorKind::InvalidData, e))?;
        }
        Err(io::ErrorKind::Interrupted.into())
    }

    pub fn write_vectored(&mut self, pieces: &[IoSlice<'_>]) -> io::Result<usize> {
        // The socket signals that it is writable only after a write has blocked. If the socket takes all bytes that TLS has
        // buffered, there is space again but no event will follow, so try a second time.
        for _ in 0..2 {
            let taken = self.tls.writer().write_vectored(pieces)?;
            let is_through = self.flush_unsent()?;
            if taken > 0 || pieces.iter().all(|p| p.is_empty()) {
                return Ok(taken);
            }
            if !is_through {
                break;
            }
        }
        Err(io::ErrorKind::WouldBlock.into())
    }

    pub fn finish(&mut self) {
        self.tls.send_close_notify();
        let _ = self.flush_unsent();
    }
}

impl AsRawFd for LinkTls {
    fn as_raw_fd(&self) -> RawFd {
        self.socket.as_raw_fd()
    }
}
