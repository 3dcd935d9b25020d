//! The stream of numbered frames from an upstream to one guest. If the guest falls behind, it first gets addresses instead of
//! messages, and then has to subscribe anew.

use std::collections::{BTreeMap, VecDeque};

use consensus::codec::{self, Raw};

use super::notices::{CommonNotice, ShardNotice};
use super::wire::{FeedItem, Frame};
use crate::notice::Notice;
use crate::queues::item::{Delivery, QueueItem};
use crate::request::ConnAddress;

/// Size at which a frame is closed.
const FRAME_BYTES: usize = 256 << 10;
/// Maximum bytes that are sent but not confirmed. A guest confirms at least every `CONFIRM_BYTES`.
const WINDOW_BYTES: usize = 2 << 20;
pub(super) const CONFIRM_BYTES: usize = WINDOW_BYTES / 8;
/// Unconfirmed bytes, sent or not, above which a delivery carries only the address of its message.
const INLINE_BYTES: usize = 4 << 20;
/// Unsent bytes above which the subscription ends. The state and the replies do not count: see [`Feed::excuse`].
const QUEUE_BYTES_MAX: usize = 16 << 20;

#[derive(Default)]
pub(crate) struct Feed {
    /// Deliveries that are not encoded yet. Queues append to this list as they do to the notices of a local shard.
    pub deliveries: Vec<Notice>,
    /// The items of the open frame, and the numbers of its messages by their addresses.
    items: Vec<u8>,
    messages: BTreeMap<u64, u32>,
    /// The closed frames, each with the index of the last entry that it may cover. That index is set at the end of the turn.
    queue: VecDeque<(Vec<u8>, Option<u64>)>,
    queued_bytes: usize,
    excused_bytes: usize,
    /// The sizes of the frames that are sent but not confirmed, and their sum.
    unconfirmed: VecDeque<usize>,
    unconfirmed_bytes: usize,
    sent: u64,
}

impl Feed {
    pub(super) fn push(&mut self, item: &FeedItem<'_>) {
        self.encode_deliveries();
        self.encode(item);
    }

    /// Adds a notice for one shard of the guest.
    pub fn notify_shard(&mut self, shard: u16, notice: Notice) {
        let notice = ShardNotice::from_notice(notice);
        debug_assert!(notice.is_some(), "each notice for a guest has a form on the wire");
        notice.into_iter().for_each(|notice| self.push(&FeedItem::ForShard(shard, notice)));
    }

    /// Adds a notice for all shards of the guest.
    pub fn notify_all_shards(&mut self, notice: &Notice) {
        let notice = CommonNotice::from_notice(notice);
        debug_assert!(notice.is_some(), "each notice for a guest has a form on the wire");
        notice.into_iter().for_each(|notice| self.push(&FeedItem::ForAll(notice)));
    }

    /// Adds items that do not count towards `QUEUE_BYTES_MAX`. They have their own limits, and ending the subscription would not
    /// help: the next one would send them again.
    pub(super) fn excuse(&mut self, add: impl FnOnce(&mut Feed)) {
        self.encode_deliveries();
        let before = self.unsent_bytes();
        add(self);
        self.excused_bytes += self.unsent_bytes() - before;
    }

    pub(super) fn unsent_bytes(&self) -> usize {
        self.queued_bytes + self.items.len()
    }

    pub(super) fn has_new_items(&self) -> bool {
        !self.deliveries.is_empty() || !self.items.is_empty() || self.queue.back().is_some_and(|last| last.1.is_none())
    }

    pub(super) fn has_overflowed(&self) -> bool {
        self.queued_bytes > QUEUE_BYTES_MAX + self.excused_bytes
    }

    fn encode_deliveries(&mut self) {
        if self.deliveries.is_empty() {
            return;
        }
        let mut all = std::mem::take(&mut self.deliveries);
        for notice in all.drain(..) {
            debug_assert!(matches!(notice, Notice::Deliver(..)), "queues add only deliveries");
            if let Notice::Deliver(to, delivery) = notice {
                self.encode_delivery(to, delivery);
            }
        }
        all.shrink_to(1_024);
        self.deliveries = all;
    }

    fn encode_delivery(&mut self, to: ConnAddress, Delivery { item, message }: Delivery) {
        let number =
            item.stored.zip(message).and_then(|(stored, it)| self.add_message(stored.blob.address, it.as_bytes()));
        let QueueItem { position, options, group, affinity, .. } = item;
        let group_and_affinity = u64::from(affinity) << 32 | u64::from(group);
        self.encode(&match number {
            Some(message) => FeedItem::Deliver { to, position, options, group_and_affinity, message },
            None => FeedItem::ForShard(to.shard, ShardNotice::Deliver(to, item)),
        });
    }

    /// Returns the number of a message in the open frame; `None` if the guest has to read the message later.
    fn add_message(&mut self, address: u64, bytes: &[u8]) -> Option<u32> {
        if let Some(number) = self.messages.get(&address) {
            return Some(*number);
        }
        if self.unconfirmed_bytes + self.unsent_bytes() + bytes.len() > INLINE_BYTES {
            return None;
        }
        if self.items.len() >= FRAME_BYTES {
            self.close_frame();
        }
        let number = self.messages.len() as u32;
        self.messages.insert(address, number);
        codec::put(&mut self.items, &FeedItem::Message(address, Raw(bytes)));
        Some(number)
    }

