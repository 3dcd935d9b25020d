//! Publishes delayed messages when they are due.

use std::collections::VecDeque;
use std::ops::Deref;
use std::time::Duration;

use broker::delayed::due_time;
use futures_channel::oneshot;

use super::copies::{self, LOG_LIMIT};
use super::driver::{DelayedDriver, DueBatch};
use super::jumps::ClockJumps;
use crate::shard_task::ShardTask;

/// Maximum sleep time while a delayed message is waiting, because the system clock may be adjusted.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// Maximum bytes of due messages that wait for capacity in the replicated sessions. At this limit all publishing pauses.
const HELD_BYTES_MAX: usize = 8 << 20;
/// Delay between node start and the first publication. It gives subscribers time to reconnect, and peers time to report
/// their subscriptions, before the messages that became due during the downtime are published.
const SETTLE: Duration = Duration::from_secs(2);
/// Pause before another attempt if the shard has no capacity for a batch, or the disk cannot be read.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Publishes due messages until the future is dropped. A record is removed after its message was published: if the node ends
/// in between, the message is published twice, but no message is lost.
pub async fn publish_when_due<D: DelayedDriver>(node: impl Deref<Target = D> + Clone + 'static, shard: usize) {
    let mut jumps = ClockJumps::new(node.now(), node.epoch());
    node.sleep(SETTLE).await;
    // Batches that wait for capacity in the replicated sessions. Messages for other subscribers overtake them.
    let mut held: VecDeque<DueBatch> = VecDeque::new();
    let mut fence = copies::DelayedTakeoverGuard::default();
    loop {
        while let Some(batch) = held.front_mut()
            && let Some(receipt) = node.publish(shard, batch.messages.clone()).await
        {
            remove_when_confirmed(receipt, &node, shard, std::mem::take(batch), fence.is_divided).await;
            held.pop_front();
        }
        if held.is_empty() {
            wait_until_due(&*node, &mut jumps).await;
        } else if held.iter().map(DueBatch::size_in_bytes).sum::<usize>() >= HELD_BYTES_MAX {
            node.sleep(RETRY_AFTER).await;
            continue;
        } else if node.timeout(RETRY_AFTER, wait_until_due(&*node, &mut jumps)).await.is_none() {
            continue;
        }
        // While the module is off, the messages stay on disk.
        node.until_enabled().await;
        let Some(mut batch) = jumps.take_due(&*node).await else {
            node.sleep(RETRY_AFTER).await;
            continue;
        };
        if batch.keys.is_empty() {
            continue;
        }
        fence.remove_taken_over(&mut batch, &*node).await;
        let DueBatch { keys, mut messages } = batch;
        // The messages of a publisher that has been banned in the meantime are dropped, as in EMQ X 4.4.
        messages.retain(|message| !str::from_utf8(message.view().publisher_id()).is_ok_and(|id| node.is_banned(id)));
        let mut refused = Vec::new();
        let receipt = loop {
            let is_behind = !held.is_empty() || !refused.is_empty();
            let sort = |reply| ShardTask::SortOutRefused { messages, is_behind, reply };
            let Ok((for_log, others)) = node.ask_shard(shard, sort).await else { return };
            refused.extend(for_log);
            messages = others;
            match node.publish(shard, messages.clone()).await {
                Some(receipt) => break receipt,
                None => node.sleep(RETRY_AFTER).await,
            }
        };
        if refused.is_empty() {
            remove_when_confirmed(receipt, &node, shard, DueBatch { keys, messages }, fence.is_divided).await;
        } else {
            held.push_back(DueBatch { keys, messages: refused });
        }
    }
}

/// Removes published delayed messages from disk once `receipt` is confirmed. Without a Raft quorum they stay on disk while
/// later messages are still published; the shard limits the number of such batches.
async fn remove_when_confirmed<D: DelayedDriver>(
    receipt: D::Receipt,
    node: &(impl Deref<Target = D> + Clone + 'static),
    shard: usize,
    DueBatch { keys, messages }: DueBatch,
    mut is_divided: bool,
) {
    let (owned, (done, ended)) = (node.clone(), oneshot::channel());
    node.spawn(async move {
        let mut is_confirmed = owned.is_confirmed(receipt).await;
        if !is_confirmed && !is_divided {
            // A division voids the requests that the undivided group has not committed.
            let receipt = loop {
                owned.sleep(RETRY_AFTER).await;
                if let Some(receipt) = owned.publish(shard, messages.clone()).await {
                    break receipt;
                }
            };
            is_confirmed = owned.is_confirmed(receipt).await;
            is_divided = copies::is_divided(&*owned).await;
        }
        if is_confirmed {
            copies::start_removal(&*owned, &keys, is_divided);
            owned.remove(keys).await;
        }
        let _ = done.send(());
    });
    node.timeout(LOG_LIMIT, ended).await;
}

/// Waits until the first message may be due.
async fn wait_until_due(node: &impl DelayedDriver, jumps: &mut ClockJumps) {
    loop {
        jumps.observe(node.now(), node.epoch());
        let postponed = jumps.wake_at().map(|at| at.since(node.now()));
        match due_time(node.first_key()).0 {
            // Clock changes do not matter while no message is stored.
            u64::MAX if postponed.is_none() => node.until_earlier_key().await,
            due => {
                let left @ 1.. = due.saturating_sub(node.epoch().0).min(postponed.unwrap_or(u64::MAX)) else { return };
                node.timeout(Duration::from_millis(left).min(SLEEP_MAX), node.until_earlier_key()).await;
            }
        }
    }
}
