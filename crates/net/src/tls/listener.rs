//! TLS of a listener: its settings, and the configuration made from them and the files that they name.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, SystemTime};

use config::{Psk, Secret};
use openssl::ssl::SslContext;
use openssl::x509::{X509, X509Ref};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::certificates::{ServerCertificate, read_chain};
use super::client_auth::{ClientAuth, Verifier};
use super::error::TlsError;
use super::expiry::Expiry;
use super::psk::PreSharedKeys;
use super::suites::VersionsAndCiphers;
use super::{openssl_config, rustls_config};

/// The application protocol (ALPN) that a QUIC client must name.
const QUIC_ALPN: &str = "mqtt";

/// Maximum cached sessions in each library, for clients without session tickets.
pub(super) const SESSIONS_MAX: u16 = 1024;

/// The contents of files that stay in use while their new versions are invalid.
#[derive(Clone, Default)]
pub struct LastValidFiles(Option<(Vec<ServerCertificate>, Option<Arc<Verifier>>)>);

impl std::fmt::Debug for LastValidFiles {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("LastValidFiles").finish_non_exhaustive()
    }
}

/// TLS settings of a listener. The files are read each time a configuration is made.
#[derive(Clone, Debug, Default)]
pub struct ListenerTls {
    /// Certificate chains with their keys, PEM. A client that sends a server name (SNI) gets the first certificate that is
    /// valid for that name. All other clients get the first certificate.
    pub certificates: Vec<(PathBuf, PathBuf)>,
    /// Password for encrypted keys.
    pub password: Option<Secret>,
    /// PEM file with CA certificates, used to complete the certificate chains.
    pub cacertfile: Option<PathBuf>,
    /// DTLS 1.2 instead of TLS.
    pub is_datagram: bool,
    /// Protocol versions by the names of 4.4; empty: 1.2 and 1.3.
    pub versions: Vec<String>,
    /// Cipher suites by their OpenSSL or IANA names, in order of preference; empty: the defaults.
    pub ciphers: Vec<String>,
    /// Whether the listener's order of cipher suites takes precedence over the client's.
    pub prefers_own_order: bool,
    /// Pre-shared keys, if they are enabled.
    pub psk: Option<Psk>,
    /// Whether outdated TLS is refused.
    pub refuse_weak: bool,
    /// Whether clients may resume sessions.
    pub resumption: bool,
    /// OCSP stapling for the first certificate, if it is enabled.
    pub stapled: Option<OcspStapling>,
    /// Rules for client certificates; `None`: clients need none.
    pub client_auth: Option<ClientAuth>,
    /// The certificates and the verifier of the last configuration that was built successfully.
    pub last_valid: Arc<Mutex<LastValidFiles>>,
}

/// Settings of OCSP stapling, and the last response.
#[derive(Clone, Debug)]
pub struct OcspStapling {
    /// Certificate of the issuer of the listener's first certificate.
    pub issuer: PathBuf,
    /// Address of the OCSP responder.
    pub url: String,
    /// Interval between requests.
    pub every: Duration,
    /// Timeout of an OCSP request.
    pub limit: Duration,
    pub staple: Arc<OcspStaple>,
}

/// The certificate that needs an OCSP response, and the last response.
#[derive(Debug, Default)]
pub struct OcspStaple {
    pub certificate: watch::Sender<Option<X509>>,
    response: Mutex<Option<OcspResponse>>,
}

#[derive(Clone, Debug)]
struct OcspResponse {
    /// The certificate that this response is about. The listener may have a different certificate by now.
    certificate: X509,
    der: Vec<u8>,
    expires_at: SystemTime,
}

impl OcspStaple {
    pub fn store_response(&self, certificate: X509, der: Vec<u8>, expires_at: SystemTime) {
        *self.response.lock() = Some(OcspResponse { certificate, der, expires_at });
    }

    /// Copies the OCSP response from the previous settings, so that stapling continues until the next fetch.
    pub fn inherit_response(&self, earlier: &OcspStaple) {
        self.response.lock().clone_from(&earlier.response.lock());
    }

