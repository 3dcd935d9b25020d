//! A long list of queue items in little memory: about 18 bytes each, as an item is delta-encoded against the previous item.
//! Copies share their blocks, and so do backlogs that have got the same broadcasts: see [`BlockPool`]. Images of the state
//! use the same encoding, so it is a format on disk and on the wire.

use std::cell::Cell;
use std::collections::VecDeque;
use std::hash::BuildHasher;
use std::ops::RangeInclusive;
use std::sync::{Arc, Weak};

use consensus::{Blob, codec};
use foldhash::fast::FixedState;
use hashbrown::HashMap;

use crate::queues::item::{AFTER_GAP, JournalMessage, QueueItem};

const BLOCK_BYTES: usize = 4 << 10;
const ITEM_BYTES_MAX: usize = 80;
/// On average, one in this many messages (chosen by hash) starts a new block. Backlogs with the same messages thus get the
/// same block boundaries, and can share their blocks.
const BOUNDARY_ODDS: u64 = 128;
/// A shared block of at least this size is not copied to append an item. A new block is started instead.
const COPIED_BYTES_MAX: usize = 2 << 10;
const POOL_BLOCKS_MAX: usize = 16_384;

/// The first byte of an item has the QoS of its message, and these flags.
const STORED: u8 = 4;
const EXPIRY: u8 = 8;
const RETAINED: u8 = 16;
const GROUP: u8 = 32;

/// State of the delta encoding of queue items: the values of the previous item.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct ItemDeltaCodec {
    position: u64,
    address: u64,
    created: u64,
}

impl ItemDeltaCodec {
    pub fn encode_item(&mut self, out: &mut Vec<u8>, item: &QueueItem) {
        let step = |last: &mut u64, next: u64| next.wrapping_sub(std::mem::replace(last, next)) as i64;
        let of_message =
            |s: JournalMessage| STORED | s.qos | s.expiry.map_or(0, |_| EXPIRY) | s.retained.map_or(0, |_| RETAINED);
        let has_group = item.group | item.affinity != 0;
        let flags = item.stored.map_or(0, of_message) | if has_group { GROUP } else { 0 };
        codec::put(out, &(flags, step(&mut self.position, item.position), item.options));
        if has_group {
            codec::put(out, &(item.group, item.affinity));
        }
        if let Some(JournalMessage { blob, created, expiry, retained, .. }) = item.stored {
            codec::put(out, &(step(&mut self.address, blob.address), step(&mut self.created, created), blob.len));
            out.extend_from_slice(&blob.sum.to_le_bytes());
            expiry.iter().for_each(|seconds| codec::put(out, seconds));
            retained.iter().for_each(|hash| codec::put(out, hash));
            self.address = self.address.wrapping_add(blob.len.into());
        }
    }

    /// Decodes the next item. Returns `None` at the end, or if the bytes are malformed.
    pub fn decode_item(&mut self, bytes: &mut &[u8]) -> Option<QueueItem> {
        let (flags, position, options): (u8, i64, u32) = codec::take(bytes)?;
        let (group, affinity) = if flags & GROUP == 0 { (0, 0) } else { codec::take(bytes)? };
        self.position = self.position.wrapping_add_signed(position);
        let mut item = QueueItem { position: self.position, stored: None, options, group, affinity };
        if flags & STORED != 0 {
            let (address, created, len, sum) = codec::take(bytes)?;
            let blob = Blob { address: self.address.wrapping_add_signed(address), len, sum: u64::from_le_bytes(sum) };
            (self.address, self.created) =
                (blob.address.wrapping_add(len.into()), self.created.wrapping_add_signed(created));
            let expiry = if flags & EXPIRY == 0 { None } else { Some(codec::take(bytes)?) };
            let retained = if flags & RETAINED == 0 { None } else { Some(codec::take(bytes)?) };
            item.stored = Some(JournalMessage { blob, created: self.created, expiry, retained, qos: flags & 3 });
        }
        Some(item)
    }
}

