//! TLS of outgoing connections to the servers of other systems.

use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::{BackEndTls, ClientTls};
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, Error, InconsistentKeys};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::endpoint::{self, TlsFiles, crypto_provider};
use super::error::TlsError;
use super::pem;
use super::server_auth::{ServerCertChecks, Verifier};
use crate::dial::AsyncStream;

/// Files in which Linux distributions keep the trusted certificate authorities.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// The TLS configuration for connections to one server. Files are read once. Without `cacertfile` the system's CAs are
/// trusted.
#[derive(Clone)]
pub struct OutboundTls {
    pub config: Arc<ClientConfig>,
    /// The server name (SNI) that the handshake uses instead of the host name.
    name: Option<String>,
}

impl OutboundTls {
    /// Verifies servers by the rules of `webpki`.
    ///
    /// # Errors
    /// The file that cannot be used, and the reason.
    pub fn with_webpki_checks(files: &ClientTls) -> Result<OutboundTls, String> {
        let config = endpoint::client_config(&TlsFiles {
            certfile: files.certfile.clone().unwrap_or_default(),
            keyfile: files.keyfile.clone().unwrap_or_default(),
            cacertfile: Some(ca_file_or_system_default(files.cacertfile.as_deref())?),
            verify_peer: true,
            ..TlsFiles::default()
        })?;
        Ok(OutboundTls { config, name: None })
    }

    /// Verifies servers only if the settings say so, and by the rules of OpenSSL.
    ///
    /// # Errors
    /// The file that cannot be used, and the reason.
    pub fn with_openssl_checks(settings: &BackEndTls) -> Result<OutboundTls, String> {
        let name = settings.server_name_indication.clone();
        let uses_name = name.as_deref() != Some("disable");
        let cacertfile =
            settings.verify.then(|| ca_file_or_system_default(settings.cacertfile.as_deref())).transpose()?;
        let checks = cacertfile.map(|file| ServerCertChecks::new(&file, uses_name)).transpose()?;
        let builder = ClientConfig::builder_with_provider(crypto_provider())
            .with_safe_default_protocol_versions()
            .map_err(TlsError::config)?
            .dangerous()
            .with_custom_certificate_verifier(Arc::new(Verifier::new(checks)));
        let mut config = match (&settings.certfile, &settings.keyfile) {
            (Some(certfile), Some(keyfile)) => {
                builder.with_client_cert_resolver(load_client_certificate(certfile, keyfile)?)
            }
            _ => builder.with_no_client_auth(),
        };
        config.enable_sni = uses_name;
        Ok(OutboundTls { config: Arc::new(config), name: name.filter(|name| uses_name && !name.is_empty()) })
    }

    /// Returns the name for the handshake with a host.
    ///
    /// # Errors
    /// The name is no host name.
    pub fn server_name(&self, host: &str) -> Result<ServerName<'static>, String> {
        let name = self.name.as_deref().unwrap_or(host);
        ServerName::try_from(name.to_owned()).map_err(|_| format!("{name:?} is not a host name"))
    }

    /// Performs the handshake.
    ///
    /// # Errors
    /// The reason, such as a refused certificate.
    pub async fn connect(&self, name: ServerName<'static>, socket: TcpStream) -> Result<Box<dyn AsyncStream>, String> {
        let stream = TlsConnector::from(self.config.clone()).connect(name, socket).await;
        Ok(Box::new(stream.map_err(|why| why.to_string())?))
    }
}

/// Returns the given CA file, or else the system's CA bundle.
pub fn ca_file_or_system_default(cacertfile: Option<&Path>) -> Result<PathBuf, &'static str> {
    let file = cacertfile.or_else(|| SYSTEM_AUTHORITIES.iter().map(Path::new).find(|path| path.exists()));
    file.map(Path::to_owned).ok_or("the certificate of the server cannot be checked: no file of authorities")
}

fn load_client_certificate(certfile: &Path, keyfile: &Path) -> Result<Arc<SingleCertAndKey>, TlsError> {
    let chain = pem::read_chain_or_empty(certfile)?;
    let key = any_supported_type(&pem::read_private_key(keyfile)?).map_err(|why| TlsError::file(keyfile, why))?;
    let own = CertifiedKey::new(chain, key);
    match own.keys_match() {
        Err(why @ Error::InconsistentKeys(InconsistentKeys::KeyMismatch)) => Err(TlsError::file(certfile, why)),
        // Other errors mean that key and certificate cannot be compared, as with X.509 version 1. The server checks the
        // match.
        _ => Ok(Arc::new(own.into())),
    }
}
