//! The filters of the cluster that can match topics of `$SYS`.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use broker::routes::{Change, Destination};

/// Counts these filters. While there are none, features need not build messages for these topics.
pub(super) struct SysFilters {
    count: i64,
    /// The filters of replicated sessions, which no shard has while their clients are offline.
    replicated: BTreeSet<(Destination, Arc<str>)>,
    /// True while there are any; shared with the shards.
    exist: Arc<AtomicBool>,
}

impl SysFilters {
    pub(super) fn new(exist: Arc<AtomicBool>) -> SysFilters {
        SysFilters { count: 0, replicated: BTreeSet::new(), exist }
    }

    /// Adds `change` to the count if the filter can match a topic of `$SYS`.
    pub(super) fn add(&mut self, filter: &str, change: i64) {
        if is_sys(filter) {
            self.count += change;
            self.publish();
        }
    }

    /// Takes a change of the routes to the replicated sessions.
    pub(super) fn change_replicated(&mut self, change: &Change) {
        let (destination, filter, exists) = match change {
            Change::Add { destination, filter } => (destination, filter, true),
            Change::Remove { destination, filter } => (destination, filter, false),
            Change::Members { destination, key, count } => (destination, key, count.members > 0),
            // The flag stays, as the filters are announced again.
            Change::Forget { destination } => return self.replicated.retain(|(of, _)| of != destination),
            _ => return,
        };
        if is_sys(filter) {
            let entry = (*destination, filter.clone());
            if exists {
                self.replicated.insert(entry);
            } else {
                self.replicated.remove(&entry);
            }
            self.publish();
        }
    }

    fn publish(&self) {
        self.exist.store(self.count > 0 || !self.replicated.is_empty(), Ordering::Relaxed);
    }
}

fn is_sys(filter: &str) -> bool {
    filter.starts_with('$') && (filter.starts_with("$SYS/") || filter.contains("/$SYS/"))
}
