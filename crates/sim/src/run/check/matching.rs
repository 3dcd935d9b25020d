//! A client gets a message only if a filter of its session matches the topic, and had not ended before the message. The topic is as
//! published, and the QoS is at most that of the message and of the subscription.

use crate::client::Delivery;
use crate::excuses;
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
    let merged = run.history.forks.explain(0, run.world.now, &run.troubles, excuses::MERGED_SESSION);
    let explanation = merged.or(device.second_session.since(0).then_some(excuses::SECOND_SESSION));
    violated(Check::Matching, explanation, format!("c{n} got m{number} on {topic} after its subscription"))
}
