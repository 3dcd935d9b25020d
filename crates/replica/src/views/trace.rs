//! The messages that a replica follows while a message trace runs (decisions/management.md#message-traces). They are no part of the replicated state.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use model::queue_step::TraceScope;
use model::{QueueStep, QueueStepKind, SessionGroup};
use mqtt::Message;

use crate::queues::item::ArrivingMessage;

/// Maximum number of messages that are followed. The oldest is forgotten first.
const MESSAGES_MAX: usize = 1_024;
/// A message of up to this size stays in memory. A larger one is read from the disk for each later step.
const KEPT_BYTES_MAX: u32 = 1_024;
/// Maximum number of steps of one message.
const STEPS_MAX: u32 = 64;

pub(crate) struct ReplicaTrace {
    pub scope: Arc<TraceScope>,
    /// The messages by their checksums, as a queue item has neither topic nor publisher.
    messages: BTreeMap<u64, FollowedMessage>,
    order: VecDeque<u64>,
}

struct FollowedMessage {
    message: Option<Message>,
    /// False if only the steps of a traced subscriber are wanted.
    is_selected: bool,
    steps: u32,
}

impl ReplicaTrace {
    pub fn new(scope: Arc<TraceScope>) -> ReplicaTrace {
        ReplicaTrace { scope, messages: BTreeMap::new(), order: VecDeque::new() }
    }

    /// Begins to follow a new message, if it or its subscriber is traced. Returns the step of its commit, once.
    pub fn follow(
        &mut self,
        arrival: &ArrivingMessage<'_>,
        client: Option<&str>,
        group: SessionGroup,
    ) -> Option<QueueStep> {
        let (blob, is_selected) = (arrival.stored.blob, self.scope.has_message(arrival.head()?));
        let client = client.filter(|id| !is_selected && self.scope.has_client(id));
        if (!is_selected && client.is_none()) || self.messages.contains_key(&blob.sum) {
            return None;
        }
        if self.order.len() == MESSAGES_MAX
            && let Some(oldest) = self.order.pop_front()
        {
            self.messages.remove(&oldest);
        }
        let message = if blob.len <= KEPT_BYTES_MAX { arrival.message() } else { None };
        self.messages.insert(blob.sum, FollowedMessage { message, is_selected, steps: 0 });
        self.order.push_back(blob.sum);
        Some(QueueStep::new(QueueStepKind::Committed(group), client, None))
    }

    /// Counts a step of a message, and returns true if it is to be reported.
    pub fn admit_step(&mut self, checksum: u64, client: Option<&str>) -> bool {
        let followed = self.messages.get_mut(&checksum).filter(|it| it.is_selected && it.steps < STEPS_MAX);
        followed.map(|it| it.steps += 1).is_some() || client.is_some_and(|id| self.scope.has_client(id))
    }

    pub fn kept_message(&self, checksum: u64) -> Option<Message> {
        self.messages.get(&checksum)?.message.clone()
    }
}
