//! The settings of a running node.

use std::sync::Arc;

use config::Settings;
use tokio::sync::watch;

/// The settings of the start, with the changes of plugins since.
pub type LiveSettings = watch::Receiver<Arc<Settings>>;

pub fn broker_settings(settings: &Settings) -> broker::Settings {
    let Settings { broker, modules, retainer, access, .. } = settings;
    broker::Settings {
        shared_strategy: broker.shared_strategy,
        group_strategies: broker.shared_strategy_of.clone().into_iter().collect(),
        shared_ack: broker.shared_dispatch_ack,
        registry: broker.enable_session_registry,
        delayed: modules.delayed,
        replicates: crate::replica::is_wanted(settings),
        retains: retainer.enabled,
        clears_unseen: retainer.enabled && retainer.stop_publish_clear_msg,
        acl_cache: access.acl_cache,
    }
}
