//! The filters of the cluster that can match topics of `$SYS`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker::routing::routes::{Change, Destination};

/// Counts the filters that can match `$SYS` topics. While there are none, features need not build `$SYS` messages.
pub(super) struct SysFilters {
    count: i64,
    /// The filters of replicated sessions, which no shard has while their clients are offline.
    replicated: BTreeSet<(Destination, Arc<str>)>,
    /// True while any filter can match a `$SYS` topic; shared with the shards.
    exist: Arc<AtomicBool>,
}

impl SysFilters {
    pub(super) fn new(exist: Arc<AtomicBool>) -> SysFilters {
        SysFilters { count: 0, replicated: BTreeSet::new(), exist }
    }

    /// Adds `change` to the count if the filter can match a topic of `$SYS`.
    pub(super) fn adjust_count(&mut self, filter: &str, change: i64) {
        if can_match_sys_topics(filter) {
            self.count += change;
            self.update_shared_flag();
        }
    }

    /// Applies a change of the routes of replicated sessions.
    pub(super) fn apply_replicated_change(&mut self, change: &Change) {
        let (destination, filter, exists) = match change {
            Change::Add { destination, filter } => (destination, filter, true),
            Change::Remove { destination, filter } => (destination, filter, false),
            Change::Members { destination, key, count } => (destination, key, count.members > 0),
            // Do not update the `exist` flag here, because the filters will be announced again.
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
            self.update_shared_flag();
        }
    }

    fn update_shared_flag(&self) {
        self.exist.store(self.count > 0 || !self.replicated.is_empty(), Ordering::Relaxed);
    }
}

fn can_match_sys_topics(filter: &str) -> bool {
    filter.starts_with('$') && (filter.starts_with("$SYS/") || filter.contains("/$SYS/"))
}
