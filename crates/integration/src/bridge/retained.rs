//! Keeps the retained message of a topic that goes both ways equal on both sides (decisions/rules.md#loops-and-echoes).
//!
//! The remote broker sends its retained messages after each connect. One of them may replace a newer message of this
//! cluster that still waits in the queue. That message will win at the remote broker, so it is published here again.

use std::collections::{BTreeMap, HashSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use connectors::mqtt::Client;
use mqtt::{Epoch, Message, MessageRef};
use node::Node;
use parking_lot::Mutex;
use platform::Clock;
use tokio::time::timeout;

use crate::delivery::Record;
use crate::link::receiver::Receiver;
use crate::source::publish_until_confirmed;

/// Maximum wait for the retained messages of the remote broker. A busy connection has no pause that shows their end.
const DRAIN_LIMIT: Duration = Duration::from_secs(3);
/// Maximum wait for a subscriber of this cluster that refuses the copy. It must not stop the outgoing messages.
const PUBLISH_LIMIT: Duration = Duration::from_secs(3);
const DELETED_MAX: usize = 10_000;

#[derive(Default)]
pub(super) struct Restorer {
    /// The number of the last connection whose retained messages have arrived.
    drained: AtomicU64,
    /// The topics that a restored deletion has emptied, and the time of the last one. The queue may hold later values.
    deleted: Mutex<(HashSet<String>, Epoch)>,
}

impl Restorer {
    /// Call it before a batch is sent.
    pub async fn restore(&self, client: &Client, receiver: &Receiver, batch: &[Record]) -> Result<(), String> {
        let messages = batch.iter().filter_map(|record| mqtt::message::decode(&record.data).ok());
        let last: BTreeMap<_, _> =
            messages.filter(|it| it.retain && receiver.hears(it.topic)).map(|it| (it.topic, it)).collect();
        if last.is_empty() {
            return Ok(());
        }
        let node = &receiver.channel.node;
        client.wait_connected().await?;
        let connection = client.connection_count();
        if self.drained.load(Ordering::Relaxed) != connection {
            let _ = timeout(DRAIN_LIMIT, client.wait_drained()).await;
            self.drained.store(connection, Ordering::Relaxed);
        }
        let local = last.values().filter_map(|message| receiver.add_mountpoint_and_origin(message).ok());
        let replaced: Vec<_> = local.filter_map(|message| self.copy_if_replaced(node, &message.view())).collect();
        if !replaced.is_empty() {
            let _ = timeout(PUBLISH_LIMIT, publish_until_confirmed(node, &node.publisher(), &replaced)).await;
        }
        Ok(())
    }

    /// Returns a new copy of a queued message, if this bridge has since written another value to its topic.
    fn copy_if_replaced(&self, node: &Node, queued: &MessageRef<'_>) -> Option<Message> {
        let ((deleted, deleted_at), now) = (&mut *self.deleted.lock(), Clock::epoch());
        let was_deleted = deleted.remove(queued.topic) && *deleted_at > queued.created;
        let is_replaced = node.retained().find(queued.topic).map_or(was_deleted, |(stored, _)| {
            let stored = stored.view();
            stored.publisher == queued.publisher && stored.created > queued.created && stored.payload != queued.payload
        });
        if is_replaced && queued.payload.is_empty() && deleted.len() < DELETED_MAX {
            deleted.insert(queued.topic.to_owned());
            *deleted_at = now;
        }
        let waited = u32::try_from(now.0.saturating_sub(queued.created.0) / 1_000).unwrap_or(u32::MAX);
        let expiry = queued.expiry.map(|seconds| seconds.saturating_sub(waited));
        (is_replaced && expiry != Some(0)).then(|| MessageRef { created: now, expiry, ..*queued }.to_message())
    }
}
