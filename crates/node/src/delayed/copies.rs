//! Keeps this node's delayed messages in sync with their copies in the Raft log, and takes over those of lost nodes (ADR
//! 0036).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::replica::{DelayedCopyAnswer, DelayedCopyQuery, DelayedSyncTasks, INHERIT_MS};
use mqtt::{Epoch, Message};
use platform::Clock;
use platform::disk::Change;
use store::StoreError;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, timeout};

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
pub fn query_replica(shard: &ShardHandle, query: DelayedCopyQuery) -> oneshot::Receiver<DelayedCopyAnswer> {
    let (reply, answer) = oneshot::channel();
    shard.sender.send(ShardMessage::Replica(ReplicaMessage::Copies(query, reply)));
    answer
}

async fn query_keys(shard: &ShardHandle, which: DelayedCopyQuery) -> Option<Vec<Key>> {
    if let DelayedCopyAnswer::Keys(keys) = query_replica(shard, which).await.ok()? { Some(keys) } else { None }
}

/// Prevents a node that was absent from publishing delayed messages that other nodes have taken over.
#[derive(Default)]
pub(super) struct DelayedTakeoverGuard {
    /// A Raft barrier that has timed out without a quorum. Later messages do not wait for it again.
    overdue: Option<oneshot::Receiver<DelayedCopyAnswer>>,
    passed_at: Option<Instant>,
}

impl DelayedTakeoverGuard {
    /// Removes from a batch the messages that other nodes have taken over. Their keys stay, so the records are deleted.
    pub async fn remove_taken_over(&mut self, batch: &mut DueBatch, shard: &ShardHandle) {
        self.overdue.take_if(|barrier| !matches!(barrier.try_recv(), Err(TryRecvError::Empty)));
        let late = batch.keys.first().map_or(0, |first| Clock::epoch().0.saturating_sub(due_time(*first).0));
        if Duration::from_millis(late) >= MARGIN
            && self.overdue.is_none()
            && self.passed_at.is_none_or(|at| at.elapsed() >= MARGIN)
        {
            let mut barrier = query_replica(shard, DelayedCopyQuery::Barrier);
            match timeout(BARRIER_LIMIT, &mut barrier).await {
                Ok(_) => self.passed_at = Some(Instant::now()),
                Err(_) => self.overdue = Some(barrier),
            }
        }
        let inherited = query_keys(shard, DelayedCopyQuery::Inherited(batch.keys.clone())).await.unwrap_or_default();
        let mut keys = batch.keys.iter();
        batch.messages.retain(|_| keys.next().is_none_or(|key| !inherited.contains(key)));
    }
}

/// Task that syncs delayed messages with the Raft log. Its methods return `None` if the log or the store is unavailable, and
/// are retried.
pub struct DelayedCopySynchronizer {
    pub delayed: Arc<DelayedStore>,
    pub shard: ShardHandle,
    pub clock: Arc<Clock>,
}

impl DelayedCopySynchronizer {
    /// Runs until the future is dropped. Does nothing while the delayed publish module is off.
    pub async fn run(self, mut settings: LiveSettings) {
        // Start with a full restore: after a power cut the store may lack messages that were taken over from other nodes.
        let (mut is_restored, mut uncopied) = (false, None);
        while settings.wait_for(|settings| settings.modules.delayed).await.is_ok() {
            let mut has_more = false;
            if let Ok(DelayedCopyAnswer::Chores(chores)) = query_replica(&self.shard, DelayedCopyQuery::Chores).await {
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
            if !has_more {
                tokio::time::sleep(STEP).await;
            }
        }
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
        let new: Vec<Key> = old.iter().map(|old| key(Epoch(due_time(*old).0.max(now)), self.clock.stamp())).collect();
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
        let unknown = query_keys(&self.shard, DelayedCopyQuery::Unknown(keys.clone())).await?;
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
            let keys = query_keys(&self.shard, DelayedCopyQuery::From(from)).await?;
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
            let DelayedCopyAnswer::Loaded(messages, rest) =
                query_replica(&self.shard, DelayedCopyQuery::Load(keys)).await.ok()?
            else {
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
        matches!(query_replica(&self.shard, change).await, Ok(DelayedCopyAnswer::Applied)).then_some(())
    }
}
