//! Configurations of rustls with the strict checks of `webpki`: for links between nodes, the HTTP ports and HTTPS requests.

use std::path::PathBuf;
use std::sync::Arc;

use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{ClientConfig, RootCertStore, ServerConfig, SupportedProtocolVersion};

use super::client_auth::ClientAuth;
use super::error::TlsError;
use super::pem::{read_chain, read_private_key, read_root_store};
use super::rustls_verifier::ClientVerifier;
use super::server_auth::Verifier;

/// Maximum number of intermediate certificates in the chain of a client.
const INTERMEDIATES_MAX: usize = 10;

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
    /// Protocol versions by their names in EMQ X 4.4 (`tlsv1.2`, `tlsv1.3`); empty: both. Older versions are not supported.
    pub versions: Vec<String>,
}

/// Returns the crypto provider for a rustls configuration.
pub fn crypto_provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

/// Installs the cryptographic provider of the process. Call it once at start.
pub fn install_provider() {
    let _ = rustls::crypto::aws_lc_rs::default_provider().install_default();
}

/// Returns the TLS configuration of a server.
pub fn server_config(files: &TlsFiles) -> Result<Arc<ServerConfig>, TlsError> {
    let Some(roots) = read_trusted_roots(files)? else {
        return build_server_config(files, WebPkiClientVerifier::no_client_auth());
    };
    let verifier = WebPkiClientVerifier::builder_with_provider(Arc::new(roots), crypto_provider());
    let verifier = if files.peer_required { verifier } else { verifier.allow_unauthenticated() };
    build_server_config(files, verifier.build().map_err(TlsError::config)?)
}

/// Like [`server_config`], but the chain of a client must end at a root. OpenSSL checks it, as `webpki` trusts every certificate
/// of the file.
pub fn server_config_for_full_chains(files: &TlsFiles) -> Result<Arc<ServerConfig>, TlsError> {
    let Some(cacertfile) = files.cacertfile.clone().filter(|_| files.verify_peer) else { return server_config(files) };
    let rules = ClientAuth {
        cacertfile,
        needs_root: true,
        has_strict_purpose: true,
        required: files.peer_required,
        depth: INTERMEDIATES_MAX,
        refuse_weak: true,
        ..ClientAuth::default()
    };
    build_server_config(files, Arc::new(ClientVerifier::new(Arc::new(rules.build_verifier()?))))
}

fn build_server_config(files: &TlsFiles, clients: Arc<dyn ClientCertVerifier>) -> Result<Arc<ServerConfig>, TlsError> {
    let chain = read_chain(&files.certfile)?;
    let key = read_private_key(&files.keyfile)?;
    let builder = ServerConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&parse_tls_versions(&files.versions)?)
        .map_err(TlsError::config)?;
    let config = builder.with_client_cert_verifier(clients).with_single_cert(chain, key).map_err(TlsError::config)?;
    Ok(Arc::new(config))
}

/// Returns the TLS configuration of a client. Without `verify_peer` any certificate is accepted (`verify_none` of 4.4);
/// nodes still authenticate each other with the cluster cookie.
pub fn client_config(files: &TlsFiles) -> Result<Arc<ClientConfig>, TlsError> {
    let builder = ClientConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(&parse_tls_versions(&files.versions)?)
        .map_err(TlsError::config)?;
    let builder = match read_trusted_roots(files)? {
        Some(roots) => builder.with_root_certificates(roots),
        None => builder.dangerous().with_custom_certificate_verifier(Arc::new(Verifier::new(None))),
    };
    let config = if files.certfile.as_os_str().is_empty() {
        builder.with_no_client_auth()
    } else {
        builder
            .with_client_auth_cert(read_chain(&files.certfile)?, read_private_key(&files.keyfile)?)
            .map_err(TlsError::config)?
    };
    Ok(Arc::new(config))
}

/// Reads the trusted CA certificates. Returns `None` if the other side is not verified.
fn read_trusted_roots(files: &TlsFiles) -> Result<Option<RootCertStore>, TlsError> {
    let missing = || TlsError::config("verify_peer needs a cacertfile to check against");
    files.verify_peer.then(|| read_root_store(files.cacertfile.as_ref().ok_or_else(missing)?)).transpose()
}

fn parse_tls_versions(words: &[String]) -> Result<Vec<&'static SupportedProtocolVersion>, TlsError> {
    if words.is_empty() {
        return Ok(vec![&rustls::version::TLS13, &rustls::version::TLS12]);
    }
    let mut versions = Vec::new();
    for word in words {
        match word.as_str() {
            "tlsv1.3" => versions.push(&rustls::version::TLS13),
            "tlsv1.2" => versions.push(&rustls::version::TLS12),
            // Ignore TLS 1.0 and 1.1: they are insecure and not supported, but the list that EMQ X 4.4 ships names them.
            _ => {}
        }
    }
    if versions.is_empty() {
        return Err(TlsError::Config(format!("none of the versions {words:?} is spoken; use tlsv1.2, tlsv1.3")));
    }
    Ok(versions)
}
