//! The queue of an absent client keeps its limit. `acked.rs` checks that it has the right messages.

use config::OverflowPolicy;

use crate::excuses;
use crate::run::Run;
use crate::run::history::Audience;
use crate::run::periods::AGREE_MS;
use crate::run::traffic::PENDING_MAX;
use crate::violation::{Check, Verdict, violated};

pub fn is_kept(run: &Run<'_>) -> Verdict {
    let (history, limit) = (&run.history, run.plan.queue_limit);
    let queued = history.acknowledged().map(|(_, it)| it).filter(|it| it.acknowledged_at < history.limited_returns_at);
    let queued = queued.filter(|message| message.receivers.contains(&Audience::Limited));
    let queued: Vec<_> = queued.filter(|message| !may_follow_session(run, message.sent_at)).collect();
    if queued.len() <= limit.len {
        return Ok(());
    }
    let relayed = queued.iter().filter(|it| run.is_divided() && run.troubles.slow.is_recent(it.sent_at)).count();
    let max = limit.len + if limit.overflow == OverflowPolicy::Refuse { 2 * PENDING_MAX + relayed } else { 0 };
    let merged = history.forks.explain(0, u64::MAX, &run.troubles, excuses::MERGED_SESSION);
    let merged = merged.filter(|_| queued.len() <= max * (1 + history.counts.merges as usize));
    let explanation = (queued.len() <= max).then_some(excuses::BEYOND_LIMIT).or(merged);
    violated(Check::QueueLimit, explanation, format!("a queue has kept {} messages with {limit:?}", queued.len()))
}

/// True if a message may still have been between two nodes when the client returned, as its session was moving.
fn may_follow_session(run: &Run<'_>, sent_at: u64) -> bool {
    let device = run.devices.iter().find(|it| it.audience() == Some(Audience::Limited));
    let returns_at = run.history.limited_returns_at.filter(|at| !run.plan.is_quorum() && *at < sent_at + AGREE_MS);
    device.zip(returns_at).is_some_and(|(device, at)| device.hosts_during(sent_at, at).count() > 1)
}
