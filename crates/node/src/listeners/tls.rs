//! The TLS state of one listener: its settings and the certificates in use. It is kept when other listener settings change.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use arc_swap::ArcSwapOption;
use config::Protocol;
use net::tls::TlsError;
use net::tls::client_auth::RevocationLists;
use net::tls::expiry::Expiry;
use net::tls::installation::{self, Certificate};
use net::tls::listener::{ListenerTls, ServerTls};
use parking_lot::Mutex;
use platform::file_versions::FileVersions;

use super::settings::tls_settings;

pub(super) struct ListenerTlsState {
    /// The id of the listener.
    pub id: String,
    is_quic: bool,
    /// The TLS settings from the configuration. The plugin `emqx_psk_file` changes the pre-shared keys here.
    pub from: Mutex<config::ListenerTls>,
    settings: ListenerTls,
    /// The versions of the TLS files just before they were first read, used to detect later changes.
    pub first_files: FileVersions,
    /// The configuration for new clients. Empty while the files are unusable.
    pub current: Arc<ArcSwapOption<ServerTls>>,
    pub certificates: Mutex<Vec<Certificate>>,
    /// The ends of those certificates, of their chains and of the CAs.
    pub expiries: Mutex<Vec<Expiry>>,
    /// The reason why old contents of a file are still in use.
    pub reload_fault: Mutex<Option<String>>,
    /// The number of times that the files were read.
    loads: AtomicU64,
}

impl ListenerTlsState {
    pub fn client_auth(&self) -> Option<&net::tls::client_auth::ClientAuth> {
        self.settings.client_auth.as_ref()
    }

    /// Returns `None` for a listener without TLS. Does not read the files yet.
    pub fn new(listener: &config::Listener) -> Result<Option<Arc<ListenerTlsState>>, String> {
        let Some(from) = &listener.tls else { return Ok(None) };
        let (id, settings) = (listener.full_name(), tls_settings(from, listener.protocol)?);
        let unknown = settings.unknown_ciphers();
        // Do not warn about the default cipher list, because the operator has not chosen it.
        if !unknown.is_empty() && !config::are_shipped_ciphers(&from.ciphers) {
            let ciphers = unknown.join(", ");
            tracing::warn!(listener = id, ciphers, "cipher suites that are not spoken here are left out");
        }
        Ok(Some(Arc::new(ListenerTlsState {
            is_quic: listener.protocol == Protocol::Quic,
            from: Mutex::new(from.clone()),
            first_files: FileVersions::from_paths(&settings.files()),
            current: Arc::default(),
            certificates: Mutex::new(certificates(&id, &settings)),
            expiries: Mutex::default(),
            reload_fault: Mutex::default(),
            loads: AtomicU64::new(0),
            settings,
            id,
        })))
    }

    pub fn settings(&self) -> ListenerTls {
        ListenerTls { psk: self.from.lock().psk.clone(), ..self.settings.clone() }
    }

    pub fn revocation_lists(&self) -> Option<&RevocationLists> {
        self.settings.client_auth.as_ref()?.revoked.as_ref()
    }

    /// Returns a number that grows whenever the revocation lists may have changed.
    pub fn revocation_version(&self) -> u64 {
        let cache = self.revocation_lists().and_then(|lists| lists.of_certificates.as_ref());
        self.loads.load(Ordering::Acquire) + cache.map_or(0, |cache| cache.changes())
    }

    /// Reads the TLS files, for use by new clients. If a file is unusable, its old contents stay in use.
    pub fn load_files(&self) -> Result<(), TlsError> {
        let settings = self.settings();
        let (config, fault) = match settings.build_config(self.is_quic) {
            Ok(config) => (Some(config), None),
            Err(fault) => (settings.config_with_last_valid_files(self.is_quic), Some(fault)),
        };
        if let Some(config) = config {
            self.current.store(Some(Arc::new(config)));
            self.loads.fetch_add(1, Ordering::Release);
        }
        if fault.is_none() || settings.has_current_certificates() {
            *self.certificates.lock() = certificates(&self.id, &settings);
            *self.expiries.lock() = settings.read_expiries(&self.id);
        }
        *self.reload_fault.lock() = fault.as_ref().filter(|_| self.current.load().is_some()).map(TlsError::to_string);
        fault.map_or(Ok(()), Err)
    }

    /// Runs [`Self::load_files`] on another thread: revocation lists can be large, and must not block the control thread.
    pub async fn reload(self: &Arc<Self>) -> Result<(), String> {
        let tls = self.clone();
        let read = platform::task::spawn_blocking(move || tls.load_files().map_err(|why| why.to_string()));
        read.await.map_err(|why| why.to_string())?
    }
}

fn certificates(listener: &str, tls: &ListenerTls) -> Vec<Certificate> {
    tls.certificates
        .iter()
        .filter_map(|(certfile, _)| installation::read_certificate_info(listener, certfile))
        .collect()
}
