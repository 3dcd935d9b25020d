//! Tells a forbidden topic from an account that has lost its rights. A broker answers both with `not_authorized` (ADR 0066).

use std::collections::HashSet;
use std::hash::{DefaultHasher, Hasher};

use mqtt::Message;

use super::outgoing::PublishError;

const TOPICS_MAX: usize = 10_000;
/// After so many denials in a row the later messages of the batch are no test any more, as it may have no room for them.
const RUN_MAX: usize = 100;

#[derive(Default)]
pub(super) struct Denials {
    /// Hashes of the topics for which the broker has accepted a message.
    allowed: HashSet<u64>,
    rights: Rights,
    /// Positions in the present batch: the denied messages with their causes, and the last accepted one.
    denied: Vec<(usize, String)>,
    last_accepted: Option<usize>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Rights {
    /// No message was accepted yet, or an allowed topic was denied since.
    #[default]
    Unknown,
    UnknownAfterLongRun,
    Proven,
}

impl Denials {
    pub fn accepted(&mut self, at: usize, message: &Message) {
        if self.allowed.len() < TOPICS_MAX {
            self.allowed.insert(topic_hash(message));
        }
        (self.rights, self.last_accepted) = (Rights::Proven, self.last_accepted.max(Some(at)));
    }

    pub fn denied(&mut self, at: usize, why: String) {
        self.denied.push((at, why));
    }

    /// Leaves the denied messages of the batch refused. A broker that disconnects after a denial would never get a later message.
    pub fn make_final(&mut self) {
        self.denied.clear();
    }

    /// Sets the outcomes of the denied messages of a batch. Without proven rights they are repeated together with newer ones.
    pub fn settle(&mut self, batch: &[Message], outcomes: &mut [Result<(), PublishError>]) {
        let last_accepted = self.last_accepted.take();
        let (passed, last): (Vec<_>, Vec<_>) =
            self.denied.drain(..).partition(|(at, _)| Some(*at) < last_accepted);
        for (at, why) in passed {
            self.allowed.remove(&topic_hash(&batch[at]));
            outcomes[at] = Err(PublishError::Refused(why));
        }
        // Each topic raises this doubt once. The next accepted message shows that only its own right was withdrawn.
        for (at, _) in &last {
            if self.allowed.remove(&topic_hash(&batch[*at])) && self.rights == Rights::Proven {
                self.rights = Rights::Unknown;
            }
        }
        if self.rights == Rights::Unknown && last.len() >= RUN_MAX {
            self.rights = Rights::UnknownAfterLongRun;
        }
        for (at, why) in last {
            outcomes[at] = Err(match self.rights {
                Rights::Proven => PublishError::Refused(why),
                Rights::Unknown => PublishError::Failed(why),
                Rights::UnknownAfterLongRun => PublishError::Denied(why),
            });
        }
    }
}

fn topic_hash(message: &Message) -> u64 {
    let mut hasher = DefaultHasher::new();
    hasher.write(message.view().topic.as_bytes());
    hasher.finish()
}