#[derive(Clone, Debug, Default)]
struct Block {
    bytes: Arc<Vec<u8>>,
    /// The byte offset of the first remaining item. `len` is the number of remaining items.
    start: u32,
    len: u16,
    /// False if no item has QoS 0.
    may_have_qos0: bool,
    /// True if the block's bytes have been deduplicated by a [`BlockPool`].
    is_pooled: bool,
    /// The delta-encoding state before the first remaining item. `last` is the state after the last item.
    first: ItemDeltaCodec,
    last: ItemDeltaCodec,
    /// A lower bound for the expiry times of the items in this block.
    expires_at: u64,
}

impl Block {
    fn iter(&self) -> impl Iterator<Item = QueueItem> {
        let (mut cursor, mut rest) = (self.first, &self.bytes[self.start as usize..]);
        std::iter::from_fn(move || cursor.decode_item(&mut rest))
    }

    fn needs_new_block_for(&self, item: &QueueItem) -> bool {
        let is_shared = self.bytes.len() >= COPIED_BYTES_MAX && Arc::strong_count(&self.bytes) > 1;
        // Equal messages have the same checksum but different addresses, so the hash uses both.
        let hash = |JournalMessage { blob, .. }| (blob.sum ^ blob.address).wrapping_mul(0x9e37_79b9_7f4a_7c15) >> 32;
        is_shared
            || self.bytes.len() + ITEM_BYTES_MAX > BLOCK_BYTES
            || item.stored.is_some_and(|stored| hash(stored) % BOUNDARY_ODDS == 0)
    }
}

/// Deduplicates recent blocks by a hash of their bytes. A burst of broadcasts then takes under 2 bytes per message and queue
/// (decisions/replication.md#crowds-of-absent-sessions).
#[derive(Default)]
pub(crate) struct BlockPool(HashMap<u64, Weak<Vec<u8>>, FixedState>);

impl BlockPool {
    fn intern(&mut self, block: &mut Block) {
        if self.0.len() >= POOL_BLOCKS_MAX {
            self.0.clear();
        }
        let known = self.0.entry(FixedState::default().hash_one(&block.bytes)).or_default();
        match known.upgrade().filter(|known| *known == block.bytes) {
            Some(known) => block.bytes = known,
            None => *known = Arc::downgrade(&block.bytes),
        }
        block.is_pooled = true;
    }
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Backlog {
    blocks: VecDeque<Block>,
    pub len: u64,
    /// Total size of the messages that the items refer to.
    pub bytes: u64,
    /// Number of items with QoS 0. `grouped` is the number of items from shared groups.
    pub qos0: u32,
    pub grouped: u32,
    /// Number of items with [`AFTER_GAP`].
    pub gaps: u32,
}

impl Backlog {
    pub const EMPTY: Backlog = Backlog { blocks: VecDeque::new(), len: 0, bytes: 0, qos0: 0, grouped: 0, gaps: 0 };

    pub fn push(&mut self, item: &QueueItem) {
        debug_assert!(self.blocks.is_empty() == (self.len == 0), "no block is empty");
        self.adjust_totals(item, 1);
        append(&mut self.blocks, item);
    }

    /// Deduplicates the changed blocks at the end of this backlog against equal blocks of other backlogs.
    pub fn dedup_tail_blocks(&mut self, pool: &mut BlockPool) {
        self.blocks.iter_mut().rev().take_while(|block| !block.is_pooled).for_each(|block| pool.intern(block));
    }

    /// Deduplicates all changed blocks of this backlog against equal blocks of other backlogs.
    pub fn dedup_all_blocks(&mut self, pool: &mut BlockPool) {
        self.blocks.iter_mut().filter(|block| !block.is_pooled).for_each(|block| pool.intern(block));
    }

    pub fn front(&self) -> Option<QueueItem> {
        self.blocks.front()?.iter().next()
    }

