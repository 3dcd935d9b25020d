//! TLS of outgoing connections to the servers of other systems.

mod psk;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use config::{BackEndTls, ClientTls, TlsOptions};
use parking_lot::Mutex;
use rustls::crypto::aws_lc_rs::sign::any_supported_type;
use rustls::pki_types::ServerName;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::{ClientConfig, Error, InconsistentKeys};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use super::endpoint::{self, TlsFiles, crypto_provider};
use super::error::TlsError;
use super::in_use::{InUse, Reload};
use super::pem;
use super::server_auth::{ADVICE, ServerCertChecks, Verifier};
use crate::dial::AsyncStream;
use psk::PskClient;

/// Files in which Linux distributions keep the trusted certificate authorities.
const SYSTEM_AUTHORITIES: [&str; 3] =
    ["/etc/ssl/certs/ca-certificates.crt", "/etc/pki/tls/certs/ca-bundle.crt", "/etc/ssl/cert.pem"];

/// The TLS configuration for connections to one server. Without `cacertfile` the system's CAs are trusted.
#[derive(Clone)]
pub struct OutboundTls {
    /// It is replaced when its files change.
    current: Arc<Mutex<Arc<ClientConfig>>>,
    in_use: Option<Arc<InUse>>,
    /// The protocol to ask for, instead of that of the options.
    pub(crate) alpn: Option<&'static str>,
    /// The server name (SNI) that the handshake uses instead of the host name.
    name: Option<String>,
    /// With a pre-shared key, OpenSSL makes the connection, and `current` is not used.
    psk: Option<PskClient>,
}

impl OutboundTls {
    /// Verifies servers by the rules of `webpki`. The files are read once, for a few requests.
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
        Ok(OutboundTls { current: Arc::new(config.into()), in_use: None, alpn: None, name: None, psk: None })
    }

    /// Verifies servers only if the settings say so, and by the rules of OpenSSL. The files are [watched](super::in_use).
    ///
    /// # Errors
    /// The file that cannot be used, and the reason.
    pub fn with_openssl_checks(settings: &BackEndTls) -> Result<OutboundTls, String> {
        OutboundTls::with_options(settings, &TlsOptions::default())
    }

    /// Like [`OutboundTls::with_openssl_checks`], with further options.
    ///
    /// # Errors
    /// The file or option that cannot be used, and the reason.
    pub fn with_options(settings: &BackEndTls, options: &TlsOptions) -> Result<OutboundTls, String> {
        if options.alpn.as_ref().is_some_and(|name| name.len() > 255) {
            return Err("alpn must have at most 255 bytes".into());
        }
        let psk = options.psk.as_ref().map(|(identity, key)| PskClient::new(identity, key, options)).transpose()?;
        let current = Arc::new(Mutex::new(build_config(settings, options)?));
        let (replaced, files, own_options) = (current.clone(), settings.clone(), options.clone());
        let reload: Reload = Box::new(move || {
            // A start takes a file without a certificate, but that must not replace one.
            files.certfile.as_deref().map(pem::read_chain).transpose()?;
            build_config(&files, &own_options).map(|new| *replaced.lock() = new)
        });
        let name = settings.server_name_indication.clone().filter(|name| !matches!(&**name, "" | "disable"));
        Ok(OutboundTls { current, in_use: Some(InUse::with_reload(settings, Some(reload))), alpn: None, name, psk })
    }

    /// Ends the watch of the files, for a user that is kept but will never connect again.
    pub fn unlist(&self) {
        self.in_use.iter().for_each(|it| it.unlist());
    }

    /// Returns the configuration for a new connection.
    pub fn config(&self) -> Arc<ClientConfig> {
        let mut config = self.current.lock().clone();
        if let Some(name) = self.alpn {
            Arc::make_mut(&mut config).alpn_protocols = vec![name.into()];
        }
        config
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
        if let Some(psk) = &self.psk {
            let host = (self.config().enable_sni && matches!(name, ServerName::DnsName(_))).then(|| name.to_str());
            return Ok(Box::new(psk.connect(host.as_deref(), socket).await?));
        }
        let stream = TlsConnector::from(self.config()).connect(name, socket).await;
        Ok(Box::new(stream.map_err(|why| why.to_string().replace("unexpected error: ", ""))?))
    }
}

fn build_config(settings: &BackEndTls, options: &TlsOptions) -> Result<Arc<ClientConfig>, String> {
    let uses_name = settings.server_name_indication.as_deref() != Some("disable");
    let cacertfile = settings.verify.then(|| ca_file_or_system_default(settings.cacertfile.as_deref())).transpose()?;
    let checks_name = uses_name && !options.accepts_any_name;
    let checks = cacertfile.map(|file| ServerCertChecks::new(&file, checks_name)).transpose()?;
    let versions: &[_] = if options.needs_tls13 { &[&rustls::version::TLS13] } else { rustls::DEFAULT_VERSIONS };
    let builder = ClientConfig::builder_with_provider(crypto_provider())
        .with_protocol_versions(versions)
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
    config.alpn_protocols = options.alpn.iter().map(|name| name.clone().into_bytes()).collect();
    Ok(Arc::new(config))
}

/// Adds the ways out to the error of a library that checks certificates with OpenSSL itself.
pub fn with_advice(error: String) -> String {
    if error.contains("certificate verify failed") { format!("{error}. {ADVICE}") } else { error }
}

/// Returns the given CA file, or else the system's CA bundle.
pub fn ca_file_or_system_default(cacertfile: Option<&Path>) -> Result<PathBuf, &'static str> {
    let file = cacertfile.or_else(|| SYSTEM_AUTHORITIES.iter().map(Path::new).find(|path| path.exists()));
    file.map(Path::to_owned).ok_or("the certificate of the server cannot be checked: this system has no authorities. Set cacertfile, or verify = false")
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
