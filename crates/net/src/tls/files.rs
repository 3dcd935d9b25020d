//! TLS configurations from certificate files, for links between nodes and for queries to servers.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

/// Files and options of a TLS endpoint, as in the settings.
#[derive(Clone, Debug, Default)]
pub struct TlsFiles {
    /// Certificate chain in PEM format.
    pub certfile: PathBuf,
    /// Private key in PEM format.
    pub keyfile: PathBuf,
    /// Trusted certificate authorities in PEM format.
    pub cacertfile: Option<PathBuf>,
    /// Request a certificate from the other side and verify it.
    pub verify_peer: bool,
    /// Refuse clients without a certificate.
    pub peer_required: bool,
    /// Protocol versions with the names of 4.4 (`tlsv1.2`, `tlsv1.3`); empty: both. Older ones are not supported.
    pub versions: Vec<String>,
}

/// Reason why TLS could not be set up.
#[derive(Debug)]
pub enum TlsError {
    /// A file is missing, not readable, or contains no PEM block of the expected kind.
    File { path: PathBuf, cause: String },
    /// The files do not match, or no supported version remains.
    Config(String),
}

impl std::fmt::Display for TlsError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            TlsError::File { path, cause } => write!(f, "cannot use {}: {cause}", path.display()),
            TlsError::Config(cause) => write!(f, "TLS cannot be set up: {cause}"),
        }
    }
}

impl std::error::Error for TlsError {}

/// Returns the cryptography for a configuration.
pub fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// Installs the cryptographic provider of the process. Call it once at start.
pub fn install_provider() {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
}

/// Returns the TLS configuration of a server.
pub fn server(files: &TlsFiles) -> Result<Arc<ServerConfig>, TlsError> {
    let chain = chain(&files.certfile)?;
    let key = key(&files.keyfile)?;
    let builder = ServerConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions(&files.versions)?)
        .map_err(|e| TlsError::Config(e.to_string()))?;
    let builder = match (&files.cacertfile, files.verify_peer) {
        (Some(path), true) => {
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots(path)?), provider());
            let verifier = if files.peer_required { verifier } else { verifier.allow_unauthenticated() };
            builder.with_client_cert_verifier(verifier.build().map_err(|e| TlsError::Config(e.to_string()))?)
        }
        (None, true) => {
            return Err(TlsError::Config("verify_peer needs a cacertfile to check against".into()));
        }
        (_, false) => builder.with_no_client_auth(),
    };
    let config = builder.with_single_cert(chain, key).map_err(|e| TlsError::Config(e.to_string()))?;
    Ok(Arc::new(config))
}

/// Returns the TLS configuration of a client. Without `verify_peer` any certificate is accepted (`verify_none` of 4.4); links
/// between nodes still prove the cookie.
pub fn client(files: &TlsFiles) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions(&files.versions)?)
        .map_err(|e| TlsError::Config(e.to_string()))?;
    let builder = match (&files.cacertfile, files.verify_peer) {
        (Some(path), true) => builder.with_root_certificates(roots(path)?),
        (None, true) => {
            return Err(TlsError::Config("verify_peer needs a cacertfile to check against".into()));
        }
        (_, false) => builder.dangerous().with_custom_certificate_verifier(Arc::new(AcceptAny::new())),
    };
    let config = if files.certfile.as_os_str().is_empty() {
        builder.with_no_client_auth()
    } else {
        builder
            .with_client_auth_cert(chain(&files.certfile)?, key(&files.keyfile)?)
            .map_err(|e| TlsError::Config(e.to_string()))?
    };
    Ok(Arc::new(config))
}

fn versions(words: &[String]) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    if words.is_empty() {
        return Ok(vec![&rustls::version::TLS13, &rustls::version::TLS12]);
    }
    let mut versions = Vec::new();
    for word in words {
        match word.as_str() {
            "tlsv1.3" => versions.push(&rustls::version::TLS13),
            "tlsv1.2" => versions.push(&rustls::version::TLS12),
            // TLS 1.0 and 1.1 are insecure and not supported. The list that 4.4 ships names them too: ignore them.
            _ => {}
        }
    }
    if versions.is_empty() {
        return Err(TlsError::Config(format!(
            "none of the versions {words:?} is spoken; use tlsv1.2, tlsv1.3"
        )));
    }
    Ok(versions)
}

