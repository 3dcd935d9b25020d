//! The dead letters of a declared queue. Each session group has those of its own workers.

use broker::replica::SessionGroup;
use broker::streams::declaration::Declaration;
use broker::streams::log::{Change, Excerpt, Item, Log, Wanted};
use streaming::{NodeLog, Overview};

use super::writer::deleted;
use crate::{Consent, Refusal, Result};

/// Number of dead letters that one request to the Raft log removes.
const STEP: usize = 1_000;

/// The position of a dead letter and the number of its group, which sort by time.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct LetterId(pub u64, pub usize);

impl LetterId {
    pub fn parse(text: &str) -> Result<LetterId> {
        let parts = text.split_once('-').and_then(|(position, group)| position.parse().ok().zip(group.parse().ok()));
        parts
            .map(|(position, group)| LetterId(position, group))
            .ok_or_else(|| Refusal::bad_parameter("no dead letter has such an id"))
    }
}

impl std::fmt::Display for LetterId {
    fn fmt(&self, out: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(out, "{}-{}", self.0, self.1)
    }
}

fn unanswered(group: SessionGroup) -> Refusal {
    Refusal::no_quorum(format!("session group {group} does not answer"))
}

async fn read(log: &NodeLog, group: SessionGroup, id: &str, from: u64, limit: usize) -> Result<Option<Excerpt>> {
    log.read(group, id, Wanted::From(from, limit)).await.ok_or_else(|| unanswered(group))
}

/// Returns the oldest dead letters after an id, and whether there are more.
pub async fn list(log: &NodeLog, id: &str, after: LetterId, limit: usize) -> Result<(Vec<(LetterId, Item)>, bool)> {
    let (mut all, mut complete_until) = (Vec::new(), None::<LetterId>);
    for group in Vec::from_iter(log.groups().iter()) {
        let from = after.0.saturating_add((group.index() <= after.1).into());
        let Some(Excerpt { items, has_more, .. }) = read(log, group, id, from, limit).await? else { continue };
        all.extend(items.into_iter().map(|item| (LetterId(item.id.position, group.index()), item)));
        complete_until = complete_until.into_iter().chain(all.last().filter(|_| has_more).map(|(id, _)| *id)).min();
    }
    all.sort_by_key(|(id, _)| *id);
    let count = all.partition_point(|(id, _)| complete_until.is_none_or(|end| *id <= end)).min(limit);
    let has_more = count < all.len() || complete_until.is_some();
    all.truncate(count);
    Ok((all, has_more))
}

/// The fate of dead letters.
#[derive(Clone, Copy, PartialEq)]
pub enum Removal {
    Resend,
    Delete(Consent),
}

#[derive(Default)]
pub struct Removed {
    pub count: usize,
    /// The letters that were not resent, because their jobs would expire again at once.
    pub expired: usize,
}

fn has_expired(letter: &Item) -> bool {
    let message = letter.bytes.as_ref().and_then(|bytes| mqtt::message::decode(&bytes.0).ok());
    message.is_some_and(|message| message.is_expired(platform::Clock::epoch()))
}

/// Resends or deletes one dead letter, or all that exist now.
pub async fn remove(log: &NodeLog, queue: &Declaration, only: Option<LetterId>, removal: Removal) -> Result<Removed> {
    let (id, resends, no_quorum) =
        (&queue.id(), removal == Removal::Resend, |why: &str| Refusal::no_quorum(why.to_owned()));
    streaming::await_quorum(&log.0).await.map_err(no_quorum)?;
    if removal == Removal::Delete(Consent::Missing) {
        let count = match only {
            Some(only) => {
                let group = SessionGroup::from_index(only.1).filter(|it| log.groups().contains(*it));
                let first = if let Some(group) = group { read(log, group, id, only.0, 1).await? } else { None };
                first.is_some_and(|it| it.items.first().is_some_and(|item| item.id.position == only.0)).into()
            }
            None => {
                let overview = Overview::of(log, vec![id.clone()]).await.complete().map_err(no_quorum)?;
                overview.parts(queue).into_iter().flatten().map(|it| it.head.count).sum()
            }
        };
        // Without any, a letter that comes meanwhile must stay too.
        return deleted(count, "dead letter", queue).allow(Consent::Missing).map(|()| Removed::default());
    }
    let mut removed = Removed::default();
    for group in Vec::from_iter(log.groups().iter().filter(|group| only.is_none_or(|it| it.1 == group.index()))) {
        let (mut from, mut end) = only.map_or((0, u64::MAX), |it| (it.0, it.0.saturating_add(1)));
        while let Some(excerpt) = read(log, group, id, from, if only.is_some() { 1 } else { STEP }).await? {
            // A job that fails again is a new dead letter.
            end = end.min(excerpt.horizon.end);
            let items = Vec::from_iter(excerpt.items.iter().filter(|it| it.id.position < end));
            let Some(last) = items.last() else { break };
            let letters = Vec::from_iter(items.iter().filter(|it| !(resends && has_expired(it))).map(|it| it.id));
            from = last.id.position + 1;
            removed.count += letters.len();
            removed.expired += items.len() - letters.len();
            log.change(group, Change::Letters { id, letters, resends }).await.ok_or_else(|| unanswered(group))?;
        }
    }
    Ok(removed)
}