    pub fn pop(&mut self) -> Option<QueueItem> {
        let block = self.blocks.front_mut()?;
        let mut rest = &block.bytes[block.start as usize..];
        let item = block.first.decode_item(&mut rest)?;
        (block.start, block.len) = ((block.bytes.len() - rest.len()) as u32, block.len - 1);
        self.blocks.pop_front_if(|block| block.len == 0);
        self.adjust_totals(&item, -1);
        Some(item)
    }

    /// Removes and returns the items before `position`. The positions must be in ascending order.
    pub fn take_before(&mut self, position: u64) -> Backlog {
        let later = self.iter_from_position(position).collect();
        let mut earlier = std::mem::replace(self, later);
        earlier.retain_in_blocks(|block| block.last.position >= position, |item| item.position < position);
        earlier
    }

    /// Replaces the items with these positions, and returns their number. The positions must be in ascending order.
    pub fn replace(&mut self, positions: RangeInclusive<u64>, new: &[QueueItem]) -> u64 {
        let after = self.blocks.partition_point(|block| block.last.position <= *positions.end());
        let later = self.blocks.split_off((after + 1).min(self.blocks.len()));
        let touched = self.blocks.split_off(self.blocks.partition_point(|it| it.last.position < *positions.start()));
        let (mut items, mut count) = (touched.iter().flat_map(Block::iter).peekable(), 0);
        while let Some(item) = items.next_if(|item| item.position <= *positions.end()) {
            if positions.contains(&item.position) {
                self.adjust_totals(&item, -1);
                count += 1;
            } else {
                append(&mut self.blocks, &item);
            }
        }
        for item in new {
            self.adjust_totals(item, 1);
            append(&mut self.blocks, item);
        }
        items.for_each(|item| append(&mut self.blocks, &item));
        self.blocks.extend(later);
        count
    }

    pub fn prepend(&mut self, earlier: Backlog) {
        earlier.blocks.into_iter().rev().for_each(|block| self.blocks.push_front(block));
        (self.len, self.bytes) = (self.len + earlier.len, self.bytes + earlier.bytes);
        (self.qos0, self.grouped) = (self.qos0 + earlier.qos0, self.grouped + earlier.grouped);
        self.gaps += earlier.gaps;
    }

    /// Marks the first item as the one after dropped messages.
    pub fn mark_gap(&mut self) {
        if let Some(first) = self.pop() {
            self.prepend(std::iter::once(QueueItem { affinity: AFTER_GAP, ..first }).collect());
        }
    }

    /// Iterates over the items, without the first `skipped` items.
    pub fn iter(&self, mut skipped: usize) -> impl Iterator<Item = QueueItem> {
        let mut blocks = self.blocks.iter().peekable();
        while let Some(block) = blocks.next_if(|block| block.len as usize <= skipped) {
            skipped -= block.len as usize;
        }
        blocks.flat_map(Block::iter).skip(skipped)
    }

    pub fn block_count(&self) -> usize {
        self.blocks.len()
    }

    pub fn block_items(&self, index: usize) -> impl Iterator<Item = QueueItem> {
        self.blocks[index].iter()
    }

    /// Iterates over the items from `position` on. The positions must be in ascending order.
    pub fn iter_from_position(&self, position: u64) -> impl Iterator<Item = QueueItem> {
        let first = self.blocks.partition_point(|block| block.last.position < position);
        self.blocks.range(first..).flat_map(Block::iter).filter(move |item| item.position >= position)
    }

    pub fn retain(&mut self, stays: impl FnMut(&mut QueueItem) -> bool) {
        self.retain_in_blocks(|_| true, stays);
    }

    /// Adds a number to all positions.
    pub fn shift_positions(&mut self, step: u64) {
        for block in &mut self.blocks {
            (block.first.position, block.last.position) = (block.first.position + step, block.last.position + step);
        }
    }

