//! The speed of a connection, by the clock of the Raft log. A connection gets about as many messages ahead as it has just taken. So a fast
//! one does not wait for commits, a slow one hoards nothing, and all together hold no more than the nodes deliver in a moment.

use serde::{Deserialize, Serialize};

const PERIOD_MS: u64 = 100;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Pace {
    period: u32,
    /// Messages that were taken in that period, and in the one before.
    taken: [u16; 2],
}

impl Pace {
    pub const NONE: Pace = Pace { period: 0, taken: [0; 2] };

    pub fn add(&mut self, messages: u64, time: u64) {
        *self = self.at(time);
        self.taken[0] = self.taken[0].saturating_add(messages.try_into().unwrap_or(u16::MAX));
    }

    pub fn recent(self, time: u64) -> usize {
        self.at(time).taken.into_iter().map(usize::from).sum()
    }

    fn at(self, time: u64) -> Pace {
        let period = (time / PERIOD_MS) as u32;
        match period.wrapping_sub(self.period) {
            0 => self,
            1 => Pace { period, taken: [0, self.taken[0]] },
            _ => Pace { period, taken: [0; 2] },
        }
    }
}
