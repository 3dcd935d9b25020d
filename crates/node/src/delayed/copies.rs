//! Keeps this node's delayed messages in sync with their copies in the Raft log, and takes over those of lost nodes (ADR
//! 0036). Each session group has the copies whose keys name it, and is synced on its own.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::delayed::{group_of, stamp_in};
use broker::replica::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS, SessionGroup, SessionGroups};
use futures_channel::oneshot;
use mqtt::{Epoch, Message};
use platform::Clock;
use platform::disk::Change;
use store::StoreError;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};

use super::{DelayedStore, DueBatch, Key, due_time, key};
use crate::replica::ReplicaMessage;
use crate::settings::LiveSettings;
use crate::shard::message::{ShardHandle, ShardMessage};

/// Interval at which the Raft log is checked for work.
const STEP: Duration = Duration::from_millis(250);
/// Safety margin: no other node can have taken over a delayed message that is overdue by less than this, or within this time
/// after a Raft barrier.
const MARGIN: Duration = Duration::from_millis(INHERIT_MS / 2);
/// Maximum time that overdue messages wait for a Raft quorum.
const BARRIER_LIMIT: Duration = Duration::from_secs(4);

/// Sends a query to the replica through shard 0. The query takes effect even if nobody waits for the answer.
fn query_replica(
    shard: &ShardHandle,
    group: SessionGroup,
    query: DelayedCopyQuery,
) -> oneshot::Receiver<DelayedCopyAnswer> {
    let (reply, answer) = oneshot::channel();
    shard.sender.send(ShardMessage::Replica(ReplicaMessage::Copies(group, query, reply)));
    answer
}

/// Sends each session group a query about its part of the keys.
fn query_groups(
    shard: &ShardHandle,
    keys: &[Key],
    is_divided: bool,
    query: fn(Vec<Key>) -> DelayedCopyQuery,
) -> Vec<oneshot::Receiver<DelayedCopyAnswer>> {
    let mut by_group: BTreeMap<SessionGroup, Vec<Key>> = BTreeMap::new();
    keys.iter().for_each(|key| by_group.entry(group_of(*key, is_divided)).or_default().push(*key));
    by_group.into_iter().map(|(group, keys)| query_replica(shard, group, query(keys))).collect()
}

pub async fn is_divided(shard: &ShardHandle) -> bool {
    let answer = query_replica(shard, SessionGroup::WHOLE, DelayedCopyQuery::Inherited(Vec::new())).await;
    matches!(answer, Ok(DelayedCopyAnswer::NoSuchGroup))
}

/// Removes the copies of messages, and waits until the Raft log has applied that.
pub async fn remove_copies(shard: &ShardHandle, keys: Vec<Key>, is_divided: bool) {
    for answer in query_groups(shard, &keys, is_divided, DelayedCopyQuery::Remove) {
        let _ = answer.await;
    }
}

/// Prevents a node that was absent from publishing delayed messages that other nodes have taken over.
#[derive(Default)]
pub(super) struct DelayedTakeoverGuard {
    /// Whether the cluster was divided at the last batch.
    pub is_divided: bool,
    /// Raft barriers that have timed out without a quorum. Later messages do not wait for them again.
    overdue: BTreeMap<SessionGroup, oneshot::Receiver<DelayedCopyAnswer>>,
    passed_at: BTreeMap<SessionGroup, Instant>,
}

impl DelayedTakeoverGuard {
    /// Removes from a batch the messages that other nodes have taken over. Their keys stay, so the records are deleted.
    pub async fn remove_taken_over(&mut self, batch: &mut DueBatch, shard: &ShardHandle) {
        self.is_divided = is_divided(shard).await;
        self.pass_barriers(&batch.keys, shard).await;
        let mut inherited = Vec::new();
        for answer in query_groups(shard, &batch.keys, self.is_divided, DelayedCopyQuery::Inherited) {
            if let Ok(DelayedCopyAnswer::Keys(keys)) = answer.await {
                inherited.extend(keys);
            }
        }
        let mut keys = batch.keys.iter();
        batch.messages.retain(|_| keys.next().is_none_or(|key| !inherited.contains(key)));
    }

    /// Waits until this node is up to date in each group whose messages are late.
    async fn pass_barriers(&mut self, keys: &[Key], shard: &ShardHandle) {
        self.overdue.retain(|_, barrier| matches!(barrier.try_recv(), Ok(None)));
        let (now, deadline) = (Clock::epoch().0, Instant::now() + BARRIER_LIMIT);
        let late = keys.iter().filter(|key| Duration::from_millis(now.saturating_sub(due_time(**key).0)) >= MARGIN);
        let groups: SessionGroups = late.map(|key| group_of(*key, self.is_divided)).collect();
        let is_doubtful = |group: &SessionGroup| {
            !self.overdue.contains_key(group) && self.passed_at.get(group).is_none_or(|at| at.elapsed() >= MARGIN)
        };
        let start = |group| (group, query_replica(shard, group, DelayedCopyQuery::Barrier));
        for (group, mut barrier) in groups.iter().filter(is_doubtful).map(start).collect::<Vec<_>>() {
            match timeout_at(deadline, &mut barrier).await {
                Ok(_) => _ = self.passed_at.insert(group, Instant::now()),
                Err(_) => _ = self.overdue.insert(group, barrier),
            }
        }
    }
}

/// Starts to remove the copies of published messages. A removal that fails is repeated as a chore.
pub(super) fn start_removal(shard: &ShardHandle, keys: &[Key], is_divided: bool) {
    drop(query_groups(shard, keys, is_divided, DelayedCopyQuery::Remove));
}

