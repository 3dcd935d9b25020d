//! Keeps this node's delayed messages in sync with their copies in the Raft log, and takes over those of lost nodes
//! (decisions/sessions.md#copies-of-wills-and-delayed-messages). Each session group has the copies whose keys name it, and is synced on its own.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::Duration;

use broker::delayed::{Key, due_time, group_of, key, stamp_in};
use broker::replica::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS, SessionGroup, SessionGroups};
use futures_channel::oneshot;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use mqtt::{Epoch, Message, Now, QoS};

use super::driver::{DelayedDriver, DueBatch};
use crate::replica::ReplicaMessage;
use crate::timer::race;

/// Maximum time that later messages wait for the Raft log to commit an earlier batch.
pub(super) const LOG_LIMIT: Duration = Duration::from_secs(1);
/// Interval at which the Raft log is checked for work.
const STEP_MS: u64 = 250;
/// Safety margin: no other node can have taken over a delayed message that is overdue by less than this, or within this time
/// after a Raft barrier.
const MARGIN: Duration = Duration::from_millis(INHERIT_MS / 2);
/// Maximum time that overdue messages wait for a Raft quorum.
const BARRIER_LIMIT: Duration = Duration::from_secs(4);

/// True if a message that gets a copy must be synced to disk before its acknowledgement. A merge of Raft histories may discard the
/// copy, which must then be resent.
pub fn needs_sync(qos: QoS) -> bool {
    qos > QoS::AtMostOnce
}

/// Sends a query to the replica. The query takes effect even if nobody waits for the answer.
fn query_replica(
    node: &impl DelayedDriver,
    group: SessionGroup,
    query: DelayedCopyQuery,
) -> oneshot::Receiver<DelayedCopyAnswer> {
    let (reply, answer) = oneshot::channel();
    node.tell_replica(ReplicaMessage::Copies(group, query, reply));
    answer
}

/// Sends each session group a query about its part of the keys.
fn query_groups(
    node: &impl DelayedDriver,
    keys: &[Key],
    is_divided: bool,
    query: fn(Vec<Key>) -> DelayedCopyQuery,
) -> Vec<oneshot::Receiver<DelayedCopyAnswer>> {
    let mut by_group: BTreeMap<SessionGroup, Vec<Key>> = BTreeMap::new();
    keys.iter().for_each(|key| by_group.entry(group_of(*key, is_divided)).or_default().push(*key));
    by_group.into_iter().map(|(group, keys)| query_replica(node, group, query(keys))).collect()
}

pub(super) async fn is_divided(node: &impl DelayedDriver) -> bool {
    let answer = query_replica(node, SessionGroup::UNDIVIDED, DelayedCopyQuery::Inherited(Vec::new())).await;
    matches!(answer, Ok(DelayedCopyAnswer::NoSuchGroup))
}

/// Deletes a message by `delete_record`, and then its copy. Returns false if this node has none with that key.
pub async fn delete(node: &impl DelayedDriver, key: Key, delete_record: impl Future<Output = bool>) -> bool {
    // Nothing may wait between the two removals, or the restore after a start could bring the message back from its copy.
    let group = group_of(key, is_divided(node).await);
    let is_deleted = delete_record.await;
    if is_deleted {
        // Without a quorum the copy is removed later.
        node.timeout(LOG_LIMIT, query_replica(node, group, DelayedCopyQuery::Remove(vec![key]))).await;
    }
    is_deleted
}

/// Prevents a node that was absent from publishing delayed messages that other nodes have taken over.
#[derive(Default)]
pub(super) struct DelayedTakeoverGuard {
    /// Whether the cluster was divided at the last batch.
    pub is_divided: bool,
    /// Raft barriers that have timed out without a quorum. Later messages do not wait for them again.
    overdue: BTreeMap<SessionGroup, oneshot::Receiver<DelayedCopyAnswer>>,
    passed_at: BTreeMap<SessionGroup, Now>,
}

