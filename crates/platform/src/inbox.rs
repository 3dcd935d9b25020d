//! A multi-producer, single-consumer queue: a list under a short lock, with a wake-up only if the receiver may be asleep.
//!
//! Senders batch: one loop iteration of a shard costs one lock and one wake-up per receiver, however much it sends. The
//! queue enforces no limit; senders check [`Sender::bytes_waiting`] first.

use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use parking_lot::Mutex;

/// Maximum capacity in bytes of a message list that the inbox reuses. A list that grew larger during a load peak is freed.
const LIST_BYTES_KEPT: usize = 64 << 10;

/// Wakes the thread that owns an inbox.
pub trait Wake: Send + Sync {
    /// Ends the owner's wait, or its next wait if it is not waiting now.
    fn wake(&self);
}

impl Wake for mio::Waker {
    fn wake(&self) {
        // An eventfd write fails only when its counter is full, and then the owner is awake anyway.
        let _ = mio::Waker::wake(self);
    }
}

impl Wake for tokio::sync::Notify {
    fn wake(&self) {
        self.notify_one();
    }
}

impl<W: Wake> Wake for Arc<W> {
    fn wake(&self) {
        W::wake(self);
    }
}

thread_local! {
    /// The receivers that [`defer_wake_ups`] wakes when it returns; `None` outside of that function.
    static TO_WAKE: RefCell<Option<Vec<Arc<dyn Wake>>>> = const { RefCell::new(None) };
}

/// Runs `send`, and wakes the receivers only afterwards. Otherwise a receiver on the same CPU would run once per item.
pub fn defer_wake_ups(send: impl FnOnce()) {
    let outer = TO_WAKE.replace(Some(Vec::new()));
    send();
    TO_WAKE.replace(outer).into_iter().flatten().for_each(|owner| owner.wake());
}

fn wake(owner: &Arc<dyn Wake>) {
    TO_WAKE.with_borrow_mut(|later| match later {
        Some(later) => later.push(owner.clone()),
        None => owner.wake(),
    });
}

struct InboxState<T> {
    items: Mutex<Vec<T>>,
    bytes: AtomicUsize,
    /// True if no wake-up is needed: the owner has been woken, or checks the list before it sleeps.
    is_awake: AtomicBool,
    /// See [`Inbox::set_has_timer`].
    has_timer: AtomicBool,
    wake: Arc<dyn Wake>,
}

/// Sending half; cheap to clone.
pub struct Sender<T>(Arc<InboxState<T>>);

impl<T> Clone for Sender<T> {
    fn clone(&self) -> Self {
        Sender(self.0.clone())
    }
}

/// Receiving half, for the thread that owns the inbox.
pub struct Inbox<T>(Arc<InboxState<T>>);

/// Creates an inbox. `wake` wakes its owner.
pub fn inbox<T>(wake: Box<dyn Wake>) -> (Sender<T>, Inbox<T>) {
    let inner = Arc::new(InboxState {
        items: Mutex::new(Vec::new()),
        bytes: AtomicUsize::new(0),
        is_awake: AtomicBool::new(false),
        has_timer: AtomicBool::new(false),
        wake: wake.into(),
    });
    (Sender(inner.clone()), Inbox(inner))
}

impl<T> Sender<T> {
    /// Sends an item.
    pub fn send(&self, item: T) {
        self.send_sized(item, 0);
    }

    /// Sends an item that counts as `bytes` in [`Sender::bytes_waiting`] until the owner takes it.
    pub fn send_sized(&self, item: T, bytes: usize) {
        self.queue_sized(item, bytes);
        self.wake_owner();
    }

