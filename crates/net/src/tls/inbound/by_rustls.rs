//! A TLS connection in rustls, through its unbuffered API.

use std::io;
use std::sync::Arc;

use rustls::server::{ServerConnectionData, UnbufferedServerConnection};
use rustls::unbuffered::{ConnectionState, EncodeError, EncodeTlsData, EncryptError, WriteTraffic};
use rustls::{CertificateError, ServerConfig};

use super::{PlainTextSink, TlsEngine, invalid_data_error};

/// Maximum bytes of an incomplete handshake message with the headers of its records.
const PARTIAL_BYTES_MAX: usize = 64 << 10;
/// Extra output space for the header and the tag of a record, and for key updates before the record.
const OVERHEAD_BYTES: usize = 256;

pub(super) struct RustlsEngine {
    tls: UnbufferedServerConnection,
    /// An incomplete record or handshake message. rustls keeps offsets into this buffer, so every call must pass it.
    partial: Vec<u8>,
    has_failed: bool,
}

impl RustlsEngine {
    pub fn new(config: Arc<ServerConfig>) -> io::Result<RustlsEngine> {
        let tls = UnbufferedServerConnection::new(config).map_err(io::Error::other)?;
        Ok(RustlsEngine { tls, partial: Vec::new(), has_failed: false })
    }

    /// Returns the number of bytes missing from the first record in `partial`; `None` if its header is incomplete.
    fn missing_bytes(&self) -> Option<usize> {
        let [_, _, _, high, low, body @ ..] = &self.partial[..] else { return None };
        usize::from(u16::from_be_bytes([*high, *low])).checked_sub(body.len())
    }

    /// Processes all complete records. Returns the number of bytes consumed; `None` after close_notify.
    fn process_records(
        &mut self,
        input: &mut [u8],
        text: &mut PlainTextSink<'_>,
        output: &mut Vec<u8>,
    ) -> io::Result<Option<usize>> {
        let (mut used, mut is_open) = (0, true);
        loop {
            let status = self.tls.process_tls_records(&mut input[used..]);
            used += status.discard;
            match status.state.map_err(to_readable_error)? {
                ConnectionState::ReadTraffic(mut records) => {
                    while let Some(record) = records.next_record().transpose().map_err(invalid_data_error)? {
                        used += record.discard;
                        text.append(record.payload);
                    }
                }
                ConnectionState::EncodeTlsData(data) => encode(data, output)?,
                ConnectionState::TransmitTlsData(data) => data.done(),
                ConnectionState::PeerClosed => is_open = false,
                ConnectionState::BlockedHandshake | ConnectionState::WriteTraffic(_) | ConnectionState::Closed => {
                    return Ok(is_open.then_some(used));
                }
                state => return Err(invalid_data_error(format!("unexpected state {state:?}"))),
            }
        }
    }

    /// Appends the records that rustls has queued, such as an alert. rustls returns them before it parses any input.
    fn flush(&mut self, output: &mut Vec<u8>) {
        while self.tls.wants_write()
            && let Ok(ConnectionState::EncodeTlsData(data)) = self.tls.process_tls_records(&mut []).state
            && encode(data, output).is_ok()
        {}
    }

    /// Reserves space for `bytes` of plain text in `output`, and lets `encrypt` write the records there.
    fn write(
        &mut self,
        bytes: usize,
        output: &mut Vec<u8>,
        encrypt: impl FnOnce(WriteTraffic<'_, ServerConnectionData>, &mut [u8]) -> Result<usize, EncryptError>,
    ) -> io::Result<()> {
        if self.has_failed {
            return Err(io::ErrorKind::BrokenPipe.into());
        }
        let Ok(ConnectionState::WriteTraffic(traffic)) = self.tls.process_tls_records(&mut self.partial).state else {
            return Err(io::ErrorKind::BrokenPipe.into());
        };
        let start = output.len();
        output.resize(start + bytes + OVERHEAD_BYTES, 0);
        let written = encrypt(traffic, &mut output[start..]);
        output.truncate(start + written.as_ref().unwrap_or(&0));
        written.map(drop).map_err(io::Error::other)
    }
}

impl TlsEngine for RustlsEngine {
    fn receive(&mut self, input: &mut [u8], text: &mut PlainTextSink<'_>, output: &mut Vec<u8>) -> io::Result<bool> {
        // Copy only the bytes that complete a partial record. The following records are decrypted in place.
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
        let error = match self.process_records(input, text, output) {
            Ok(None) => return Ok(false),
            Ok(Some(used)) if input.len() - used > PARTIAL_BYTES_MAX => {
                invalid_data_error("a handshake message is too long")
            }
            Ok(Some(used)) => {
                // Reuse the buffer, so that a record that arrives byte by byte is not copied again for each byte.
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

    fn is_older_than_tls_1_2(&self) -> bool {
        false
    }

    fn peer_intermediates(&self) -> Vec<Vec<u8>> {
        self.tls.peer_certificates().into_iter().flatten().skip(1).map(|der| der.to_vec()).collect()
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

/// Converts a rustls error to a readable `io::Error`. rustls would print OpenSSL's reason in its `Debug` form.
fn to_readable_error(error: rustls::Error) -> io::Error {
    match error {
        rustls::Error::InvalidCertificate(CertificateError::Other(why)) => {
            invalid_data_error(format!("invalid peer certificate: {why}"))
        }
        error => invalid_data_error(error),
    }
}
