//! In the end every node has each acknowledged retained message, or a later one of its topic.

use cluster::Stamp;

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
    run.history.retained.entry(topic).and_modify(|last| *last = write.max(*last)).or_insert(write);
}

pub fn all_are_stored(run: &Run<'_>) -> impl Iterator<Item = Verdict> {
    run.history.retained.iter().filter_map(|(topic, (stamp, number))| {
        let host = (0..run.plan.hosts).find(|n| stored(run.world, *n, topic).is_none_or(|(_, at)| at < *stamp))?;
        let message = run.history.message(*number);
        let copied_at = run.troubles.slow.over_at(message.acknowledged_at? + 100, AGREE_MS);
        let is_lost = run.troubles.hosts[message.hosts[0]].wiped.during(message.sent_at, copied_at);
        Some(violated(
            Check::Retained,
            is_lost.then_some(allowed::RETAINED_ALONE),
            format!("n{host} lacks m{number} of {topic}"),
        ))
    })
}
