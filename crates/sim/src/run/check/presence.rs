//! The retained state of a connected device is its own last word. A device has a retained will, and publishes a retained "online" after
//! each connect. The will of an earlier connection never replaces that, and reaches a subscriber before it. If a fault has changed that
//! order, the last word has to be right all the same.

use super::retained::stored;
use super::wills;
use crate::allowed::{self, Quote, first_of};
use crate::run::Run;
use crate::run::device::Role;
use crate::run::history::{Connection, will_of};
use crate::run::periods::AGREE_MS;
use crate::run::troubles::SKEW_MS;
use crate::violation::{Check, Verdict, violated};

const SUBSCRIBER: &str = "the subscriber";

/// Looks at the node of each device that has announced itself.
pub fn watch(run: &mut Run<'_>) {
    for n in 0..run.devices.len() {
        let (Some(_), Some(attempt)) = (run.devices[n].announced_at, run.devices[n].attempt()) else { continue };
        let will =
            stored(run.world, run.connection_of(n).host, &format!("p/{n}")).and_then(|(payload, _)| will_of(payload));
        if let Some(old) = will.filter(|old| *old != attempt) {
            run.devices[n].announced_at = None;
            let what = format!("the will of attempt {old} shows the connected c{n} as offline");
            run.judge(violated(Check::Presence, explain(run, old, attempt), what));
        }
    }
}

/// In the end each node and the persistent subscriber show the true state of each device. Only a wrong clock, an unsafe will,
/// the merge of two nodes or a will that was held up between two groups allows another one.
pub fn last_words(run: &Run<'_>) -> impl Iterator<Item = Verdict> {
    let devices = run.devices.iter().enumerate().filter(|(_, it)| matches!(it.role, Role::Presence { .. }));
    devices.filter(|(_, device)| !device.attempts.is_empty()).flat_map(move |(n, device)| {
        let (last, is_dead) = (run.connection_of(n), device.away_until == u64::MAX);
        let retained = (0..run.plan.hosts).map(move |host| {
            (format!("n{host}"), stored(run.world, host, &format!("p/{n}")).map(|(it, _)| will_of(it).is_some()))
        });
        // The broker cannot know that two client ids are one device.
        let keeps_id = device.role == Role::Presence { keeps_id: true };
        let queued =
            keeps_id.then(|| (SUBSCRIBER.to_owned(), run.history.last_words.get(&n).map(|(will, _)| will.is_some())));
        retained.chain(queued).filter(move |(_, is_offline)| *is_offline != Some(is_dead)).map(move |(place, _)| {
            let explanation = first_of([
                (run.troubles.clocks_differ.affects(last.sent_at, run.world.now), allowed::CLOCKS_DECIDE),
                (!keeps_id && has_later_end(run, n), allowed::UNNOTICED_END),
            ]);
            let what = if is_dead { "the dead" } else { "the connected" };
            let merge = run.history.forks.explain(last.sent_at, run.world.now, &run.troubles, allowed::MERGE_REPEATS);
            let explanation = explanation
                .or(wills::explain_unsafe(run, last).filter(|_| is_dead))
                .or(merge.or(explain_relayed_will(run, n)).filter(|_| place == SUBSCRIBER));
            violated(Check::Presence, explanation, format!("{place} has a wrong last word of {what} c{n}"))
        })
    })
}

/// The subscriber's last word of a connected device is a will that a fault has held up on its way from another group.
fn explain_relayed_will(run: &Run<'_>, n: usize) -> Option<Quote> {
    let (will, subscriber) = run.history.last_words.get(&n).copied()?;
    let (old, new) = (&run.history.connections[&will?], run.connection_of(n));
    let is_relayed = run.is_divided() && old.group != run.connection_of(subscriber).group;
    let is_held_up = old.sent_at < new.sent_at && run.troubles.slow.affects(new.sent_at, new.sent_at);
    (is_relayed && is_held_up && run.devices[n].away_until != u64::MAX).then_some(allowed::RELAYED_WILL)
}

fn earlier_connections<'a>(run: &'a Run<'_>, n: usize) -> impl Iterator<Item = &'a Connection> {
    run.devices[n].attempts.iter().rev().skip(1).map(|attempt| &run.history.connections[attempt])
}

fn has_later_end(run: &Run<'_>, n: usize) -> bool {
    earlier_connections(run, n).any(|old| old.ended_at >= Some(run.connection_of(n).sent_at))
}

/// True if a fault may have held up the will of an earlier connection until the present one.
pub fn may_have_late_will(run: &Run<'_>, n: usize) -> bool {
    let since = run.connection_of(n).sent_at;
    earlier_connections(run, n).any(|old| is_held_up(run, old, since))
}

/// True if the node of a connection has been cut off or unable to commit, from the end of that connection until `time` or later.
fn is_held_up(run: &Run<'_>, old: &Connection, time: u64) -> bool {
    let (own, troubles) = (&run.troubles.hosts[old.host], &run.troubles);
    let has_trouble = own.is_apart(time, run.world.now) || own.no_leader.affects(time, run.world.now);
    let ended_at = old.ended_at.or(old.left_at).unwrap_or(time);
    old.read_at.is_some()
        && (has_trouble || troubles.slow_commits.affects(time, time))
        && troubles.slow.over_at(ended_at + AGREE_MS, AGREE_MS) + AGREE_MS >= time
}

/// To be called when subscriber `n` first gets the will of a connection.
pub fn is_will_in_order(run: &Run<'_>, n: usize, old: u64) -> Verdict {
    let (connection, now) = (&run.history.connections[&old], run.world.now);
    let latest = run.devices[n].session.latest.iter().find(|((publisher, ..), _)| *publisher == connection.device);
    let next = latest.map_or(0, |(_, number)| run.history.message(*number).attempt);
    if next <= old || run.devices[connection.device].role != (Role::Presence { keeps_id: true }) {
        return Ok(());
    }
    let explanation = explain(run, old, next)
        .or(run.history.forks.explain(connection.sent_at, now, &run.troubles, allowed::MERGE_REPEATS))
        .or(is_held_up(run, connection, run.history.connections[&next].sent_at).then_some(allowed::LATE_WILL));
    violated(
        Check::Order,
        explanation,
        format!("c{n} got the will of attempt {old} behind a message of attempt {next}"),
    )
}

fn explain(run: &Run<'_>, old: u64, new: u64) -> Option<Quote> {
    let (old, new) = (&run.history.connections[&old], &run.history.connections[&new]);
    let has_new_id = run.devices[old.device].role == Role::Presence { keeps_id: false };
    // The leader dates the will of a lost node, and any node may lead.
    let (left_at, own) = (old.left_at.unwrap_or(0), &run.troubles.hosts[old.host]);
    let is_lost = own.lost.since(left_at) || own.is_apart(left_at, new.sent_at);
    let compared =
        (0..run.plan.hosts).filter(|n| is_lost || (old.host != new.host && [old.host, new.host].contains(n)));
    let spread = run.troubles.clock_spread(run.world, compared, left_at);
    first_of([
        (has_new_id && old.ended_at >= Some(new.sent_at), allowed::UNNOTICED_END),
        (old.read_at >= new.read_at, allowed::LAST_CONNECTION),
        (spread > SKEW_MS && old.ended_at.unwrap_or(left_at) + spread >= new.sent_at, allowed::CLOCKS_DECIDE),
    ])
}
