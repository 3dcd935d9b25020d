//! Applies new settings to a running node in two steps (decisions/management.md#changes-in-two-phases). The first may fail and changes nothing; the
//! second cannot fail.
//!
//! This file does not know individual features. They read [`Node::settings`], or run under [`Node::run_with_settings`].

use std::sync::Arc;
use std::sync::atomic::Ordering;

use config::{Settings, Zone};
use platform::log::PreparedLog;

use crate::control::message::AlarmCommand;
use crate::handle::Node;
use crate::listeners::change::ListenerChange;
use crate::settings::broker_settings;

/// Validated new settings with their sockets and files, not applied yet. Dropping the value changes nothing (a dry run).
/// Other listener changes wait while it exists.
pub struct PreparedSettings {
    node: Arc<Node>,
    before: Arc<Settings>,
    after: Arc<Settings>,
    listeners: Option<ListenerChange>,
    log: Option<PreparedLog>,
}

impl Node {
    /// Binds the new sockets, reads the new certificates and opens the new log files. `after` must have the running value of each
    /// setting that needs a restart.
    ///
    /// # Errors
    /// Returns a message for each setting that cannot be applied.
    pub async fn prepare_settings(self: &Arc<Self>, after: Arc<Settings>) -> Result<PreparedSettings, Vec<String>> {
        let (before, mut faults) = (self.settings(), Vec::new());
        let (mut listeners, mut log) = (None, None);
        if before.node.max_memory != after.node.max_memory {
            faults.extend(self.shared.memory.check_limit(after.node.max_memory).err());
        }
        if before.listeners != after.listeners
            || before.gateways != after.gateways
            || before.zones != after.zones
            || before.access.flapping != after.access.flapping
        {
            let prepared = ListenerChange::prepare(self.listeners.clone(), after.clone(), self.shards.clone());
            listeners = prepared.await.map_err(|more| faults.extend(more)).ok();
        }
        if before.log != after.log {
            let settings = after.log.clone();
            let opened = platform::task::spawn_blocking(move || PreparedLog::open(&settings)).await;
            let opened = opened.unwrap_or_else(|error| Err(error.into()));
            log = opened.map_err(|error| faults.push(format!("The log cannot be written: {error}"))).ok();
        }
        if !faults.is_empty() {
            return Err(faults);
        }
        Ok(PreparedSettings { node: self.clone(), before, after, listeners, log })
    }

    /// Runs a task with a part of the settings, and replaces it by a new one whenever that part changes. Never returns.
    pub async fn run_with_settings<T: Clone + PartialEq, F: Future<Output = ()>>(
        self: Arc<Self>,
        part: impl Fn(&Settings) -> T,
        task: impl Fn(T) -> F,
    ) {
        let mut settings = self.live_settings();
        loop {
            let current = part(&settings.borrow());
            let running = async {
                task(current.clone()).await;
                std::future::pending::<()>().await;
            };
            tokio::select! {
                () = running => {}
                _ = settings.wait_for(|settings| part(settings) != current) => {}
            }
        }
    }
}

impl PreparedSettings {
    /// Applies the settings, and returns when all clients have them. Subscriptions are not checked against the ACL again
    /// here, because the caller may have new ACL rules too.
    pub async fn commit(self) {
        let PreparedSettings { node, before, after, listeners, log } = self;
        node.replace_settings(after.clone());
        if let Some(log) = log {
            log.commit();
        }
        // Set the level only if its setting has changed, so that a level from `log set-level` is kept.
        if before.log.level != after.log.level {
            platform::log::set_level(after.log.level);
        }
        if before.node.max_memory != after.node.max_memory {
            node.shared.memory.set_limit(after.node.max_memory);
        }
        if before.retainer != after.retainer {
            node.shared.retained.write().set_rules(after.retainer.clone());
        }
        node.shared.coalesces_wakeups.store(after.node.coalesce_wakeups, Ordering::Relaxed);
        node.control.tell(AlarmCommand::Configure(after.alarms));
        if broker_settings(&after) != broker_settings(&before) {
            node.configure_shards(&after).await;
        }
        if let Some(listeners) = listeners {
            listeners.commit(&node.control).await;
        }
        if invalidates_acl_cache(&before, &after) {
            node.renew_auth_sources().await;
        }
    }
}

/// Returns true if the change of settings may make cached ACL results wrong.
fn invalidates_acl_cache(before: &Settings, after: &Settings) -> bool {
    let acl = |zone: &Zone| {
        (
            zone.enable_acl,
            zone.acl_nomatch,
            zone.acl_read_check,
            zone.acl_sources.clone(),
            zone.placeholders,
            zone.acl_cache_excludes.clone(),
        )
    };
    let by_name = before.zones.values().filter_map(|old| Some((old, after.zones.get(&old.name)?)));
    let by_listener = before.all_listeners().filter_map(|old| {
        Some((&old.zone, &after.all_listeners().find(|new| new.full_name() == old.full_name())?.zone))
    });
    before.access.acl_cache != after.access.acl_cache
        || by_name.chain(by_listener).any(|(old, new)| acl(old) != acl(new))
}
