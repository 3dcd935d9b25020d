//! The queue of an absent client keeps its limit. `acked.rs` checks that it has the right messages.

use config::OverflowPolicy;

use crate::quorum::history::{Audience, History};
use crate::quorum::plan::QueueLimit;
use crate::quorum::troubles::Troubles;
use crate::violation::{Verdict, require};

/// Messages that may be in flight when a queue begins to refuse.
const IN_FLIGHT_MAX: usize = 12;

/// The time at which the client has first tried to return.
#[derive(Default)]
pub struct FirstReturn(Option<u64>);

impl FirstReturn {
    pub fn note(&mut self, now: u64) {
        self.0.get_or_insert(now);
    }

    /// An import does not shorten a queue, and neither does the move of a session from memory. With `refuse` it also takes
    /// the acknowledged messages that relay queues have kept while its group was held up.
    pub fn holds(&self, history: &History, limit: QueueLimit, is_divided: bool, troubles: &Troubles) -> Verdict {
        let is_queued = |acknowledged_at: Option<u64>| acknowledged_at < self.0;
        let queued = history.acknowledged().filter(|(_, message)| is_queued(message.acknowledged_at));
        let count = queued.filter(|(_, message)| message.receivers.contains(&Audience::Limited)).count();
        let max = limit.len + if limit.overflow == OverflowPolicy::Refuse { IN_FLIGHT_MAX } else { 0 };
        let has_relays = is_divided && limit.overflow == OverflowPolicy::Refuse && troubles.hosts_since(0) >= 2;
        let is_excused = history.forks.any_since(0) || troubles.memory_mode.since(0) || has_relays;
        require(count <= max || is_excused, "queue-limit", || {
            format!("a queue has kept {count} messages with {limit:?}")
        })
    }
}
