//! No client is disconnected or refused without a cause that the manual names. A trouble allows only the requests that it concerns.

use broker::ConnectionEndCause as Cause;
use broker::replica::SessionGroup;
use config::OverflowPolicy;
use mqtt::Reason;

use super::presence;
use crate::allowed::{self, Quote, first_of};
use crate::rule::Rule;
use crate::run::Run;
use crate::run::device::{Device, Role};
use crate::run::history::{Audience, Published};
use crate::run::periods::{AGREE_MS, Periods, WATCH_MS};
use crate::run::session::matches;
use crate::run::traffic::{PENDING_MAX, PUBLISHERS};
use crate::run::troubles::SKEW_MS;
use crate::violation::{Check, Verdict, violated};

#[derive(Clone, Copy, Debug)]
pub enum Refusal {
    Message(u64),
    Subscription,
    Connection(Cause),
}

pub fn has_cause(run: &Run<'_>, n: usize, refusal: Refusal) -> Verdict {
    let (connection, now, troubles) = (run.connection_of(n), run.world.now, &run.troubles);
    let own = &troubles.hosts[connection.host];
    let pending: Vec<_> = run.devices[n].client.pending.iter().map(|it| it.message).collect();
    let for_messages = |messages: &[u64]| for_room(run, n, messages).or_else(|| for_quorum(run, n, messages));
    let explanation = match refusal {
        Refusal::Message(number) => for_messages(&[number]),
        Refusal::Subscription => troubles.no_room.is_recent(now).then_some(allowed::NO_ROOM),
        // Before MQTT 5.0 the refusal of a message ends the connection.
        Refusal::Connection(Cause::Refused(Reason::QuotaExceeded)) => for_messages(&pending),
        Refusal::Connection(Cause::Adopted) => run.plan.switches.then_some(allowed::SWITCH),
        Refusal::Connection(Cause::Evacuated) if run.plan.has_evacuations => Some(allowed::EVACUATION),
        Refusal::Connection(Cause::TakenOver | Cause::Discarded) => for_rival(run, n),
        Refusal::Connection(Cause::Refused(Reason::ServerBusy)) if troubles.no_room.is_recent(now) => {
            Some(allowed::MEMORY_ADMISSION)
        }
        // The driver refuses a clean start before a shard sees it.
        Refusal::Connection(Cause::Overload) if connection.accepted_at.is_none() && troubles.no_room.is_recent(now) => {
            Some(allowed::MEMORY_ADMISSION)
        }
        Refusal::Connection(Cause::Refused(reason)) => for_quorum(run, n, &[]).or_else(|| {
            for_rival(run, n).filter(|_| matches!(reason, Reason::Unspecified | Reason::ServerUnavailable))
        }),
        Refusal::Connection(Cause::NoQuorum) => for_quorum(run, n, &pending).or_else(|| {
            let has_will = run.devices[n].client.will.is_some();
            // The node hears only when it has caught up that the others have ended its connections. Slow commits put that off.
            let since = connection.sent_at.max(troubles.slow_commits.began_at(now.saturating_sub(2 * AGREE_MS), 0));
            let group = SessionGroup::for_key(run.devices[n].client.id.as_bytes(), run.is_divided());
            first_of([
                (has_will && own.is_apart(since, now), allowed::FALSE_WILL),
                (has_will && presence::may_have_late_will(run, n), allowed::LATE_WILL),
                (own.is_apart(since, now) && own.no_quorum[group.index()].since(since), allowed::NO_QUORUM),
            ])
        }),
        Refusal::Connection(Cause::Stopping) if run.changes_cluster(connection.host) => Some(allowed::NEW_CLUSTER),
        // The end of a connection may wait for the disk until the node has its new identity.
        Refusal::Connection(Cause::Stopping) if own.wiped.since(connection.sent_at) => Some(allowed::NEW_CLUSTER),
        Refusal::Connection(_) => None,
    };
    let is_stop = matches!(refusal, Refusal::Connection(_)) && own.departing.since(now);
    let what = format!("c{n} on n{} has met the refusal {refusal:?}", connection.host);
    violated(Check::Refusals, is_stop.then_some(allowed::STOP).or(explanation), what)
}

/// An earlier CONNECT of the same device may have reached its node later.
fn for_rival(run: &Run<'_>, n: usize) -> Option<Quote> {
    let (device, own, troubles) = (&run.devices[n], run.connection_of(n), &run.troubles);
    let mut rivals = device.attempts.iter().rev().skip(1).map(|attempt| &run.history.connections[attempt]);
    rivals.find_map(|rival| {
        let read_at = rival.read_at?;
        // A CONNECT that waits for the Raft log meets its rival only with the answer.
        let waits = run.is_replicated(n) && own.accepted_at.is_none();
        let judged_at = if waits { run.world.now } else { own.read_at.unwrap_or(own.sent_at) };
        let is_held_up = troubles.slow.affects(read_at, judged_at) || device.second_session.is_recent(run.world.now);
        first_of([
            (Some(read_at + SKEW_MS) >= own.read_at, allowed::LAST_CONNECTION),
            (
                is_held_up && rival.accepted_at.is_none() && troubles.slow.over_at(read_at, 500) >= own.sent_at,
                allowed::NO_ANSWER,
            ),
            (
                is_held_up && rival.host != own.host && troubles.clocks_differ.during(read_at, judged_at),
                allowed::CLOCKS_DECIDE,
            ),
        ])
    })
}

