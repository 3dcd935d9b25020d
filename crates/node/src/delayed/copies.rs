//! Keeps the delayed messages of this node and their copies in the Raft log alike, and inherits those of lost nodes (ADR 0036).

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use broker::replicated::{Chores, CopyAnswer, CopyQuery, INHERIT_MS};
use mqtt::{Epoch, Message};
use platform::Clock;
use platform::disk::Change;
use store::StoreError;
use tokio::sync::oneshot::{self, error::TryRecvError};
use tokio::time::{Instant, timeout};

use super::{Batch, Delayed, Key, due, key};
use crate::replica::ReplicaMessage;
use crate::settings::LiveSettings;
use crate::shard::message::{ShardHandle, ShardMessage};

/// Pause between two looks at the Raft log.
const STEP: Duration = Duration::from_millis(250);
/// A message that is less late has not been inherited. Neither has any message so soon after a barrier.
const MARGIN: Duration = Duration::from_millis(INHERIT_MS / 2);
/// Longest wait of late messages for a quorum.
const BARRIER_LIMIT: Duration = Duration::from_secs(4);

/// Sends a query to the replica through shard 0. It takes effect also if nobody waits for the answer.
pub fn query(shard: &ShardHandle, query: CopyQuery) -> oneshot::Receiver<CopyAnswer> {
    let (reply, answer) = oneshot::channel();
    shard.sender.send(ShardMessage::Replica(ReplicaMessage::Copies(query, reply)));
    answer
}

async fn select(shard: &ShardHandle, which: CopyQuery) -> Option<Vec<Key>> {
    if let CopyAnswer::Keys(keys) = query(shard, which).await.ok()? { Some(keys) } else { None }
}

/// Keeps a node that has been away from publishing the messages that others have inherited.
#[derive(Default)]
pub(super) struct Fence {
    /// A barrier that has found no quorum in time. Messages do not wait for it again.
    overdue: Option<oneshot::Receiver<CopyAnswer>>,
    passed_at: Option<Instant>,
}

impl Fence {
    /// Removes these messages from a batch. Their keys stay.
    pub async fn filter(&mut self, batch: &mut Batch, shard: &ShardHandle) {
        self.overdue.take_if(|barrier| !matches!(barrier.try_recv(), Err(TryRecvError::Empty)));
        let late = batch.keys.first().map_or(0, |first| Clock::epoch().0.saturating_sub(due(*first).0));
        if Duration::from_millis(late) >= MARGIN
            && self.overdue.is_none()
            && self.passed_at.is_none_or(|at| at.elapsed() >= MARGIN)
        {
            let mut barrier = query(shard, CopyQuery::Barrier);
            match timeout(BARRIER_LIMIT, &mut barrier).await {
                Ok(_) => self.passed_at = Some(Instant::now()),
                Err(_) => self.overdue = Some(barrier),
            }
        }
        let inherited = select(shard, CopyQuery::Inherited(batch.keys.clone())).await.unwrap_or_default();
        let mut keys = batch.keys.iter();
        batch.messages.retain(|_| keys.next().is_none_or(|key| !inherited.contains(key)));
    }
}

/// Its methods return `None` if the Raft log or the store is not available. They are repeated then.
pub struct Keeper {
    pub delayed: Arc<Delayed>,
    pub shard: ShardHandle,
    pub clock: Arc<Clock>,
}

impl Keeper {
    /// Works for as long as it is polled, while the module is on.
    pub async fn run(self, mut settings: LiveSettings) {
        // A power cut may have taken inherited messages from the store.
        let (mut is_restored, mut uncopied) = (false, None);
        while settings.wait_for(|settings| settings.modules.delayed).await.is_ok() {
            let mut has_more = false;
            if let Ok(CopyAnswer::Chores(chores)) = query(&self.shard, CopyQuery::Chores).await {
                uncopied = (chores.wants_all && self.delayed.has_copies).then_some(0).or(uncopied);
                let has_orphans = chores.orphans.is_some();
                is_restored = (is_restored || self.restore_all().await.is_some())
                    && self.carry_out(chores).await.is_some();
                has_more = is_restored && has_orphans;
                if let Some(first) = uncopied
                    && let Some(next) = self.copy_some(first).await
                {
                    (uncopied, has_more) = ((next != Key::MAX).then_some(next), true);
                }
            }
            if !has_more {
                tokio::time::sleep(STEP).await;
            }
        }
    }

