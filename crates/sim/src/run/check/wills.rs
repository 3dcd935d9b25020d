//! The will of a lost or silent client arrives, once and not before its delay. A DISCONNECT removes it.

use std::ops::RangeInclusive;

use broker::ConnectionEndCause;
use broker::replica::SessionGroup;

use super::{expiry, presence};
use crate::allowed::{self, Quote, first_of};
use crate::run::Run;
use crate::run::device::Role;
use crate::run::history::{Audience, Connection};
use crate::violation::{Check, Verdict, violated};

/// The time in [`allowed::UNSAFE_WILL`].
const COPY_MS: u64 = 100;
/// Milliseconds after which the other nodes have published the will for a node that is lost or stopped.
const ORPHAN_MS: u64 = 11_000;

/// A will comes again if its PUBACK is lost, with the same packet identifier. With another one it was published twice.
pub fn delivered(run: &mut Run<'_>, n: usize, attempt: u64, packet_id: u16) {
    let connection = run.history.connection_mut(attempt);
    let (is_first, is_clean, delay) = (connection.will_packet_id.is_none(), connection.is_clean, connection.will_delay);
    let is_second = connection.will_packet_id.replace(packet_id).is_some_and(|last| last != packet_id);
    if is_first {
        let counts = &mut run.history.counts;
        counts.wills += 1;
        counts.clean_wills += u64::from(is_clean);
        counts.delayed_wills += u64::from(delay > 0);
        run.judge(is_due(run, attempt));
        run.judge(presence::is_will_in_order(run, n, attempt));
    } else if is_second {
        let (from, now, troubles) = (run.history.connections[&attempt].sent_at, run.world.now, &run.troubles);
        let has_failure = troubles.split.since(from) || troubles.hosts.iter().any(|own| own.down.since(from));
        let explanation = first_of([
            (is_clean && has_failure, allowed::CLEAN_TWICE),
            (run.devices[n].second_session.since(from), allowed::SECOND_SESSION),
        ]);
        let explanation = explanation.or(run.history.forks.explain(from, now, troubles, allowed::MERGE_REPEATS));
        run.judge(violated(Check::Wills, explanation, format!("the will of attempt {attempt} was published twice")));
    }
}

fn is_due(run: &Run<'_>, attempt: u64) -> Verdict {
    let (connection, now) = (&run.history.connections[&attempt], run.world.now);
    if now < connection.sent_at + connection.will_delay {
        let hosts = run.troubles.hosts.iter().filter(|_| !run.plan.is_quorum() && !run.plan.is_routine);
        let explanation = first_of([
            (
                hosts.clone().any(|own| own.wiped.since(connection.sent_at) || own.leaving.is_recent(now)),
                allowed::WILL_AT_LEAVE,
            ),
            (hosts.clone().any(|own| own.departing.since(connection.sent_at)), allowed::WILL_AT_END),
        ]);
        return violated(Check::Wills, explanation, format!("the will of attempt {attempt} has come before its delay"));
    }
    let Some(ended_at) = connection.ended_at.filter(|_| connection.cause == Some(ConnectionEndCause::Normal)) else {
        return Ok(());
    };
    let (own, due_at) = (&run.troubles.hosts[connection.host], ended_at + COPY_MS);
    let is_stalled = own.no_leader.during(ended_at, due_at) || run.troubles.slow_commits.during(ended_at, due_at);
    let is_unanswered = run.plan.is_quorum() && (is_stalled || fails_before_commit(run, connection, ended_at));
    let explanation = (is_unanswered || own.is_apart(ended_at, run.troubles.slow.over_at(due_at, COPY_MS)))
        .then_some(allowed::NO_ANSWER);
    violated(Check::Wills, explanation, format!("the will of attempt {attempt} has come despite its DISCONNECT"))
}

/// True if the node of a connection has ended before it had 0.1 s and one commit from that time on. The 0.1 s need a running process
/// and a leader, and a group commits its batches in their order.
fn fails_before_commit(run: &Run<'_>, connection: &Connection, time: u64) -> bool {
    let own = &run.troubles.hosts[connection.host];
    let later = |at: &u64| {
        let next = own.no_leader.over_at(own.paused.over_at(*at, COPY_MS), 2 * COPY_MS);
        (next > *at).then_some(next)
    };
    let due_at = std::iter::successors(Some(time + COPY_MS), later).last().unwrap_or(time);
    let is_ahead = |(group, lost): &(SessionGroup, RangeInclusive<u64>)| {
        [SessionGroup::UNDIVIDED, connection.group].contains(group) && *lost.start() <= due_at && time <= *lost.end()
    };
    own.down.during(time, due_at) || run.world.hosts[connection.host].lost_batches.iter().any(is_ahead)
}

/// Returns the allowed violation for a missing will of a connection that was accepted with `quorum`.
pub fn explain_unsafe(run: &Run<'_>, connection: &Connection) -> Option<Quote> {
    (connection.is_clean && fails_before_commit(run, connection, connection.accepted_at?))
        .then_some(allowed::UNSAFE_WILL)
}

pub fn all_arrived(run: &Run<'_>) -> impl Iterator<Item = Verdict> {
    run.history.connections.iter().filter_map(|(attempt, connection)| {
        let is_owed = run.devices[connection.device].role == Role::Mortal && !connection.has_disconnected;
        connection.accepted_at.filter(|_| is_owed && connection.will_packet_id.is_none())?;
        let explanation = match run.plan.is_quorum() {
            true => explain_unsafe(run, connection),
            false => explain_loss_in_memory(run, connection),
        };
        Some(violated(Check::Wills, explanation, format!("the will of attempt {attempt} never came")))
    })
}

/// A will needs its own node and those of its subscriber. One that waits may move to any node.
fn explain_loss_in_memory(run: &Run<'_>, connection: &Connection) -> Option<Quote> {
    let n = run.position_of(Role::Subscriber(if connection.will_delay > 0 { Audience::Late } else { Audience::Wills }));
    let (from, troubles) = (connection.sent_at, &run.troubles);
    let to = connection.left_at? + connection.will_delay + ORPHAN_MS;
    let may_move = connection.will_delay > 0
        || matches!(connection.cause, Some(ConnectionEndCause::Stopping | ConnectionEndCause::Evacuated));
    let is_needed = |host: &usize| {
        may_move || *host == connection.host || run.devices[n].hosts_during(from, to).any(|it| it == *host)
    };
    let is_down = (0..run.plan.hosts).filter(is_needed).any(|host| troubles.hosts[host].down.affects(from, to))
        && !run.plan.is_routine;
    let on_its_way =
        first_of([(is_down, allowed::IN_TRANSIT), (troubles.split.affects(from, to), allowed::SILENT_NODE)]);
    on_its_way.or(expiry::explain_end_in_memory(run, n, 0))
}

/// True if no will of a connection that its device has left can still be published.
pub fn are_all_published(run: &Run<'_>) -> bool {
    use ConnectionEndCause::{Evacuated, Stopping};
    let has_will = |it: &&Connection| run.devices[it.device].client.will.is_some() && it.read_at.is_some();
    run.history.connections.values().filter(has_will).filter(|it| it.will_packet_id.is_none()).all(|it| {
        let is_orphan = it.ended_at.is_none() || matches!(it.cause, Some(Stopping | Evacuated));
        let wait = it.will_delay + if is_orphan { ORPHAN_MS } else { 2 * COPY_MS };
        it.left_at.is_none_or(|left_at| run.world.now >= left_at.max(it.ended_at.unwrap_or(0)) + wait)
    })
}
