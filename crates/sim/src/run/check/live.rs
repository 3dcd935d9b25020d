//! A connected subscriber gets its messages soon, also those with QoS 0. An absent node stops no traffic between the others.

use mqtt::QoS;

use super::acked;
use crate::run::Run;
use crate::run::device::Role;
use crate::run::history::Audience;
use crate::run::session::Debt;
use crate::violation::{Check, Verdict, require, violated};

/// Milliseconds without trouble in which a message has to arrive.
pub const WAIT_MS: u64 = 5_000;
/// Milliseconds around the death of a host in which a job may reach its node and not its worker.
const DYING_MS: u64 = 100;

pub fn watch(run: &mut Run<'_>) {
    let overdue: Vec<_> = acked::debts(run).filter(|(n, number, debt)| is_overdue(run, *n, *number, *debt)).collect();
    for (n, number, debt) in overdue {
        let what = format!("the connected c{n} still lacks m{number} to {}", run.history.message(number).topic);
        run.judge(violated(Check::Live, acked::explain_loss(run, n, number, debt), what));
        run.devices[n].session.debts.remove(&number);
    }
}

fn is_overdue(run: &Run<'_>, n: usize, number: u64, debt: Debt) -> bool {
    let (device, message, troubles, now) = (&run.devices[n], run.history.message(number), &run.troubles, run.world.now);
    let is_waiting =
        device.stays_away() || device.audience().is_some_and(Audience::is_shared) || message.delay.is_some();
    if is_waiting || !device.client.is_connected() {
        return false;
    }
    let since = now.saturating_sub(WAIT_MS);
    // Any trouble on its way may cost a message with QoS 0.
    let from = if debt.qos == QoS::AtMostOnce { message.sent_at } else { since };
    let is_troubled = if run.plan.is_quorum() {
        troubles.slow.affects(from, now) || (debt.qos == QoS::AtMostOnce && troubles.shortage.since(from))
    } else {
        let mut hosts = device.hosts_during(message.sent_at, now).chain(message.hosts.iter().copied());
        troubles.delay.affects(from, now) || hosts.any(|host| troubles.hosts[host].down.affects(from, now))
    };
    !is_troubled && message.acknowledged_at.max(run.connection_of(n).accepted_at) < Some(since)
}

/// To be called while the dead host is still a member. Messages wait for its absent client, but not for the one that has moved.
pub fn all_got_past_dead_host(run: &Run<'_>) -> Verdict {
    let death = &run.troubles.hosts[run.plan.hosts - 1].lost;
    for (number, message) in run.history.messages.iter().enumerate() {
        let is_through = match run.devices[message.publisher].role {
            Role::Meter => !Audience::Readings.wants(&message.topic) || message.receivers.contains(&Audience::Readings),
            Role::Dispatcher => {
                !message.receivers.is_empty() || death.during(message.sent_at, message.sent_at + DYING_MS)
            }
            _ => continue,
        };
        require(is_through && message.acknowledged_at.is_some(), Check::Live, || {
            format!("m{number} did not get through")
        })?;
    }
    let Some(process) = &run.world.hosts[0].process else { return Ok(()) };
    [("b/0", true), ("i/0", false)].into_iter().try_for_each(|(topic, must_wait)| {
        let mut waits = false;
        process.workers[0].io.interest.matches(topic, |_, share| waits |= share.is_absent);
        require(waits == must_wait, Check::Live, || format!("messages to {topic} wait for the dead host: {waits}"))
    })
}