/// The requests of a client need its own session group, and those of the subscribers and records of its messages.
fn for_quorum(run: &Run<'_>, n: usize, messages: &[u64]) -> Option<Quote> {
    if !run.plan.is_quorum() {
        return None;
    }
    let (connection, now, troubles) = (run.connection_of(n), run.world.now, &run.troubles);
    let own = &troubles.hosts[connection.host];
    let topics = || messages.iter().map(|number| &run.history.message(*number).topic);
    let is_subscriber = |it: &&Device| it.filters.keys().any(|filter| topics().any(|topic| matches(filter, topic)));
    let clients = run.devices.iter().filter(is_subscriber).chain([&run.devices[n]]);
    let mut groups =
        clients.map(|it| SessionGroup::subgroup_for(it.client.id.as_bytes())).chain([SessionGroup::UNDIVIDED]);
    let needs_any = own.down.is_recent(now)
        || messages.iter().any(|number| run.history.message(*number).is_retained)
        || topics().any(|topic| topic.starts_with("late/") || (run.sink.is_some() && Rule::selects(topic)));
    let lacks_quorum = groups.any(|group| own.no_quorum[group.index()].is_recent(now))
        || (needs_any && own.no_quorum.iter().any(|periods| periods.is_recent(now)));
    // A node that has never caught up with a group does not know for which topics that group is needed.
    let is_unknown =
        |it: &Periods| it.is_recent(now) && own.down.since(it.began_at(now, AGREE_MS).saturating_sub(WATCH_MS));
    // One of two nodes refuses nobody while it waits to continue alone. A node that has not met the other since its start may not do so.
    let is_survivor = run.plan.is_pair
        && !own.down.since(troubles.slow.began_at(now, 3_000))
        && run.stage(connection.host) == Some(Default::default());
    let (forks, lately) = (&run.history.forks, now.saturating_sub(1_000));
    // The merge may come long after its split, if one side has been down since.
    let had_split = forks
        .explain(lately, now, troubles, allowed::MERGE_RECONNECTS)
        .is_some_and(|it| it.sentence == allowed::MERGE_RECONNECTS.sentence);
    let is_merging = forks.any_since(lately) && (!is_survivor || troubles.split.is_recent(now) || had_split);
    first_of([
        (lacks_quorum && !is_survivor, allowed::NO_QUORUM),
        (!messages.is_empty() && !is_survivor && own.no_quorum.iter().any(is_unknown), allowed::NOT_CAUGHT_UP),
        (is_merging, allowed::MERGE_RECONNECTS),
        (run.plan.quorum_wait.is_some() && troubles.slow.is_recent(now), allowed::SHORT_WAIT),
        (own.slow_division.is_recent(now), allowed::SLOW_DIVISION),
    ])
}

fn for_room(run: &Run<'_>, n: usize, messages: &[u64]) -> Option<Quote> {
    let (role, now, troubles, limit) = (run.devices[n].role, run.world.now, &run.troubles, run.plan.queue_limit);
    let since = run.history.message(*messages.first()?).sent_at.max(run.connection_of(n).sent_at);
    // A merge may have queued a message twice.
    let copies = |it: &Published| if run.history.forks.any_since(it.sent_at) { 2 } else { 1 };
    let fed: usize = run.history.messages.iter().filter(|it| Audience::Limited.wants(&it.topic)).map(copies).sum();
    let has_record = messages.iter().any(|number| Rule::selects(&run.history.message(*number).topic));
    let is_unread = run.history.limited_returns_at.is_none_or(|at| since <= at + AGREE_MS);
    // Freed memory counts in a group from the next measurement and status on.
    let was_half_full = troubles.half_full.since(now.saturating_sub(1_000));
    first_of([
        (
            is_unread && role == Role::Feeder && limit.overflow == OverflowPolicy::Refuse && fed > limit.len,
            allowed::FULL_QUEUE_REFUSES,
        ),
        (role == Role::Broadcaster && was_half_full, allowed::BROADCAST),
        (has_record && troubles.full_buffer.since(since), allowed::FULL_BUFFER),
        (troubles.shortage.affects(since, now) && is_for_large_queue(run, messages), allowed::LARGE_BACKLOG),
        (troubles.no_room.affects(since, now), allowed::NO_ROOM),
    ])
}

/// True if one of these messages is for a queue that refuses instead of dropping, and has at least half the length of
/// the longest in the cluster. The buffer of the sink is such a queue.
fn is_for_large_queue(run: &Run<'_>, messages: &[u64]) -> bool {
    let nodes = || run.world.hosts.iter().filter_map(|host| host.replicas());
    let queues = run.devices.iter().map(|device| {
        // The replicas list only absent sessions.
        let listed = nodes().filter_map(|node| Some(node.client(&device.client.id)?.mqueue_len)).max();
        (listed.unwrap_or(device.session.debts.len()), device)
    });
    let buffered = if run.sink.is_some() { run.history.missing_rows().count() } else { 0 };
    let longest = queues.clone().map(|(len, _)| len).fold(buffered.max(1), usize::max);
    let topics = messages.iter().map(|it| &run.history.message(*it).topic);
    let drops = |device: &Device| device.audience().is_some_and(|it| run.plan.drops_in_shortage(it));
    let large = queues.filter(|(len, device)| 2 * len >= longest && !drops(device));
    large.flat_map(|(_, device)| device.filters.keys()).any(|filter| topics.clone().any(|topic| matches(filter, topic)))
        || (2 * buffered >= longest
            && buffered > PUBLISHERS * PENDING_MAX
            && topics.clone().any(|it| Rule::selects(it)))
}
