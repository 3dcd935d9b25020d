//! The queue of a session. An unpacked [`Queue`] with one message takes over 300 bytes, and most offline clients have only a
//! few messages. Such short queues are packed into about 30 bytes for the first message, and 17 for each further message.

use std::borrow::Cow;

use crate::queues::backlog::ItemDeltaCodec;
use crate::queues::item::QueueItem;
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

    /// Appends items to a queue that is empty or packed, without unpacking it. Returns its earlier length. Returns `None` and
    /// changes nothing if it would get too long for that form, or if `fits` refuses its new length and bytes.
    #[inline]
    pub fn append_packed(
        &mut self,
        items: impl ExactSizeIterator<Item = QueueItem>,
        buffer: &mut Vec<u8>,
        fits: impl FnOnce(u64, u64) -> bool,
    ) -> Option<u64> {
        let (mut next, handed, mut rest) = match self {
            SessionQueue::Packed { next, handed, backlog } => (*next, *handed, &backlog[..]),
            SessionQueue::Open(queue) if !queue.has_limits() => (queue.next, queue.handed, &[][..]),
            SessionQueue::Open(_) => return None,
        };
        buffer.clear();
        buffer.extend_from_slice(rest);
        let (mut cursor, mut earlier, mut bytes) = (ItemDeltaCodec::default(), 0, 0);
        while !rest.is_empty() {
            (earlier, bytes) = (earlier + 1, bytes + cursor.decode_item(&mut rest)?.bytes());
        }
        let len = Some(earlier + items.len() as u64).filter(|len| *len <= PACKED_LEN_MAX)?;
        for item in items {
            cursor.encode_item(buffer, &QueueItem { position: next, ..item });
            (next, bytes) = (next + 1, bytes + item.bytes());
        }
        fits(len, bytes).then(|| {
            *self = SessionQueue::Packed { next, handed, backlog: buffer[..].into() };
            earlier
        })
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

#[cfg(test)]
mod tests {
    use consensus::Blob;

    use super::*;
    use crate::queues::item::JournalMessage;
    use crate::queues::queue::FlowControl;

    #[test]
    fn appending_to_the_packed_form_gives_the_same_queue() {
        let item = |n: u64| {
            let blob = Blob { address: 300 * n, len: 100, sum: n };
            let stored = JournalMessage { blob, created: 9 * n, expiry: None, retained: None, qos: 1 };
            QueueItem { stored: Some(stored), options: 1, ..QueueItem::default() }
        };
        let mut plain = Queue::default();
        (plain.next, plain.handed) = (70, 60);
        let (mut packed, buffer) = (SessionQueue::Open(plain.clone()), &mut Vec::new());
        for (earlier, new) in [(0, 1), (1, 3), (4, 4)] {
            let items = Vec::from_iter((earlier..earlier + new).map(item));
            assert_eq!(packed.append_packed(items.iter().copied(), buffer, |_, _| false), None);
            let fits = |len, bytes| (len, bytes) == (earlier + new, 100 * (earlier + new));
            assert_eq!(packed.append_packed(items.iter().copied(), buffer, fits), Some(earlier));
            items.into_iter().for_each(|item| _ = plain.push(item, FlowControl::Stopped));
            let view = packed.view(QueueLimits::default);
            assert!(view.iter(0).eq(plain.iter(0)) && (view.next, view.handed) == (plain.next, 60));
        }
        assert_eq!(packed.append_packed([item(9)].into_iter(), buffer, |_, _| true), None);
        assert_eq!(SessionQueue::Open(plain).append_packed([item(9)].into_iter(), buffer, |_, _| true), None);
    }
}
