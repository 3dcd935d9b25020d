//! The number of routes that only replicated sessions have, in a divided cluster. No node has the sessions of all groups, but
//! each has their routes.

use std::time::Instant;

use broker::routing::routes::Interest;

/// The pause between two counts is at least this many times as long as the last count took.
const PAUSE_FACTOR: u32 = 100;

#[derive(Default)]
pub(crate) struct RouteCount {
    count: u64,
    /// The version of the routes that were counted, and the time before which they are not counted again.
    counted: Option<(u64, Instant)>,
}

impl RouteCount {
    pub fn update(&mut self, interest: &Interest) -> u64 {
        let began = Instant::now();
        if self.counted.is_none_or(|(version, next_at)| version != interest.version() && began >= next_at) {
            self.count = count_routes(interest);
            self.counted = Some((interest.version(), began + began.elapsed() * PAUSE_FACTOR));
        }
        self.count
    }
}

/// Counts the plain filters that only session groups want, and the shared groups with replicated members.
fn count_routes(interest: &Interest) -> u64 {
    let mut entries = interest.iter().peekable();
    let mut count = 0;
    while let Some(&(filter, _)) = entries.peek() {
        let (mut is_replicated, mut is_routed, mut last_group) = (false, false, None);
        while let Some((_, entry)) = entries.next_if(|(next, _)| *next == filter) {
            match (entry.group, entry.destination.is_log()) {
                (None, true) => is_replicated = true,
                (None, false) => is_routed = true,
                (Some(group), true) => count += u64::from(last_group.replace(group) != Some(group)),
                (Some(_), false) => {}
            }
        }
        count += u64::from(is_replicated && !is_routed);
    }
    count
}
