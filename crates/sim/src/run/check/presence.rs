//! The retained state of a connected device is its own last word. A device has a retained will, and publishes a retained "online" after
//! each connect. The will of an earlier connection never replaces that, and reaches a subscriber before it.

use super::retained::stored;
use crate::excuses::{self, Quote, defects, first_of};
use crate::run::Run;
use crate::run::device::Role;
use crate::run::history::will_of;
use crate::run::troubles::SKEW_MS;
use crate::violation::{Check, Verdict, require, violated};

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

/// The will of the present connection may be false, but then that connection has to end.
pub fn all_are_online(run: &Run<'_>) -> Verdict {
    let online = (0..run.devices.len()).filter(|n| run.devices[*n].announced_at.is_some());
    online.flat_map(|n| (0..run.plan.hosts).map(move |host| (n, host))).try_for_each(|(n, host)| {
        let is_online =
            stored(run.world, host, &format!("p/{n}")).is_some_and(|(payload, _)| will_of(payload).is_none());
        require(is_online, Check::Presence, || format!("n{host} shows the connected c{n} as offline"))
    })
}

/// To be called when subscriber `n` first gets the will of a connection.
pub fn is_will_in_order(run: &Run<'_>, n: usize, old: u64) -> Verdict {
    let (connection, now) = (&run.history.connections[&old], run.world.now);
    let latest = run.devices[n].session.latest.iter().find(|((publisher, ..), _)| *publisher == connection.device);
    let next = latest.map_or(0, |(_, number)| run.history.message(*number).attempt);
    if next <= old || run.devices[connection.device].role != (Role::Presence { keeps_id: true }) {
        return Ok(());
    }
    let (since, own) = (run.history.connections[&next].sent_at, &run.troubles.hosts[connection.host]);
    let explanation = explain(run, old, next)
        .or(run.history.forks.explain(connection.sent_at, now, &run.troubles, excuses::MERGE_REPEATS))
        .or((own.is_apart(since, now) || (connection.is_clean && own.no_leader.is_recent(since)))
            .then_some(defects::LATE_WILL));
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
        (has_new_id && old.ended_at >= Some(new.sent_at), excuses::UNNOTICED_END),
        (old.read_at >= new.read_at, excuses::LAST_CONNECTION),
        (spread > SKEW_MS && old.ended_at.unwrap_or(left_at) + spread >= new.sent_at, excuses::CLOCKS_DECIDE),
    ])
}
