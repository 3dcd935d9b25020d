//! Inputs for features that publish: whether the Raft log takes their messages, and when it has them.

use mqtt::{Message, QoS};

use crate::drops::DropReason;
use crate::effects::{Effects, Ticket};
use crate::routing::targets::Targets;
use crate::shard::Shard;

impl Shard {
    /// Publishes messages that [`Shard::rewrite_all`] has prepared. Returns the number of the batch that takes some of them
    /// to the Raft log, if any. Appends the tickets of retained and delayed messages to `writes`.
    pub fn publish_all(
        &mut self,
        messages: &[Message],
        writes: &mut Vec<Ticket>,
        fx: &mut impl Effects,
    ) -> Option<u64> {
        let staged = self.sessions.outbox.staged_count;
        for message in messages {
            let write = self.publish_rewritten(&message.view(), None, fx);
            // Another shard may have filled the store of delayed messages meanwhile.
            if write.is_none() && self.would_delay(message) {
                self.source.recording.failure = Some(DropReason::Delayed);
            }
            writes.extend(write);
            self.publish_follow_ups(None, fx);
        }
        (self.sessions.outbox.staged_count != staged).then(|| self.sessions.outbox.next_batch())
    }

    /// True if a session on any node subscribes to this topic.
    pub fn has_subscribers(&self, topic: &str, fx: &impl Effects) -> bool {
        let mut targets = Targets::default();
        self.subscriptions.look_up(&mut targets, topic, fx.interest());
        !targets.is_empty()
    }

    /// True if a message would be put into the store of delayed messages.
    pub fn would_delay(&self, message: &Message) -> bool {
        let message = message.view();
        self.settings.is_delayed(message.topic) && !crate::delayed::is_malformed(message.topic, message.created)
    }

    /// True if a batch is committed, which means that it is on a quorum of disks.
    pub fn is_batch_committed(&self, batch: u64) -> bool {
        self.sessions.outbox.is_confirmed(batch)
    }

    /// False while too many requests wait for the Raft log.
    pub fn log_has_capacity(&self) -> bool {
        !self.sessions.outbox.needs_backpressure()
    }

    /// True if disk or memory is short, so that the replicated sessions refuse some messages.
    pub fn is_log_short_of_space(&self) -> bool {
        self.sessions.outbox.scarcity.is_active()
    }

    /// True if the replicated sessions have to keep a message, but disk or memory do not allow that now.
    pub fn lacks_capacity_for(&self, message: &Message, fx: &impl Effects) -> bool {
        self.sessions.outbox.lacks_capacity_for(message.view().topic) && self.is_for_replicated_sessions(message, fx)
    }

    /// True if these messages together would go to more replicated queues than the Raft log accepts now.
    pub fn exceed_fan_out_limit(&self, messages: &[Message], fx: &impl Effects) -> bool {
        let weight = |message: &Message| {
            Some(self.sessions.outbox.fan_out_weight(message.view().topic))
                .filter(|weight| *weight > 0 && self.is_for_replicated_sessions(message, fx))
        };
        !self.sessions.outbox.admits_weight(messages.iter().filter_map(weight).sum())
    }

    /// True if a message is for replicated sessions, but the Raft log refuses it because a disk, memory or a queue is full.
    pub fn is_refused_by_log(&self, message: &Message, fx: &impl Effects) -> bool {
        if self.settings.is_delayed(message.view().topic) {
            return self.refuses_delayed(None, &message.view());
        }
        self.sessions.outbox.refusal_reason(message.view().topic).is_some()
            && self.is_for_replicated_sessions(message, fx)
    }

    /// True if the replicated sessions have to keep a message.
    pub fn is_for_replicated_sessions(&self, message: &Message, fx: &impl Effects) -> bool {
        let (mut targets, view) = (Targets::default(), message.view());
        self.subscriptions.look_up(&mut targets, view.topic, fx.interest());
        view.qos > QoS::AtMostOnce && targets.has_log
    }
}
