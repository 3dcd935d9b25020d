//! The records that have failed since the last delivery. If a probe cannot write, only their pattern tells an outage from bad records
//! (ADR 0074).

use std::collections::BTreeSet;

use mqtt::Now;

/// So many records in a row of one key are a run.
const RUN_FROM: usize = 4;
/// Fewer keys than these may have filled the window by their own fault, with good records of others behind them.
const MANY_KEYS: usize = 10;
/// The pause after a vain scan doubles between these times.
const PAUSE_MS_MIN: u64 = 1_000;
const PAUSE_MS_MAX: u64 = 60_000;
/// Scans take at most one part in so many of the time. A receiver that recovers during one gets good records given up.
const SCAN_SHARE: u64 = 100;
const SCAN_MS: u64 = 250;

pub(crate) struct Stall {
    pub since: Now,
    /// Up to [`MANY_KEYS`] keys against which nothing has been proven.
    keys: BTreeSet<u64>,
    has_run: bool,
    /// As at the last failure: it was a time-out; further records could be read.
    pub is_slow: bool,
    pub has_room: bool,
    pause_ms: u64,
    pub scan_at: Now,
}

impl Stall {
    pub fn new(since: Now) -> Stall {
        Stall {
            since,
            keys: BTreeSet::new(),
            has_run: false,
            is_slow: false,
            has_room: true,
            pause_ms: PAUSE_MS_MIN,
            scan_at: since,
        }
    }

    /// So many records of a key have been given up or wait.
    pub fn add(&mut self, key: u64, records: usize) {
        if self.keys.len() < MANY_KEYS {
            self.keys.insert(key);
        }
        self.has_run |= records >= RUN_FROM;
    }

    /// One device may send nothing but nonsense. Several seldom do so together, and nonsense seldom makes a receiver hang.
    pub fn looks_like_outage(&self) -> bool {
        let keys = self.keys.len();
        self.has_run && (keys > 1 || self.is_slow) && (self.has_room || keys >= MANY_KEYS)
    }

    /// The time after which a scan tries no further record.
    pub fn scan_ms_max(&self, now: Now) -> u64 {
        SCAN_MS.max(now.since(self.since) / SCAN_SHARE)
    }

    pub fn note_vain_scan(&mut self, began: Now, now: Now) {
        self.scan_at = now.plus(self.pause_ms.max(SCAN_SHARE * now.since(began)));
        self.pause_ms = PAUSE_MS_MAX.min(2 * self.pause_ms);
    }
}
