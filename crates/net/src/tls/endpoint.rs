//! Configurations of rustls with the strict checks of `webpki`: for links between nodes, the HTTP ports and HTTPS requests.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::server::WebPkiClientVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::error::TlsError;
use super::pem::{chain, key, roots};
use super::server_auth::Verifier;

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
        .map_err(TlsError::config)?;
    let builder = match authorities(files)? {
        Some(roots) => {
            let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), provider());
            let verifier = if files.peer_required { verifier } else { verifier.allow_unauthenticated() };
            builder.with_client_cert_verifier(verifier.build().map_err(TlsError::config)?)
        }
        None => builder.with_no_client_auth(),
    };
    let config = builder.with_single_cert(chain, key).map_err(TlsError::config)?;
    Ok(Arc::new(config))
}

/// Returns the TLS configuration of a client. Without `verify_peer` any certificate is accepted (`verify_none` of 4.4); links
/// between nodes still prove the cookie.
pub fn client(files: &TlsFiles) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(&versions(&files.versions)?)
        .map_err(TlsError::config)?;
    let builder = match authorities(files)? {
        Some(roots) => builder.with_root_certificates(roots),
        None => builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier::new(None))),
    };
    let config = if files.certfile.as_os_str().is_empty() {
        builder.with_no_client_auth()
    } else {
        builder
            .with_client_auth_cert(chain(&files.certfile)?, key(&files.keyfile)?)
            .map_err(TlsError::config)?
    };
    Ok(Arc::new(config))
}

/// Returns `None` if the other side is not verified.
fn authorities(files: &TlsFiles) -> Result<Option<RootCertStore>, TlsError> {
    let missing = || TlsError::config("verify_peer needs a cacertfile to check against");
    files.verify_peer.then(|| roots(files.cacertfile.as_ref().ok_or_else(missing)?)).transpose()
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
