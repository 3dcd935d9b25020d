//! In the end every node has each acknowledged retained message, or a later one of its topic. With `quorum` it is on two disks when it
//! is acknowledged.

use cluster::Stamp;
use mqtt::QoS;

use crate::allowed;
use crate::run::Run;
use crate::run::history::{number_of, will_of};
use crate::run::periods::AGREE_MS;
use crate::violation::{Check, Verdict, violated};
use crate::world::World;

/// The payload and the stamp of the retained message that a node has for a topic.
pub fn stored<'a>(world: &'a World, host: usize, topic: &str) -> Option<(&'a [u8], Stamp)> {
    let mut all = world.hosts[host].process.as_ref()?.control.driver().store.retained.iter();
    all.find(|(message, _)| message.view().topic == topic).map(|(message, stamp)| (message.view().payload, stamp))
}

/// To be called for an acknowledgement. A later write may have replaced the message already.
pub fn note(run: &mut Run<'_>, number: u64) {
    let message = run.history.message(number);
    let (true, &[host]) = (message.is_retained, &message.hosts[..]) else { return };
    let is_outdated = |payload: &[u8]| {
        let old = run.history.messages.get(number_of(payload) as usize);
        old.is_some_and(|it| it.hosts == [host] && it.acknowledged_at.is_some_and(|at| at < message.sent_at))
    };
    if stored(run.world, host, &message.topic).is_some_and(|(payload, _)| is_outdated(payload)) {
        return run.judge(violated(
            Check::Retained,
            None,
            format!("m{number} has not replaced an older message on n{host}"),
        ));
    }
    let own =
        stored(run.world, host, &message.topic).filter(|(it, _)| will_of(it).is_none() && number_of(it) == number);
    let (topic, write) = (message.topic.clone(), (own.map(|(_, stamp)| stamp).unwrap_or_default(), number));
    if own.is_some() && run.plan.is_quorum() {
        is_on_two_disks(run, host, write);
    }
    run.history.retained.entry(topic).and_modify(|last| *last = write.max(*last)).or_insert(write);
}

fn is_on_two_disks(run: &mut Run<'_>, host: usize, (stamp, number): (Stamp, u64)) {
    let message = run.history.message(number);
    let disks = run.world.hosts.iter().filter_map(|it| it.disk.retained.get(message.topic.as_bytes()));
    let copies = disks.filter(|(at, _)| *at >= stamp).count();
    // The Raft log has the second copy of such a message.
    let is_logged =
        message.qos == QoS::ExactlyOnce && run.is_replicated(run.history.connections[&message.attempt].device);
    if copies + usize::from(is_logged) >= 2 {
        return;
    }
    run.troubles.update(run.world);
    let groups = run.world.hosts[host].disk.journals.groups();
    let is_only_voter =
        groups.iter().all(|it| run.world.metrics(host, it).is_some_and(|own| own.group.voters.len() == 1));
    run.troubles.hosts[host].only_voter.note_if(is_only_voter, run.world.now);
    let is_allowed = copies == 1 && has_one_copy(run, number, host, run.world.now);
    let what = format!("m{number} is acknowledged on {copies} disks");
    run.judge(violated(Check::Retained, is_allowed.then_some(allowed::RETAINED_ALONE), what));
}

/// True if the disk of the publisher's node may be the only one with an acknowledged message, up to that time.
fn has_one_copy(run: &Run<'_>, number: u64, host: usize, until: u64) -> bool {
    let (sent_at, hosts) = (run.history.message(number).sent_at, &run.troubles.hosts);
    !run.plan.is_quorum()
        || run.plan.switches
        || hosts[host].only_voter.during(sent_at, until)
        || hosts.iter().enumerate().any(|(n, other)| n != host && other.wiped.during(sent_at, until))
}

pub fn all_are_stored(run: &Run<'_>) -> impl Iterator<Item = Verdict> {
    run.history.retained.iter().filter_map(|(topic, (stamp, number))| {
        let host = (0..run.plan.hosts).find(|n| stored(run.world, *n, topic).is_none_or(|(_, at)| at < *stamp))?;
        let message = run.history.message(*number);
        let copied_at = run.troubles.slow.over_at(message.acknowledged_at? + 100, AGREE_MS);
        let is_lost = run.troubles.hosts[message.hosts[0]].wiped.during(message.sent_at, copied_at)
            && has_one_copy(run, *number, message.hosts[0], copied_at);
        Some(violated(
            Check::Retained,
            is_lost.then_some(allowed::RETAINED_ALONE),
            format!("n{host} lacks m{number} of {topic}"),
        ))
    })
}