    /// Drops the oldest QoS 0 items until at most `most` are left. If that needs a costly search past other items, `more`
    /// extra items are dropped, so that the next search comes later.
    pub fn drop_qos0(&mut self, most: u32, more: u32, mut dropped: impl FnMut(QueueItem)) {
        while self.qos0 > most && self.front().is_some_and(|first| first.qos() == 0) {
            self.pop().into_iter().for_each(&mut dropped);
        }
        if self.qos0 > most {
            let left = Cell::new(self.qos0 - most.saturating_sub(more));
            let stays = |item: &mut QueueItem| {
                let goes = item.qos() == 0 && left.get() > 0;
                if goes {
                    left.set(left.get() - 1);
                    dropped(*item);
                }
                !goes
            };
            self.retain_in_blocks(|block| block.may_have_qos0 && left.get() > 0, stays);
        }
    }

    /// False if [`Backlog::remove_expired`] would remove nothing at this time.
    pub fn may_lose_expired(&self, unix: u64) -> bool {
        (self.len, self.gaps) != (1, 1) && self.blocks.iter().any(|block| block.expires_at <= unix)
    }

    /// With `keeps_gaps`, the mark of a gap passes to the next item that stays. Without such an item, the expired one stays.
    pub fn remove_expired(&mut self, unix: u64, keeps_gaps: bool) {
        let marked = Cell::new(None);
        let stays = |item: &mut QueueItem| {
            let is_expired = item.expires_at() <= unix;
            if is_expired && keeps_gaps && item.is_after_gap() {
                marked.set(Some(*item));
            } else if !is_expired && marked.take().is_some() {
                item.affinity = AFTER_GAP;
            }
            !is_expired
        };
        self.retain_in_blocks(|block| block.expires_at <= unix || marked.get().is_some(), stays);
        marked.take().iter().for_each(|item| self.push(item));
    }

    /// Filters the items of the blocks that `is_searched` selects. The predicate `stays` may change only the affinity of an
    /// item.
    fn retain_in_blocks(
        &mut self,
        is_searched: impl Fn(&Block) -> bool,
        mut stays: impl FnMut(&mut QueueItem) -> bool,
    ) {
        for block in std::mem::take(&mut self.blocks) {
            if !is_searched(&block) {
                self.blocks.push_back(block);
                continue;
            }
            for mut item in block.iter() {
                self.adjust_totals(&item, -1);
                if stays(&mut item) {
                    self.adjust_totals(&item, 1);
                    append(&mut self.blocks, &item);
                }
            }
        }
    }

