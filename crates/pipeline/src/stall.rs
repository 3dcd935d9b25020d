//! Tracks the records that have failed since the last delivery. If a health probe cannot write, only the pattern of these
//! failures distinguishes an outage from bad records (ADR 0074).

use std::collections::BTreeSet;

use mqtt::Now;

/// An outage is considered only if at least this many consecutive records of one key have failed or wait behind a failure.
const RUN_FROM: usize = 4;
/// If the read window is full, an outage is assumed only with this many failing keys. The bad records of fewer keys could
/// fill the window and hide the good records of other keys.
pub(crate) const MANY_KEYS: usize = 10;
/// Minimum and maximum pause after a look-ahead scan that has delivered no record. The pause doubles after each such scan.
const PAUSE_MS_MIN: u64 = 1_000;
const PAUSE_MS_MAX: u64 = 60_000;
/// Look-ahead scans take at most 1/`SCAN_SHARE` of the time, because good records are rejected if the receiver recovers
/// during a scan.
const SCAN_SHARE: u64 = 100;
const SCAN_MS: u64 = 250;

pub(crate) struct FailureStreak {
    pub since: Now,
    /// Up to [`MANY_KEYS`] failing keys whose records have not been proven bad.
    keys: BTreeSet<u64>,
    has_run: bool,
    /// State at the last failure: whether it was a timeout (`is_slow`), and whether more records could be read (`has_room`).
    pub is_slow: bool,
    pub has_room: bool,
    pause_ms: u64,
    pub scan_at: Now,
}

impl FailureStreak {
    pub fn new(since: Now) -> FailureStreak {
        FailureStreak {
            since,
            keys: BTreeSet::new(),
            has_run: false,
            is_slow: false,
            has_room: true,
            pause_ms: PAUSE_MS_MIN,
            scan_at: since,
        }
    }

    /// Adds a failing key, of which `records` records have been given up or are waiting.
    pub fn add_failing_key(&mut self, key: u64, records: usize) {
        if self.keys.len() < MANY_KEYS {
            self.keys.insert(key);
        }
        self.has_run |= records >= RUN_FROM;
    }

    /// Returns true if the failures suggest an outage rather than bad records: several keys fail continuously, or the
    /// failures are timeouts.
    pub fn looks_like_outage(&self) -> bool {
        let keys = self.keys.len();
        self.has_run && (keys > 1 || self.is_slow) && (self.has_room || keys >= MANY_KEYS)
    }

    /// The maximum duration of a scan, after which it tries no further record.
    pub fn scan_ms_max(&self, now: Now) -> u64 {
        SCAN_MS.max(now.since(self.since) / SCAN_SHARE)
    }

    pub fn record_inconclusive_scan(&mut self, began: Now, now: Now) {
        self.scan_at = now.plus(self.pause_ms.max(SCAN_SHARE * now.since(began)));
        self.pause_ms = PAUSE_MS_MAX.min(2 * self.pause_ms);
    }
}