    /// Returns the response if it is about this certificate and has not expired.
    pub(crate) fn response_for(&self, certificate: &X509Ref) -> Option<Vec<u8>> {
        let response = self.response.lock();
        let fits = |it: &&OcspResponse| it.certificate == *certificate && SystemTime::now() < it.expires_at;
        response.as_ref().filter(fits).map(|it| it.der.clone())
    }
}

/// TLS configuration for new clients.
pub enum ServerTls {
    /// For TCP and WebSocket.
    Stream(Arc<StreamTls>),
    /// For QUIC, which uses TLS 1.3 of rustls.
    Quic(Arc<rustls::ServerConfig>),
    /// For DTLS.
    Datagram(SslContext),
}

/// The TLS configuration of a listener for both libraries, rustls and OpenSSL (docs/dev/decisions/speed.md#tls-by-rustls-and-openssl).
pub struct StreamTls {
    /// `None` if rustls cannot serve any client with these settings or keys.
    pub rustls: Option<Arc<rustls::ServerConfig>>,
    pub openssl: SslContext,
    /// The verifier, if client certificates name their revocation lists.
    pub(super) late_verifier: Option<Arc<Verifier>>,
}

/// Contents of the files that the settings name.
pub(super) struct LoadedTlsFiles {
    pub own: Vec<ServerCertificate>,
    pub verifier: Option<Arc<Verifier>>,
    pub keys: Option<PreSharedKeys>,
}

impl ListenerTls {
    /// Reads the files and makes a configuration.
    pub fn build_config(&self, is_quic: bool) -> Result<ServerTls, TlsError> {
        // Check the settings first: an operator cannot repair them by replacing files.
        let suites = VersionsAndCiphers::new(self)?;
        self.build_config_with(self.read_server_certificates()?, self.read_verifier()?, &suites, is_quic)
    }

    /// Builds a configuration in which the last valid contents replace invalid files. A failed certificate renewal must not
    /// delay new revocation lists, nor the other way round.
    pub fn config_with_last_valid_files(&self, is_quic: bool) -> Option<ServerTls> {
        let (own, verifier) = self.last_valid.lock().0.clone()?;
        let (verifier, suites) = (self.read_verifier().unwrap_or(verifier), VersionsAndCiphers::new(self).ok()?);
        let mut candidates = self.read_server_certificates().into_iter().chain([own]);
        candidates.find_map(|own| self.build_config_with(own, verifier.clone(), &suites, is_quic).ok())
    }

    /// Returns the verifier that new clients meet.
    pub fn current_verifier(&self) -> Option<Arc<Verifier>> {
        self.last_valid.lock().0.as_ref()?.1.clone()
    }

    fn read_verifier(&self) -> Result<Option<Arc<Verifier>>, TlsError> {
        let new = self.client_auth.as_ref().map(ClientAuth::build_verifier).transpose()?;
        new.as_ref().zip(self.current_verifier()).map_or(Ok(()), |(new, present)| new.check_update_of(&present))?;
        Ok(new.map(Arc::new))
    }

    fn build_config_with(
        &self,
        own: Vec<ServerCertificate>,
        verifier: Option<Arc<Verifier>>,
        suites: &VersionsAndCiphers,
        is_quic: bool,
    ) -> Result<ServerTls, TlsError> {
        let files = LoadedTlsFiles {
            own: own.clone(),
            verifier: verifier.clone(),
            keys: self.psk.as_ref().map(PreSharedKeys::read).transpose()?,
        };
        if let Some((psk, keys)) = self.psk.as_ref().zip(files.keys.as_ref()) {
            for fault in &keys.faults {
                tracing::warn!(file = %psk.file.display(), fault, "a line of pre-shared keys is skipped");
            }
        }
        let rustls = rustls_config::new(self, suites, &files);
        let config = if is_quic {
            let mut config = rustls?;
            config.alpn_protocols = vec![QUIC_ALPN.into()];
            ServerTls::Quic(Arc::new(config))
        } else if self.is_datagram {
            ServerTls::Datagram(openssl_config::new(self, suites, files)?)
        } else {
            // Do not use rustls if pre-shared keys are enabled: it would send a certificate to a device that offers such a
            // key.
            let rustls = rustls.ok().filter(|_| self.psk.is_none()).map(Arc::new);
            let late_verifier = verifier.clone().filter(|it| it.rules.crl_cache().is_some());
            ServerTls::Stream(Arc::new(StreamTls {
                rustls,
                late_verifier,
                openssl: openssl_config::new(self, suites, files)?,
            }))
        };
        if let Some(stapled) = &self.stapled {
            stapled.staple.certificate.send_replace(own.first().map(|first| first.chain[0].clone()));
        }
        self.last_valid.lock().0 = Some((own, verifier));
        Ok(config)
    }

