//! A value with one writer and many readers that never wait: the readers see one copy while the writer changes the other.
//!
//! A change is applied twice, once to each copy; the value itself is never copied. Readers borrow the visible copy for at
//! most one iteration of their loop, so the hidden copy is soon free for the writer.

use std::sync::Arc;

use arc_swap::ArcSwap;

/// The readers' handle; cheap to clone.
pub type Reader<T> = Arc<ArcSwap<T>>;

/// The writer's handle.
pub struct DoubleBuffer<T, C> {
    visible: Reader<T>,
    hidden: Arc<T>,
    apply: fn(&mut T, &C),
    /// Changes that are in the visible copy and not yet in the hidden one.
    behind: Vec<C>,
    /// Changes that are in neither copy.
    waiting: Vec<C>,
    /// Number of `publish` calls that have changed the visible copy.
    published: u64,
}

impl<T, C> DoubleBuffer<T, C> {
    /// Creates a buffer from two equal copies. `apply` applies one change, and must have the same effect on both copies.
    pub fn new(one: T, other: T, apply: fn(&mut T, &C)) -> DoubleBuffer<T, C> {
        DoubleBuffer {
            visible: Arc::new(ArcSwap::from_pointee(one)),
            hidden: Arc::new(other),
            apply,
            behind: Vec::new(),
            waiting: Vec::new(),
            published: 0,
        }
    }

    /// Returns a handle for readers.
    pub fn reader(&self) -> Reader<T> {
        self.visible.clone()
    }

    /// Queues a change for the next [`DoubleBuffer::publish`].
    pub fn queue_change(&mut self, change: C) {
        self.waiting.push(change);
    }

    /// Returns the version that contains all changes queued so far. Compare it with [`DoubleBuffer::version_seen_by_all`].
    pub fn latest_version(&self) -> u64 {
        self.published + u64::from(!self.waiting.is_empty())
    }

    /// Returns the oldest version that any reader may still be using.
    pub fn version_seen_by_all(&mut self) -> u64 {
        // While a reader holds the hidden copy, that reader may still see the previous version.
        self.published - u64::from(self.published > 0 && Arc::get_mut(&mut self.hidden).is_none())
    }

    /// Makes the queued changes visible. Returns `false` if a reader still uses the hidden copy; the changes stay queued, so
    /// call again soon.
    pub fn publish(&mut self) -> bool {
        if self.waiting.is_empty() {
            return true;
        }
        let Some(hidden) = Arc::get_mut(&mut self.hidden) else { return false };
        for change in self.behind.drain(..) {
            (self.apply)(hidden, &change);
        }
        for change in &self.waiting {
            (self.apply)(hidden, change);
        }
        std::mem::swap(&mut self.behind, &mut self.waiting);
        self.hidden = self.visible.swap(self.hidden.clone());
        self.published += 1;
        true
    }

    /// Applies the last changes to the hidden copy too, unless a reader still uses it. This frees the data that they
    /// removed.
    pub fn shrink(&mut self) {
        if let Some(hidden) = Arc::get_mut(&mut self.hidden) {
            std::mem::take(&mut self.behind).iter().for_each(|change| (self.apply)(hidden, change));
            self.waiting.shrink_to_fit();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn readers_see_whole_batches_and_a_slow_reader_only_delays_the_writer() {
        let mut sum: DoubleBuffer<u64, u64> = DoubleBuffer::new(0, 0, |sum, change| *sum += change);
        let reader = sum.reader();
        sum.queue_change(1);
        sum.queue_change(2);
        assert_eq!(**reader.load(), 0);
        assert!(sum.publish());
        assert_eq!(**reader.load(), 3);

        let held = reader.load_full();
        sum.queue_change(10);
        assert_eq!((sum.latest_version(), sum.version_seen_by_all()), (2, 1));
        assert!(sum.publish(), "the hidden copy is free");
        assert_eq!(
            (sum.latest_version(), sum.version_seen_by_all()),
            (2, 1),
            "a reader still holds the earlier edition"
        );
        sum.queue_change(100);
        assert!(!sum.publish(), "the hidden copy is still read");
        assert_eq!((*held, **reader.load()), (3, 13));
        drop(held);
        assert_eq!((sum.latest_version(), sum.version_seen_by_all()), (3, 2));
        assert!(sum.publish());
        assert_eq!(**reader.load(), 113);
        sum.queue_change(1000);
        assert!(sum.publish());
        assert_eq!(**reader.load(), 1113);
    }

    #[test]
    fn shrinking_applies_each_change_once_and_publishes_none() {
        let mut sum: DoubleBuffer<u64, u64> = DoubleBuffer::new(0, 0, |sum, change| *sum += change);
        let held = sum.reader().load_full();
        sum.queue_change(1);
        assert!(sum.publish());
        sum.queue_change(10);
        sum.shrink();
        assert_eq!(*held, 0);
        drop(held);
        sum.shrink();
        assert_eq!((*sum.hidden, **sum.reader().load()), (1, 1));
        assert!(sum.publish());
        assert_eq!(**sum.reader().load(), 11);
    }
}
