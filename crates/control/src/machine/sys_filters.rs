//! The filters of the cluster that can match topics of `$SYS`.

use std::collections::BTreeSet;
use std::sync::Arc;

use broker::routing::routes::{Change, Destination};

/// Counts the filters that can match `$SYS` topics. While there are none, features need not build `$SYS` messages.
#[derive(Default)]
pub(super) struct SysFilters {
    count: i64,
    /// The filters of replicated sessions, which no shard has while their clients are offline.
    replicated: BTreeSet<(Destination, Arc<str>)>,
    has_changed: bool,
}

impl SysFilters {
    /// Adds `change` to the count if the filter can match a topic of `$SYS`.
    pub(super) fn adjust_count(&mut self, filter: &str, change: i64) {
        if can_match_sys_topics(filter) {
            self.count += change;
            self.has_changed = true;
        }
    }

    /// Applies a change of the routes of replicated sessions.
    pub(super) fn apply_replicated_change(&mut self, change: &Change) {
        let (destination, filter, exists) = match change {
            Change::Add { destination, filter } => (destination, filter, true),
            Change::Remove { destination, filter } => (destination, filter, false),
            Change::Members { destination, key, count } => (destination, key, count.members > 0),
            // Report no change here, because the filters will be announced again.
            Change::Forget { destination } => return self.replicated.retain(|(of, _)| of != destination),
            _ => return,
        };
        if can_match_sys_topics(filter) {
            let entry = (*destination, filter.clone());
            if exists {
                self.replicated.insert(entry);
            } else {
                self.replicated.remove(&entry);
            }
            self.has_changed = true;
        }
    }

    /// Returns whether there are any such filters, if that may have changed.
    pub(super) fn take_change(&mut self) -> Option<bool> {
        std::mem::take(&mut self.has_changed).then_some(self.count > 0 || !self.replicated.is_empty())
    }
}

fn can_match_sys_topics(filter: &str) -> bool {
    filter.starts_with('$')
        && (filter.starts_with("$SYS/") || filter.contains("/$SYS/"))
        && mqtt::tenant::reserved_target(filter).is_none()
}
