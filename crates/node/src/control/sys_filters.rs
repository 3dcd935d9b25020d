//! The filters of the cluster that can match topics of `$SYS`.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

/// Counts these filters. While there are none, features need not build messages for these topics.
pub(super) struct SysFilters {
    count: i64,
    /// True while the count is above 0; shared with the shards.
    exist: Arc<AtomicBool>,
}

impl SysFilters {
    pub(super) fn new(exist: Arc<AtomicBool>) -> SysFilters {
        SysFilters { count: 0, exist }
    }

    /// Adds `change` to the count if the filter can match a topic of `$SYS`.
    pub(super) fn add(&mut self, filter: &str, change: i64) {
        if filter.starts_with('$') && (filter.starts_with("$SYS/") || filter.contains("/$SYS/")) {
            self.count += change;
            self.exist.store(self.count > 0, Ordering::Relaxed);
        }
    }
}
