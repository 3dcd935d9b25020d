//! The Raft log gets copies of delayed messages (ADR 0036).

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

    /// True if a delayed message cannot be acknowledged, as the Raft log has no capacity for its copy, or for the backlogs of its topic.
    pub(crate) fn refuses_delayed(&self, publisher: Option<u32>, message: &MessageRef<'_>) -> bool {
        let (scarcity, topic) =
            (&self.outbox.scarcity, crate::delayed::target_topic(message.topic).unwrap_or_default());
        message.qos > QoS::AtMostOnce
            && self.replicates_delayed(publisher)
            && (scarcity.refuses_delayed() || scarcity.refuses_topic(topic) || self.outbox.is_full())
    }

    pub(crate) fn replicate_delayed_message(&mut self, publisher: Option<u32>, key: Key, message: &MessageRef<'_>) {
        let is_awaited = message.qos > QoS::AtMostOnce;
        let is_full = if is_awaited { self.outbox.is_full() } else { self.outbox.needs_backpressure() };
        if self.replicates_delayed(publisher) && !self.outbox.scarcity.refuses_delayed() && !is_full {
            let message = message.to_message();
            self.outbox.push_lazy_extension(&Extension::Delayed(DelayedRequest::Keep(
                key,
                CheckedMessageBytes(message.as_bytes()),
            )));
            if is_awaited {
                self.outbox.staged_count += 1;
                self.outbox.mark_urgent();
            }
        }
    }
}