    /// True if the last configuration has the certificates that are in the files now.
    pub fn has_current_certificates(&self) -> bool {
        let (last, Ok(current)) = (self.last_valid.lock().0.clone(), self.read_server_certificates()) else {
            return false;
        };
        last.is_some_and(|(own, _)| own.iter().map(|it| &it.chain).eq(current.iter().map(|it| &it.chain)))
    }

    /// Reads the ends of the certificates and CAs.
    pub fn read_expiries(&self, user: &str) -> Vec<Expiry> {
        let own = Vec::from_iter(self.certificates.iter().map(|(certfile, _)| certfile.as_path()));
        Expiry::of_files(user, &own, self.cacertfile.as_deref(), self.client_auth.is_some())
    }

    /// Returns the ends of the revocation lists in use, and the addresses and issuers whose lists are missing.
    pub fn list_expiries_and_missing(&self, user: &str) -> (Vec<Expiry>, Vec<String>) {
        let verifier = self.last_valid.lock().0.as_ref().and_then(|(_, verifier)| verifier.clone());
        verifier.map(|it| it.expiries_and_missing(user)).unwrap_or_default()
    }

    /// Returns all files that the settings name.
    pub fn files(&self) -> Vec<PathBuf> {
        let own = self.certificates.iter().flat_map(|(certfile, keyfile)| [certfile, keyfile]);
        own.chain(&self.cacertfile)
            .chain(self.client_auth.as_ref().and_then(|rules| rules.revoked.as_ref()?.file.as_ref()))
            .chain(self.psk.as_ref().map(|psk| &psk.file))
            .chain(self.stapled.as_ref().map(|stapled| &stapled.issuer))
            .cloned()
            .collect()
    }

    /// Returns whether sessions may be resumed. Not with client certificates: resumption skips the expiry and revocation
    /// checks.
    pub(super) fn resumes_sessions(&self) -> bool {
        self.resumption && self.client_auth.is_none()
    }

    fn read_server_certificates(&self) -> Result<Vec<ServerCertificate>, TlsError> {
        let password = self.password.as_ref().map(Secret::reveal);
        // Without `verify_peer` the authorities only complete the chains, so an unusable file is ignored.
        let authorities = self.cacertfile.as_ref().and_then(|file| read_chain(file).ok()).unwrap_or_default();
        let own =
            self.certificates.iter().map(|(cert, key)| ServerCertificate::read(cert, key, password, &authorities));
        own.collect()
    }

    /// Returns the names in `ciphers` that are no supported cipher suite.
    pub fn unknown_ciphers(&self) -> Vec<&str> {
        let psk = self.psk.iter().flat_map(|psk| &psk.ciphers);
        let mut is_known = VersionsAndCiphers::known_suite_predicate();
        self.ciphers.iter().chain(psk).map(String::as_str).filter(|name| !is_known(name)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_response_is_stapled_until_it_expires() {
        let made = rcgen::generate_simple_self_signed(["a".to_owned()]).expect("a certificate");
        let certificate = X509::from_der(made.cert.der()).expect("DER");
        let (staple, hour) = (OcspStaple::default(), Duration::from_secs(3600));
        staple.store_response(certificate.clone(), vec![1], SystemTime::now() + hour);
        assert_eq!(staple.response_for(&certificate), Some(vec![1]));
        staple.store_response(certificate.clone(), vec![2], SystemTime::now() - hour);
        assert_eq!(staple.response_for(&certificate), None);
    }
}
