//! The blocks of streams, and the positions of their persistent readers (decisions/streams.md#a-stream-is-a-session-without-a-client).

use consensus::codec::Raw;
use consensus::{Blob, JournaledBytes};
use model::DropReason;
use mqtt::message::EncodedMessage;
use streams::cursor::Cursor;
use streams::declaration::{StreamTerms, Terms};
use streams::log::{Extent, Form, ItemId};

use super::Sessions;
use crate::declared::Declared;
use crate::queues::item::{ArrivingMessage, JournalMessage, QueueItem};
use crate::queues::walk::QueueOwner;
use crate::request::{CheckedMessageBytes, Subscription};

/// Maximum number of blocks that one request drops.
const TRIMMED_MAX: usize = 32_768;

impl Sessions {
    pub(super) fn seal(
        &mut self,
        slot: u32,
        mut own: Declared,
        [first, last]: [ItemId; 2],
        blocks: &[(u64, u16, Raw<'_>)],
        proposal: JournaledBytes<'_>,
    ) {
        let item_at = |position| self.table[slot].queue().iter_from_position(position).next().map(|it| it.item_id());
        let is_valid = item_at(own.extent.sealed_until) == Some(first)
            && item_at(last.position) == Some(last)
            && blocks.is_sorted_by(|a, b| a.0 < b.0)
            && blocks.first().zip(blocks.last()).is_some_and(|(a, z)| a.0 >= first.position && z.0 == last.position);
        if !is_valid {
            return;
        }
        // The `affinity` of a sealed item is its time by the clock of the Raft log, in seconds.
        let like = QueueItem { affinity: self.at.time.div_ceil(1_000) as u32, ..QueueItem::default() };
        let sealed = Vec::from_iter(blocks.iter().map(|&(position, count, bytes)| {
            sealed_item(QueueItem { position, ..like }, Form::Block(count), bytes, proposal)
        }));
        sealed.iter().for_each(|item| count_item(&mut own.extent, item, 1));
        own.extent.sealed_until = last.position + 1;
        let removed =
            self.change_queue(slot, |editor| editor.queue.backlog.replace(first.position..=last.position, &sealed));
        self.spend_budget(removed / 8);
        self.trim_stream(slot, own, u64::MAX);
    }

    pub(super) fn add_index(
        &mut self,
        slot: u32,
        mut own: Declared,
        last: ItemId,
        index: Raw<'_>,
        proposal: JournaledBytes<'_>,
    ) {
        let (queue, is_covered) = (self.table[slot].queue(), |it: &QueueItem| it.position <= last.position);
        let blocks = Vec::from_iter(queue.iter_from_position(own.extent.indexed_until).take_while(is_covered));
        let Some(&block) = blocks.last().filter(|it| it.item_id() == last && it.form() != Form::Message) else {
            return;
        };
        let index = sealed_item(block, Form::Index, index, proposal);
        count_item(&mut own.extent, &index, 1);
        own.extent.indexed_until = last.position + 1;
        own.extent.unindexed_blocks -= blocks.len() as u64;
        self.change_queue(slot, |editor| editor.queue.backlog.replace(last.position..=last.position, &[block, index]));
        self.trim_stream(slot, own, u64::MAX);
    }

    /// Drops the blocks beyond the limits of a stream and beyond `bytes_max`, and stores `own`. A block is too old only if both clocks
    /// say so. Returns the number of the dropped messages.
    pub(super) fn trim_stream(&mut self, slot: u32, mut own: Declared, bytes_max: u64) -> u64 {
        let Terms::Stream(terms) = own.declaration.terms else { return 0 };
        let (age_max, before, at) = (u64::from(terms.max_age_secs), own.extent.messages, self.at);
        let bytes_max =
            if terms.refuses { u64::MAX } else { self.counters.room.resolve(terms.max_bytes).min(bytes_max) };
        let has_version_6 = self.has_version_6();
        let is_old = |item: &QueueItem| {
            let stored_at = if has_version_6 { item.stored_at((at.time, at.unix)) } else { item.position / 1_000 };
            age_max > 0
                && u64::from(item.affinity) + age_max <= at.time / 1_000
                && stored_at + age_max * 1_000 <= at.unix
        };
        self.change_queue(slot, |editor| {
            for _ in 0..TRIMMED_MAX {
                let goes = |item: &QueueItem| match item.form() {
                    Form::Block(_) => own.extent.items.bytes > bytes_max || is_old(item),
                    form => form == Form::Index,
                };
                let Some(item) = editor.queue.backlog.front().filter(goes) else { break };
                editor.queue.backlog.pop();
                count_item(&mut own.extent, &item, -1);
                own.extent.trimmed_until = item.position + 1;
            }
        });
        self.update_session(slot, |session| session.facts = own.encode());
        let is_new_rule = terms.max_bytes == config::AUTO_BYTES || own.extent.trimmed_until / 1_000 > at.unix;
        self.work.needs_new_version |= has_version_6 && is_new_rule && own.extent.messages < before;
        before - own.extent.messages
    }

    /// Counts the messages that a stream would drop because of new terms, at these [times](QueueItem::stored_at). The head counts with
    /// its size before compression.
    pub(crate) fn excess(&self, slot: u32, own: &Declared, new: StreamTerms, clocks: (u64, u64)) -> u64 {
        let Terms::Stream(old) = own.declaration.terms else { return 0 };
        let age = |it: StreamTerms| if it.max_age_secs == 0 { u64::MAX } else { u64::from(it.max_age_secs) * 1_000 };
        let size = |it: StreamTerms| if it.refuses { u64::MAX } else { self.counters.room.resolve(it.max_bytes) };
        let lowered = |limit: &dyn Fn(StreamTerms) -> u64| if limit(new) < limit(old) { limit(new) } else { u64::MAX };
        let (age_max, bytes_max, queue) = (lowered(&age), lowered(&size), self.table[slot].queue());
        let (mut bytes, mut messages) = (queue.bytes(), 0);
        for item in queue.iter_from_position(0) {
            if bytes <= bytes_max && item.stored_at(clocks).saturating_add(age_max) > clocks.1 {
                break;
            }
            bytes = bytes.saturating_sub(item.bytes());
            messages += match item.form() {
                Form::Block(count) => count.into(),
                form => u64::from(form == Form::Message),
            };
        }
        messages
    }

    pub(super) fn shorten_stream(&mut self, slot: u32, bytes_max: u64) {
        let dropped = self.trim_stream(slot, self.declared.by_slot[&slot].clone(), bytes_max);
        self.count_drops(&QueueOwner::Session(slot), DropReason::Shortened, dropped);
    }

    /// Queues a batch for a reader, and stores the cursor after it. A crash therefore keeps both or neither.
    pub(super) fn advance_reader(
        &mut self,
        slot: u32,
        marker: &str,
        messages: &[(u32, CheckedMessageBytes<'_>)],
        proposal: JournaledBytes<'_>,
    ) {
        let all = &self.table[slot].subscriptions;
        let is_subscribed = |it: &Cursor| all.binary_search_by(|own| (*own.filter).cmp(&it.subscription)).is_ok();
        let Some(cursor) = Cursor::from_marker(marker).filter(is_subscribed) else { return };
        self.forget_cursor(slot, &cursor.subscription);
        self.set_subscription(slot, marker, Some(&Subscription::from_marker(marker.to_owned())));
        self.change_queue(slot, |editor| {
            editor.is_only_reader = true;
            for &(options, CheckedMessageBytes(bytes)) in messages {
                let Ok(encoded) = EncodedMessage::check(bytes) else { continue };
                let arrival = ArrivingMessage::new(proposal.address_of(bytes), bytes, &encoded);
                editor.push(&arrival, QueueItem { options, ..QueueItem::default() });
            }
        });
        self.spend_budget(messages.len() as u64);
    }
}

fn sealed_item(like: QueueItem, form: Form, Raw(bytes): Raw<'_>, proposal: JournaledBytes<'_>) -> QueueItem {
    let (blob, created) = (Blob::new(proposal.address_of(bytes), bytes), like.position / 1_000);
    QueueItem { stored: Some(JournalMessage { blob, created, expiry: None, retained: None, qos: 1 }), ..like }
        .with_form(form)
}

fn count_item(extent: &mut Extent, item: &QueueItem, sign: i64) {
    let add = |total: &mut u64, amount: u64| *total = total.saturating_add_signed(sign * amount as i64);
    add(&mut extent.items.count, 1);
    add(&mut extent.items.bytes, item.bytes());
    if let Form::Block(count) = item.form() {
        add(&mut extent.messages, count.into());
        add(&mut extent.unindexed_blocks, (item.position >= extent.indexed_until).into());
    }
}
