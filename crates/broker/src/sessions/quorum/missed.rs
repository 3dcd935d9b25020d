//! The messages of a node whose routes are not current. They reach only plain subscribers, as a shard chooses the members of shared
//! groups. So the shard keeps such a message until it has the routes of all earlier subscriptions, and then gives it to the shared
//! groups that it has missed. The acknowledgement waits for both. The limits of the outboxes bound these messages.

use std::collections::BTreeMap;

use model::collections::stable_hash::stable_hash;
use model::routing::groups::shared_key;
use mqtt::{Message, MessageRef};
use replica::SessionGroups;

use crate::Ticket;
use crate::clients::tickets::DeferredAck;
use crate::routing::targets::Targets;

/// A hash of the publisher and the topic of a message, and its number.
pub(crate) type KeptKey = (u64, u64);

/// A message, and the key of the shared group that has yet to get it.
pub(crate) type MissedDelivery = (String, Message);

#[derive(Default)]
pub(crate) struct MissedGroups {
    kept: BTreeMap<KeptKey, KeptMessage>,
    count: u64,
    /// The latest messages, each with the value of `staged_count` before it. The current PUBLISH finds its own messages by that.
    latest: Vec<(u64, KeptKey)>,
}

pub(super) struct KeptMessage {
    pub message: Message,
    /// The keys of the shared groups that have the message.
    served: Vec<u64>,
    /// The session groups whose routes are awaited.
    unknown: SessionGroups,
    /// The session groups that may have got the message for a missed shared group.
    pub repeated_in: SessionGroups,
    /// The acknowledgement that waits, with a ticket on which this message has a hold.
    pub answer: Option<(DeferredAck, Ticket)>,
}

impl KeptMessage {
    /// Adds a delivery for each shared group with replicated members that lacks the message.
    pub fn serve(&mut self, targets: &Targets, deliveries: &mut Vec<MissedDelivery>) {
        for group in &targets.groups {
            if group.candidates.iter().any(|it| it.destination.is_log()) && !self.served.contains(&group.key) {
                self.served.push(group.key);
                self.repeated_in = self.repeated_in.union(group.session_groups());
                deliveries.push((shared_key(&group.name, &group.filter), self.message.clone()));
            }
        }
    }
}

impl MissedGroups {
    #[inline]
    pub fn is_empty(&self) -> bool {
        self.kept.is_empty()
    }

    /// Keeps a message until [`MissedGroups::end_wait`] has been called for each group in `unknown`.
    pub fn keep(&mut self, message: &MessageRef<'_>, targets: &Targets, unknown: SessionGroups, mark: u64) -> KeptKey {
        debug_assert!(!unknown.is_empty(), "a kept message has a wait that ends it");
        self.count += 1;
        let (key, served) = ((stream_of(message), self.count), targets.groups.iter().map(|it| it.key).collect());
        let (message, repeated_in) = (message.to_message(), SessionGroups::NONE);
        self.kept.insert(key, KeptMessage { message, served, unknown, repeated_in, answer: None });
        self.latest.push((mark, key));
        key
    }

    /// The deliveries of earlier messages of the same publisher and topic, which `next` must not overtake.
    pub fn serve_before(&mut self, next: &MessageRef<'_>, targets: &Targets) -> Vec<MissedDelivery> {
        let (stream, mut deliveries) = (stream_of(next), Vec::new());
        let all = self.kept.range_mut((stream, 0)..=(stream, u64::MAX)).map(|(_, kept)| kept);
        // Go from the newest to the oldest. Once a message has missed no shared group, the earlier ones have not either.
        for kept in all.rev().filter(|kept| kept.message.view().topic == next.topic) {
            let before = deliveries.len();
            kept.serve(targets, &mut deliveries);
            if deliveries.len() == before {
                break;
            }
        }
        deliveries.reverse();
        deliveries
    }

    /// Makes an acknowledgement wait for the messages that were kept since `mark`. `hold` adds a hold for each of them. Returns
    /// the session groups whose routes they wait for.
    #[cold]
    pub fn delay_answer(&mut self, mark: u64, answer: DeferredAck, mut hold: impl FnMut() -> Ticket) -> SessionGroups {
        let mut unknown = SessionGroups::NONE;
        for (_, key) in std::mem::take(&mut self.latest).into_iter().filter(|(before, _)| *before >= mark) {
            if let Some(kept) = self.kept.get_mut(&key) {
                (kept.answer, unknown) = (Some((answer, hold())), unknown.union(kept.unknown));
            }
        }
        unknown
    }

    /// Forgets the messages of a PUBLISH that is refused.
    pub fn forget_since(&mut self, mark: u64) {
        for (_, key) in std::mem::take(&mut self.latest).into_iter().filter(|(before, _)| *before >= mark) {
            self.kept.remove(&key);
        }
    }

    /// Ends the wait for the routes of these groups. Returns the message after its last wait.
    pub(super) fn end_wait(&mut self, key: KeptKey, groups: SessionGroups) -> Option<KeptMessage> {
        self.latest = Vec::new();
        let kept = self.kept.get_mut(&key)?;
        kept.unknown = kept.unknown.without(groups);
        if kept.unknown.is_empty() { self.kept.remove(&key) } else { None }
    }
}

fn stream_of(message: &MessageRef<'_>) -> u64 {
    stable_hash(message.publisher) ^ stable_hash(message.topic.as_bytes()).rotate_left(1)
}
