//! An acknowledged delayed message arrives, and not before its time.

use super::acked;
use crate::allowed;
use crate::run::Run;
use crate::run::troubles::SKEW_MS;
use crate::violation::{Check, Verdict, violated};

pub fn is_due(run: &Run<'_>, number: u64) -> Verdict {
    let message = run.history.message(number);
    let early = (message.sent_at + message.delay.unwrap_or(0)).saturating_sub(run.world.now + SKEW_MS);
    if early == 0 {
        return Ok(());
    }
    let has_jumped = early <= run.troubles.clock_spread(run.world, 0..run.plan.hosts, message.sent_at);
    violated(
        Check::Delayed,
        has_jumped.then_some(allowed::EARLY_DELAYED),
        format!("m{number} has come {early} ms early"),
    )
}

pub fn all_arrived(run: &Run<'_>) -> impl Iterator<Item = Verdict> {
    acked::debts(run).filter(|(_, number, _)| run.history.message(*number).delay.is_some()).map(|(n, number, debt)| {
        let (message, troubles) = (run.history.message(number), &run.troubles);
        let is_lost =
            !run.plan.is_quorum() && message.hosts.iter().any(|it| troubles.hosts[*it].lost.since(message.sent_at));
        let explanation =
            is_lost.then_some(allowed::DELAYED_ALONE).or_else(|| acked::explain_loss(run, n, number, debt));
        violated(Check::Delayed, explanation, format!("the delayed message m{number} never reached c{n}"))
    })
}
