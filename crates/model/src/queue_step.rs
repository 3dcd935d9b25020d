//! The steps of a traced message in the queues of sessions and shared groups (decisions/management.md#message-traces).

use mqtt::MessageRef;

use super::session_group::SessionGroup;
use crate::drops::DropReason;

/// One step of a message, for a message trace. No counter depends on it.
#[derive(Clone, Debug)]
pub struct QueueStep {
    pub kind: QueueStepKind,
    /// The subscriber. For a commit it is the traced client, if only that client selects the message.
    pub client: Option<Box<str>>,
    /// The key of the shared group, such as `$share/workers/jobs`.
    pub group: Option<Box<str>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueueStepKind {
    /// A quorum of this session group has the message.
    Committed(SessionGroup),
    /// The message waits in the relay queue for this session group.
    Relayed(SessionGroup),
    /// The Raft log does not take the message.
    Refused(DropReason),
    /// The message is in the queue of a connected client, or in that of a shared group if there is no client.
    Queued,
    QueuedForAbsent,
    /// This many further subscriptions match, and have no steps of their own.
    Unlisted(usize),
    /// The message leaves the queue of a shared group, for members in memory or in other session groups.
    Yielded,
    Dropped(DropReason),
    /// A job of a declared queue has failed at a worker, or has become a dead letter, for this cause.
    JobFailed(&'static str),
    DeadLetter(&'static str),
    SessionExpired,
    /// A clean start has replaced the session.
    SessionDiscarded,
    /// The session has ended with its connection, or an operator has ended it.
    SessionEnded,
    /// The shared group has no members any more.
    GroupEnded,
}

impl QueueStep {
    pub fn new(kind: QueueStepKind, client: Option<&str>, group: Option<&str>) -> QueueStep {
        QueueStep { kind, client: client.map(Into::into), group: group.map(Into::into) }
    }
}

/// The topic filters and the client ids whose messages are traced.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TraceScope {
    pub filters: Vec<String>,
    pub clients: Vec<String>,
}

impl TraceScope {
    /// True if the message is traced whoever receives it.
    pub fn has_message(&self, message: &MessageRef<'_>) -> bool {
        self.filters.iter().any(|filter| mqtt::topic::matches(filter, message.topic))
            || self.clients.iter().any(|id| id.as_bytes() == message.publisher_id())
    }

    pub fn has_client(&self, id: &str) -> bool {
        self.clients.iter().any(|traced| traced == id)
    }
}
