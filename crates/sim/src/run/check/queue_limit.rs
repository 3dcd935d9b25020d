//! The queue of an absent client keeps its limit. `acked.rs` checks that it has the right messages.

use config::OverflowPolicy;
use mqtt::QoS;

use crate::allowed;
use crate::run::Run;
use crate::run::history::{Audience, Published};
use crate::run::periods::AGREE_MS;
use crate::run::traffic::PENDING_MAX;
use crate::violation::{Check, Verdict, violated};

/// Milliseconds in which a message passes a relay queue, if nothing delays it.
const RELAY_MS: u64 = 100;
/// Milliseconds after a loss of packets in which a link has sent them again.
const RETRANSMIT_MS: u64 = 1_000;

pub fn is_kept(run: &Run<'_>) -> Verdict {
    let (history, limit) = (&run.history, run.plan.queue_limit);
    let queued = history.acknowledged().map(|(_, it)| it).filter(|it| it.acknowledged_at < history.limited_returns_at);
    let queued = queued.filter(|message| message.receivers.contains(&Audience::Limited));
    let queued: Vec<_> = queued.filter(|message| !may_follow_session(run, message.sent_at)).collect();
    if queued.len() <= limit.len {
        return Ok(());
    }
    let relayed = queued.iter().filter(|it| run.is_divided() && run.troubles.slow.is_recent(it.sent_at)).count();
    let max = limit.len
        + match limit.overflow {
            OverflowPolicy::Auto | OverflowPolicy::Refuse => 2 * PENDING_MAX + relayed,
            OverflowPolicy::DropOldest => {
                queued.iter().filter(|it| may_still_be_relayed(run, it) || may_still_be_forwarded(run, it)).count()
            }
        };
    let merged = history.forks.explain(0, u64::MAX, &run.troubles, allowed::MERGED_SESSION);
    // Each side may bring a queue that an earlier merge has enlarged.
    let merged = merged.filter(|_| queued.len() <= max << history.counts.merges);
    let explanation = (queued.len() <= max).then_some(allowed::BEYOND_LIMIT).or(merged);
    violated(Check::QueueLimit, explanation, format!("a queue has kept {} messages with {limit:?}", queued.len()))
}

/// True if a message may still have waited in a relay queue when the client returned: the network was disturbed from
/// its acknowledgement on.
fn may_still_be_relayed(run: &Run<'_>, message: &Published) -> bool {
    let relayed_at = message.acknowledged_at.map(|at| run.troubles.delay.over_at(at + RELAY_MS, AGREE_MS));
    run.is_divided() && message.qos == QoS::ExactlyOnce && relayed_at >= run.history.limited_returns_at
}

/// True if a message may still have been on a lossy or slow link when the client returned. Without a quorum, it is acknowledged
/// before it reaches the queue. `limits.rs` checks the length of such a queue after each step.
fn may_still_be_forwarded(run: &Run<'_>, message: &Published) -> bool {
    let arrives_at = message.acknowledged_at.map(|at| run.troubles.delay.over_at(at, RETRANSMIT_MS));
    !run.plan.is_quorum() && arrives_at >= run.history.limited_returns_at
}

/// True if a message may still have been between two nodes when the client returned, as its session was moving.
fn may_follow_session(run: &Run<'_>, sent_at: u64) -> bool {
    let device = run.devices.iter().find(|it| it.audience() == Some(Audience::Limited));
    let returns_at = run.history.limited_returns_at.filter(|at| !run.plan.is_quorum() && *at < sent_at + AGREE_MS);
    device.zip(returns_at).is_some_and(|(device, at)| device.hosts_during(sent_at, at).count() > 1)
}
