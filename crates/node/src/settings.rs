//! The settings of a running node.

use std::sync::Arc;

use config::Settings;
use tokio::sync::watch;

/// A receiver that always has the current settings.
pub type LiveSettings = watch::Receiver<Arc<Settings>>;

pub fn broker_settings(settings: &Settings) -> broker::Settings {
    broker::Settings {
        delayed: settings.modules.delayed,
        replicates: crate::replica::is_replication_enabled(settings),
        zones: settings.zones.clone(),
        ..broker::Settings::new(&settings.broker, &settings.retainer, &settings.access)
    }
}
