//! The records of a queue in the Raft log: `delivery = at_least_once` (ADR 0043).
//!
//! ```text
//! shard: Queue::replicate → Raft log ─ the node with the lease → consumer → machine → Sink::send
//!                               ↑─ finished records, dead letters ──┘
//! ```

pub(super) mod task;

use std::sync::Arc;
use std::time::Duration;

use broker::replica::{Buffer, BufferAnswer, BufferQuery, DeadLetterQuery};
use node::SinkBuffersHandle;
use parking_lot::Mutex;
use pipeline::{Consumer, DeadLetter, Pipeline, format};
use tokio::sync::Notify;

use super::metrics::QueueMetrics;
use super::refused_keys::RefusedKeys;

/// Timeout for a request of an operator. It is shorter than the timeout of a query between nodes.
const REQUEST_LIMIT: Duration = Duration::from_secs(4);

/// The state that a queue shares with the task of its consumer.
pub(super) struct ReplicatedState {
    pub buffer: Arc<Buffer>,
    /// The access to the buffers in the Raft log. `None` in tests that run without a node.
    pub log: Option<SinkBuffersHandle>,
    pub consumer: Mutex<Consumer>,
    pub refused: RefusedKeys,
    pub wake: Notify,
}

impl ReplicatedState {
    pub fn new(name: &str, log: Option<SinkBuffersHandle>, machine: Pipeline) -> ReplicatedState {
        let buffer = Buffer::new(name);
        let consumer = Mutex::new(Consumer::new(buffer.clone(), machine));
        ReplicatedState { buffer, log, consumer, refused: RefusedKeys::default(), wake: Notify::new() }
    }

    pub fn add_to_metrics(&self, metrics: &mut QueueMetrics) {
        let consumer = self.consumer.lock();
        metrics.add_stats(&consumer.pipeline);
        let status = consumer.status();
        if status.is_reporter {
            metrics.add_backlog(status.records, status.bytes, status.oldest);
            metrics.dead_letters += status.dead_letters;
            (metrics.dead_letter_bytes, metrics.refused_keys) = (status.letter_bytes, self.refused.count());
        }
    }

    pub async fn dead_letters(&self, skip: usize, limit: usize) -> (Vec<DeadLetter>, usize) {
        let query = BufferQuery::DeadLetters(self.buffer.clone(), DeadLetterQuery::List { skip, limit });
        let Some(log) = &self.log else { return (Vec::new(), 0) };
        let Ok(BufferAnswer::Read(reading)) = log.ask(query).await else { return (Vec::new(), 0) };
        let letters = reading.records.into_iter().filter_map(|(mark, record)| {
            record.and_then(|(created, bytes)| format::decode_letter(mark.position + 1, created, &bytes))
        });
        (letters.collect(), reading.status.dead_letters as usize)
    }

    /// Resends or deletes the dead letters, and returns their number.
    pub async fn change_dead_letters(&self, change: DeadLetterQuery) -> Result<usize, String> {
        apply_buffer_change(self.log.as_ref(), BufferQuery::DeadLetters(self.buffer.clone(), change)).await
    }
}

/// Applies a change to buffers in the Raft log, and returns the number of affected records.
pub(super) async fn apply_buffer_change(log: Option<&SinkBuffersHandle>, change: BufferQuery) -> Result<usize, String> {
    let Some(log) = log else { return Ok(0) };
    match tokio::time::timeout(REQUEST_LIMIT, log.ask(change)).await {
        Ok(Ok(BufferAnswer::Applied(count))) => Ok(count as usize),
        Ok(Ok(_)) => {
            Err("buffers in the Raft log cannot be changed until each member has started with release 0.3 or later"
                .into())
        }
        _ => Err("the Raft log does not answer; the request may take effect when it has a quorum again".into()),
    }
}