/// Task that syncs delayed messages with the Raft log.
pub struct DelayedCopySynchronizer {
    pub delayed: Arc<DelayedStore>,
    pub shard: ShardHandle,
    pub clock: Arc<Clock>,
}

impl DelayedCopySynchronizer {
    /// Runs until the future is dropped. Does nothing while the delayed publish module is off.
    pub async fn run(self, mut settings: LiveSettings) {
        while settings.wait_for(|settings| settings.modules.delayed).await.is_ok() {
            let (mut tasks, began) = (JoinSet::new(), Instant::now());
            for group in SessionGroups::all(is_divided(&self.shard).await).iter() {
                let (delayed, shard, clock) = (self.delayed.clone(), self.shard.clone(), self.clock.clone());
                tasks.spawn_local(GroupSynchronizer { group, delayed, shard, clock }.run(settings.clone(), began));
            }
            tasks.join_next().await;
            tasks.shutdown().await;
            sleep_until(began + STEP).await;
        }
    }
}

/// Syncs the messages of one session group. Its methods return `None` if the log or the store is unavailable, and are
/// retried.
struct GroupSynchronizer {
    group: SessionGroup,
    delayed: Arc<DelayedStore>,
    shard: ShardHandle,
    clock: Arc<Clock>,
}

impl GroupSynchronizer {
    /// Runs until the cluster has other groups. All groups take their steps together, counted from `began`, so that they
    /// wake the node only once.
    async fn run(self, mut settings: LiveSettings, began: Instant) {
        // Start with a full restore: after a power cut the store may lack messages that were taken over from other nodes.
        let (mut is_restored, mut uncopied) = (false, None);
        while settings.wait_for(|settings| settings.modules.delayed).await.is_ok() {
            let mut has_more = false;
            match self.query(DelayedCopyQuery::Chores).await {
                Some(DelayedCopyAnswer::NoSuchGroup) => return,
                Some(DelayedCopyAnswer::Chores(chores)) => {
                    uncopied = (chores.wants_all && self.delayed.has_copies).then_some(0).or(uncopied);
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
                let steps = began.elapsed().as_millis() / STEP.as_millis() + 1;
                sleep_until(began + Duration::from_millis((steps * STEP.as_millis()) as u64)).await;
            }
        }
    }

    async fn query(&self, query: DelayedCopyQuery) -> Option<DelayedCopyAnswer> {
        query_replica(&self.shard, self.group, query).await.ok()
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
        let now = Clock::epoch().0;
        let renew = |old: &Key| key(Epoch(due_time(*old).0.max(now)), stamp_in(self.group, self.clock.stamp()));
        let new: Vec<Key> = old.iter().map(renew).collect();
        self.propose(DelayedCopyQuery::Inherit(owner, old.into_iter().zip(new.clone()).collect())).await?;
        self.restore_from_raft_log(new).await
    }

    /// Copies the messages of one batch to the Raft log if it lacks them. Returns the key at which the next batch starts.
    async fn copy_batch_to_raft_log(&self, first: Key) -> Option<Key> {
        let read = move |delayed: &DelayedStore| {
            let mut batch = DueBatch::default();
            Ok((delayed.read_due(first, Epoch(u64::MAX), &mut batch)?, batch))
        };
        let (next, DueBatch { keys, messages }) = self.read_after_writes(read).await?;
        let own = keys.iter().copied().filter(|key| group_of(*key, self.group.is_part()) == self.group);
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

    /// Writes the Raft log's copies with these keys to the store. They were acknowledged, so the size limit does not apply.
    async fn restore_from_raft_log(&self, mut keys: Vec<Key>) -> Option<()> {
        while !keys.is_empty() {
            let DelayedCopyAnswer::Loaded(messages, rest) = self.query(DelayedCopyQuery::Load(keys)).await? else {
                return None;
            };
            keys = rest;
            self.delayed.count.fetch_add(messages.len() as u64, Ordering::Relaxed);
            for (key, message) in &messages {
                self.delayed.write_change(
                    Change::Put { key: key.to_be_bytes().into(), value: message.as_bytes().into() },
                    None,
                );
            }
            self.wait_for_pending_writes().await?;
            messages.iter().for_each(|(key, _)| self.delayed.update_earliest_key(*key));
        }
        Some(())
    }

    /// Selects the keys that the store does not have.
    async fn keys_missing_from_store(&self, keys: Vec<Key>) -> Option<Vec<Key>> {
        if keys.is_empty() {
            return Some(keys);
        }
        self.read_after_writes(|delayed| {
            keys.into_iter()
                .filter_map(|key| delayed.contains_key(key).map(|has| (!has).then_some(key)).transpose())
                .collect()
        })
        .await
    }

    /// Reads the store after all pending writes have finished, on a thread that may block.
    async fn read_after_writes<T: Send + 'static>(
        &self,
        read: impl FnOnce(&DelayedStore) -> Result<T, StoreError> + Send + 'static,
    ) -> Option<T> {
        self.wait_for_pending_writes().await?;
        let delayed = Arc::clone(&self.delayed);
        let result = tokio::task::spawn_blocking(move || read(&delayed)).await.ok()?;
        result.inspect_err(|error| tracing::error!(%error, "delayed messages cannot be read, trying again")).ok()
    }

    async fn wait_for_pending_writes(&self) -> Option<()> {
        let (done, written) = oneshot::channel();
        self.delayed.disk.when_written(Box::new(move || _ = done.send(())));
        written.await.ok()
    }

    async fn propose(&self, change: DelayedCopyQuery) -> Option<()> {
        matches!(self.query(change).await, Some(DelayedCopyAnswer::Applied)).then_some(())
    }
}
