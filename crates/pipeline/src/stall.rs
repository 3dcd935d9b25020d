//! The failures since the last delivery, and the pace of the look-ahead scans among them (decisions/rules.md#bad-records).

use mqtt::Now;

/// A short scan finds a good record right behind a few bad ones. A long one gets past a whole run of bad records.
const SHORT_SCAN: ScanLimit = ScanLimit { records: 4, ms: 250 };
const LONG_SCAN_MS: u64 = 8_000;
/// Minimum pause after a scan that has delivered no record.
const PAUSE_MS_MIN: u64 = 4_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct ScanLimit {
    pub records: usize,
    /// The scan tries no further record after this time.
    pub ms: u64,
}

pub(crate) struct FailureStreak {
    pub since: Now,
    /// Number of keys that were failing at the last failure.
    pub failing_keys: usize,
    scan_at: Now,
    long_scan_at: Now,
}

impl FailureStreak {
    pub fn new(since: Now) -> FailureStreak {
        FailureStreak { since, failing_keys: 0, scan_at: since, long_scan_at: since }
    }

    /// The limit of a scan that begins now; `None` during the pause after the last one.
    pub fn scan_limit(&self, now: Now) -> Option<ScanLimit> {
        (now >= self.scan_at).then(|| if now >= self.long_scan_at { self.long_scan(now) } else { SHORT_SCAN })
    }

    /// Its time grows with the streak, so that no run of bad records is too long.
    pub fn long_scan(&self, now: Now) -> ScanLimit {
        ScanLimit { records: usize::MAX, ms: LONG_SCAN_MS.max(now.since(self.since) / 20) }
    }

    /// Scans take a small share of the time, because one record changes its place if the receiver recovers during a scan.
    pub fn record_inconclusive_scan(&mut self, limit: ScanLimit, began: Now, now: Now) {
        let took = now.since(began);
        self.scan_at = now.plus(PAUSE_MS_MIN.max(4 * took.min(SHORT_SCAN.ms + LONG_SCAN_MS / 2)));
        if limit != SHORT_SCAN {
            self.long_scan_at = now.plus((200 * took).min(100_000 + 20 * took));
        }
    }
}
