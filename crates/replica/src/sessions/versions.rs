//! The versions of the state machine. Versions before 5 remain for the stored entries that name them. Version 0 is that of a new state,
//! and of release 0.2. Version 2 adds the [`Extension`]s, windows, byte limits and work queues.
//! Version 3 has the same state layout and only does more: it shortens queues, renumbers messages that stay in flight, gives
//! offline sessions new limits and read rules, slices the fan-out of wills, releases sessions into memory, and queues ordered
//! messages (decisions/memory.md#a-shortage-falls-on-its-cause, decisions/sessions.md#a-will-has-one-time, decisions/access.md#the-acl-at-delivery).
//!
//! Version 4, of release 0.5, keeps that layout too.
//! It relays a shared message without known members to a group whose routes the leader lacks (decisions/replication.md#a-node-with-outdated-routes-waits).
//! It lets no session expire that a silent node may still serve, and takes the end time of its will from that node
//! (decisions/sessions.md#sessions-of-a-silent-node-do-not-expire). It queues the QoS 0 messages that come while a connection begins or ends
//! (decisions/replication.md#qos-0-bypasses-the-raft-log). After a fork, it renumbers messages in flight only when the packet identifiers are used up
//! (decisions/sessions.md#late-input-in-a-split).
//!
//! Version 5, of release 0.6, adds streams and declared queues (decisions/streams.md#a-stream-is-a-session-without-a-client). A leader writes no
//! earlier one (decisions/cluster.md#machine-versions-and-downgrades).
//!
//! Version 6, of release 0.7, lets a queue with `auto` make room or give way, and marks the message after a drop
//! (decisions/memory.md#why-a-full-queue-holds-its-publishers). It gives the size `auto` a value, and dates a new session by its CONNECT
//! (decisions/memory.md#the-default-size-of-a-queue). It checks the condition of a change to a stream or a declared queue
//! (decisions/streams.md#declarations-and-their-conditions). It keeps a job with its queue until it is settled, gives it to the worker with the
//! fewest, and lets it pause (decisions/streams.md#declared-queues). It lets a stream age whose positions a wrong clock has put into the future
//! (decisions/streams.md#a-position-is-a-time). Release 0.6 must be able to read its checkpoints, and replays its entries as version 5. So a rule of
//! version 6 sets `work.needs_new_version` when it changes the outcome.

use consensus::{JournaledBytes, NodeKey};

use super::Sessions;
use super::merge::SessionImport;
use crate::kind::Kind;
use crate::notice::Notice;
use crate::queues::item::QueueItem;
use crate::queues::pace::DeliveryRate;
use crate::queues::room::QueueRoom;
use crate::queues::walk::QueueOwner;
use crate::relays::formats;
use crate::request::{BacklogSize, CheckedMessageBytes, Extension, Recipient, Request};
use crate::run::RequestReader;

impl Sessions {
    /// Converts the state to another version of the state machine.
    #[cold]
    pub(super) fn change_machine_version(&mut self, version: u8) {
        self.counters.machine_version = version;
        self.renew_marks();
        self.end_all_pauses();
        while let Some(&(.., slot)) = self.silent.first().filter(|_| !self.has_version_4()) {
            self.begin_expiry(slot);
        }
        self.forget_all_qos0_since();
        if !self.has_version_6() && self.counters.room != QueueRoom::default() {
            self.set_room(|_, _| QueueRoom::default());
        }
        if !self.has_version_3() {
            self.forget_fingerprints();
            self.counters.are_readers_suspended = false;
        }
        let slots: Vec<u32> = self
            .table
            .iter()
            .filter(|(_, session)| session.queue().len() > 0 || session.is_attached())
            .filter(|(_, session)| session.kind() != Kind::Relay)
            .map(|(slot, _)| slot)
            .collect();
        if self.supports_extensions() {
            return slots.into_iter().for_each(|slot| self.return_to_groups(slot, None));
        }
        self.counters.forked_until = 0;
        (self.wills, self.delayed) = (super::wills::ReplicatedWills::new(self.seed), Default::default());
        for slot in slots {
            self.change_queue(slot, |editor| {
                editor.queue.pace = DeliveryRate::NONE;
                editor.queue.remove_qos0(u64::MAX);
                editor.queue.retain(|item| {
                    item.affinity = 0;
                    true
                });
            });
        }
        for key in self.work_queues.keys().cloned().collect::<Vec<_>>() {
            for (item, n) in self.take_work_queue(&key).iter(0).zip(0..) {
                self.redispatch_to_group(&key, item.affinity.checked_sub(1).map_or(n, u64::from), &item);
            }
        }
    }

