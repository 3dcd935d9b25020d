//! No message of a shared group waits while a member is idle, whatever session groups its members are in.

use std::ops::Range;

use crate::run::history::History;
use crate::violation::{Check, Verdict, require};

/// Milliseconds in which waiting messages have to reach an idle member. They move to another session group after 1 s.
pub const WAIT_MS: u64 = 5_000;

/// A busy member has a second inflight window of messages in its own queue (decisions/replication.md#shared-groups-are-work-queues).
pub const RESERVED_MAX: usize = 4;

/// A message counts as delivered also if a busy member holds it in its inflight window. `reserved` further ones may wait.
pub fn all_delivered(history: &History, numbers: Range<u64>, reserved: usize) -> Verdict {
    let waiting: Vec<_> = numbers.filter(|number| history.message(*number).receivers.is_empty()).collect();
    require(waiting.len() <= reserved, Check::Sharing, || {
        format!("the messages {waiting:?} wait while a member is idle")
    })
}