    async fn carry_out(&self, Chores { overdue, orphans, .. }: Chores) -> Option<()> {
        // A removal may have overtaken its copy, or have ended with another history of the Raft log.
        let stale = self.absent(overdue).await?;
        if !stale.is_empty() {
            self.propose(CopyQuery::Remove(stale)).await?;
        }
        let Some((owner, old)) = orphans else { return Some(()) };
        // An earlier key would have the publisher read records again that it has not removed yet.
        let now = Clock::epoch().0;
        let new: Vec<Key> =
            old.iter().map(|old| key(Epoch(due(*old).0.max(now)), self.clock.stamp())).collect();
        self.propose(CopyQuery::Inherit(owner, old.into_iter().zip(new.clone()).collect())).await?;
        self.restore(new).await
    }

    /// Gives the Raft log the messages of one batch that it lacks. Returns the first key that is left.
    async fn copy_some(&self, first: Key) -> Option<Key> {
        let read = move |delayed: &Delayed| {
            let mut batch = Batch::default();
            Ok((delayed.read_due(first, Epoch(u64::MAX), &mut batch)?, batch))
        };
        let (next, Batch { keys, messages }) = self.read(read).await?;
        let unknown = select(&self.shard, CopyQuery::Unknown(keys.clone())).await?;
        let lacking: Vec<(Key, Message)> =
            keys.into_iter().zip(messages).filter(|(key, _)| unknown.contains(key)).collect();
        if !lacking.is_empty() {
            self.propose(CopyQuery::Keep(lacking)).await?;
        }
        Some(next)
    }

    async fn restore_all(&self) -> Option<()> {
        let mut first = Some(0);
        while let Some(from) = first {
            let keys = select(&self.shard, CopyQuery::From(from)).await?;
            first = keys.last().and_then(|last| last.checked_add(1));
            let absent = self.absent(keys).await?;
            if !absent.is_empty() {
                // The copies of messages that have just been published are gone behind it.
                self.propose(CopyQuery::Barrier).await?;
                self.restore(absent).await?;
            }
        }
        Some(())
    }

    /// Stores the copies with these keys. They were acknowledged, so the limit does not apply.
    async fn restore(&self, mut keys: Vec<Key>) -> Option<()> {
        while !keys.is_empty() {
            let CopyAnswer::Loaded(messages, rest) = query(&self.shard, CopyQuery::Load(keys)).await.ok()?
            else {
                return None;
            };
            keys = rest;
            self.delayed.count.fetch_add(messages.len() as u64, Ordering::Relaxed);
            for (key, message) in &messages {
                self.delayed.change(
                    Change::Put { key: key.to_be_bytes().into(), value: message.as_bytes().into() },
                    None,
                );
            }
            self.written().await?;
            messages.iter().for_each(|(key, _)| self.delayed.note_stored(*key));
        }
        Some(())
    }

    /// Selects the keys that the store does not have.
    async fn absent(&self, keys: Vec<Key>) -> Option<Vec<Key>> {
        if keys.is_empty() {
            return Some(keys);
        }
        self.read(|delayed| {
            keys.into_iter()
                .filter_map(|key| delayed.has(key).map(|has| (!has).then_some(key)).transpose())
                .collect()
        })
        .await
    }

    /// Reads the store behind all writes so far, on a thread that may block.
    async fn read<T: Send + 'static>(
        &self,
        read: impl FnOnce(&Delayed) -> Result<T, StoreError> + Send + 'static,
    ) -> Option<T> {
        self.written().await?;
        let delayed = Arc::clone(&self.delayed);
        let result = tokio::task::spawn_blocking(move || read(&delayed)).await.ok()?;
        result
            .inspect_err(|error| tracing::error!(%error, "delayed messages cannot be read, trying again"))
            .ok()
    }

    async fn written(&self) -> Option<()> {
        let (done, written) = oneshot::channel();
        self.delayed.disk.when_written(Box::new(move || _ = done.send(())));
        written.await.ok()
    }

    async fn propose(&self, change: CopyQuery) -> Option<()> {
        matches!(query(&self.shard, change).await, Ok(CopyAnswer::Applied)).then_some(())
    }
}
