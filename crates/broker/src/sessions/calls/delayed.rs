//! Calls for delayed messages, of which the Raft log gets copies (ADR 0036).

use config::SessionDurability;
use mqtt::{MessageRef, QoS};

use crate::shard::Shard;
use model::delayed::Key;
use replica::SessionGroup;
use replica::request::{CheckedMessageBytes, DelayedRequest, Extension};
use replica::shortage::admission::ShortageRefusal;

impl Shard {
    /// True if the Raft log keeps copies of the delayed messages of this client, or of the node itself if `publisher` is
    /// `None`.
    fn replicates_delayed(&self, publisher: Option<u32>) -> bool {
        let of_client = |slot: u32| self.clients[slot].zone.session_durability == SessionDurability::Quorum;
        self.has_raft_log() && publisher.map_or(self.settings.replicates, of_client)
    }

    /// The session group that keeps the copies of the delayed messages of this client, or of the node itself.
    pub(crate) fn delayed_group(&self, publisher: Option<u32>) -> SessionGroup {
        match publisher {
            Some(slot) => self.sessions.outbox.group_of(&self.clients[slot].id),
            None if self.sessions.outbox.is_divided() => SessionGroup::FIRST,
            None => SessionGroup::UNDIVIDED,
        }
    }

    /// True if a delayed message must be refused, as the Raft log has no space for its copy or its subscribers' queues.
    pub(crate) fn refuses_delayed(&self, publisher: Option<u32>, message: &MessageRef<'_>) -> bool {
        let (outbox, own) = (&self.sessions.outbox, self.delayed_group(publisher));
        let topic = &*model::delayed::stored_target(message.topic).unwrap_or_default();
        // Count only the refusals of single topics. A group that refuses all topics may have no subscriber for this one.
        let has_stalled_queue = |group: SessionGroup| {
            matches!(outbox[group].scarcity, ShortageRefusal::Backlogs(_))
                && outbox[group].scarcity.refuses_topic(topic)
        };
        message.qos > QoS::AtMostOnce
            && self.replicates_delayed(publisher)
            && (outbox[own].scarcity.refuses_delayed(message.topic)
                || outbox.groups().iter().any(has_stalled_queue)
                || outbox.is_full(own.into()))
    }

    /// Sends the Raft log a copy of a delayed message that the node has stored, if the log keeps such copies.
    pub(crate) fn keep_delayed_copy(&mut self, publisher: Option<u32>, key: Key, message: &MessageRef<'_>) {
        let (is_awaited, is_replicated) = (message.qos > QoS::AtMostOnce, self.replicates_delayed(publisher));
        let outbox = &mut self.sessions.outbox;
        let group = model::delayed::group_of(key, outbox.is_divided());
        let is_full = if is_awaited { outbox.is_full(group.into()) } else { outbox[group].needs_backpressure() };
        if is_replicated && !outbox[group].scarcity.refuses_delayed(message.topic) && !is_full {
            let message = message.to_message();
            let keep = DelayedRequest::Keep(key, CheckedMessageBytes(message.as_bytes()));
            outbox.push_lazy_extension(group, &Extension::Delayed(keep));
            if is_awaited {
                outbox.count_awaited(group);
                outbox.mark_urgent(group.into());
            }
        }
    }
}