    /// Like [`Sender::send_sized`], but the owner takes the item only when something else wakes it.
    pub fn queue_sized(&self, item: T, bytes: usize) {
        let mut items = self.0.items.lock();
        items.push(item);
        self.0.bytes.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Sends an item that can wait for the owner's timer. The owner is woken only if it has none.
    pub fn send_for_timer(&self, item: T) {
        let mut items = self.0.items.lock();
        items.push(item);
        // Read under the lock: an owner that has withdrawn its timer checks the list afterwards, in `may_sleep`.
        let has_timer = self.0.has_timer.load(Ordering::Relaxed);
        drop(items);
        if !has_timer {
            self.wake_owner();
        }
    }

    fn wake_owner(&self) {
        if !self.0.is_awake.swap(true, Ordering::AcqRel) {
            wake(&self.0.wake);
        }
    }

    /// Returns the bytes of the items that the owner has not taken yet.
    pub fn bytes_waiting(&self) -> usize {
        self.0.bytes.load(Ordering::Relaxed)
    }
}

impl<T> Inbox<T> {
    /// Moves all items into `into`, which must be empty. Its capacity is reused.
    pub fn take(&self, into: &mut Vec<T>) {
        debug_assert!(into.is_empty(), "the caller has processed the items of the last call");
        if into.capacity() * size_of::<T>() > LIST_BYTES_KEPT {
            *into = Vec::new();
        }
        // Clear `is_awake` before reading the list: an item that is added after the read must wake the owner.
        self.0.is_awake.store(false, Ordering::Release);
        let mut items = self.0.items.lock();
        std::mem::swap(&mut *items, into);
        self.0.bytes.store(0, Ordering::Relaxed);
    }

    /// Suppresses wake-ups until [`Inbox::may_sleep`], while the owner is working.
    pub fn suppress_wakes(&self) {
        self.0.is_awake.store(true, Ordering::Relaxed);
    }

    /// Sets whether a timer will end the owner's next sleep early enough for the items of [`Sender::send_for_timer`].
    pub fn set_has_timer(&self, has_timer: bool) {
        self.0.has_timer.store(has_timer, Ordering::Relaxed);
    }

    /// Returns true if the inbox is empty. Items that are sent after this call wake the owner.
    pub fn may_sleep(&self) -> bool {
        self.0.is_awake.store(false, Ordering::Release);
        // No wake-up is lost: a sender that adds an item after this check takes the lock later, and so sees that `is_awake`
        // is false.
        self.0.items.lock().is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Count(AtomicUsize);

    impl Wake for Count {
        fn wake(&self) {
            self.0.fetch_add(1, Ordering::Relaxed);
        }
    }

    #[test]
    fn an_item_for_the_timer_wakes_only_an_owner_without_one() {
        let wakes = Arc::new(Count::default());
        let (sender, inbox) = inbox(Box::new(wakes.clone()));
        inbox.set_has_timer(true);
        sender.send_for_timer(1);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        inbox.set_has_timer(false);
        assert!(!inbox.may_sleep(), "the item is found before a sleep without a timer");
        sender.send_for_timer(2);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn many_items_arrive_in_order_with_one_wake_up() {
        let wakes = Arc::new(Count::default());
        let (sender, inbox) = inbox(Box::new(wakes.clone()));
        for n in 0..100 {
            sender.send_sized(n, 10);
        }
        assert_eq!((wakes.0.load(Ordering::Relaxed), sender.bytes_waiting()), (1, 1000));
        let mut taken = Vec::new();
        inbox.take(&mut taken);
        assert_eq!(taken, (0..100).collect::<Vec<_>>());
        assert_eq!(sender.bytes_waiting(), 0);
        sender.send(100);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 2);
    }

    #[test]
    fn a_wake_up_can_wait_for_the_last_item() {
        let wakes = Arc::new(Count::default());
        let (sender, _inbox) = inbox(Box::new(wakes.clone()));
        defer_wake_ups(|| {
            sender.send(1);
            sender.send(2);
            assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        });
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
    }

    #[test]
    fn a_working_owner_is_not_woken_and_checks_the_inbox_before_it_sleeps() {
        let wakes = Arc::new(Count::default());
        let (sender, inbox) = inbox(Box::new(wakes.clone()));
        inbox.suppress_wakes();
        sender.send(1);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 0);
        assert!(!inbox.may_sleep());
        inbox.take(&mut Vec::new());
        assert!(inbox.may_sleep());
        sender.send(2);
        assert_eq!(wakes.0.load(Ordering::Relaxed), 1);
    }
}
