//! An acknowledged message reaches each subscriber of its topic, and one member of each shared group. Nobody else gets it.

use config::Overflow;

use crate::quorum::history::{Audience, History};
use crate::quorum::plan::QueueLimit;
use crate::violation::{Verdict, require};

pub fn matches(history: &History, audience: Audience, number: u64, topic: &str) -> Verdict {
    let published = &history.message(number).topic;
    require(audience.wants(topic) && published == topic, "matching", || {
        format!("{audience:?} got message {number} of {published} on {topic}")
    })
}

/// A queue that drops its oldest messages owes only its newest ones, and a merge puts old ones behind them. `delayed.rs` checks the
/// delayed messages.
pub fn all_arrived(history: &History, limit: QueueLimit) -> Verdict {
    let mut limited = history
        .messages
        .iter()
        .enumerate()
        .rev()
        .filter(|(_, message)| Audience::Limited.wants(&message.topic));
    let last_dropped = limited
        .nth(limit.len)
        .filter(|_| limit.overflow == Overflow::DropOldest)
        .map(|(number, _)| number as u64);
    let has_imports = limit.overflow == Overflow::DropOldest && history.forks.any_since(0);
    for (number, message) in history.acknowledged().filter(|(_, message)| message.delay.is_none()) {
        for audience in history.audiences.iter().filter(|audience| audience.wants(&message.topic)) {
            let may_be_dropped =
                *audience == Audience::Limited && (Some(number) <= last_dropped || has_imports);
            require(may_be_dropped || message.receivers.contains(audience), "acked", || {
                format!("message {number} to {} never reached {audience:?}", message.topic)
            })?;
        }
    }
    Ok(())
}
