//! The clocks of a node: monotonic time, wall-clock time, and hybrid logical timestamps (stamps) that order writes.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Instant;

use cluster::{NodeId, Stamp};
use mqtt::{Epoch, Now};

/// The clocks of a node. Its stamps increase across all threads.
pub struct Clock {
    started: Instant,
    started_at: Epoch,
    last: AtomicU64,
    node: AtomicU64,
}

impl Clock {
    /// Creates the clock of the node with that id.
    pub fn new(node: NodeId) -> Clock {
        let clock = Clock {
            started: Instant::now(),
            started_at: Clock::epoch(),
            last: AtomicU64::new(0),
            node: AtomicU64::new(0),
        };
        clock.set_node(node);
        clock
    }

    /// Sets the node id that future timestamps carry.
    pub fn set_node(&self, node: NodeId) {
        let mut head = [0; 8];
        head.copy_from_slice(&node.0[..8]);
        self.node.store(u64::from_be_bytes(head), Ordering::Relaxed);
    }

    /// Returns the milliseconds since the start of the process.
    pub fn now(&self) -> Now {
        // Start at 1, because some callers use 0 for "never".
        Now(self.started.elapsed().as_millis() as u64 + 1)
    }

    /// Returns the wall-clock time.
    pub fn epoch() -> Epoch {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH);
        Epoch(since.map_or(0, |d| d.as_millis() as u64))
    }

    /// Returns the wall-clock time in seconds.
    pub fn epoch_secs() -> u64 {
        Clock::epoch().0 / 1_000
    }

    /// Returns the wall-clock time without its jumps since the start of the process.
    pub fn steady_epoch(&self) -> Epoch {
        Epoch(self.started_at.0 + self.started.elapsed().as_millis() as u64)
    }

    /// Returns the monotonic time and the wall-clock time as the type that the `cluster` crate uses.
    pub fn cluster_now(&self) -> cluster::Now {
        cluster::Now::new(self.now().0, Clock::epoch().0)
    }

    /// Returns a stamp later than all stamps that were created or observed before. Its lower 16 bits start with the fraction
    /// of the millisecond, so that stamps of different nodes are ordered as precisely as their clocks allow.
    pub fn stamp(&self) -> Stamp {
        let since = std::time::SystemTime::now().duration_since(std::time::UNIX_EPOCH).unwrap_or_default();
        let fraction = u64::from(since.subsec_nanos() % 1_000_000) * 65_536 / 1_000_000;
        let wall = (since.as_millis() as u64) << 16 | fraction;
        let before = self.last.try_update(Ordering::Relaxed, Ordering::Relaxed, |last| Some(wall.max(last + 1)));
        let last = before.unwrap_or_default();
        Stamp { time: wall.max(last + 1), node: self.node.load(Ordering::Relaxed) }
    }

    /// Makes future timestamps greater than `stamp` from another node, unless that node's clock is over a minute ahead.
    pub fn observe(&self, stamp: Stamp, epoch: Epoch) {
        if stamp.unix_millis() <= epoch.0 + cluster::maps::SKEW_MAX {
            self.last.fetch_max(stamp.time, Ordering::Relaxed);
        }
    }
}
