//! The queue in a session. An open [`Queue`] with one message takes over 300 bytes, and most absent clients have only a few messages.
//! These are packed into about 30 bytes for the first, and 17 for each further one.

use std::borrow::Cow;

use super::backlog::Cursor;
use super::pace::Pace;
use super::queue::{Limits, Queue};

pub(super) const PACKED_LEN_MAX: u64 = 8;

#[derive(Clone, Debug)]
pub(super) enum SessionQueue {
    Open(Queue),
    /// The fields are those of [`Queue`]. It has no window.
    Packed {
        next: u64,
        handed: u64,
        backlog: Box<[u8]>,
    },
}

impl Default for SessionQueue {
    fn default() -> SessionQueue {
        SessionQueue::Open(Queue::default())
    }
}

impl SessionQueue {
    #[inline]
    pub fn read(&self, limits: impl FnOnce() -> Limits) -> Cow<'_, Queue> {
        match self {
            SessionQueue::Open(queue) => Cow::Borrowed(queue),
            SessionQueue::Packed { next, handed, backlog } => {
                Cow::Owned(unpack(*next, *handed, backlog, limits()))
            }
        }
    }

    #[inline]
    pub fn open(&mut self, limits: impl FnOnce() -> Limits) -> &mut Queue {
        if let SessionQueue::Packed { next, handed, backlog } = self {
            *self = SessionQueue::Open(unpack(*next, *handed, backlog, limits()));
        }
        let SessionQueue::Open(queue) = self else { unreachable!("the queue was just opened") };
        queue
    }

    /// Does nothing unless the queue is short.
    pub fn pack(&mut self) {
        let SessionQueue::Open(queue) = self else { return };
        if (1..=PACKED_LEN_MAX).contains(&queue.backlog.len)
            && queue.window.is_empty()
            && queue.pace == Pace::NONE
        {
            let (mut cursor, mut bytes) = (Cursor::default(), Vec::with_capacity(256));
            queue.backlog.iter(0).for_each(|item| cursor.put(&mut bytes, &item));
            *self =
                SessionQueue::Packed { next: queue.next, handed: queue.handed, backlog: bytes[..].into() };
        }
    }
}

fn unpack(next: u64, handed: u64, mut bytes: &[u8], limits: Limits) -> Queue {
    let (mut queue, mut cursor) = (Queue::default(), Cursor::default());
    (queue.next, queue.handed, queue.limits) = (next, handed, limits);
    queue.backlog = std::iter::from_fn(|| cursor.take(&mut bytes)).collect();
    queue
}
