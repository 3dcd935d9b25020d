//! The queue of a session. An unpacked [`Queue`] with one message takes over 300 bytes, and most offline clients have only a
//! few messages. Such short queues are packed into about 30 bytes for the first message, and 17 for each further message.

use std::borrow::Cow;

use crate::queues::backlog::ItemDeltaCodec;
use crate::queues::limits::QueueLimits;
use crate::queues::pace::DeliveryRate;
use crate::queues::queue::Queue;

pub(crate) const PACKED_LEN_MAX: u64 = 8;

#[derive(Clone, Debug)]
pub(crate) enum SessionQueue {
    Open(Queue),
    /// A short queue in its packed form. The fields are those of [`Queue`], and the window is empty.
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
    pub fn view(&self, limits: impl FnOnce() -> QueueLimits) -> Cow<'_, Queue> {
        match self {
            SessionQueue::Open(queue) => Cow::Borrowed(queue),
            SessionQueue::Packed { next, handed, backlog } => Cow::Owned(unpack(*next, *handed, backlog, limits())),
        }
    }

    #[inline]
    pub fn unpacked_mut(&mut self, limits: impl FnOnce() -> QueueLimits) -> &mut Queue {
        if let SessionQueue::Packed { next, handed, backlog } = self {
            *self = SessionQueue::Open(unpack(*next, *handed, backlog, limits()));
        }
        let SessionQueue::Open(queue) = self else { unreachable!("the queue was just opened") };
        queue
    }

    /// Packs the queue to save memory. Does nothing unless the queue is short and idle.
    pub fn pack(&mut self) {
        let SessionQueue::Open(queue) = self else { return };
        if (1..=PACKED_LEN_MAX).contains(&queue.backlog.len)
            && queue.window.is_empty()
            && queue.pace == DeliveryRate::NONE
        {
            let (mut cursor, mut bytes) = (ItemDeltaCodec::default(), Vec::with_capacity(256));
            queue.backlog.iter(0).for_each(|item| cursor.encode_item(&mut bytes, &item));
            *self = SessionQueue::Packed { next: queue.next, handed: queue.handed, backlog: bytes[..].into() };
        }
    }
}

fn unpack(next: u64, handed: u64, mut bytes: &[u8], limits: QueueLimits) -> Queue {
    let (mut queue, mut cursor) = (Queue::default(), ItemDeltaCodec::default());
    (queue.next, queue.handed, queue.limits) = (next, handed, limits);
    queue.backlog = std::iter::from_fn(|| cursor.decode_item(&mut bytes)).collect();
    queue
}
