//! A client gets a message only if a filter of its session matches the topic, and had not ended before the message. The topic is as
//! published, and the QoS is at most that of the message and of the subscription.

use crate::allowed::{self, Quote};
use crate::client::Delivery;
use crate::run::Run;
use crate::run::session::{Subscription, matches};
use crate::violation::{Check, Verdict, require, violated};

pub fn has_filter(run: &Run<'_>, n: usize, topic: &str) -> Verdict {
    let has_filter = run.devices[n].filters.keys().any(|filter| matches(filter, topic));
    require(has_filter, Check::Matching, || format!("c{n} never had a filter for {topic}"))
}

pub fn is_wanted(run: &Run<'_>, n: usize, number: u64, Delivery { topic, qos, .. }: &Delivery) -> Verdict {
    let device = &run.devices[n];
    let message = run.history.messages.get(number as usize).filter(|it| it.topic == *topic && *qos <= it.qos);
    let mut filters = device.filters.iter().filter(|(filter, max)| matches(filter, topic) && qos <= *max).peekable();
    let (Some(message), Some(_)) = (message, filters.peek()) else {
        return violated(Check::Matching, None, format!("c{n} got m{number} on {topic} with {qos:?}"));
    };
    let mut subscriptions = filters.filter_map(|(filter, _)| device.session.subscriptions.get(filter));
    if subscriptions.any(|it| !matches!(it, Subscription::Until(end) if *end < message.sent_at)) {
        return Ok(());
    }
    violated(
        Check::Matching,
        explain_old_filters(run, n),
        format!("c{n} got m{number} on {topic} after its subscription"),
    )
}

/// The reason why a session may have subscriptions that its client has ended.
pub fn explain_old_filters(run: &Run<'_>, n: usize) -> Option<Quote> {
    let device = &run.devices[n];
    let mut clean = device.attempts.iter().map(|it| &run.history.connections[it]).filter(|it| it.is_clean);
    let is_missed =
        clean.any(|it| it.accepted_at.is_some_and(|at| run.troubles.hosts[it.host].no_leader.during(it.sent_at, at)));
    let merged = run.history.forks.explain(0, run.world.now, &run.troubles, allowed::MERGED_SESSION);
    merged
        .or(device.second_session.since(0).then_some(allowed::SECOND_SESSION))
        .or((is_missed && run.is_replicated(n)).then_some(allowed::UNKNOWN_SESSION))
}
