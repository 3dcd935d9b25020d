//! Credentials in the form in which machines compare and store them.

use net::tls::identity::{Credential, Identity};
use protocols::datagram::Proof;

/// The first byte of [`Proof::bytes`]. Stored registrations contain it.
const PSK_IDENTITY: u8 = 1;
const CERTIFICATE: u8 = 2;

pub fn proof_of(credential: &Credential) -> Proof {
    let bytes = match credential {
        Credential::PskIdentity(identity) => [&[PSK_IDENTITY], &identity[..]].concat(),
        Credential::Certificate(der) => [&[CERTIFICATE], &der[..]].concat(),
    };
    Proof { name: Identity::default().of_credential(credential).common_name.unwrap_or_default(), bytes }
}

pub fn credential_in(proof: &Proof) -> Option<Credential> {
    match proof.bytes.split_first()? {
        (&PSK_IDENTITY, identity) => Some(Credential::PskIdentity(identity.into())),
        (&CERTIFICATE, der) => Some(Credential::Certificate(der.into())),
        _ => None,
    }
}
