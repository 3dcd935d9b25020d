//! A message that is published and delivered with QoS 0 or 2 reaches a session once for each matching subscription, and one member
//! of each shared group.

use std::collections::BTreeSet;
use std::time::Duration;

use mqtt::QoS;

use crate::allowed::{self, Quote, first_of};
use crate::client::Delivery;
use crate::run::Run;
use crate::run::device::Device;
use crate::run::history::{Connection, Published};
use crate::run::session::matches;
use crate::violation::{Check, violated};

/// Records the delivery in the session.
pub fn delivered(run: &mut Run<'_>, n: usize, number: u64, delivery: &Delivery) {
    let (device, message) = (&mut run.devices[n], &mut run.history.messages[number as usize]);
    let (audience, count) = (device.audience(), device.session.deliveries.entry(number).or_default());
    // A retained message comes again with each SUBSCRIBE.
    if [message.qos, delivery.qos].contains(&QoS::AtLeastOnce) || delivery.is_retained {
        return;
    }
    let count = &mut count[delivery.qos as usize];
    *count += 1;
    message.deliveries += 1;
    let is_match = |filter: &&&str| matches(filter, &delivery.topic);
    let filters = device.session.subscriptions.keys().filter(is_match);
    let mut is_repeated = *count
        > filters.filter(|it| device.filters[*it].min(message.qos) == delivery.qos).count().max(1)
        || audience.is_some_and(|it| it.is_shared() && message.receivers.contains(&it));
    if message.topic.starts_with("s/") && message.qos == QoS::AtMostOnce {
        let groups: BTreeSet<_> = run.devices.iter().flat_map(|it| it.filters.keys()).filter(is_match).collect();
        is_repeated |= message.deliveries > groups.len();
    }
    if is_repeated {
        let explanation = explain(run, n, run.history.message(number), delivery.qos);
        run.judge(violated(Check::Duplicates, explanation, format!("c{n} got m{number} to {} again", delivery.topic)));
    }
}

fn explain(run: &Run<'_>, n: usize, message: &Published, qos: QoS) -> Option<Quote> {
    let (troubles, from, now, device) = (&run.troubles, message.sent_at, run.world.now, &run.devices[n]);
    let is_repeated = message.hosts.len() > 1;
    let is_resumed = run.is_replicated(n) && run.connection_of(n).sent_at >= from;
    let has_failed = is_repeated
        && message
            .hosts
            .iter()
            .map(|host| &troubles.hosts[*host])
            .any(|own| own.no_leader.since(from) || own.is_apart(from, now));
    // A node also refuses a message whose connection has ended meanwhile. Its publisher does not hear of that.
    let answered_at = message.acknowledged_at.unwrap_or(now);
    // The oldest request of a connection sets the deadline for all that wait behind it.
    let is_open = |it: &&Published| {
        it.attempt == message.attempt && it.qos > QoS::AtMostOnce && it.acknowledged_at.is_none_or(|at| at > from)
    };
    let oldest = run.history.messages.iter().filter(is_open).fold(from, |oldest, it| oldest.min(it.sent_at));
    let has_waited =
        |wait: Duration| answered_at >= oldest + wait.as_millis() as u64 && troubles.slow.during(from, now);
    let is_refused = is_repeated
        && (message.was_refused || message.has_ended_connection || run.plan.quorum_wait.is_some_and(has_waited));
    // A member in memory leaves its messages to the rest of its group.
    let has_group_in_memory = |(other, it): (usize, &Device)| {
        let is_shared = |filter: &&&str| filter.starts_with("$share/") || filter.starts_with("$queue/");
        let mut groups = it.filters.keys().filter(is_shared).filter(|filter| matches(filter, &message.topic));
        let was_connected =
            |it: &Connection| it.device == other && it.sent_at <= from && it.ended_at.is_none_or(|at| at >= from);
        !run.is_replicated(other)
            && run.history.connections.values().any(was_connected)
            && groups.any(|filter| device.session.subscriptions.contains_key(filter))
    };
    let is_direct = qos == QoS::AtMostOnce || (is_refused && run.devices.iter().enumerate().any(has_group_in_memory));
    let mut members = run.devices.iter().filter(|it| it.audience().is_some() && it.role == device.role);
    let has_second = device.second_session.since(from)
        || members.any(|it| it.second_session.since(from))
        || run.devices[message.publisher].second_session.since(from);
    first_of([
        (run.plan.is_quorum() && !run.is_replicated(n) && has_failed, allowed::CLEAN_TWICE),
        (has_second, allowed::SECOND_SESSION),
        (!run.is_replicated(n) && is_refused, allowed::REFUSED_ARRIVES),
    ])
    .or(run.history.forks.explain(from, now, troubles, allowed::MERGE_REPEATS))
    .or((is_repeated && run.is_replicated(n) && is_direct).then_some(allowed::UNCOMMITTED_TWICE))
    .or((qos == QoS::AtMostOnce && is_resumed && troubles.slow.is_recent(from)).then_some(allowed::QOS_0_TWICE))
    .or(super::matching::explain_old_filters(run, n).filter(|_| {
        let filters = device.filters.keys().filter(|filter| matches(filter, &message.topic));
        filters.into_iter().any(|filter| !device.session.subscriptions.contains_key(filter))
    }))
}
