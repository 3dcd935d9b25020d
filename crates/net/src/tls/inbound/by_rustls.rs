//! A connection in rustls, by its interface without buffers.

use std::io;
use std::sync::Arc;

use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, EncryptError, WriteTraffic};
use rustls::{CertificateError, ServerConfig};

use super::{Engine, PlainText, invalid};

/// Maximum bytes of an incomplete handshake message with the headers of its records.
const PARTIAL_BYTES_MAX: usize = 64 << 10;
/// Enough for the header and the tag of a record, and for key updates before it.
const OVERHEAD_BYTES: usize = 256;

pub(super) struct RustlsEngine {
    tls: UnbufferedServerConnection,
    /// An incomplete record or handshake message. rustls keeps positions in it, so every call has to pass it.
    partial: Vec<u8>,
    has_failed: bool,
}

impl RustlsEngine {
    pub fn new(config: Arc<ServerConfig>) -> io::Result<RustlsEngine> {
        let tls = UnbufferedServerConnection::new(config).map_err(io::Error::other)?;
        Ok(RustlsEngine { tls, partial: Vec::new(), has_failed: false })
    }

    /// Returns the number of bytes that the first record of `partial` lacks, if its header is there.
    fn missing_bytes(&self) -> Option<usize> {
        let [_, _, _, high, low, body @ ..] = &self.partial[..] else { return None };
        usize::from(u16::from_be_bytes([*high, *low])).checked_sub(body.len())
    }

    /// Processes all whole records. Returns the number of bytes that are used up; `None` after close_notify.
    fn process(
        &mut self,
        input: &mut [u8],
        text: &mut PlainText<'_>,
        output: &mut Vec<u8>,
    ) -> io::Result<Option<usize>> {
        let (mut used, mut is_open) = (0, true);
        loop {
            let status = self.tls.process_tls_records(&mut input[used..]);
            used += status.discard;
            match status.state.map_err(explained)? {
                ConnectionState::ReadTraffic(mut records) => {
                    while let Some(record) = records.next_record().transpose().map_err(invalid)? {
                        used += record.discard;
                        text.append(record.payload);
                    }
                }
                ConnectionState::EncodeTlsData(data) => encode(data, output)?,
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => is_open = false,
                ConnectionState::BlockedHandshake
                | ConnectionState::WriteTraffic(_)
                | ConnectionState::Closed => {
                    return Ok(is_open.then_some(used));
                }
                state => return Err(invalid(format!("unexpected state {state:?}"))),
            }
        }
    }

    /// Appends the records that rustls has queued, such as an alert. It returns them before it looks at any input.
    fn flush(&mut self, output: &mut Vec<u8>) {
        while self.tls.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(data)) = self.tls.process_tls_records(&mut []).state
            && encode(data, output).is_ok()
        {}
    }

    /// Appends the records that `encrypt` makes of so many bytes.
    fn write(
        &mut self,
        bytes: usize,
        output: &mut Vec<u8>,
        encrypt: impl FnOnce(WriteTraffic<'_, ServerConnectionData>, &mut [u8]) -> Result<usize, EncryptError>,
    ) -> io::Result<()> {
        if self.has_failed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let Ok(ConnectionState::WriteTraffic(traffic)) =
            self.tls.process_tls_records(&mut self.partial).state
        else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let start = output.len();
        output.resize(start + bytes + OVERHEAD_BYTES, 0);
        let written = encrypt(traffic, &mut output[start..]);
        output.truncate(start + written.as_ref().unwrap_or(&0));
        written.map(drop).map_err(io::Error::other)
    }
}

impl Engine for RustlsEngine {
    fn receive(
        &mut self,
        input: &mut [u8],
        text: &mut PlainText<'_>,
        output: &mut Vec<u8>,
    ) -> io::Result<bool> {
        // Only the rest of an incomplete record is copied to its start. The records behind it are decrypted where they are.
        let input = match self.missing_bytes() {
            Some(missing) if missing < input.len() => {
                let (rest, behind) = input.split_at_mut(missing);
                if !self.receive(rest, text, output)? {
                    return Ok(false);
                }
                behind
            }
            _ => input,
        };
        let mut partial = std::mem::take(&mut self.partial);
        let is_continued = !partial.is_empty();
        let input = if is_continued {
            partial.extend_from_slice(input);
            &mut partial[..]
        } else {
            input
        };
        let error = match self.process(input, text, output) {
            Ok(None) => return Ok(false),
            Ok(Some(used)) if input.len() - used > PARTIAL_BYTES_MAX => {
                invalid("a handshake message is too long")
            }
            Ok(Some(used)) => {
                // A record that arrives byte by byte must not be copied for each one.
                self.partial = if is_continued && used == 0 { partial } else { input[used..].to_vec() };
                return Ok(true);
            }
            Err(error) => error,
        };
        self.has_failed = true;
        self.flush(output);
        Err(error)
    }

    fn send(&mut self, text: &[u8], output: &mut Vec<u8>) -> io::Result<()> {
        self.write(text.len(), output, |mut traffic, records| traffic.encrypt(text, records))
    }

    fn close(&mut self, output: &mut Vec<u8>) {
        let _ = self.write(0, output, |mut traffic, records| traffic.queue_close_notify(records));
    }

    fn is_handshaking(&self) -> bool {
        self.tls.is_handshaking()
    }

    fn is_below_1_2(&self) -> bool {
        false
    }

    fn peer_certificate(&self) -> Option<Vec<u8>> {
        Some(self.tls.peer_certificates()?.first()?.to_vec())
    }
}

/// Appends a record of the handshake, or an alert.
fn encode(mut data: EncodeTlsData<'_, ServerConnectionData>, output: &mut Vec<u8>) -> io::Result<()> {
    let start = output.len();
    if let Err(EncodeError::InsufficientSize(needed)) = data.encode(&mut []) {
        output.resize(start + needed.required_size, 0);
    }
    data.encode(&mut output[start..]).map(drop).map_err(io::Error::other)
}

/// rustls would print the debug form of OpenSSL's reason.
fn explained(error: rustls::Error) -> io::Error {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Other(why)) => {
            invalid(format!("invalid peer certificate: {why}"))
        }
        error => invalid(error),
    }
}
