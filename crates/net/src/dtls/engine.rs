//! One association in OpenSSL. The library gets one record at a time, so the outcome tells whether that record was authentic.

use std::cell::RefCell;
use std::io::Cursor;
use std::num::NonZeroU64;

use openssl::error::ErrorStack;
use openssl::sha::sha256;
use openssl::ssl::{ErrorCode, Ssl, SslContext, SslStream};

use super::output::Output;
use super::record::{CLIENT_HELLO, Record, TEXT_BYTES_MAX, VERSION_1_2, handshake_record, parse_records};
use crate::tls::ffi;
use crate::tls::identity::Credential;
use crate::tls::openssl_io::{MemoryTransport, describe_failure};
use crate::udp::UdpPath;

/// Maximum size of a handshake datagram. With all headers it fits into the 1,280 bytes that every IPv6 path carries.
pub(super) const MTU: usize = 1200;
/// Maximum number of bytes that encryption may add to a record in OpenSSL.
const OVERHEAD_BYTES_MAX: usize = 320;

thread_local! {
    static TEXT: RefCell<Vec<u8>> = RefCell::new(vec![0; TEXT_BYTES_MAX]);
}

pub(super) struct DtlsEngine {
    stream: SslStream<MemoryTransport>,
    /// The next sequence numbers for incoming and outgoing epoch 0 records, which are not authenticated. Incoming records
    /// are renumbered, because one forged number would move the replay window permanently. Outgoing numbers continue those
    /// of the cookie exchange (RFC 6347 §4.2.1).
    next_in: u64,
    next_out: u64,
}

/// The result of decrypting a record after the handshake.
pub(super) enum DecryptOutcome {
    Data(Vec<u8>),
    /// The record is forged, damaged or repeated, or belongs to a handshake.
    Nothing,
    /// The record is authentic and ends the association.
    End,
}

impl DtlsEngine {
    /// Creates an engine that expects a ClientHello with these message and record sequence numbers.
    pub fn new(context: &SslContext, message_sequence: u16, record_sequence: u64) -> Result<DtlsEngine, ErrorStack> {
        let mut ssl = Ssl::new(context)?;
        ssl.set_accept_state();
        ssl.set_mtu(MTU as u32)?;
        let stream = SslStream::new(ssl, MemoryTransport::default())?;
        let mut engine = DtlsEngine { stream, next_in: message_sequence.into(), next_out: record_sequence };
        // Feed OpenSSL one dummy ClientHello per cookie exchange, so that its message sequence number is right. The content
        // does not matter, because these messages are not part of the handshake transcript.
        let hello = [&VERSION_1_2[..], &[0; 34]].concat();
        for number in 0..message_sequence {
            let record = handshake_record(number.into(), CLIENT_HELLO, number, &hello);
            let _ = engine.call_with_input(record, SslStream::do_handshake);
        }
        engine.pending_output().clear();
        Ok(engine)
    }

    /// Advances the handshake, and returns whether it is complete. With `None`, retransmits the last messages if their timer
    /// has expired.
    pub fn advance_handshake(&mut self, record: Option<&Record<'_>>) -> Result<bool, String> {
        let mut input = Vec::new();
        if let Some(record) = record {
            record.append_renumbered(&mut self.next_in, &mut input);
        }
        match self.call_with_input(input, SslStream::do_handshake) {
            Ok(()) => Ok(true),
            Err(stop) if stop.code() == ErrorCode::WANT_READ => Ok(false),
            Err(stop) => Err(describe_failure(self.stream.ssl(), &stop)),
        }
    }

    pub fn decrypt_record(&mut self, record: &Record<'_>) -> DecryptOutcome {
        // Drop records that OpenSSL would skip, because it would parse their remaining bytes as further records.
        if record.bytes[1..3] != VERSION_1_2 || record.body.len() > self.text_bytes_max() + OVERHEAD_BYTES_MAX {
            return DecryptOutcome::Nothing;
        }
        TEXT.with_borrow_mut(|text| {
            match self.call_with_input(record.bytes.to_vec(), |stream| stream.ssl_read(text)) {
                Ok(count) => DecryptOutcome::Data(text[..count].to_vec()),
                // A renegotiation ends the association, because its handshake would hold memory without a time limit.
                Err(stop) if stop.code() == ErrorCode::WANT_READ && self.stream.ssl().is_init_finished() => {
                    DecryptOutcome::Nothing
                }
                Err(_) => DecryptOutcome::End,
            }
        })
    }

    /// Encrypts one record. Returns false if the plain text is too long for one record, which would be a fatal error in
    /// OpenSSL.
    pub fn encrypt_record(&mut self, text: &[u8]) -> bool {
        text.len() <= self.text_bytes_max() && self.call_with_input(Vec::new(), |stream| stream.ssl_write(text)).is_ok()
    }

    /// Writes close_notify. Without this the library would not let the device resume its session.
    pub fn close(&mut self) {
        let _ = self.call_with_input(Vec::new(), SslStream::shutdown);
    }

    /// The records that wait for [`Engine::flush`].
    pub fn pending_output(&mut self) -> &mut Vec<u8> {
        &mut self.stream.get_mut().output
    }

    /// Packs the records that the library has written into datagrams.
    pub fn flush(&mut self, to: &UdpPath, output: &mut Output) {
        let (written, mut datagram) = (std::mem::take(self.pending_output()), Vec::new());
        for record in parse_records(&written) {
            if !datagram.is_empty() && datagram.len() + record.bytes.len() > MTU.min(self.text_bytes_max()) {
                output.datagrams.push_back((*to, std::mem::take(&mut datagram)));
            }
            record.append_renumbered(&mut self.next_out, &mut datagram);
        }
        if !datagram.is_empty() {
            output.datagrams.push_back((*to, datagram));
        }
    }

    pub fn certificate(&self) -> Option<Vec<u8>> {
        self.stream.ssl().peer_certificate()?.to_der().ok()
    }

    pub fn has_psk_identity(&self) -> bool {
        self.stream.ssl().psk_identity().is_some()
    }

    pub fn credential(&self) -> Option<Credential> {
        let identity = self.stream.ssl().psk_identity().map(|identity| Credential::PskIdentity(identity.into()));
        identity.or_else(|| self.certificate().map(Credential::Certificate))
    }

    /// Returns a hash of the credential. Stored LwM2M registrations contain it, so it must be equal in all nodes and
    /// releases.
    pub fn credential_fingerprint(&self) -> Option<NonZeroU64> {
        let hash = sha256(&match self.credential()? {
            Credential::PskIdentity(identity) => [&b"identity"[..], &identity].concat(),
            Credential::Certificate(der) => [&b"certificate"[..], &der].concat(),
        });
        NonZeroU64::new(u64::from_be_bytes(*hash.first_chunk()?).max(1))
    }

    fn text_bytes_max(&self) -> usize {
        self.stream.ssl().session().and_then(ffi::max_fragment_length).unwrap_or(TEXT_BYTES_MAX)
    }

    fn call_with_input<T>(&mut self, input: Vec<u8>, call: impl FnOnce(&mut SslStream<MemoryTransport>) -> T) -> T {
        // Clear this thread's error queue, or OpenSSL would report an old error as a failure of this association.
        drop(ErrorStack::get());
        self.stream.get_mut().input = Cursor::new(input);
        let outcome = call(&mut self.stream);
        self.stream.get_mut().input = Cursor::default();
        // The system's OpenSSL may be 3.0, whose DTLS does not allocate the write buffer again, and crashes.
        if cfg!(feature = "vendored-openssl") {
            ffi::free_buffers(&mut self.stream);
        }
        outcome
    }
}