impl DelayedTakeoverGuard {
    /// Removes from a batch the messages that other nodes have taken over. Their keys stay, so the records are deleted.
    pub async fn remove_taken_over(&mut self, batch: &mut DueBatch, node: &impl DelayedDriver) {
        self.is_divided = is_divided(node).await;
        self.pass_barriers(&batch.keys, node).await;
        let mut inherited = Vec::new();
        for answer in query_groups(node, &batch.keys, self.is_divided, DelayedCopyQuery::Inherited) {
            if let Ok(DelayedCopyAnswer::Keys(keys)) = answer.await {
                inherited.extend(keys);
            }
        }
        let mut keys = batch.keys.iter();
        batch.messages.retain(|_| keys.next().is_none_or(|key| !inherited.contains(key)));
    }

    /// Waits until this node is up to date in each group whose messages are late.
    async fn pass_barriers(&mut self, keys: &[Key], node: &impl DelayedDriver) {
        self.overdue.retain(|_, barrier| matches!(barrier.try_recv(), Ok(None)));
        let (now, deadline) = (node.epoch().0, node.after(BARRIER_LIMIT));
        let late = keys.iter().filter(|key| Duration::from_millis(now.saturating_sub(due_time(**key).0)) >= MARGIN);
        let groups: SessionGroups = late.map(|key| group_of(*key, self.is_divided)).collect();
        let is_doubtful = |group: &SessionGroup| {
            !self.overdue.contains_key(group) && self.passed_at.get(group).is_none_or(|at| node.since(*at) >= MARGIN)
        };
        let start = |group| (group, query_replica(node, group, DelayedCopyQuery::Barrier));
        for (group, mut barrier) in groups.iter().filter(is_doubtful).map(start).collect::<Vec<_>>() {
            match node.timeout(node.until(deadline), &mut barrier).await {
                Some(_) => _ = self.passed_at.insert(group, node.now()),
                None => _ = self.overdue.insert(group, barrier),
            }
        }
    }
}

/// Starts to remove the copies of published messages. A removal that fails is repeated as a chore.
pub(super) fn start_removal(node: &impl DelayedDriver, keys: &[Key], is_divided: bool) {
    drop(query_groups(node, keys, is_divided, DelayedCopyQuery::Remove));
}

/// Syncs the delayed messages with the Raft log until the future is dropped. Does nothing while their module is off.
pub async fn sync_copies(node: &impl DelayedDriver) {
    loop {
        node.until_enabled().await;
        let (began, idle) = (node.now(), &RefCell::default());
        let groups = SessionGroups::all(is_divided(node).await);
        let mut tasks: FuturesUnordered<_> =
            groups.iter().map(|group| GroupSynchronizer { group, node }.run(idle)).collect();
        // All groups take their steps together, so that they wake the node only once.
        let steps = async {
            loop {
                node.sleep(Duration::from_millis(STEP_MS - node.now().since(began) % STEP_MS)).await;
                node.until_enabled().await;
                idle.take();
            }
        };
        race(tasks.next(), steps).await;
        drop(tasks);
        node.sleep(node.until(Now(began.0 + STEP_MS))).await;
    }
}

/// Syncs the messages of one session group. Its methods return `None` if the log or the store is unavailable, and are
/// retried.
struct GroupSynchronizer<'a, D> {
    group: SessionGroup,
    node: &'a D,
}

