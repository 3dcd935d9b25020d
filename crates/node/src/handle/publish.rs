//! Messages that the node publishes for a feature.

use std::time::Duration;

use broker::replicated::{long_wait_ms, short_wait_ms};
use mqtt::Message;
use tokio::sync::oneshot;

use crate::shard::message::{Admission, ShardCommand, ShardHandle};

/// Milliseconds between two looks at the quorum while a receipt is late.
const LOOK_MS: u64 = 250;

/// Publishes through one shard, so its messages keep their order. The ACL does not apply to them.
#[derive(Clone)]
pub struct Publisher {
    pub(crate) shard: ShardHandle,
}

/// Back-pressure: nothing was published, and the caller may try again. A node that stops says so too.
#[derive(Debug)]
pub struct Busy;

/// The acknowledgement of published messages.
pub struct Receipt(oneshot::Receiver<()>);

impl Publisher {
    /// Publishes all messages or none.
    pub async fn publish(&self, messages: Vec<Message>, admission: Admission) -> Result<Receipt, Busy> {
        let published = self.shard.ask(|reply| ShardCommand::PublishAll { messages, admission, reply });
        published.await.ok().flatten().map(Receipt).ok_or(Busy)
    }

    /// Appends records to their buffers in the Raft log, unless one of these is full or the log has no quorum.
    pub async fn record(&self, records: broker::replicated::Records) -> Result<Receipt, Busy> {
        let logged = self.shard.ask(|reply| ShardCommand::LogAllRecords(records, reply));
        logged.await.ok().flatten().map(Receipt).ok_or(Busy)
    }

    /// Appends records to their buffers in the Raft log, without an acknowledgement.
    pub fn send_records(&self, records: broker::replicated::Records) {
        self.shard.tell(ShardCommand::LogRecords(records));
    }

    /// Publishes without back-pressure and without an acknowledgement, for reports that matter most under overload.
    pub fn send(&self, message: Message) {
        self.shard.tell(ShardCommand::Publish(message));
    }
}

impl Receipt {
    /// Waits until a client would have got its PUBACK; with [`Admission::Accepted`] only for the Raft log. Returns false if a write
    /// fails, or the node stops first.
    pub async fn confirmed(self) -> bool {
        self.0.await.is_ok()
    }

    /// The same, but false after the time for which a client would wait: `mqtt.session_quorum_wait`.
    pub async fn confirmed_in_time(mut self, node: &crate::Node) -> bool {
        let (setting, since) = (node.settings().broker.session_quorum_wait, node.shared.clock.now());
        let mut wait_ms = short_wait_ms(setting);
        loop {
            if let Ok(answer) = tokio::time::timeout(Duration::from_millis(wait_ms), &mut self.0).await {
                return answer.is_ok();
            }
            let may_wait = move |view: crate::ShardView<'_>| match view.shard.has_log() {
                true => view.shard.may_wait(setting, since, view.now),
                false => view.now.since(since) < long_wait_ms(setting),
            };
            if setting.is_some() || node.shared.disk.is_stuck() || !node.query(may_wait).await.contains(&true)
            {
                return false;
            }
            wait_ms = LOOK_MS;
        }
    }
}
