//! The trait by which the procedures for delayed messages reach their store and their node.

use broker::Stamp;
use broker::delayed::{Key, due_time};
use mqtt::{Epoch, Message};

use crate::shard_task::AskShards;

/// Maximum number of messages in a batch. The shard does other work between two batches.
const BATCH_MAX: usize = 256;
/// Maximum size of a batch in bytes. The last message of a batch may exceed it.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// The store and the publisher of a node. A method returns `None` if the disk fails, or the shard is busy or stops.
pub trait DelayedDriver: AskShards {
    type Receipt: 'static;

    /// Starts a task that outlives its caller.
    fn spawn(&self, task: impl Future<Output = ()> + 'static);
    /// Waits until the delayed publish module is on.
    async fn until_enabled(&self);
    /// True if the settings want copies in the Raft log.
    fn has_copies(&self) -> bool;
    fn is_banned(&self, client: &str) -> bool;
    async fn next_stamp(&self) -> Stamp;

    /// The cursor: a lower bound of the stored keys that have not been taken.
    fn first_key(&self) -> Key;
    /// Waits until a write has lowered the cursor. It may return earlier.
    async fn until_earlier_key(&self);
    /// Reads the due messages from the cursor on, and moves the cursor behind them.
    async fn take_due(&self) -> Option<DueBatch>;
    /// Reads messages whether or not they are due, see [`DueBatch::read`]. This and `missing_keys` see all earlier writes.
    async fn read_from(&self, first: Key) -> Option<(DueBatch, Key)>;
    async fn missing_keys(&self, keys: Vec<Key>) -> Option<Vec<Key>>;
    /// Writes messages that were acknowledged, so the size limit does not apply.
    async fn restore(&self, messages: Vec<(Key, Message)>) -> Option<()>;
    async fn remove(&self, keys: Vec<Key>);

    /// Publishes all messages or none, and waits until the shard has sent the resulting output.
    async fn publish(&self, shard: usize, messages: Vec<Message>) -> Option<Self::Receipt>;
    /// Waits until the Raft log has the published messages. Returns false if it never will.
    async fn is_confirmed(&self, receipt: Self::Receipt) -> bool;
}

/// Messages that are due, and the keys to remove once they are published. Keys of unreadable records come last.
#[derive(Default)]
pub struct DueBatch {
    pub keys: Vec<Key>,
    pub messages: Vec<Message>,
}

impl DueBatch {
    /// Reads records that are due. Also returns the key of the first record that was not read.
    pub fn read<E>(
        records: impl Iterator<Item = Result<(Key, impl AsRef<[u8]>), E>>,
        now: Epoch,
    ) -> Result<(DueBatch, Key), E> {
        let (mut batch, mut bytes) = (DueBatch::default(), 0);
        for record in records {
            let (key, value) = record?;
            if due_time(key) > now || batch.keys.len() == BATCH_MAX || bytes >= BATCH_BYTES_MAX {
                return Ok((batch, key));
            }
            bytes += value.as_ref().len();
            match Message::from_bytes(value.as_ref()) {
                Ok(message) => {
                    batch.keys.insert(batch.messages.len(), key);
                    batch.messages.push(message);
                }
                Err(_) => {
                    tracing::error!(key, "a delayed message cannot be read and is left out");
                    batch.keys.push(key);
                }
            }
        }
        Ok((batch, Key::MAX))
    }

    pub(super) fn size_in_bytes(&self) -> usize {
        size_of_val(&*self.keys) + self.messages.iter().map(|message| message.as_bytes().len()).sum::<usize>()
    }
}
