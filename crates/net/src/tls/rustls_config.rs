//! The configuration of rustls for a listener: for most clients of TCP and WebSocket, and for all of QUIC.

use std::sync::{Arc, LazyLock};

use openssl::x509::X509;
use rustls::crypto::{CipherSuiteCommon, CryptoProvider, aws_lc_rs};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, PrivatePkcs8KeyDer};
use rustls::server::{ClientHello, NoServerSessionStorage, ResolvesServerCert, ServerSessionMemoryCache};
use rustls::sign::CertifiedKey;
use rustls::{ServerConfig, SupportedCipherSuite, Tls12CipherSuite};

use super::certificates::{ServerCertificate, openssl_error_text};
use super::error::TlsError;
use super::ffi;
use super::listener::{ListenerTls, LoadedTlsFiles, OcspStaple, SESSIONS_MAX};
use super::rustls_verifier::ClientVerifier;
use super::suites::VersionsAndCiphers;

/// The cipher suites of rustls, without their record limit. TLS 1.2 cannot update its keys, so rustls would otherwise
/// disconnect a busy subscriber after 2²⁴ records. OpenSSL has no such limit.
static SUITES: LazyLock<Vec<SupportedCipherSuite>> = LazyLock::new(|| {
    let unlimited = |suite: &SupportedCipherSuite| match *suite {
        SupportedCipherSuite::Tls12(suite) => {
            let common = CipherSuiteCommon { confidentiality_limit: u64::MAX, ..suite.common };
            SupportedCipherSuite::Tls12(Box::leak(Box::new(Tls12CipherSuite { common, ..*suite })))
        }
        newer => newer,
    };
    aws_lc_rs::DEFAULT_CIPHER_SUITES.iter().map(unlimited).collect()
});

/// # Errors
/// rustls has none of the versions or cipher suites, or cannot use one of the keys.
pub(super) fn new(
    tls: &ListenerTls,
    suites: &VersionsAndCiphers,
    files: &LoadedTlsFiles,
) -> Result<ServerConfig, TlsError> {
    let broken = |why: rustls::Error| TlsError::Config(why.to_string());
    let provider = CryptoProvider { cipher_suites: suites.select_enabled(&SUITES), ..aws_lc_rs::default_provider() };
    let builder = ServerConfig::builder_with_provider(Arc::new(provider))
        .with_protocol_versions(&suites.versions_of_rustls())
        .map_err(broken)?;
    let builder = match files.verifier.clone() {
        Some(verifier) => builder.with_client_cert_verifier(Arc::new(ClientVerifier::new(verifier))),
        None => builder.with_no_client_auth(),
    };
    let certificates = files.own.iter().map(|own| LoadedCertificate::new(own).map_err(TlsError::Config));
    let mut config = builder.with_cert_resolver(Arc::new(SniResolver {
        certificates: certificates.collect::<Result<_, _>>()?,
        staple: tls.stapled.as_ref().map(|stapled| stapled.staple.clone()),
    }));
    config.ignore_client_order = tls.prefers_own_order;
    if tls.resumes_sessions() {
        config.session_storage = ServerSessionMemoryCache::new(SESSIONS_MAX.into());
        config.ticketer = aws_lc_rs::Ticketer::new().map_err(broken)?;
        // One session ticket is enough, as an MQTT client has one connection at a time.
        config.send_tls13_tickets = 1;
    } else {
        config.session_storage = Arc::new(NoServerSessionStorage {});
        config.send_tls13_tickets = 0;
    }
    Ok(config)
}

/// Chooses a certificate by the name that the client asks for (SNI).
#[derive(Debug)]
struct SniResolver {
    certificates: Vec<LoadedCertificate>,
    /// The OCSP response for one certificate. Each handshake looks it up, as it changes more often than the certificates.
    staple: Option<Arc<OcspStaple>>,
}

#[derive(Debug)]
struct LoadedCertificate {
    certificate: X509,
    key: Arc<CertifiedKey>,
}

impl LoadedCertificate {
    fn new(own: &ServerCertificate) -> Result<LoadedCertificate, String> {
        let chain = own.chain.iter().map(|it| it.to_der().map(CertificateDer::from));
        let chain = chain.collect::<Result<_, _>>().map_err(|why| openssl_error_text(&why))?;
        let key = own.key.private_key_to_pkcs8().map_err(|why| openssl_error_text(&why))?;
        let key = PrivateKeyDer::Pkcs8(PrivatePkcs8KeyDer::from(key));
        let key = aws_lc_rs::sign::any_supported_type(&key).map_err(|why| why.to_string())?;
        Ok(LoadedCertificate { certificate: own.chain[0].clone(), key: Arc::new(CertifiedKey::new(chain, key)) })
    }
}

impl ResolvesServerCert for SniResolver {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let host = hello.server_name().filter(|_| self.certificates.len() > 1);
        let is_named = |it: &LoadedCertificate| host.is_some_and(|host| ffi::is_for_host(&it.certificate, host));
        let is_any_named = self.certificates.iter().any(is_named);
        let mut candidates = self.certificates.iter().filter(|it| !is_any_named || is_named(it));
        let chosen = candidates.find(|it| it.key.key.choose_scheme(hello.signature_schemes()).is_some())?;
        Some(match self.staple.as_ref().and_then(|staple| staple.response_for(&chosen.certificate)) {
            None => chosen.key.clone(),
            ocsp => Arc::new(CertifiedKey { ocsp, ..CertifiedKey::clone(&chosen.key) }),
        })
    }
}
