//! Distinguishes a forbidden topic from an account without any permission. Both get `not_authorized` (ADR 0066).

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hasher};

use mqtt::Message;

use super::outgoing::PublishError;

const TOPICS_MAX: usize = 10_000;
/// Number of consecutive denied messages that may fill a whole batch, so that no newer message can test the account's
/// permissions.
const RUN_MAX: usize = 100;

#[derive(Default)]
pub(super) struct DenialTracker {
    /// Hashes of the topics for which the broker has accepted a message.
    allowed: HashSet<u64>,
    rights: PermissionState,
    /// The denied messages of the current batch (index and cause), and the index of its last accepted message.
    denied: Vec<(usize, String)>,
    last_accepted: Option<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum PermissionState {
    /// No message was accepted yet, or a previously allowed topic has been denied since the last accepted message.
    #[default]
    Unknown,
    UnknownAfterLongRun,
    Proven,
}

impl DenialTracker {
    pub fn record_accepted(&mut self, at: usize, message: &Message) {
        if self.allowed.len() < TOPICS_MAX {
            self.allowed.insert(topic_hash(message));
        }
        (self.rights, self.last_accepted) = (PermissionState::Proven, self.last_accepted.max(Some(at)));
    }

    pub fn record_denied(&mut self, at: usize, why: String) {
        self.denied.push((at, why));
    }

    /// Marks the denied messages as finally refused. They are not retried, because a broker that disconnects after each
    /// denial would then never get a later message.
    pub fn make_denials_final(&mut self) {
        self.denied.clear();
    }

    /// Sets the outcomes of a batch's denied messages. If the whole account may lack permission, they are marked for a retry
    /// together with newer messages.
    pub fn set_denied_outcomes(&mut self, batch: &[Message], outcomes: &mut [Result<(), PublishError>]) {
        let last_accepted = self.last_accepted.take();
        let (passed, last): (Vec<_>, Vec<_>) = self.denied.drain(..).partition(|(at, _)| Some(*at) < last_accepted);
        for (at, why) in passed {
            self.allowed.remove(&topic_hash(&batch[at]));
            outcomes[at] = Err(PublishError::Refused(why));
        }
        // If a topic that was allowed is now denied, the whole account may have lost its permissions. Assume this only once
        // per topic: the next accepted message proves that only the topic was revoked.
        for (at, _) in &last {
            if self.allowed.remove(&topic_hash(&batch[*at])) && self.rights == PermissionState::Proven {
                self.rights = PermissionState::Unknown;
            }
        }
        if self.rights == PermissionState::Unknown && last.len() >= RUN_MAX {
            self.rights = PermissionState::UnknownAfterLongRun;
        }
        for (at, why) in last {
            outcomes[at] = Err(match self.rights {
                PermissionState::Proven => PublishError::Refused(why),
                PermissionState::Unknown => PublishError::Failed(why),
                PermissionState::UnknownAfterLongRun => PublishError::Denied(why),
            });
        }
    }
}

fn topic_hash(message: &Message) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(message.view().topic.as_bytes());
    hasher.finish()
}
