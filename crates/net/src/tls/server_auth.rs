//! Verifies the certificates of databases and web services.
//!
//! OpenSSL checks the certificates, not `webpki`: the guides of many servers create certificates without a subject
//! alternative name, of version 1, or signed by themselves, and `webpki` refuses all of these.

use std::path::Path;

use openssl::error::ErrorStack;
use openssl::nid::Nid;
use openssl::stack::Stack;
use openssl::x509::store::{X509Store, X509StoreBuilder};
use openssl::x509::verify::{X509VerifyFlags, X509VerifyParam};
use openssl::x509::{X509, X509PurposeId, X509Ref, X509StoreContext};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_name;
use rustls::crypto::{WebPkiSupportedAlgorithms, aws_lc_rs};
use rustls::pki_types::{
    CertificateDer, ServerName, SignatureVerificationAlgorithm, SubjectPublicKeyInfoDer, UnixTime,
};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, DigitallySignedStruct, Error, SignatureScheme};
use x509_parser::prelude::{FromDer, X509Certificate};

use super::error::TlsError;
use super::pem;
use super::weak::has_forgeable_signature;

/// The ways out if a server's certificate is refused.
pub const ADVICE: &str =
    "Set cacertfile to its authority and server_name_indication to its name, or accept any server with verify = false";

/// Checks of a server's certificate.
pub(super) struct ServerCertChecks {
    authorities: X509Store,
    /// True if the certificate must match the server's name. False with `server_name_indication = disable`.
    name: bool,
}

/// Verifies servers. Without `checks` any certificate is accepted, but the server must have its private key.
pub(super) struct Verifier {
    checks: Option<ServerCertChecks>,
    algorithms: WebPkiSupportedAlgorithms,
}

impl Verifier {
    pub fn new(checks: Option<ServerCertChecks>) -> Verifier {
        Verifier { checks, algorithms: aws_lc_rs::default_provider().signature_verification_algorithms }
    }
}

impl std::fmt::Debug for Verifier {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Verifier").field("verifies", &self.checks.is_some()).finish_non_exhaustive()
    }
}

impl ServerCertChecks {
    pub fn new(cacertfile: &Path, name: bool) -> Result<ServerCertChecks, TlsError> {
        let authorities =
            build_trust_store(pem::read_certificates(cacertfile)?).map_err(|why| TlsError::file(cacertfile, why))?;
        Ok(ServerCertChecks { authorities, name })
    }

    fn verify_chain(&self, own: &X509, others: Vec<X509>) -> Result<(), String> {
        let reason = |why: ErrorStack| why.to_string();
        let mut chain = Stack::new().map_err(reason)?;
        for other in others {
            chain.push(other).map_err(reason)?;
        }
        let mut context = X509StoreContext::new().map_err(reason)?;
        let outcome = context.init(&self.authorities, own, &chain, |context| {
            Ok(match context.verify_cert()? {
                true if has_forgeable_signature(context) => Err("it is signed with MD5 or an older hash".to_owned()),
                true => Ok(()),
                false => Err(context.error().error_string().to_owned()),
            })
        });
        outcome.map_err(reason)?
    }
}

fn build_trust_store(authorities: Vec<X509>) -> Result<X509Store, ErrorStack> {
    let mut store = X509StoreBuilder::new()?;
    for authority in authorities {
        store.add_cert(authority)?;
    }
    let mut param = X509VerifyParam::new()?;
    // Every certificate of the file is trusted, not only roots: it may be the server's own.
    param.set_flags(X509VerifyFlags::PARTIAL_CHAIN | X509VerifyFlags::TRUSTED_FIRST)?;
    // Require the server purpose, so that a device with a certificate from the same CA cannot impersonate the server.
    param.set_purpose(X509PurposeId::SSL_SERVER)?;
    store.set_param(&param)?;
    Ok(store.build())
}

