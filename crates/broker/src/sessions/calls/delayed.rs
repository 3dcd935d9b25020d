//! Calls for delayed messages, of which the Raft log gets copies (decisions/sessions.md#copies-of-wills-and-delayed-messages).

use config::SessionDurability;
use model::Settings;
use model::delayed::Key;
use mqtt::{MessageRef, QoS};
use replica::SessionGroup;
use replica::request::{CheckedMessageBytes, DelayedRequest, Extension};
use replica::shortage::admission::ShortageRefusal;

use crate::Directory;
use crate::sessions::ShardSessions;
use crate::sessions::quorum::outbox::RaftOutbox;

impl RaftOutbox {
    /// True if the Raft log keeps copies of the delayed messages of this client, or of the node itself if `publisher` is
    /// `None`.
    fn replicates_delayed(&self, publisher: Option<u32>, clients: &Directory, settings: &Settings) -> bool {
        let of_client = |slot: u32| clients[slot].zone.session_durability == SessionDurability::Quorum;
        self.has_raft_log() && publisher.map_or(settings.replicates, of_client)
    }
}

impl ShardSessions {
    /// The session group that keeps the copies of the delayed messages of this client, or of the node itself.
    pub(crate) fn delayed_group(&self, publisher: Option<u32>, clients: &Directory) -> SessionGroup {
        match publisher {
            Some(slot) => self.outbox.group_of(&clients[slot].id),
            None if self.outbox.is_divided() => SessionGroup::FIRST,
            None => SessionGroup::UNDIVIDED,
        }
    }

    /// True if a delayed message must be refused, as the Raft log has no space for its copy or its subscribers' queues.
    pub(crate) fn refuses_delayed(
        &self,
        publisher: Option<u32>,
        message: &MessageRef<'_>,
        clients: &Directory,
        settings: &Settings,
    ) -> bool {
        let (outbox, own) = (&self.outbox, self.delayed_group(publisher, clients));
        let topic = &*model::delayed::stored_target(message.topic).unwrap_or_default();
        // Count only the refusals of single topics. A group that refuses all topics may have no subscriber for this one.
        let has_stalled_queue = |group: SessionGroup| {
            matches!(outbox[group].scarcity, ShortageRefusal::Backlogs(_))
                && outbox[group].scarcity.refuses_topic(topic)
        };
        message.qos > QoS::AtMostOnce
            && self.outbox.replicates_delayed(publisher, clients, settings)
            && (outbox[own].scarcity.refuses_delayed(message.topic)
                || outbox.groups().iter().any(has_stalled_queue)
                || outbox.is_full(own.into()))
    }

    /// Sends the Raft log a copy of a delayed message that the node has stored, if the log keeps such copies.
    pub(crate) fn keep_delayed_copy(
        &mut self,
        publisher: Option<u32>,
        key: Key,
        message: &MessageRef<'_>,
        clients: &Directory,
        settings: &Settings,
    ) {
        let (is_awaited, is_replicated) =
            (message.qos > QoS::AtMostOnce, self.outbox.replicates_delayed(publisher, clients, settings));
        let outbox = &mut self.outbox;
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