impl<D: DelayedDriver> GroupSynchronizer<'_, D> {
    /// Runs until the cluster has other groups. The senders in `idle` are dropped at the next step.
    async fn run(self, idle: &RefCell<Vec<oneshot::Sender<()>>>) {
        // Start with a full restore: after a power cut the store may lack messages that were taken over from other nodes.
        let (mut is_restored, mut uncopied) = (false, None);
        loop {
            self.node.until_enabled().await;
            let mut has_more = false;
            match self.query(DelayedCopyQuery::Chores).await {
                Some(DelayedCopyAnswer::NoSuchGroup) => return,
                Some(DelayedCopyAnswer::Chores(chores)) => {
                    uncopied = (chores.wants_all && self.node.has_copies()).then_some(0).or(uncopied);
                    let has_orphans = chores.orphans.is_some();
                    is_restored = (is_restored || self.restore_all_from_raft_log().await.is_some())
                        && self.remove_stale_and_adopt_orphans(chores).await.is_some();
                    has_more = is_restored && has_orphans;
                    if let Some(first) = uncopied
                        && let Some(next) = self.copy_batch_to_raft_log(first).await
                    {
                        (uncopied, has_more) = ((next != Key::MAX).then_some(next), true);
                    }
                }
                _ => {}
            }
            if !has_more {
                let (sender, next_step) = oneshot::channel();
                idle.borrow_mut().push(sender);
                let _ = next_step.await;
            }
        }
    }

    async fn query(&self, query: DelayedCopyQuery) -> Option<DelayedCopyAnswer> {
        query_replica(self.node, self.group, query).await.ok()
    }

    async fn query_keys(&self, which: DelayedCopyQuery) -> Option<Vec<Key>> {
        if let DelayedCopyAnswer::Keys(keys) = self.query(which).await? { Some(keys) } else { None }
    }

    async fn remove_stale_and_adopt_orphans(
        &self,
        DelayedSyncTasks { overdue, orphans, .. }: DelayedSyncTasks,
    ) -> Option<()> {
        // Find stale backup copies in the Raft log: their removal came too early, or was lost in a merge of histories.
        let stale = self.keys_missing_from_store(overdue).await?;
        if !stale.is_empty() {
            self.propose(DelayedCopyQuery::Remove(stale)).await?;
        }
        let Some((owner, old)) = orphans else { return Some(()) };
        // New keys must not be earlier than now, or the scheduler would read again records that it has not removed yet.
        let (now, mut new) = (self.node.epoch().0, Vec::new());
        for old in &old {
            new.push(key(Epoch(due_time(*old).0.max(now)), stamp_in(self.group, self.node.next_stamp().await)));
        }
        self.propose(DelayedCopyQuery::Inherit(owner, old.into_iter().zip(new.clone()).collect())).await?;
        self.restore_from_raft_log(new).await
    }

    /// Copies the messages of one batch to the Raft log if it lacks them. Returns the key at which the next batch starts.
    async fn copy_batch_to_raft_log(&self, first: Key) -> Option<Key> {
        let (DueBatch { keys, messages }, next) = self.node.read_from(first).await?;
        let own = keys.iter().copied().filter(|key| group_of(*key, self.group.is_subgroup()) == self.group);
        let unknown = self.query_keys(DelayedCopyQuery::Unknown(own.collect())).await?;
        let lacking: Vec<(Key, Message)> =
            keys.into_iter().zip(messages).filter(|(key, _)| unknown.contains(key)).collect();
        if !lacking.is_empty() {
            self.propose(DelayedCopyQuery::Keep(lacking)).await?;
        }
        Some(next)
    }

    async fn restore_all_from_raft_log(&self) -> Option<()> {
        let mut first = Some(0);
        while let Some(from) = first {
            let keys = self.query_keys(DelayedCopyQuery::From(from)).await?;
            first = keys.last().and_then(|last| last.checked_add(1));
            let absent = self.keys_missing_from_store(keys).await?;
            if !absent.is_empty() {
                // Wait until all earlier Raft proposals are applied, so that just published messages are not restored.
                self.propose(DelayedCopyQuery::Barrier).await?;
                self.restore_from_raft_log(absent).await?;
            }
        }
        Some(())
    }

    /// Writes the Raft log's copies with these keys to the store.
    async fn restore_from_raft_log(&self, mut keys: Vec<Key>) -> Option<()> {
        while !keys.is_empty() {
            let DelayedCopyAnswer::Loaded(messages, rest) = self.query(DelayedCopyQuery::Load(keys)).await? else {
                return None;
            };
            keys = rest;
            self.node.restore(messages).await?;
        }
        Some(())
    }

    /// Selects the keys that the store does not have.
    async fn keys_missing_from_store(&self, keys: Vec<Key>) -> Option<Vec<Key>> {
        if keys.is_empty() { Some(keys) } else { self.node.missing_keys(keys).await }
    }

    async fn propose(&self, change: DelayedCopyQuery) -> Option<()> {
        matches!(self.query(change).await, Some(DelayedCopyAnswer::Applied)).then_some(())
    }
}
