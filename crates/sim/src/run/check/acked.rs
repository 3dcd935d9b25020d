//! An acknowledged message reaches each session that had a SUBACK for its topic, and one member of each shared group.

use config::OverflowPolicy;
use mqtt::QoS;

use crate::allowed::{self, Quote, first_of};
use crate::run::Run;
use crate::run::history::{Audience, Published};
use crate::run::periods::AGREE_MS;
use crate::run::session::Debt;
use crate::violation::{Check, Verdict, violated};

/// Milliseconds for which a message or a session is in transit between two nodes, if nothing delays it.
const TRANSIT_MS: u64 = 100;

/// `delayed.rs` checks the delayed messages, and `live.rs` those with QoS 0.
pub fn all_arrived(run: &Run<'_>) -> impl Iterator<Item = Verdict> {
    let owed = debts(run)
        .filter(|(_, number, debt)| debt.qos > QoS::AtMostOnce && run.history.message(*number).delay.is_none());
    owed.map(|(n, number, debt)| {
        let what = format!("m{number} to {} never reached c{n}", run.history.message(number).topic);
        violated(Check::Acked, explain_loss(run, n, number, debt), what)
    })
}

/// The acknowledged messages that a device still lacks.
pub fn debts(run: &Run<'_>) -> impl Iterator<Item = (usize, u64, Debt)> {
    let all = run.devices.iter().enumerate();
    let all = all.flat_map(|(n, device)| device.session.debts.iter().map(move |(number, debt)| (n, *number, *debt)));
    all.filter(|(_, number, _)| run.history.message(*number).acknowledged_at.is_some())
}

pub fn explain_loss(run: &Run<'_>, n: usize, number: u64, debt: Debt) -> Option<Quote> {
    let (device, message, troubles) = (&run.devices[n], run.history.message(number), &run.troubles);
    let (from, to) = (message.sent_at, message.acknowledged_at.unwrap_or(run.world.now));
    // A node that starts in a split has to learn all subscriptions in memory anew.
    let is_unknown = message.hosts.iter().map(|host| &troubles.hosts[*host]).any(|own| {
        let is_new = |time| troubles.split.over_at(time, AGREE_MS) >= from;
        let has_started = || own.down.ends().any(|at| at <= to && is_new(at));
        // A node that has missed a subscription in a split learns of it only from a node with a quorum.
        let has_missed =
            own.is_apart(debt.subscribed_at, debt.subscribed_at) && own.no_leader.over_at(debt.subscribed_at, 0) >= to;
        (own.is_apart(from, to) && (is_new(debt.subscribed_at) || (!run.is_replicated(n) && has_started())))
            || (run.is_replicated(n) && has_missed)
    });
    let in_fork = run.history.forks.explain(debt.subscribed_at, debt.subscribed_at, troubles, allowed::SPLIT_SESSIONS);
    first_of([
        (is_unknown, allowed::UNKNOWN_SUBSCRIPTION),
        (device.stray_clean_start.since(debt.subscribed_at), allowed::LAST_CONNECTION),
        (device.second_session.since(debt.subscribed_at), allowed::SECOND_SESSION),
    ])
    .or(in_fork.filter(|_| run.history.forks.over_at(debt.subscribed_at) >= from))
    .or_else(|| explain_drop(run, device.audience()?, number))
    .or_else(|| match device.audience() {
        _ if run.is_replicated(n) && debt.qos > QoS::AtMostOnce => None,
        Some(group) if group.is_shared() => explain_loss_in_group(run, group, message),
        _ => explain_loss_in_memory(run, n, message, debt.qos),
    })
}

