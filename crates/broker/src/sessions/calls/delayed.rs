//! Calls for delayed messages, of which the Raft log gets copies (ADR 0036).

use config::SessionDurability;
use mqtt::{MessageRef, QoS};

use crate::delayed::Key;
use crate::replica::request::{CheckedMessageBytes, DelayedRequest, Extension};
use crate::shard::Shard;

impl Shard {
    /// True if the Raft log keeps copies of the delayed messages of this client, or of the node itself if `publisher` is
    /// `None`.
    fn replicates_delayed(&self, publisher: Option<u32>) -> bool {
        let of_client = |slot: u32| self.clients[slot].zone.session_durability == SessionDurability::Quorum;
        self.has_raft_log() && publisher.map_or(self.settings.replicates, of_client)
    }

    /// True if a delayed message must be refused, as the Raft log has no space for its copy or its subscribers' queues.
    pub(crate) fn refuses_delayed(&self, publisher: Option<u32>, message: &MessageRef<'_>) -> bool {
        let (scarcity, topic) =
            (&self.sessions.outbox.scarcity, crate::delayed::target_topic(message.topic).unwrap_or_default());
        message.qos > QoS::AtMostOnce
            && self.replicates_delayed(publisher)
            && (scarcity.refuses_delayed() || scarcity.refuses_topic(topic) || self.sessions.outbox.is_full())
    }

    /// Sends the Raft log a copy of a delayed message that the node has stored, if the log keeps such copies.
    pub(crate) fn keep_delayed_copy(&mut self, publisher: Option<u32>, key: Key, message: &MessageRef<'_>) {
        let is_awaited = message.qos > QoS::AtMostOnce;
        let is_full =
            if is_awaited { self.sessions.outbox.is_full() } else { self.sessions.outbox.needs_backpressure() };
        if self.replicates_delayed(publisher) && !self.sessions.outbox.scarcity.refuses_delayed() && !is_full {
            let message = message.to_message();
            self.sessions.outbox.push_lazy_extension(&Extension::Delayed(DelayedRequest::Keep(
                key,
                CheckedMessageBytes(message.as_bytes()),
            )));
            if is_awaited {
                self.sessions.outbox.staged_count += 1;
                self.sessions.outbox.mark_urgent();
            }
        }
    }
}
