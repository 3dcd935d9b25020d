//! The five promises of a stream, and that of a declared queue. The listing is the stream as a new reader finds it at the end.

use std::collections::{BTreeMap, BTreeSet};

use mqtt::QoS;

use crate::run::patrons::{AUDITOR, Part, Patron, Patrons, Read, is_poison};
use crate::violation::{Check, Verdict, require};

pub fn all_reach(patrons: &Patrons, last: u64) -> Verdict {
    let mut readers =
        patrons.all.iter().enumerate().filter(|(_, it)| matches!(it.part, Part::Reader(..) | Part::Sleeper));
    readers.try_for_each(|(n, patron)| {
        let has_last = patron.readings.last().is_some_and(|all| all.iter().any(|read| read.message == last));
        require(has_last, check_of(patron), || format!("p{n} does not reach the end of its stream"))
    })
}

/// A merge of two histories may repeat messages and change their order. It skips none.
pub fn promises(patrons: &Patrons, has_merged: bool) -> Vec<Verdict> {
    let listing = patrons.all[AUDITOR].readings.last().expect("the stream is listed");
    let mut verdicts = vec![has_acknowledged(patrons, listing), has_order(patrons, listing, has_merged)];
    for (n, patron) in patrons.all.iter().enumerate() {
        let topics = match patron.part {
            Part::Reader(_, _, topics) => topics,
            Part::Sleeper => "s/0/",
            _ => continue,
        };
        let wanted = |read: &Read| patrons.sent[read.message as usize].topic.starts_with(topics);
        let expected = Vec::from_iter(listing.iter().copied().filter(wanted));
        for (at, reading) in patron.readings.iter().enumerate() {
            let fault = match check_of(patron) {
                Check::StreamTrim => unmarked_gap(patrons, reading, &expected, has_merged),
                _ if !has_merged => deviation(patron, reading, &expected),
                _ if at + 1 == patron.readings.len() => skipped(patrons, reading, &expected),
                _ => None,
            };
            verdicts.push(require(fault.is_none(), check_of(patron), || format!("p{n} {}", fault.unwrap_or_default())));
        }
    }
    verdicts
}

fn check_of(patron: &Patron) -> Check {
    match patron.part {
        Part::Reader(filter, ..) if filter.starts_with("$stream/all") => {
            if patron.client.persistent {
                Check::StreamResume
            } else {
                Check::StreamReader
            }
        }
        _ => Check::StreamTrim,
    }
}

fn has_acknowledged(patrons: &Patrons, listing: &[Read]) -> Verdict {
    let listed = BTreeSet::from_iter(listing.iter().map(|read| read.message));
    let mut owed = (0..).zip(&patrons.sent).filter(|(_, it)| it.is_acknowledged && it.topic.starts_with("s/"));
    let lost = owed.find(|(number, _)| !listed.contains(number)).map(|(number, _)| number);
    require(lost.is_none(), Check::StreamAcked, || format!("the stream lacks the acknowledged message {lost:?}"))
}

/// Positions ascend, and the first copies of each publisher's messages have its order. Only QoS 1 has further copies.
fn has_order(patrons: &Patrons, listing: &[Read], has_merged: bool) -> Verdict {
    let ascends = listing.is_sorted_by(|a, b| a.position < b.position);
    require(ascends, Check::StreamOrder, || "the positions do not ascend".into())?;
    let (mut seen, mut latest) = (BTreeSet::new(), BTreeMap::new());
    listing.iter().filter(|_| !has_merged).try_for_each(|Read { message, .. }| {
        let sent = &patrons.sent[*message as usize];
        let is_right = match seen.insert(message) {
            true => !sent.is_acknowledged || latest.insert(sent.publisher, message) < Some(message),
            false => patrons.all[sent.publisher].part != Part::Writer(QoS::ExactlyOnce),
        };
        require(is_right, Check::StreamOrder, || format!("m{message} is out of order, or repeated"))
    })
}

/// A reader gets a beginning of the listing. Only a persistent one with QoS 1 may get a message again.
fn deviation(patron: &Patron, reading: &[Read], expected: &[Read]) -> Option<String> {
    let may_repeat = patron.client.persistent && matches!(patron.part, Part::Reader(_, QoS::AtLeastOnce, _));
    let mut seen = BTreeSet::new();
    let mut firsts = reading.iter().filter(|read| seen.insert(read.position) || !may_repeat).enumerate();
    let (at, read) = firsts.find(|(at, read)| expected.get(*at) != Some(read))?;
    Some(format!("has got {read:?} in place of {:?}", expected.get(at)))
}

fn skipped(patrons: &Patrons, reading: &[Read], expected: &[Read]) -> Option<String> {
    let got = BTreeSet::from_iter(reading.iter().map(|read| read.message));
    let is_owed = |read: &&Read| patrons.sent[read.message as usize].is_acknowledged && !got.contains(&read.message);
    expected.iter().find(is_owed).map(|read| format!("has missed {read:?}"))
}

/// A reader of the trimmed stream misses a message only before one with the mark. A merge leaves no order to judge that by.
fn unmarked_gap(patrons: &Patrons, reading: &[Read], expected: &[Read], has_merged: bool) -> Option<String> {
    let missed = |until: u64, since: u64| {
        let between = expected.iter().copied().filter(|read| (since..until).contains(&read.message));
        skipped(patrons, reading, &Vec::from_iter(between))
    };
    if has_merged {
        return missed(u64::MAX, 0).filter(|_| !reading.iter().any(|read| read.follows_gap));
    }
    let mut next = 0;
    reading.iter().find_map(|read| {
        let since = next;
        next = next.max(read.message + 1);
        missed(read.message, since).filter(|_| !read.follows_gap)
    })
}

/// A job on which workers crash is a dead letter, and any other one is done or a dead letter.
pub fn jobs_are_settled(patrons: &Patrons, letters: &BTreeSet<u64>) -> Verdict {
    let mut jobs = (0..).zip(&patrons.sent).filter(|(_, it)| it.is_acknowledged && it.topic.starts_with("j/"));
    jobs.try_for_each(|(job, _)| {
        let is_settled = letters.contains(&job) || patrons.done_jobs.contains(&job);
        require(is_settled, Check::Jobs, || {
            format!("m{job} is neither done nor a dead letter; poison: {}", is_poison(job))
        })
    })
}
