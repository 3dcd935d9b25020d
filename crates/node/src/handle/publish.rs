//! Messages that the node publishes for a feature.

use std::time::Duration;

use broker::replica::{long_wait_ms, short_wait_ms};
use mqtt::Message;
use tokio::sync::oneshot;

use crate::shard::message::{FullQueuePolicy, ShardCommand, ShardHandle};

/// Milliseconds between two checks for a Raft quorum while a confirmation is overdue.
const LOOK_MS: u64 = 250;

/// Publishes messages through one shard, so that they keep their order. The ACL does not apply to them.
#[derive(Clone)]
pub struct Publisher {
    pub(crate) shard: ShardHandle,
}

/// Back-pressure error: nothing was published, and the caller may try again. A stopping node also returns this error.
#[derive(Debug)]
pub struct Busy;

/// The acknowledgement of published messages.
pub struct PublishReceipt(oneshot::Receiver<()>);

impl Publisher {
    /// Publishes all messages or none.
    pub async fn publish(&self, messages: Vec<Message>, admission: FullQueuePolicy) -> Result<PublishReceipt, Busy> {
        let published = self.shard.ask(|reply| ShardCommand::PublishAll { messages, admission, reply });
        published.await.ok().flatten().map(PublishReceipt).ok_or(Busy)
    }

    /// Tells for each message whether a session on any node subscribes to its topic. The list is empty if the node stops.
    pub async fn have_subscribers(&self, messages: Vec<Message>) -> Vec<bool> {
        self.shard.ask(|reply| ShardCommand::HaveSubscribers(messages, reply)).await.unwrap_or_default()
    }

    /// Appends records to their sink buffers in the Raft log, unless one of the buffers is full or the log has no quorum.
    pub async fn append_records(&self, records: broker::replica::Records) -> Result<PublishReceipt, Busy> {
        let logged = self.shard.ask(|reply| ShardCommand::LogAllRecords(records, reply));
        logged.await.ok().flatten().map(PublishReceipt).ok_or(Busy)
    }

    /// Appends records to their buffers in the Raft log, without an acknowledgement.
    pub fn append_records_unconfirmed(&self, records: broker::replica::Records) {
        self.shard.tell(ShardCommand::LogRecords(records));
    }

    /// Publishes without back-pressure and without an acknowledgement, for reports that matter most under overload.
    pub fn publish_unconfirmed(&self, message: Message) {
        self.shard.tell(ShardCommand::Publish(message));
    }
}

impl PublishReceipt {
    /// Waits until a client would have received its PUBACK; with [`FullQueuePolicy::Accepted`], waits only for the Raft log.
    /// Returns false if a write fails or the node stops first.
    pub async fn confirmed(self) -> bool {
        self.0.await.is_ok()
    }

    /// Like [`Self::confirmed`], but returns false after the time that a client would wait: `mqtt.session_quorum_wait`.
    pub async fn confirmed_in_time(mut self, node: &crate::Node) -> bool {
        let (setting, since) = (node.settings().broker.session_quorum_wait, node.shared.clock.now());
        let mut wait_ms = short_wait_ms(setting);
        loop {
            if let Ok(answer) = tokio::time::timeout(Duration::from_millis(wait_ms), &mut self.0).await {
                return answer.is_ok();
            }
            let may_wait = move |view: crate::ShardView<'_>| match view.shard.raft_log().has_raft_log() {
                true => view.shard.raft_log().may_wait_for_log(setting, since, view.now),
                false => view.now.since(since) < long_wait_ms(setting),
            };
            if setting.is_some()
                || node.shared.disk.is_stuck()
                || !node.query_all_shards(may_wait).await.contains(&true)
            {
                return false;
            }
            wait_ms = LOOK_MS;
        }
    }
}
