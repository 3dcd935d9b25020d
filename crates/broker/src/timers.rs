//! Timers of sessions. A session has at most one timer that counts, its earliest. A later time costs nothing: the old timer
//! fires, finds nothing due, and is set again. So a packet that restarts the keep-alive touches nothing here.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use mqtt::Now;

use crate::shrink::Shrink;

/// The time of a timer that is not set.
pub(crate) const NEVER: Now = Now(u64::MAX);

/// Timers, the earliest first.
#[derive(Default)]
pub(crate) struct Timers {
    heap: BinaryHeap<Reverse<(Now, u32)>>,
}

impl Timers {
    pub(crate) fn shrink(&mut self) {
        self.heap.shrink();
    }

    /// Sets the timer of `key` to `at`, unless an earlier one is set. `armed` is the owner's note of the earliest timer.
    pub(crate) fn arm(&mut self, key: u32, at: Option<Now>, armed: &mut Now) {
        let Some(at) = at else { return };
        if at < *armed {
            self.heap.push(Reverse((at, key)));
            *armed = at;
        }
    }

    /// Drops outdated timers when they are most of all. Each client that comes and goes leaves one behind, which may be years
    /// ahead. `is_current`: whether the timer of that key and time counts.
    pub(crate) fn tidy(&mut self, keys: usize, is_current: impl Fn(u32, Now) -> bool) {
        if self.heap.len() > 4 * keys + 1024 {
            self.heap.retain(|Reverse((at, key))| is_current(*key, *at));
        }
    }

    /// Takes the next timer that is due. If it is the one that its owner has noted, the owner has to clear the note.
    pub(crate) fn due(&mut self, now: Now) -> Option<(Now, u32)> {
        let Reverse((at, key)) = *self.heap.peek()?;
        if at > now {
            return None;
        }
        self.heap.pop();
        Some((at, key))
    }

    #[cfg(test)]
    pub(crate) fn len(&self) -> usize {
        self.heap.len()
    }

    /// The time of the next timer.
    pub(crate) fn wake_at(&self) -> Option<Now> {
        self.heap.peek().map(|Reverse((at, _))| *at)
    }
}
