//! The acknowledged messages of one publisher, topic and QoS first reach each subscriber in their order. In the sink that holds for all
//! messages of a client.

use mqtt::QoS;

use super::acked;
use crate::allowed::{self, Quote, first_of};
use crate::client::Delivery;
use crate::rule::Row;
use crate::run::Run;
use crate::run::history::Audience;
use crate::violation::{Check, violated};

/// To be called for the first delivery to a session.
pub fn delivered(run: &mut Run<'_>, n: usize, number: u64, delivery: &Delivery) {
    let (device, message, now) = (&mut run.devices[n], run.history.message(number), run.world.now);
    // Messages can move between the members of a group, and each delayed message has a time of its own.
    if device.audience().is_some_and(Audience::is_shared) || message.delay.is_some() || delivery.is_retained {
        return;
    }
    let latest = device.session.latest.entry((message.publisher, message.topic.clone(), delivery.qos)).or_default();
    *latest = number.max(*latest);
    // A session that has subscribed since the first copy of a message gets only its repetition.
    let (latest, Some(debt)) = (*latest, device.session.debts.get(&number).copied()) else { return };
    let (later, is_repeated) = (run.history.message(latest), message.hosts.len() > 1);
    // Without an acknowledgement, only its connection orders a message.
    if latest == number || (message.qos == QoS::AtMostOnce && later.attempt != message.attempt) {
        return;
    }
    let has_moved = message.hosts.iter().chain(&later.hosts).any(|host| *host != message.hosts[0]);
    let is_delayed = run.troubles.delay.affects(message.sent_at, now);
    let explanation = first_of([
        (message.was_refused, allowed::REFUSED_ORDER),
        (device.second_session.since(message.sent_at), allowed::SECOND_SESSION),
    ])
    .or(run.history.forks.explain(message.sent_at, now, &run.troubles, allowed::MERGE_REPEATS))
    .or_else(|| acked::explain_loss(run, n, number, debt).filter(|_| is_repeated))
    .or((has_moved && is_delayed && (!run.is_replicated(n) || delivery.qos == QoS::AtMostOnce))
        .then_some(allowed::OVERTAKING));
    note_late(run, number, explanation, format!("c{n} after m{latest}"));
}

/// To be called before the row is recorded. Dead letters that are sent again come late.
pub fn inserted(run: &mut Run<'_>, row: Row) {
    let latest = run.history.latest_rows.entry(row.client).or_default();
    *latest = row.message.max(*latest);
    let (latest, message) = (*latest, run.history.message(row.message));
    if latest > row.message && message.awaits_row && !row.is_bad() {
        let explanation = first_of([
            (message.was_refused, allowed::REFUSED_ORDER),
            (run.history.forks.any_since(message.sent_at), allowed::RECORDS_OF_TWO),
        ]);
        note_late(run, row.message, explanation, format!("the sink after m{latest}"));
    }
}

/// A message may arrive before its acknowledgement, so its verdicts wait for that.
pub fn acknowledged(run: &mut Run<'_>, number: u64) {
    std::mem::take(&mut run.history.messages[number as usize].late).into_iter().for_each(|verdict| run.judge(verdict));
}

fn note_late(run: &mut Run<'_>, number: u64, explanation: Option<Quote>, place: String) {
    let message = &mut run.history.messages[number as usize];
    message.late.push(violated(
        Check::Order,
        explanation,
        format!("m{number} to {} has reached {place}", message.topic),
    ));
    if message.acknowledged_at.is_some() || message.qos == QoS::AtMostOnce {
        acknowledged(run, number);
    }
}
