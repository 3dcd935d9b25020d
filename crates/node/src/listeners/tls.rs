//! The TLS of one listener: its settings, and the certificates in use. It outlives changes of the listener's other settings.

use std::sync::Arc;

use arc_swap::ArcSwapOption;
use config::Protocol;
use net::tls::TlsError;
use net::tls::client_auth::RevocationLists;
use net::tls::installation::{self, Certificate};
use net::tls::listener::{ListenerTls, ServerTls};
use parking_lot::Mutex;
use platform::file_versions::FileVersions;

use super::settings::tls_settings;

pub(super) struct Tls {
    /// The id of the listener.
    pub id: String,
    is_quic: bool,
    /// The settings as they are written. The plugin `emqx_psk_file` changes the pre-shared keys here.
    pub from: Mutex<config::ListenerTls>,
    settings: ListenerTls,
    /// The files as they were before their first reading.
    pub first_files: FileVersions,
    /// The configuration for new clients. Empty while the files are unusable.
    pub current: Arc<ArcSwapOption<ServerTls>>,
    pub certificates: Mutex<Vec<Certificate>>,
}

impl Tls {
    /// Returns `None` for a listener without TLS. Does not read the files yet.
    pub fn new(listener: &config::Listener) -> Result<Option<Arc<Tls>>, String> {
        let Some(from) = &listener.tls else { return Ok(None) };
        let (id, settings) = (listener.full_name(), tls_settings(from, listener.protocol)?);
        let unknown = settings.unknown_ciphers();
        // The shipped list needs no warning, as the operator has not chosen it.
        if !unknown.is_empty() && !config::are_shipped_ciphers(&from.ciphers) {
            let ciphers = unknown.join(", ");
            tracing::warn!(listener = id, ciphers, "cipher suites that are not spoken here are left out");
        }
        Ok(Some(Arc::new(Tls {
            is_quic: listener.protocol == Protocol::Quic,
            from: Mutex::new(from.clone()),
            first_files: FileVersions::of(&settings.files()),
            current: Arc::default(),
            certificates: Mutex::new(certificates(&id, &settings)),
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

    /// Reads the files for new clients. The old contents of unusable files stay in use.
    pub fn read(&self) -> Result<(), TlsError> {
        let settings = self.settings();
        let store = |config| self.current.store(Some(Arc::new(config)));
        let config = settings.config(self.is_quic).inspect_err(|_| {
            settings.config_with_last_certificates(self.is_quic).into_iter().for_each(store);
        })?;
        store(config);
        *self.certificates.lock() = certificates(&self.id, &settings);
        Ok(())
    }

    /// The same on another thread: revocation lists can be large, and must not block the control thread.
    pub async fn reload(self: &Arc<Self>) -> Result<(), String> {
        let tls = self.clone();
        let read = tokio::task::spawn_blocking(move || tls.read().map_err(|why| why.to_string()));
        read.await.map_err(|why| why.to_string())?
    }
}

fn certificates(listener: &str, tls: &ListenerTls) -> Vec<Certificate> {
    tls.certificates.iter().filter_map(|(certfile, _)| installation::read(listener, certfile)).collect()
}
