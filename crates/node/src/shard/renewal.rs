//! Tracks which clients of a shard have got the new settings. `worker/renewing.rs` applies the settings to them.

use std::collections::HashMap;
use std::ops::Range;
use std::sync::Arc;

use config::FixedSettingReasons;

use super::message::ListenerGeneration;
use crate::listener::Listener;

/// The latest listener settings, and the clients that do not have them yet.
#[derive(Default)]
pub(super) struct SettingsRollout {
    pub generation: Arc<ListenerGeneration>,
    pub conns: Range<u32>,
    /// The next slot of an offline session to update. These come last, so that a client that disconnects meanwhile is not
    /// missed.
    pub slot: u32,
    /// Pairs of old and new listener rules, keyed by the memory address of the old rules. The old rules are kept alive here,
    /// so that their address cannot be reused.
    successors: HashMap<(usize, FixedSettingReasons), [Arc<Listener>; 2]>,
}

impl SettingsRollout {
    pub fn new(generation: Arc<ListenerGeneration>, conns: Range<u32>) -> SettingsRollout {
        SettingsRollout { generation, conns, slot: 0, successors: HashMap::new() }
    }

    /// Returns the current version of the listener `before`; `None` if the listener was removed.
    pub fn current_listener(&self, before: &Listener) -> Option<Arc<Listener>> {
        self.generation.listeners.iter().find(|listener| listener.is_same_as(before)).cloned()
    }

    /// Returns the new listener rules for a connection. Connections with the same old rules and fixed values share the
    /// result.
    pub fn new_rules_for(&mut self, before: &Arc<Listener>, fixed: FixedSettingReasons) -> Option<Arc<Listener>> {
        let current = self.current_listener(before)?;
        let pair = || [before.clone(), Arc::new(current.for_existing_connection(before, fixed))];
        let [_, after] = self.successors.entry((Arc::as_ptr(before).addr(), fixed)).or_insert_with(pair);
        Some(after.clone())
    }
}
