//! DTLS credentials in the form in which gateway machines compare and store them.

use net::tls::identity::{CertNameMapping, Credential};
use protocols::datagram::DtlsCredential;

/// The first byte of [`DtlsCredential::bytes`] gives the kind of credential. Stored registrations contain these values.
const PSK_IDENTITY: u8 = 1;
const CERTIFICATE: u8 = 2;

pub fn encode_credential(credential: &Credential) -> DtlsCredential {
    let bytes = match credential {
        Credential::PskIdentity(identity) => [&[PSK_IDENTITY], &identity[..]].concat(),
        Credential::Certificate(der) => [&[CERTIFICATE], &der[..]].concat(),
    };
    DtlsCredential {
        name: CertNameMapping::default().names_from_credential(credential).common_name.unwrap_or_default(),
        bytes,
    }
}

pub fn decode_credential(proof: &DtlsCredential) -> Option<Credential> {
    match proof.bytes.split_first()? {
        (&PSK_IDENTITY, identity) => Some(Credential::PskIdentity(identity.into())),
        (&CERTIFICATE, der) => Some(Credential::Certificate(der.into())),
        _ => None,
    }
}
