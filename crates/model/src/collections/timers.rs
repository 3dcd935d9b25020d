//! Timers of sessions. Only the earliest timer of a session is in effect. Postponing costs nothing: the old timer fires,
//! finds nothing due, and is set again. So a packet that restarts the keep-alive touches nothing here.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use mqtt::Now;

use crate::collections::shrink::Shrink;

/// The time of a timer that is not set.
pub const NEVER: Now = Now(u64::MAX);

/// Timers, the earliest first.
#[derive(Default)]
pub struct Timers {
    heap: BinaryHeap<Reverse<(Now, u32)>>,
}

impl Timers {
    pub fn shrink(&mut self) {
        self.heap.shrink();
    }

    /// Sets the timer of `key` to `at`, unless an earlier timer is set. `armed` is the caller's record of the earliest timer
    /// of `key`, and is updated.
    pub fn arm(&mut self, key: u32, at: Option<Now>, armed: &mut Now) {
        let Some(at) = at else { return };
        if at < *armed {
            self.heap.push(Reverse((at, key)));
            *armed = at;
        }
    }

    /// Drops outdated timers when they are the large majority. Each client that comes and goes leaves a timer behind, which
    /// may be years ahead. `is_current` tells whether the timer with that key and time is still in effect.
    pub fn drop_outdated(&mut self, keys: usize, is_current: impl Fn(u32, Now) -> bool) {
        if self.heap.len() > 4 * keys + 1024 {
            self.heap.retain(|Reverse((at, key))| is_current(*key, *at));
        }
    }

    /// Takes the next due timer, as time and key. The caller must reset the key's `armed` value if it equals that time.
    pub fn pop_due(&mut self, now: Now) -> Option<(Now, u32)> {
        let Reverse((at, key)) = *self.heap.peek()?;
        if at > now {
            return None;
        }
        self.heap.pop();
        Some((at, key))
    }

    /// The number of entries, with the outdated ones.
    pub fn entry_count(&self) -> usize {
        self.heap.len()
    }

    /// The time of the next timer.
    pub fn wake_at(&self) -> Option<Now> {
        self.heap.peek().map(|Reverse((at, _))| *at)
    }
}
