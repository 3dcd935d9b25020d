//! An acknowledged message reaches each subscriber of its topic, and one member of each shared group. Nobody else gets it.

use config::OverflowPolicy;

use crate::quorum::history::{Audience, History};
use crate::quorum::plan::Plan;
use crate::quorum::troubles::Troubles;
use crate::violation::{Verdict, require};

pub fn matches(history: &History, audience: Audience, number: u64, topic: &str) -> Verdict {
    let published = &history.message(number).topic;
    require(audience.wants(topic) && published == topic, "matching", || {
        format!("{audience:?} got message {number} of {published} on {topic}")
    })
}

/// A queue that drops its oldest messages owes only its newest ones, and a merge puts old ones behind them. A shortage may shorten
/// it. `delayed.rs` checks the delayed messages.
pub fn all_arrived(history: &History, plan: &Plan, troubles: &Troubles) -> Verdict {
    let limit = plan.queue_limit;
    let mut limited =
        history.messages.iter().enumerate().rev().filter(|(_, message)| Audience::Limited.wants(&message.topic));
    let last_dropped = limited
        .nth(limit.len)
        .filter(|_| limit.overflow == OverflowPolicy::DropOldest)
        .map(|(number, _)| number as u64);
    let has_imports = limit.overflow == OverflowPolicy::DropOldest && history.forks.any_since(0);
    for (number, message) in history.acknowledged().filter(|(_, message)| message.delay.is_none()) {
        for audience in history.audiences.iter().filter(|audience| audience.wants(&message.topic)) {
            let is_cut = *audience == Audience::Limited && (Some(number) <= last_dropped || has_imports);
            let may_be_dropped = is_cut || (plan.drops_in_shortage(*audience) && troubles.was_short());
            require(may_be_dropped || message.receivers.contains(audience), "acked", || {
                format!("message {number} to {} never reached {audience:?}", message.topic)
            })?;
        }
    }
    Ok(())
}