/// Only the oldest messages of a queue may go. A merge puts the old messages of one side behind the new ones of the other.
fn explain_drop(run: &Run<'_>, audience: Audience, number: u64) -> Option<Quote> {
    if !run.plan.drops_in_shortage(audience) {
        return None;
    }
    let (history, limit, message) = (&run.history, run.plan.queue_limit, run.history.message(number));
    let queued = || history.messages.iter().filter(|other| audience.wants(&other.topic));
    let answered_at = |it: &Published| it.acknowledged_at.unwrap_or(u64::MAX);
    let is_merged = |older: &Published| {
        let in_fork = history.forks.explain(older.sent_at, answered_at(older), &run.troubles, allowed::MERGE_REPEATS);
        in_fork.is_some()
            && [older.sent_at, answered_at(older)].iter().any(|at| history.forks.over_at(*at) >= message.sent_at)
    };
    // A queue in memory has the order of arrival, and the former node of the publisher may have been held up.
    let is_held_up = |older: &Published| {
        let has_moved = older.hosts.iter().any(|host| !message.hosts.contains(host));
        let is_delayed = run.troubles.delay.over_at(older.sent_at + TRANSIT_MS, AGREE_MS) >= message.sent_at;
        !run.plan.is_quorum() && has_moved && is_delayed && older.receivers.contains(&audience)
    };
    let may_be_behind = |(other, it): &(u64, &Published)| {
        *other > number || (*other < number && (is_merged(it) || it.was_refused || is_held_up(it)))
    };
    let behind = (0..).zip(&history.messages).filter(may_be_behind).filter(|(_, it)| audience.wants(&it.topic));
    // A merge may have queued a message twice.
    let copies = |it: &Published| match history.forks.any_since(it.sent_at) {
        true => it.receivers.iter().filter(|other| **other == audience).count().clamp(1, 2),
        false => 1,
    };
    let is_full = audience == Audience::Limited
        && limit.overflow == OverflowPolicy::DropOldest
        && behind.map(|(_, it)| copies(it)).sum::<usize>() >= limit.len;
    let is_oldest = || !queued().any(|it| answered_at(it) < message.sent_at && it.receivers.contains(&audience));
    let has_grown = || {
        let mut later =
            history.acknowledged().map(|(_, it)| it).filter(|it| answered_at(it) + AGREE_MS >= message.sent_at);
        later.any(|it| run.troubles.shortage.during(it.sent_at, answered_at(it) + TRANSIT_MS))
    };
    first_of([(is_full, allowed::FULL_QUEUE_DROPS), (!is_full && has_grown() && is_oldest(), allowed::SHORTAGE_DROPS)])
}

fn explain_loss_in_memory(run: &Run<'_>, n: usize, message: &Published, qos: QoS) -> Option<Quote> {
    let (device, troubles) = (&run.devices[n], &run.troubles);
    let routed_at = message.acknowledged_at.unwrap_or(run.world.now) + message.delay.unwrap_or(0);
    let (from, to) = (message.sent_at, troubles.delay.over_at(routed_at + TRANSIT_MS, AGREE_MS));
    let places = device.hosts_during(from.saturating_sub(TRANSIT_MS), to);
    let ways = message.hosts.iter().flat_map(|a| places.clone().map(move |b| (*a, b)));
    let ways = ways.filter(|(a, b)| a != b || message.hosts.len() > 1);
    let has_ended = |host: usize| {
        let own = &troubles.hosts[host];
        own.lost.during(from, to) || (own.departing.during(from, to) && troubles.delay.affects(from, to))
    };
    let is_silent = ways.clone().any(|(a, b)| troubles.hosts[a].apart[b].affects(from, to));
    let has_moved =
        device.hosts_during(troubles.split.began_at(from, AGREE_MS).saturating_sub(TRANSIT_MS), to).count() > 1;
    let is_left_behind = has_moved && message.hosts.iter().any(|host| troubles.hosts[*host].is_apart(from, to));
    first_of([
        (ways.clone().any(|(a, b)| has_ended(a) || has_ended(b)), allowed::IN_TRANSIT),
        (
            (is_silent && (!device.client.keeps_session || qos == QoS::AtMostOnce)) || is_left_behind,
            allowed::SILENT_NODE,
        ),
    ])
}

/// The message may have been in the session of any member.
fn explain_loss_in_group(run: &Run<'_>, group: Audience, message: &Published) -> Option<Quote> {
    let mut members = (0..run.devices.len()).filter(|n| run.devices[*n].audience() == Some(group));
    members.find_map(|n| {
        explain_loss_in_memory(run, n, message, message.qos).or(super::expiry::explain_end_in_memory(
            run,
            n,
            message.sent_at,
        ))
    })
}