    fn adjust_totals(&mut self, item: &QueueItem, sign: i32) {
        self.len = self.len.wrapping_add_signed(sign.into());
        self.bytes = self.bytes.wrapping_add_signed(i64::from(sign) * item.bytes() as i64);
        self.qos0 = self.qos0.wrapping_add_signed(sign * i32::from(item.qos() == 0));
        self.grouped = self.grouped.wrapping_add_signed(sign * i32::from(item.group != 0));
        self.gaps = self.gaps.wrapping_add_signed(sign * i32::from(item.is_after_gap()));
        debug_assert!(u64::from(self.qos0.max(self.grouped)) <= self.len, "the totals count the same items");
    }
}

fn append(blocks: &mut VecDeque<Block>, item: &QueueItem) {
    if blocks.back().is_none_or(|block| block.needs_new_block_for(item)) {
        blocks.back_mut().and_then(|block| Arc::get_mut(&mut block.bytes)).into_iter().for_each(Vec::shrink_to_fit);
        if blocks.len() == blocks.capacity() {
            // Grow in small steps, as most queues are short.
            blocks.reserve_exact(1 + blocks.len() / 4);
        }
        // The bytes do not depend on the position of the first item.
        let first = ItemDeltaCodec { position: item.position, ..ItemDeltaCodec::default() };
        let bytes = Arc::new(Vec::with_capacity(2 * ITEM_BYTES_MAX));
        blocks.push_back(Block { bytes, first, last: first, expires_at: u64::MAX, ..Block::default() });
    }
    if let Some(block) = blocks.back_mut() {
        block.last.encode_item(Arc::make_mut(&mut block.bytes), item);
        block.may_have_qos0 |= item.qos() == 0;
        (block.len, block.expires_at) = (block.len + 1, block.expires_at.min(item.expires_at()));
        debug_assert!(block.bytes.len() <= BLOCK_BYTES, "no encoded item exceeds ITEM_BYTES_MAX");
        block.is_pooled = false;
    }
}

impl FromIterator<QueueItem> for Backlog {
    fn from_iter<I: IntoIterator<Item = QueueItem>>(items: I) -> Backlog {
        let mut backlog = Backlog::default();
        items.into_iter().for_each(|item| backlog.push(&item));
        backlog
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use model::routing::groups::Rng;

    fn item(rng: &mut Rng) -> QueueItem {
        let mut any = || rng.next_u64() >> rng.below(64);
        let blob = Blob { address: any(), len: any() as u32, sum: any() };
        let retained = std::num::NonZeroU64::new(any());
        let [expiry, group] = [(); 2].map(|()| Some(any() as u32).filter(|n| n % 2 == 1));
        let stored = (any() > 9).then_some(JournalMessage { blob, created: any(), expiry, retained, qos: 2 });
        let affinity = group.map_or(0, |_| any() as u32);
        QueueItem { position: any(), stored, options: any() as u32, group: group.unwrap_or(0), affinity }
    }

    #[test]
    fn backlogs_with_the_same_broadcasts_share_their_memory() {
        let (mut rng, mut pool) = (Rng::new(1), BlockPool::default());
        let own = |n: u64| (0..n % 3).map(|position| QueueItem { position, ..item(&mut Rng::new(n)) }).collect();
        let mut all: Vec<Backlog> = (0..100).map(own).collect();
        let broadcast = |n: u64, sum, position| {
            let blob = Blob { address: 200 * n, len: 100, sum };
            let stored = Some(JournalMessage { blob, created: n, expiry: None, retained: None, qos: 1 });
            QueueItem { position, stored, options: 1, ..QueueItem::default() }
        };
        let sums: Vec<u64> = (0..4_000).map(|_| rng.next_u64()).collect();
        for (sum, n) in sums.iter().zip(0..) {
            for (backlog, first) in all.iter_mut().zip(10..) {
                backlog.push(&broadcast(n, *sum, first + n));
                backlog.dedup_tail_blocks(&mut pool);
            }
        }
        let blocks = || all.iter().flat_map(|backlog| &backlog.blocks);
        let share = |block: &Block| size_of::<Block>() + block.bytes.capacity() / Arc::strong_count(&block.bytes);
        let bytes: usize = blocks().map(share).sum();
        assert!(bytes < 3 * 100 * 4_000, "{bytes}");
        assert!(all[7].iter_from_position(17).eq(sums.iter().zip(0..).map(|(sum, n)| broadcast(n, *sum, 17 + n))));
    }

    #[test]
    fn it_behaves_like_a_plain_list() {
        let mut pool = BlockPool::default();
        let (mut rng, mut backlog, mut plain) = (Rng::new(1), Backlog::default(), VecDeque::new());
        for _ in 0..300 {
            let (new, unix): (Vec<QueueItem>, _) =
                ((0..rng.below(200)).map(|_| item(&mut rng)).collect(), rng.below(1 << 30));
            let (copy, before) = (backlog.clone(), plain.clone());
            match rng.below(5) {
                0 => new.iter().for_each(|item| _ = (backlog.push(item), plain.push_back(*item))),
                1 => {
                    backlog.prepend(new.iter().copied().collect());
                    new.iter().rev().for_each(|item| plain.push_front(*item));
                }
                2 => _ = (backlog.remove_expired(unix, false), plain.retain(|item| item.expires_at() > unix)),
                _ => new.iter().for_each(|_| assert_eq!(backlog.pop(), plain.pop_front())),
            }
            backlog.dedup_all_blocks(&mut pool);
            assert!(copy.iter(0).eq(before) && backlog.iter(new.len()).eq(plain.iter().copied().skip(new.len())));
            assert_eq!((backlog.len, backlog.bytes), (plain.len() as u64, plain.iter().map(QueueItem::bytes).sum()));
        }
    }
}
