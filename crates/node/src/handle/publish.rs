//! Messages that the node publishes for a feature.

use mqtt::Message;
use tokio::sync::oneshot;

use crate::shard::message::{Admission, ShardCommand, ShardHandle};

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
}