fn chain(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let certificates: Vec<_> =
        CertificateDer::pem_file_iter(path).and_then(|all| all.collect()).map_err(|e| file(path, e))?;
    if certificates.is_empty() {
        return Err(TlsError::File { path: path.to_owned(), cause: "it holds no certificate".into() });
    }
    Ok(certificates)
}

fn key(path: &Path) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_file(path).map_err(|e| file(path, e))
}

/// Reads the authorities in a file. Certificates that cannot be used are skipped: bundles of operating systems contain some.
fn roots(path: &Path) -> Result<RootCertStore, TlsError> {
    let (mut roots, mut unusable) = (RootCertStore::empty(), Vec::new());
    for certificate in CertificateDer::pem_file_iter(path).map_err(|e| file(path, e))? {
        let added = match certificate {
            Ok(certificate) => roots.add(certificate).map_err(|e| e.to_string()),
            Err(error @ rustls::pki_types::pem::Error::Io(_)) => return Err(file(path, error)),
            Err(error) => Err(error.to_string()),
        };
        unusable.extend(added.err());
    }
    if roots.is_empty() {
        let cause = unusable.pop().unwrap_or_else(|| "it holds no certificate".into());
        return Err(TlsError::File { path: path.to_owned(), cause });
    }
    if let Some(cause) = unusable.first()
        && LOGGED.lock().insert(path.to_owned())
    {
        tracing::warn!(file = %path.display(), count = unusable.len(), %cause, "authorities that cannot be used are left out");
    }
    Ok(roots)
}

/// Files whose unusable authorities have been logged. The files are read for every query, but the warning appears once.
static LOGGED: Mutex<BTreeSet<PathBuf>> = Mutex::new(BTreeSet::new());

fn file(path: &Path, cause: rustls::pki_types::pem::Error) -> TlsError {
    TlsError::File { path: path.to_owned(), cause: cause.to_string() }
}

/// Accepts any certificate, but verifies that the other side has its private key.
#[derive(Debug)]
struct AcceptAny(rustls::crypto::WebPkiSupportedAlgorithms);

impl AcceptAny {
    fn new() -> AcceptAny {
        AcceptAny(rustls::crypto::aws_lc_rs::default_provider().signature_verification_algorithms)
    }
}

impl rustls::client::danger::ServerCertVerifier for AcceptAny {
    fn verify_server_cert(
        &self,
        _end_entity: &CertificateDer<'_>,
        _intermediates: &[CertificateDer<'_>],
        _server_name: &rustls::pki_types::ServerName<'_>,
        _ocsp_response: &[u8],
        _now: rustls::pki_types::UnixTime,
    ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
        Ok(rustls::client::danger::ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls12_signature(message, cert, dss, &self.0)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        cert: &CertificateDer<'_>,
        dss: &rustls::DigitallySignedStruct,
    ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
        rustls::crypto::verify_tls13_signature(message, cert, dss, &self.0)
    }

    fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
        self.0.supported_schemes()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn authority() -> String {
        let key = rcgen::KeyPair::generate().expect("a key");
        let params = rcgen::CertificateParams::new(Vec::new()).expect("parameters");
        params.self_signed(&key).expect("a certificate").pem()
    }

    #[test]
    fn unusable_authorities_in_a_bundle_are_skipped() {
        let dir = tempfile::tempdir().expect("a directory");
        let path = dir.path().join("bundle.crt");
        let count = |text: &str| {
            std::fs::write(&path, text).expect("writes");
            roots(&path).map(|roots| roots.len()).ok()
        };
        let (one, other) = (authority(), authority());
        let block = |body: &str| format!("-----BEGIN CERTIFICATE-----\n{body}\n-----END CERTIFICATE-----\n");
        let cut = &one[..one.len() / 2];
        for bad in
            [block("!!!"), block("MAMCAQE="), block(""), "# a comment\n".into(), other.replace("CERT", "OLD")]
        {
            assert_eq!(count(&format!("{one}{bad}{other}")), Some(2), "{bad}");
            assert_eq!(count(&bad), None, "{bad}");
        }
        assert_eq!(count(&format!("{one}{cut}")), Some(1));
        assert_eq!(count(""), None);
    }
}
