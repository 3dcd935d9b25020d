//! Lets OpenSSL check the certificates and signatures of clients in a handshake of rustls. The ClientHello does not tell whether
//! a certificate of version 1, a short key or SHA-1 will follow, all of which rustls itself refuses.

use std::sync::Arc;

use openssl::error::ErrorStack;
use openssl::hash::MessageDigest;
use openssl::pkey::{Id, PKey};
use openssl::rsa::Padding;
use openssl::sign::{self, RsaPssSaltlen};
use openssl::x509::X509;
use rustls::client::danger::HandshakeSignatureValid;
use rustls::pki_types::{CertificateDer, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, PeerMisbehaved, SignatureScheme,
};

use super::client_auth::Verifier;

/// The class of a signature scheme, which decides where it is allowed. Ordered from most to least widely allowed.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum SchemeClass {
    Current,
    /// Allowed in TLS 1.2, but not in TLS 1.3 (RFC 8446 §4.4.3).
    Tls12,
    /// Not allowed in TLS 1.3, and refused with `node.weak_tls = deny`.
    Weak,
}

/// A signature scheme with its key type, hash function and class.
type Scheme = (SignatureScheme, Id, Option<fn() -> MessageDigest>, SchemeClass);

/// The supported signature schemes, in order of preference.
const SCHEMES: [Scheme; 12] = [
    (SignatureScheme::ECDSA_NISTP256_SHA256, Id::EC, Some(MessageDigest::sha256), SchemeClass::Current),
    (SignatureScheme::ED25519, Id::ED25519, None, SchemeClass::Current),
    (SignatureScheme::RSA_PSS_SHA256, Id::RSA, Some(MessageDigest::sha256), SchemeClass::Current),
    (SignatureScheme::RSA_PKCS1_SHA256, Id::RSA, Some(MessageDigest::sha256), SchemeClass::Tls12),
    (SignatureScheme::ECDSA_NISTP384_SHA384, Id::EC, Some(MessageDigest::sha384), SchemeClass::Current),
    (SignatureScheme::RSA_PSS_SHA384, Id::RSA, Some(MessageDigest::sha384), SchemeClass::Current),
    (SignatureScheme::RSA_PKCS1_SHA384, Id::RSA, Some(MessageDigest::sha384), SchemeClass::Tls12),
    (SignatureScheme::ECDSA_NISTP521_SHA512, Id::EC, Some(MessageDigest::sha512), SchemeClass::Current),
    (SignatureScheme::RSA_PSS_SHA512, Id::RSA, Some(MessageDigest::sha512), SchemeClass::Current),
    (SignatureScheme::RSA_PKCS1_SHA512, Id::RSA, Some(MessageDigest::sha512), SchemeClass::Tls12),
    (SignatureScheme::ECDSA_SHA1_Legacy, Id::EC, Some(MessageDigest::sha1), SchemeClass::Weak),
    (SignatureScheme::RSA_PKCS1_SHA1, Id::RSA, Some(MessageDigest::sha1), SchemeClass::Weak),
];

pub(super) struct ClientVerifier {
    verifier: Arc<Verifier>,
    /// Names of the authorities, so that clients with several certificates can choose.
    names: Vec<DistinguishedName>,
    oldest: SchemeClass,
}

impl ClientVerifier {
    pub fn new(verifier: Arc<Verifier>) -> ClientVerifier {
        let names = verifier.authorities.iter().filter_map(|it| it.subject_name().to_der().ok());
        let names = names.map(DistinguishedName::from).collect();
        let oldest = if verifier.rules.refuse_weak { SchemeClass::Tls12 } else { SchemeClass::Weak };
        ClientVerifier { verifier, names, oldest }
    }
}

impl std::fmt::Debug for ClientVerifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ClientVerifier").finish_non_exhaustive()
    }
}

impl ClientCertVerifier for ClientVerifier {
    fn client_auth_mandatory(&self) -> bool {
        self.verifier.rules.required
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        &self.names
    }

    fn verify_client_cert(
        &self,
        own: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        _: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        let others = intermediates.iter().map(parse_certificate).collect::<Result<_, _>>()?;
        let Err(refusal) = self.verifier.verify(&parse_certificate(own)?, others) else {
            return Ok(ClientCertVerified::assertion());
        };
        // The error variant selects the TLS alert, which is the only diagnosis that the device's owner gets.
        Err(Error::InvalidCertificate(match refusal.as_raw() {
            openssl_sys::X509_V_ERR_CERT_HAS_EXPIRED => CertificateError::Expired,
            openssl_sys::X509_V_ERR_CERT_REVOKED => CertificateError::Revoked,
            openssl_sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT_LOCALLY
            | openssl_sys::X509_V_ERR_UNABLE_TO_GET_ISSUER_CERT
            | openssl_sys::X509_V_ERR_DEPTH_ZERO_SELF_SIGNED_CERT
            | openssl_sys::X509_V_ERR_SELF_SIGNED_CERT_IN_CHAIN => CertificateError::UnknownIssuer,
            _ => CertificateError::Other(OtherError(Arc::new(refusal))),
        }))
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(message, own, signed, self.oldest)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        own: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_signature(message, own, signed, SchemeClass::Current)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        SCHEMES.iter().filter(|(.., age)| *age <= self.oldest).map(|(scheme, ..)| *scheme).collect()
    }
}

fn parse_certificate(der: &CertificateDer<'_>) -> Result<X509, Error> {
    X509::from_der(der).map_err(|_| CertificateError::BadEncoding.into())
}

fn verify_signature(
    message: &[u8],
    own: &CertificateDer<'_>,
    signed: &DigitallySignedStruct,
    oldest: SchemeClass,
) -> Result<HandshakeSignatureValid, Error> {
    let key: PKey<_> = parse_certificate(own)?.public_key().map_err(|_| CertificateError::BadEncoding)?;
    let fits = |(scheme, kind, _, age): &Scheme| *scheme == signed.scheme && *kind == key.id() && *age <= oldest;
    let (_, kind, hash, age) =
        SCHEMES.into_iter().find(fits).ok_or(PeerMisbehaved::SignedHandshakeWithUnadvertisedSigScheme)?;
    let verify = || -> Result<bool, ErrorStack> {
        let mut verifier = match hash {
            Some(hash) => sign::Verifier::new(hash(), &key)?,
            None => sign::Verifier::new_without_digest(&key)?,
        };
        if kind == Id::RSA && age == SchemeClass::Current {
            verifier.set_rsa_padding(Padding::PKCS1_PSS)?;
            verifier.set_rsa_pss_saltlen(RsaPssSaltlen::DIGEST_LENGTH)?;
        }
        verifier.verify_oneshot(signed.signature(), message)
    };
    match verify() {
        Ok(true) => Ok(HandshakeSignatureValid::assertion()),
        Ok(false) | Err(_) => Err(CertificateError::BadSignature.into()),
    }
}
