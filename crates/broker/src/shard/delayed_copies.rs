//! The Raft log gets copies of delayed messages (ADR 0036).

use config::SessionDurability;
use mqtt::{MessageRef, QoS};

use super::Shard;
use crate::delayed::Key;
use crate::replicated::request::{Checked, DelayedRequest, Extension};

impl Shard {
    /// True if the Raft log keeps the delayed messages of a client, or of the node itself.
    fn copies_delayed(&self, publisher: Option<u32>) -> bool {
        let of_client = |slot: u32| self.clients[slot].zone.session_durability == SessionDurability::Quorum;
        self.has_log() && publisher.map_or(self.settings.replicates, of_client)
    }

    /// True if a delayed message cannot be acknowledged, as the Raft log has no capacity for its copy, or for the backlogs of its topic.
    pub(super) fn refuses_delayed(&self, publisher: Option<u32>, message: &MessageRef<'_>) -> bool {
        let (scarcity, topic) =
            (&self.outbox.scarcity, crate::delayed::target(message.topic).unwrap_or_default());
        message.qos > QoS::AtMostOnce
            && self.copies_delayed(publisher)
            && (scarcity.refuses_delayed() || scarcity.refuses_topic(topic) || self.outbox.is_full())
    }

    pub(super) fn copy_delayed(&mut self, publisher: Option<u32>, key: Key, message: &MessageRef<'_>) {
        let is_awaited = message.qos > QoS::AtMostOnce;
        let is_full = if is_awaited { self.outbox.is_full() } else { self.outbox.is_crowded() };
        if self.copies_delayed(publisher) && !self.outbox.scarcity.refuses_delayed() && !is_full {
            let message = message.to_message();
            self.outbox
                .lazy_extension(&Extension::Delayed(DelayedRequest::Keep(key, Checked(message.as_bytes()))));
            if is_awaited {
                self.outbox.staged_count += 1;
                self.outbox.hurry();
            }
        }
    }
}
