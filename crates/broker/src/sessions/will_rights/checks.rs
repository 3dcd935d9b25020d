//! The wills about which a shard has to query the ACL back ends, and the rate limits of these queries.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use cluster::earlier;
use model::access::{WillQuery, WillQueryKind};
use model::timing::shard::{DUE_INTERVAL_MS, WILL_RETRY_MS};
use mqtt::Now;

use crate::OwnedProfile;
use crate::clients::will::Will;
use crate::sessions::transit::SessionRequest;

/// Maximum number of wills that wait for their verdict in one shard.
const DUE_MAX: usize = 1 << 18;
/// Numbers of concurrent queries about due wills, and about other wills. Querying all at once would delay logins.
const DUE_AT_A_TIME: usize = 64;
const STALE_AT_A_TIME: usize = 8;
const DOUBLINGS_MAX: u32 = 5;

/// The client id of a due will, and the number that identifies its queries.
pub(super) type DueKey = (Arc<str>, u64);

#[derive(Default)]
pub(in crate::sessions) struct WillChecks {
    last_number: u64,
    /// Slots of the clients whose wills need a new answer.
    pub(in crate::sessions) stale: BTreeSet<u32>,
    /// Slots whose query has failed, and is repeated at `retry_at`.
    failed: BTreeSet<u32>,
    retry_at: Option<Now>,
    doublings: u32,
    stale_asked: usize,
    due: BTreeMap<DueKey, DueWill>,
    timers: BTreeSet<(Now, DueKey)>,
    due_asked: usize,
    last_due_asked_at: Option<Now>,
}

/// A will that has left its session, and waits for its verdict.
pub(super) struct DueWill {
    pub will: Will,
    /// A copy of the client, with the stamp of its connection.
    pub owner: OwnedProfile,
    pub due_at: Now,
    /// The time of the next query; `None` while a query is running.
    pub ask_at: Option<Now>,
    /// True if the Raft log publishes the will at `due_at`, unless the shard withdraws it.
    pub is_in_log: bool,
    /// The stamp of the copy that the Raft log publishes if this node is lost.
    pub copy: Option<u64>,
    /// True if a newer connection of the client waits for the will.
    pub has_returned: bool,
    /// The handoff request of the node that has this newer connection.
    pub request: Option<SessionRequest>,
}

impl WillChecks {
    #[inline]
    pub(in crate::sessions) fn wake_at(&self) -> Option<Now> {
        if self.stale.is_empty() && self.timers.is_empty() { self.retry_at } else { self.next_question_at() }
    }

    #[cold]
    fn next_question_at(&self) -> Option<Now> {
        if !self.stale.is_empty() && self.stale_asked < STALE_AT_A_TIME {
            return Some(Now(0));
        }
        earlier(self.retry_at, self.next_timer().map(|(at, _)| at))
    }

    fn next_timer(&self) -> Option<(Now, &DueKey)> {
        let (at, key) = self.timers.first()?;
        let paced = self.last_due_asked_at.filter(|_| self.due_asked >= DUE_AT_A_TIME);
        Some((paced.map_or(*at, |last| last.plus(DUE_INTERVAL_MS).max(*at)), key))
    }

    pub(super) fn next_number(&mut self) -> u64 {
        self.last_number += 1;
        self.last_number
    }

    pub(super) fn begin_query(&mut self, (client, number): DueKey, kind: WillQueryKind) -> WillQuery {
        self.stale_asked += usize::from(kind == WillQueryKind::Repeated);
        self.due_asked += usize::from(kind == WillQueryKind::Due);
        WillQuery { client, number, kind }
    }

    pub(super) fn end_query(&mut self, kind: WillQueryKind) {
        self.stale_asked -= usize::from(kind == WillQueryKind::Repeated);
        self.due_asked -= usize::from(kind == WillQueryKind::Due);
    }

    /// Takes the next slot whose will may be asked about now.
    pub(super) fn next_stale(&mut self, now: Now) -> Option<u32> {
        if self.retry_at.take_if(|at| *at <= now).is_some() {
            self.stale.append(&mut self.failed);
            self.doublings = (self.doublings + 1).min(DOUBLINGS_MAX);
        }
        if self.stale_asked < STALE_AT_A_TIME { self.stale.pop_first() } else { None }
    }

    pub(super) fn record_failure(&mut self, slot: u32, now: Now) {
        self.failed.insert(slot);
        self.retry_at.get_or_insert(now.plus(WILL_RETRY_MS << self.doublings));
    }

    pub(super) fn record_answer(&mut self) {
        if self.failed.is_empty() {
            self.doublings = 0;
        }
    }

    #[inline]
    pub(in crate::sessions) fn has_due_wills(&self) -> bool {
        !self.due.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        self.due.len() >= DUE_MAX
    }

    pub(super) fn insert(&mut self, key: DueKey, due: DueWill) {
        self.timers.extend(due.ask_at.map(|at| (at, key.clone())));
        self.due.insert(key, due);
    }

    pub(super) fn take(&mut self, key: &DueKey) -> Option<DueWill> {
        let due = self.due.remove(key)?;
        if let Some(at) = due.ask_at {
            self.timers.remove(&(at, key.clone()));
        }
        Some(due)
    }

    /// Takes the next will that may be asked about now.
    pub(super) fn take_next(&mut self, now: Now) -> Option<(DueWill, DueKey)> {
        let key = self.next_timer().filter(|(at, _)| *at <= now)?.1.clone();
        self.last_due_asked_at = Some(now);
        Some((self.take(&key)?, key))
    }

    pub(super) fn take_all(&mut self) -> BTreeMap<DueKey, DueWill> {
        self.timers.clear();
        std::mem::take(&mut self.due)
    }

    pub(super) fn of_client(&mut self, id: Arc<str>) -> impl Iterator<Item = (&DueKey, &mut DueWill)> {
        self.due.range_mut((id.clone(), 0)..=(id, u64::MAX))
    }
}