/// Checks that a certificate matches the server's name. Without alternative names, the common name is compared.
fn check_name(der: &CertificateDer<'_>, certificate: &X509Ref, name: &ServerName<'_>) -> Result<(), Error> {
    if certificate.subject_alt_names().is_some() {
        return verify_server_name(&ParsedCertificate::try_from(der)?, name);
    }
    let name = name.to_str();
    let mut common_names = certificate.subject_name().entries_by_nid(Nid::COMMONNAME);
    let is_named = common_names.any(|entry| entry.data().as_slice().eq_ignore_ascii_case(name.as_bytes()));
    if is_named { Ok(()) } else { Err(Error::InvalidCertificate(CertificateError::NotValidForName)) }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        end_entity: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        server_name: &ServerName<'_>,
        _ocsp_response: &[u8],
        _now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let Some(checks) = &self.checks else { return Ok(ServerCertVerified::assertion()) };
        let parse = |der: &CertificateDer<'_>| {
            X509::from_der(der).map_err(|_| Error::InvalidCertificate(CertificateError::BadEncoding))
        };
        let others = intermediates.iter().map(parse).collect::<Result<_, _>>()?;
        let own = parse(end_entity)?;
        let refused = |why: String| Error::General(format!("the server's certificate is refused: {why}. {ADVICE}"));
        checks.verify_chain(&own, others).map_err(refused)?;
        if checks.name {
            check_name(end_entity, &own, server_name).map_err(|why| refused(why.to_string()))?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let (_, certificate) = parse_certificate(cert)?;
        let key = &certificate.public_key().subject_public_key.data;
        let of_scheme = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == dss.scheme);
        let is_valid = |algorithm: &&&dyn SignatureVerificationAlgorithm| {
            algorithm.verify_signature(key, message, dss.signature()).is_ok()
        };
        of_scheme
            .flat_map(|(_, algorithms)| *algorithms)
            .find(is_valid)
            .map(|_| HandshakeSignatureValid::assertion())
            .ok_or(Error::InvalidCertificate(CertificateError::BadSignature))
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let (_, certificate) = parse_certificate(cert)?;
        let key = SubjectPublicKeyInfoDer::from(certificate.public_key().raw);
        rustls::crypto::verify_tls13_signature_with_raw_key(message, &key, dss, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

fn parse_certificate<'a>(der: &'a CertificateDer<'_>) -> Result<(&'a [u8], X509Certificate<'a>), Error> {
    X509Certificate::from_der(der).map_err(|_| Error::InvalidCertificate(CertificateError::BadEncoding))
}

#[cfg(test)]
mod tests {
    use openssl::asn1::Asn1Time;
    use openssl::hash::MessageDigest;
    use openssl::pkey::PKey;
    use openssl::rsa::Rsa;
    use openssl::x509::X509Name;
    use openssl::x509::extension::BasicConstraints;

    use super::*;

    #[test]
    fn md5_is_refused_everywhere_but_on_the_trusted_certificate() {
        let key = PKey::from_rsa(Rsa::generate(2048).unwrap()).unwrap();
        let name = |text: &str| {
            let mut name = X509Name::builder().unwrap();
            name.append_entry_by_nid(Nid::COMMONNAME, text).unwrap();
            name.build()
        };
        for (weak, is_accepted) in [("root", true), ("middle", false), ("server", false)] {
            let issue = |subject: &str, issuer: &str| {
                let mut new = X509::builder().unwrap();
                new.set_version(2).unwrap();
                new.set_subject_name(&name(subject)).unwrap();
                new.set_issuer_name(&name(issuer)).unwrap();
                new.set_not_before(&Asn1Time::from_unix(0).unwrap()).unwrap();
                new.set_not_after(&Asn1Time::days_from_now(1).unwrap()).unwrap();
                new.set_pubkey(&key).unwrap();
                new.append_extension(BasicConstraints::new().ca().build().unwrap()).unwrap();
                new.sign(&key, if subject == weak { MessageDigest::md5() } else { MessageDigest::sha256() }).unwrap();
                new.build()
            };
            let authorities = build_trust_store(vec![issue("root", "root")]).unwrap();
            let checks = ServerCertChecks { authorities, name: false };
            let outcome = checks.verify_chain(&issue("server", "middle"), vec![issue("middle", "root")]);
            assert_eq!(outcome.is_ok(), is_accepted, "{weak}: {outcome:?}");
        }
    }
}