    fn forget_fingerprints(&mut self) {
        let have_some = self.table.iter().filter(|(_, session)| !session.awaiting_rel.fingerprints.is_empty());
        for slot in have_some.map(|(slot, _)| slot).collect::<Vec<_>>() {
            self.table[slot].awaiting_rel.fingerprints.clear();
        }
    }

    pub(super) fn apply_extension<'a>(
        &mut self,
        from: NodeKey,
        extension: Extension<'a>,
        others: &mut RequestReader<'a>,
    ) {
        let unix = self.at.unix;
        match extension {
            _ if !self.supports_extensions() => {}
            Extension::Passed(handle, end) => {
                if let Some(slot) = self.attached_slot(from, handle) {
                    self.remove_sent_qos0(slot, end);
                }
            }
            Extension::Imported(will, _, true) if self.has_version_3() && self.has_will_client_returned(will) => {}
            Extension::Imported(message, recipients, _) => self.import_message(message, &recipients, others.proposal),
            Extension::Yield(key, shard) => self.hand_group_messages_to_shard(from, shard, key),
            Extension::Abandon(key) if !self.filters.groups.contains_key(key) => self.abandon_work_queue(key),
            Extension::Expire(slot)
                if self.table.pages.get(slot).is_some() && !self.declared.by_slot.contains_key(&slot) =>
            {
                self.expire_held_jobs(slot);
                self.report_expired(slot);
                self.remove_expired(&QueueOwner::Session(slot), unix);
            }
            Extension::ExpireInGroup(key) if let Some((letters, _)) = self.declared.queue(key) => {
                self.expire_jobs(key, letters)
            }
            Extension::ExpireInGroup(key) => {
                self.report_expired_work(key);
                self.remove_expired(&QueueOwner::Group(key.into()), unix);
            }
            Extension::Import { subscribes, past } => {
                if let Some(Request::Adopt(adopted)) = others.next_request()
                    && Kind::of(adopted.terms.id) != Kind::Relay
                {
                    let past = past.filter(|_| self.has_version_3());
                    self.merge(SessionImport { from, adopted: *adopted, subscribes, past }, others.proposal);
                }
            }
            Extension::Fingerprint(handle, fingerprint) => {
                if let Some(slot) = self.attached_slot(from, handle).filter(|_| self.has_version_3()) {
                    self.table[slot].awaiting_rel.set_fingerprint(fingerprint);
                }
            }
            Extension::Will(request) => self.apply_will_request(from, request),
            Extension::Delayed(request) => self.apply_delayed_request(from, request, others.proposal),
            Extension::Buffer(id, request) => self.apply_buffer_request(from, id, request),
            Extension::Declared(request) => self.apply_declared_request(from, request, others.proposal),
            Extension::Relay(request) => self.apply_relay_request(from, request, others.proposal),
            Extension::Divide(step) => self.apply_divide_step(from, step),
            Extension::Reunited => self.counters.forked_until = self.counters.forked_until.min(self.at.index),
            Extension::Shorten(slot, BacklogSize::Bytes(most)) if self.declared.by_slot.contains_key(&slot) => {
                self.shorten_stream(slot, most)
            }
            Extension::Shorten(slot, most) if self.has_version_3() => self.shorten_session_queue(slot, most),
            Extension::ShortenGroup(key, most) if self.has_version_3() => self.shorten_work_queue(key, most),
            Extension::Limit { id, attached_in, queue, expiry } if self.has_version_3() => {
                self.set_limits(id, attached_in, queue, expiry)
            }
            Extension::ReadRules { id, attached_in, rules } if self.has_version_3() => {
                self.set_read_rules(id, attached_in, rules)
            }
            Extension::SuspendReaders(is_suspended) if self.has_version_3() => {
                self.counters.are_readers_suspended = is_suspended
            }
            Extension::ForgetReader(handle) => self
                .attached_slot(from, handle)
                .filter(|_| self.has_version_3())
                .into_iter()
                .for_each(|it| self.forget_reader(it)),
            Extension::DirectQos0(handle) => self.end_logged_qos0(from, handle),
            Extension::DropQos0(handle, first) => self.drop_logged_qos0(from, handle, first),
            Extension::MissedQos0(missed) if self.has_version_4() => self.insert_missed(from, missed, others.proposal),
            Extension::Retain(stamp, message) => {
                cluster::Stamp::decode(&stamp).inspect(|stamp| self.notify_shard(0, Notice::Retain(message.0, *stamp)));
            }
            Extension::Flush { shard, round } => self.begin_flush(from, shard, round),
            Extension::Flushed { index, shard, shards } => self.record_shard_flushed(from, index, shard, shards),
            Extension::Release { id, attachment, received } if self.has_version_3() => {
                self.release_to_memory(from, id, attachment, received)
            }
            Extension::Barrier if self.has_version_3() => self.counters.subscribed_in = self.at.index,
            Extension::QueueRoom(wanted) if self.has_version_6() => {
                self.set_room(|room, largest| room.towards(wanted, largest))
            }
            Extension::Displace { topic, bytes, is_short } if self.has_version_6() => {
                self.displace(topic, bytes, is_short)
            }
            Extension::GiveWay { name, is_group } if self.has_version_6() => self.give_way(name, is_group),
            Extension::Abandon(_)
            | Extension::Displace { .. }
            | Extension::GiveWay { .. }
            | Extension::QueueRoom(_)
            | Extension::Barrier
            | Extension::MissedQos0(_)
            | Extension::Limit { .. }
            | Extension::ReadRules { .. }
            | Extension::SuspendReaders(_)
            | Extension::Release { .. }
            | Extension::Expire(_)
            | Extension::Shorten(..)
            | Extension::ShortenGroup(..) => {}
        }
    }

    fn import_message(&mut self, message: CheckedMessageBytes<'_>, to: &[Recipient<'_>], proposal: JournaledBytes<'_>) {
        let Some(stored) = message.to_journal_message(proposal) else { return };
        for recipient in to {
            if let Recipient::Session { id, options, group } = *recipient
                && let Some(target) = formats::target_of(id)
            {
                let item = QueueItem { options, group, ..QueueItem::default() };
                self.queue_imported_relay_item(target, &item, message.0, proposal);
            } else {
                self.queue_imported(stored, recipient);
            }
        }
    }

    fn remove_expired(&mut self, owner: &QueueOwner, unix: u64) {
        let before = self.queued;
        let keeps_gaps = self.has_version_6() && self.queue_of(owner).is_some_and(|(_, queue)| queue.backlog.gaps > 0);
        self.work.needs_new_version |= keeps_gaps;
        match owner {
            QueueOwner::Session(slot) => self.change_queue(*slot, |editor| {
                editor.queue.backlog.remove_expired(unix, keeps_gaps);
                editor.dedup_all_blocks();
            }),
            QueueOwner::Group(key) => {
                self.change_work_queue(key, |it| it.queue.backlog.remove_expired(unix, keeps_gaps))
            }
        }
        if self.at.is_author {
            self.notify_shard(0, Notice::Expired(before - self.queued));
        }
    }
}
