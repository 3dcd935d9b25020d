//! Queues the QoS 0 messages of a session while they change between the direct path and the Raft log. The shard's side is
//! `broker/sessions/quorum/qos0.rs`.

use std::collections::BTreeMap;

use consensus::{JournaledBytes, NodeKey};
use model::QueueStepKind;
use mqtt::message::EncodedMessage;

use super::Sessions;
use crate::kind::Kind;
use crate::notice::Notice;
use crate::queues::item::{ArrivingMessage, JournalMessage, QueueItem};
use crate::queues::queue::FlowControl;
use crate::request::{AttachmentToken, MissedMessages};
use crate::session::{DetachReason, SessionPresence};

/// Maximum number of queued messages that one request passes, as it is applied in one step. A missed message that belongs
/// before them is dropped.
const PASSED_MAX: u64 = 32_768;

impl Sessions {
    pub(super) fn end_logged_qos0(&mut self, from: NodeKey, handle: AttachmentToken) {
        let Some(slot) = self.attached_slot(from, handle).filter(|slot| self.table[*slot].qos0_since().is_some())
        else {
            return;
        };
        self.forget_qos0_since(slot);
        self.notify_connection(slot, |session, address| {
            let backlog = session.backlog_summary();
            Notice::DirectQos0(address, if backlog.has_qos0 { backlog.end } else { 0 })
        });
    }

    pub(super) fn drop_logged_qos0(&mut self, from: NodeKey, handle: AttachmentToken, first: u64) {
        let Some(slot) = self.attached_slot(from, handle).filter(|_| self.has_version_4()) else { return };
        self.spend_budget(self.table[slot].queue().len());
        self.change_queue(slot, |editor| {
            editor.queue.retain(|item| item.position < first || item.qos() > 0 || item.group != 0)
        });
    }

    /// Earlier releases keep or lose the field by chance, so each change of the version clears it.
    pub(super) fn forget_all_qos0_since(&mut self) {
        let all =
            self.table.iter().filter(|(_, session)| session.kind() == Kind::Client && session.qos0_since().is_some());
        Vec::from_iter(all.map(|(slot, _)| slot)).into_iter().for_each(|slot| self.forget_qos0_since(slot));
    }

    /// Inserts the messages that the queue lacks. Later items get new positions, which no client has seen yet.
    pub(super) fn insert_missed(&mut self, from: NodeKey, missed: MissedMessages<'_>, proposal: JournaledBytes<'_>) {
        let Some(slot) = self.table.find(missed.id) else { return };
        let session = &self.table[slot];
        let has_left = matches!(session.presence, SessionPresence::Detached { how: DetachReason::Disconnected, .. });
        if !has_left || (session.node, session.attached_in) != (from, missed.attached_in) {
            return;
        }
        let lacking = self.lacking_messages(slot, missed, proposal);
        let Some(&(first, ..)) = lacking.first() else { return };
        self.change_queue(slot, |editor| {
            let earlier = editor.queue.backlog.take_before(first);
            let later = std::mem::replace(&mut editor.queue.backlog, earlier);
            let mut later = later.iter(0).peekable();
            for (position, options, stored) in lacking {
                while let Some(item) = later.next_if(|item| item.position < position) {
                    editor.queue.push(item, FlowControl::Stopped);
                }
                editor.publish(&stored.into(), QueueItem { options, ..QueueItem::default() });
            }
            later.for_each(|item| _ = editor.queue.push(item, FlowControl::Stopped));
        });
    }

    /// The missed messages that the queue lacks, with their positions and options, in the order of insertion.
    fn lacking_messages(
        &mut self,
        slot: u32,
        missed: MissedMessages<'_>,
        proposal: JournaledBytes<'_>,
    ) -> Vec<(u64, u32, JournalMessage)> {
        let (mut queued, mut steps) = (BTreeMap::<u64, Vec<u64>>::new(), missed.messages.len() as u64);
        let queue = self.table[slot].queue();
        let last_untouched =
            queue.backlog.len.checked_sub(PASSED_MAX).and_then(|n| queue.backlog.iter(n as usize).next());
        let first = last_untouched.map_or(0, |item| item.position + 1);
        for item in queue.iter_from_position(missed.taken.max(first)) {
            steps += 1;
            if let Some(stored) = item.stored.filter(|_| item.qos() == 0 && item.group == 0) {
                queued.entry(stored.blob.sum).or_default().push(item.position);
            }
        }
        self.spend_budget(steps);
        // A message stays behind the earlier ones of its publisher and topic, whichever path they took.
        let (mut lacking, mut floors) = (Vec::new(), BTreeMap::<_, u64>::new());
        for (position, options, bytes) in missed.messages.into_iter().filter(|(position, ..)| *position >= first) {
            let Some((stored, view)) = bytes.to_journal_message(proposal).zip(mqtt::message::decode(bytes.0).ok())
            else {
                continue;
            };
            let twin = queued.get_mut(&stored.blob.sum).and_then(Vec::pop);
            let floor = floors.entry((view.publisher, view.topic)).or_default();
            *floor = twin.map_or(position, |own| own + 1).max(*floor);
            if twin.is_none() && !self.denies_absent_reader(slot, view.topic, 0) {
                lacking.push((*floor, options, stored));
                if self.trace.is_some()
                    && let Ok(encoded) = EncodedMessage::check(bytes.0)
                {
                    let arrival = ArrivingMessage::new(stored.blob.address, bytes.0, &encoded);
                    self.trace_step(&arrival, (Some(slot), None), QueueStepKind::Queued);
                }
            }
        }
        lacking.sort_by_key(|(position, ..)| *position);
        lacking
    }
}
