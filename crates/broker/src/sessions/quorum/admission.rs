//! Inputs for features that publish: whether the Raft log accepts their messages, and whether it has committed them.

use model::DropReason;
use mqtt::{Message, QoS};
use replica::{LogPosition, SessionGroups};

use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::Targets;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::{Effects, Shard, Ticket};

impl Shard {
    /// Publishes messages that [`crate::Reporter::rewrite_all`] has prepared. Returns the position of the batches that take some of them
    /// to the Raft logs, if any. Appends the tickets of retained and delayed messages to `writes`.
    pub fn publish_all(
        &mut self,
        messages: &[Message],
        writes: &mut Vec<Ticket>,
        fx: &mut impl Effects,
    ) -> Option<LogPosition> {
        let staged = self.sessions.outbox.staged_count;
        for message in messages {
            let write = self.publish_rewritten(&message.view(), None, fx);
            // Another shard may have filled the store of delayed messages meanwhile.
            if write.is_none() && self.settings.would_delay(&message.view()) {
                self.source.recording.failure = Some(DropReason::Delayed);
            }
            writes.extend(write);
            self.publish_follow_ups(None, fx);
        }
        self.sessions.outbox.position_since(staged)
    }

    /// True if a message is for replicated sessions, but a Raft log refuses it because a disk, memory or a queue is full.
    pub fn is_refused_by_log(&self, message: &Message, fx: &impl Effects) -> bool {
        let (outbox, topic) = (&self.sessions.outbox, message.view().topic);
        if self.settings.is_delayed(topic) {
            return self.sessions.refuses_delayed(None, &message.view(), &self.clients, &self.settings);
        }
        if self.sessions.refuses_own_retained(&message.view(), &self.settings, fx) {
            return true;
        }
        let refuses = |groups| outbox.refusal_reason(groups, topic).is_some();
        refuses(outbox.groups()) && refuses(self.sessions.outbox.groups_keeping(message, &self.subscriptions, fx))
    }
}

impl Subscriptions {
    /// True if a session on any node subscribes to this topic.
    pub fn has_subscribers(&self, topic: &str, fx: &impl Effects) -> bool {
        let mut targets = Targets::default();
        self.look_up(&mut targets, topic, fx.interest());
        !targets.is_empty()
    }
}

impl RaftOutbox {
    /// False while too many requests wait for the Raft log. A subgroup without a leader holds up only its own messages: see
    /// `lacks_capacity_for`.
    pub fn log_has_capacity(&self) -> bool {
        !self
            .groups()
            .iter()
            .any(|group| self[group].needs_backpressure() && (!group.is_subgroup() || self[group].is_ready()))
    }

    /// True if the replicated sessions have to keep a message, but disk or memory do not allow that now.
    pub fn lacks_capacity_for_message(
        &self,
        message: &Message,
        subscriptions: &Subscriptions,
        fx: &impl Effects,
    ) -> bool {
        let (outbox, topic) = (self, message.view().topic);
        let lacks = |groups| {
            outbox.lacks_capacity_for(groups, topic) || (outbox.is_divided() && outbox.needs_backpressure(groups))
        };
        lacks(outbox.groups()) && lacks(self.groups_keeping(message, subscriptions, fx))
    }

    /// True if these messages together would go to more replicated queues than one of the Raft logs accepts now.
    pub fn exceed_fan_out_limit(&self, messages: &[Message], subscriptions: &Subscriptions, fx: &impl Effects) -> bool {
        self.groups().iter().any(|group| {
            let outbox = &self[group];
            let weight = |message: &Message| {
                Some(outbox.fan_out_weight(message.view().topic))
                    .filter(|weight| *weight > 0 && self.groups_keeping(message, subscriptions, fx).contains(group))
            };
            !outbox.admits_weight(messages.iter().filter_map(weight).sum())
        })
    }

    /// True if the replicated sessions have to keep a message.
    pub fn is_for_replicated_sessions(
        &self,
        message: &Message,
        subscriptions: &Subscriptions,
        fx: &impl Effects,
    ) -> bool {
        !self.groups_keeping(message, subscriptions, fx).is_empty()
    }

    /// The session groups that may have to keep a message.
    pub fn groups_keeping(&self, message: &Message, subscriptions: &Subscriptions, fx: &impl Effects) -> SessionGroups {
        let (mut targets, view) = (Targets::default(), message.view());
        if view.qos > QoS::AtMostOnce {
            subscriptions.look_up(&mut targets, view.topic, fx.interest());
        }
        self.resolve(targets.logs.any)
    }
}
