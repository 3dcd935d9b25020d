//! The delivery rate of a connection, by the clock of the Raft log. A connection prefetches about as many messages as it has
//! just acknowledged. So a fast client does not wait for commits, a slow client prefetches little, and all together hold no
//! more than the nodes deliver in a moment.

use model::timing::replica::RATE_PERIOD_MS;
use serde::{Deserialize, Serialize};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct DeliveryRate {
    period: u32,
    /// Number of messages that the client has taken in the period `period`, and in the period before.
    taken: [u16; 2],
}

impl DeliveryRate {
    pub const NONE: DeliveryRate = DeliveryRate { period: 0, taken: [0; 2] };

    pub fn add(&mut self, messages: u64, time: u64) {
        *self = self.advanced_to(time);
        self.taken[0] = self.taken[0].saturating_add(messages.try_into().unwrap_or(u16::MAX));
    }

    pub fn recent_count(self, time: u64) -> usize {
        self.advanced_to(time).latest_count()
    }

    /// The recent count at the last acknowledgement.
    pub fn latest_count(self) -> usize {
        self.taken.into_iter().map(usize::from).sum()
    }

    fn advanced_to(self, time: u64) -> DeliveryRate {
        let period = (time / RATE_PERIOD_MS) as u32;
        match period.wrapping_sub(self.period) {
            0 => self,
            1 => DeliveryRate { period, taken: [0, self.taken[0]] },
            _ => DeliveryRate { period, taken: [0; 2] },
        }
    }
}