    fn encode(&mut self, item: &FeedItem<'_>) {
        codec::put(&mut self.items, item);
        // A frame with messages may grow larger, so that a large message is sent once for all its subscribers.
        if self.items.len() >= FRAME_BYTES + if self.messages.is_empty() { 0 } else { 2 * INLINE_BYTES } {
            self.close_frame();
        }
    }

    fn close_frame(&mut self) {
        self.messages.clear();
        if !self.items.is_empty() {
            self.queued_bytes += self.items.len();
            self.queue.push_back((std::mem::take(&mut self.items), None));
        }
    }

    /// Ends a turn whose items come from entries up to the index `reach`.
    pub(super) fn end_turn(&mut self, reach: u64) {
        self.encode_deliveries();
        self.close_frame();
        self.queue.iter_mut().rev().take_while(|frame| frame.1.is_none()).for_each(|frame| frame.1 = Some(reach));
    }

    /// Returns the next frame, if the window has space for it.
    pub(super) fn next_frame(&mut self, id: u32) -> Option<Vec<u8>> {
        let (items, reach) = self.queue.pop_front_if(|_| self.unconfirmed_bytes < WINDOW_BYTES)?;
        debug_assert!(reach.is_some(), "a frame leaves only after its turn has ended");
        self.queued_bytes -= items.len();
        self.excused_bytes = self.excused_bytes.min(self.queued_bytes);
        Some(self.number_frame(id, reach.unwrap_or_default(), &items))
    }

    /// Returns a frame without items. It shows the guest that the upstream is alive, and whether frames were lost.
    pub(super) fn heartbeat(&mut self, id: u32) -> Vec<u8> {
        self.number_frame(id, 0, &[])
    }

    fn number_frame(&mut self, id: u32, reach: u64, items: &[u8]) -> Vec<u8> {
        let frame = Frame::Feed { id, number: self.sent, reach }.encode(items);
        (self.sent, self.unconfirmed_bytes) = (self.sent + 1, self.unconfirmed_bytes + frame.len());
        self.unconfirmed.push_back(frame.len());
        frame
    }

    /// Records that the guest has received this many frames.
    pub(super) fn confirm(&mut self, received: u64) {
        let count = (self.unconfirmed.len() as u64).saturating_sub(self.sent.saturating_sub(received));
        self.unconfirmed_bytes -= self.unconfirmed.drain(..count as usize).sum::<usize>();
        debug_assert!(
            self.unconfirmed.is_empty() == (self.unconfirmed_bytes == 0),
            "the size counts the frames in flight"
        );
    }
}

#[cfg(test)]
mod tests {
    use consensus::Blob;
    use mqtt::{Epoch, MessageRef, Properties, QoS};

    use super::*;
    use crate::queues::item::JournalMessage;

    /// Delivers the message with this number to some connections, and returns the size of the message.
    fn deliver(feed: &mut Feed, number: u64, payload: usize, connections: u32) -> usize {
        let view = MessageRef {
            topic: "t",
            payload: &vec![7; payload],
            properties: Properties::NONE,
            qos: QoS::AtLeastOnce,
            retain: false,
            created: Epoch(1),
            expiry: None,
            publisher: b"p",
        };
        let message = view.to_message();
        let stored = Some(JournalMessage::new(Blob::new((1 << 33) + (number << 20), message.as_bytes()), &view));
        let item = QueueItem { position: 100_000 + number, stored, options: 1, ..QueueItem::default() };
        for slot in 0..connections {
            let to = ConnAddress { shard: 3, slot: 5_000 + slot, serial: 1_000_000 };
            feed.deliveries.push(Notice::Deliver(to, Delivery { item, message: Some(message.clone()) }));
        }
        message.as_bytes().len()
    }

    fn send(feed: &mut Feed) -> usize {
        feed.end_turn(1);
        std::iter::from_fn(|| feed.next_frame(1)).map(|frame| frame.len()).sum()
    }

    #[test]
    fn a_delivery_costs_one_copy_of_its_message_and_a_few_bytes() {
        let mut feed = Feed::default();
        let messages: usize = (0..100).map(|number| deliver(&mut feed, number, 200, 1)).sum();
        assert!(send(&mut feed) <= messages + 100 * 22);
        let large = deliver(&mut feed, 100, 1 << 20, 1_000);
        assert!(send(&mut feed) <= large + 1_000 * 14);
    }

    #[test]
    fn a_guest_that_confirms_nothing_gets_addresses_and_then_overflows_its_feed() {
        let (mut feed, mut sent) = (Feed::default(), 0);
        for number in 0..100 {
            deliver(&mut feed, number, 100_000, 1);
            sent += send(&mut feed);
        }
        assert!(sent < WINDOW_BYTES + FRAME_BYTES && sent + feed.unsent_bytes() < INLINE_BYTES + 10_000);
        feed.excuse(|feed| feed.push(&FeedItem::AllIds(Raw(&vec![0; QUEUE_BYTES_MAX]))));
        assert!(send(&mut feed) == 0 && !feed.has_overflowed());
        feed.push(&FeedItem::MoreIds(Raw(&vec![0; QUEUE_BYTES_MAX])));
        assert!(send(&mut feed) == 0 && feed.has_overflowed());
        feed.confirm(u64::MAX);
        assert!(send(&mut feed) > 0);
    }
}
