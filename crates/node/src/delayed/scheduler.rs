//! Publishes delayed messages when they are due.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use auth::AccessControl;
use mqtt::Message;
use platform::Clock;

use super::{DueBatch, Key, LOG_LIMIT, copies};
use crate::shard::message::ShardCommand;
use crate::{FullQueuePolicy, Node, PublishReceipt, Publisher};

/// Maximum bytes of due messages that wait for capacity in the replicated sessions. At this limit all publishing pauses.
const HELD_BYTES_MAX: usize = 8 << 20;
/// Delay between node start and the first publication. It gives subscribers time to reconnect, and peers time to report
/// their subscriptions, before the messages that became due during the downtime are published.
const SETTLE: Duration = Duration::from_secs(2);
/// Pause before another attempt if the shard has no capacity for a batch, or the disk cannot be read.
const RETRY_AFTER: Duration = Duration::from_millis(100);

/// Publishes due messages until the future is dropped. A record is removed after its message was published: if the node ends
/// in between, the message is published twice, but no message is lost.
pub async fn run(node: Arc<Node>) {
    let (delayed, publisher, mut settings) = (&node.shared.delayed, node.publisher(), node.live_settings());
    tokio::time::sleep(SETTLE).await;
    // Batches that wait for capacity in the replicated sessions. Messages for other subscribers overtake them.
    let mut held: VecDeque<DueBatch> = VecDeque::new();
    let mut fence = copies::DelayedTakeoverGuard::default();
    loop {
        while let Some(DueBatch { keys, messages }) = held.front_mut()
            && let Some(receipt) = publish_batch(&publisher, messages.clone()).await
        {
            remove_when_confirmed(receipt, &node, std::mem::take(keys), fence.is_divided).await;
            held.pop_front();
        }
        if held.is_empty() {
            delayed.wait_until_due().await;
        } else if held.iter().map(DueBatch::size_in_bytes).sum::<usize>() >= HELD_BYTES_MAX {
            tokio::time::sleep(RETRY_AFTER).await;
            continue;
        } else if tokio::time::timeout(RETRY_AFTER, delayed.wait_until_due()).await.is_err() {
            continue;
        }
        // While the module is off, the messages stay on disk.
        if settings.wait_for(|settings| settings.modules.delayed).await.is_err() {
            return;
        }
        let reader = Arc::clone(delayed);
        // A slow disk must not block this thread, which serves the links to the peers.
        let taken = tokio::task::spawn_blocking(move || reader.take_due(Clock::epoch())).await;
        let mut batch = match taken {
            Ok(Ok(batch)) => batch,
            Ok(Err(error)) => {
                tracing::error!(%error, "delayed messages cannot be read, trying again");
                tokio::time::sleep(RETRY_AFTER).await;
                continue;
            }
            // The runtime is shutting down.
            Err(_) => return,
        };
        if batch.keys.is_empty() {
            continue;
        }
        fence.remove_taken_over(&mut batch, &node.shards[0]).await;
        let DueBatch { keys, mut messages } = batch;
        messages.retain(|message| !is_publisher_banned(&node.shared.access_control, message));
        let mut refused = Vec::new();
        let receipt = loop {
            let is_behind = !held.is_empty() || !refused.is_empty();
            let sort = |reply| ShardCommand::SortOutRefused { messages, is_behind, reply };
            let Ok((for_log, others)) = publisher.shard.ask(sort).await else { return };
            refused.extend(for_log);
            messages = others;
            match publish_batch(&publisher, messages.clone()).await {
                Some(receipt) => break receipt,
                None => tokio::time::sleep(RETRY_AFTER).await,
            }
        };
        if refused.is_empty() {
            remove_when_confirmed(receipt, &node, keys, fence.is_divided).await;
        } else {
            held.push_back(DueBatch { keys, messages: refused });
        }
    }
}

/// Removes published delayed messages from disk once `receipt` is confirmed. Without a Raft quorum they stay on disk while
/// later messages are still published; the shard limits the number of such batches.
async fn remove_when_confirmed(receipt: PublishReceipt, node: &Node, keys: Vec<Key>, is_divided: bool) {
    let (delayed, shard) = (node.shared.delayed.clone(), node.shards[0].clone());
    let removal = tokio::task::spawn_local(async move {
        if receipt.confirmed().await {
            copies::start_removal(&shard, &keys, is_divided);
            delayed.remove(&keys).await;
        }
    });
    let _ = tokio::time::timeout(LOG_LIMIT, removal).await;
}

/// True if the message's publisher has been banned in the meantime. Such messages are dropped, as in EMQ X 4.4.
fn is_publisher_banned(access_control: &AccessControl, message: &Message) -> bool {
    let publisher = std::str::from_utf8(message.view().publisher_id());
    publisher.is_ok_and(|id| access_control.lists().is_client_id_banned(id, Clock::epoch().0 / 1_000))
}

/// Publishes a batch of due messages. Returns `None` if the node is busy or is stopping.
async fn publish_batch(publisher: &Publisher, messages: Vec<Message>) -> Option<PublishReceipt> {
    let receipt = publisher.publish(messages, FullQueuePolicy::Accepted).await.ok()?;
    // The shard answers this barrier request only after it has published the batch and sent the resulting output.
    publisher.shard.ask(ShardCommand::Barrier).await.ok().map(|()| receipt)
}
