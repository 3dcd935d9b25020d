//! The rate at which a leader sends from its disk.

/// Capacity of the token bucket in bytes.
const BURST_BYTES: i64 = 8 << 20;

/// A token bucket for the bytes that a leader sends from its disk. Each byte appended to the Raft log adds a token too, so
/// that a lagging replica always catches up.
pub(crate) struct SendBudget {
    bytes: i64,
    /// The time and the end of the journal at the last refill.
    refilled: Option<(u64, u64)>,
    /// The capacity of the bucket, unless a tenth of a second gives more.
    burst: i64,
}

impl SendBudget {
    /// The groups of a node send one after the other, so a placed group must not save up tokens while it waits.
    pub fn new(is_placed: bool) -> SendBudget {
        SendBudget { bytes: 0, refilled: None, burst: if is_placed { 0 } else { BURST_BYTES } }
    }

    pub fn has_credit(&self) -> bool {
        self.bytes >= 0
    }

    pub fn spend(&mut self, bytes: u64) {
        self.bytes -= bytes as i64;
    }

    pub fn refill(&mut self, rate: Option<u64>, now: u64, end: u64) {
        let (time, earlier) = self.refilled.replace((now, end)).unwrap_or((now, end));
        let Some(rate) = rate else { return self.bytes = 0 };
        let gain = rate.saturating_mul(now.saturating_sub(time)).div_ceil(1_000) + (end - earlier);
        self.bytes = self.bytes.saturating_add_unsigned(gain).min(self.burst.max((rate / 10) as i64));
    }
}
