//! The records of a queue in the Raft log: `delivery = at_least_once` (decisions/rules.md#buffers-in-the-raft-log).
//!
//! ```text
//! shard: batch of records → Raft log ─ the node with the lease → consumer → machine → Sink::send
//!                               ↑─ finished records, dead letters ──┘
//! ```

pub(super) mod task;

use std::sync::Arc;
use std::time::Duration;

use broker::replica::{
    Buffer, BufferAnswer, BufferOperation, BufferQuery, DeadLetterQuery, SessionGroup, SessionGroups,
};
use futures_util::future::join_all;
use mqtt::Epoch;
use node::SinkBuffersHandle;
use parking_lot::Mutex;
use pipeline::{Consumer, DeadLetter, Pipeline, Record, format};
use tokio::sync::Notify;
use tokio::time::{Instant, timeout_at};

use super::metrics::QueueMetrics;
use super::refused_keys::RefusedKeys;

/// Timeout for a request of an operator. It is shorter than the timeout of a query between nodes.
const REQUEST_LIMIT: Duration = Duration::from_secs(4);
const UNREADABLE: &str = "this dead letter cannot be read from the disk";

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
        metrics.add_pipeline_stats(&consumer.pipeline);
        let status = consumer.reported();
        metrics.add_backlog(status.records, status.bytes, status.oldest);
        metrics.dead_letters += status.dead_letters;
        metrics.dead_letter_bytes += status.letter_bytes;
        metrics.refused_keys += if consumer.reports_refused_keys() { self.refused.count() } else { 0 };
    }

    /// Returns a page of the dead letters that this node reports, one session group after the other, and their number.
    pub async fn dead_letters(&self, skip: usize, limit: usize) -> Result<(Vec<DeadLetter>, usize), String> {
        let Some(log) = &self.log else { return Ok((Vec::new(), 0)) };
        let list =
            |skip, limit| BufferOperation::DeadLetters(self.buffer.clone(), DeadLetterQuery::List { skip, limit });
        let deadline = Instant::now() + REQUEST_LIMIT;
        match ask(log, SessionGroup::UNDIVIDED, list(skip, limit), deadline).await {
            Some(BufferAnswer::Regrouped) => {}
            answer => {
                return decode_page(answer.unwrap_or(BufferAnswer::Unavailable), SessionGroup::UNDIVIDED, skip, limit);
            }
        }
        let (mut page, mut count) = (Vec::new(), 0);
        for group in SessionGroups::SUBGROUPS.iter() {
            // After a group that has returned only some of its dead letters, the later groups are only counted.
            let (skip, limit) =
                (skip + page.len()).checked_sub(count).map_or((0, 0), |skip| (skip, limit - page.len()));
            let answer = ask(log, group, list(skip, limit), deadline).await.unwrap_or(BufferAnswer::Unavailable);
            let (letters, all) = decode_page(answer, group, skip, limit)?;
            page.extend(letters);
            count += all;
        }
        Ok((page, count))
    }

    /// Resends or deletes the dead letters, and returns their number.
    pub async fn change_dead_letters(&self, change: DeadLetterQuery) -> Result<usize, String> {
        apply_buffer_change(self.log.as_ref(), || BufferOperation::DeadLetters(self.buffer.clone(), change)).await
    }
}

/// Returns `None` if the replica does not answer until the deadline.
pub(super) async fn ask(
    log: &SinkBuffersHandle,
    group: SessionGroup,
    operation: BufferOperation,
    deadline: Instant,
) -> Option<BufferAnswer> {
    timeout_at(deadline, log.ask(BufferQuery { group, operation })).await.ok()?.ok()
}

/// Returns the dead letters in the answer to [`DeadLetterQuery::List`], and their total number.
fn decode_page(
    answer: BufferAnswer,
    group: SessionGroup,
    skip: usize,
    limit: usize,
) -> Result<(Vec<DeadLetter>, usize), String> {
    let reading = match answer {
        // The buffer has no dead letters, or another node reports them.
        BufferAnswer::Applied(_) => return Ok((Vec::new(), 0)),
        BufferAnswer::Unavailable | BufferAnswer::Regrouped | BufferAnswer::Declared(_) | BufferAnswer::Names(_) => {
            return Err("the Raft log does not answer".into());
        }
        BufferAnswer::Read(reading) => reading,
    };
    let count = reading.status.dead_letters as usize;
    if reading.records.is_empty() && limit > 0 && skip < count {
        return Err("the read of the dead letters was interrupted; try again".into());
    }
    let letters = reading.records.into_iter().map(|(mark, record)| {
        // Each session group counts its positions from 0.
        let id = if group.is_subgroup() {
            mark.position * SessionGroup::SUBGROUPS as u64 + group.index() as u64
        } else {
            mark.position + 1
        };
        let letter = record.and_then(|(created, bytes)| format::decode_dead_letter(id, created, &bytes));
        letter.unwrap_or_else(|| DeadLetter { id, time: Epoch(0), error: UNREADABLE.into(), record: Record::default() })
    });
    Ok((letters.collect(), count))
}

/// Applies a change to buffers in all session groups, and returns the number of affected records.
pub(super) async fn apply_buffer_change(
    log: Option<&SinkBuffersHandle>,
    change: impl Fn() -> BufferOperation,
) -> Result<usize, String> {
    let Some(log) = log else { return Ok(0) };
    let deadline = Instant::now() + REQUEST_LIMIT;
    match ask(log, SessionGroup::UNDIVIDED, change(), deadline).await {
        Some(BufferAnswer::Applied(count)) => return Ok(count as usize),
        Some(BufferAnswer::Regrouped) => {}
        Some(_) => {
            return Err("buffers in the Raft log cannot be changed before that log exists, or during a division".into());
        }
        None => {
            return Err("the Raft log does not answer; the request may take effect when it has a quorum again".into());
        }
    }
    let answers = join_all(SessionGroups::SUBGROUPS.iter().map(|group| ask(log, group, change(), deadline))).await;
    let counts = SessionGroups::SUBGROUPS.iter().zip(answers).map(|(group, answer)| match answer {
        Some(BufferAnswer::Applied(count)) => Ok(count as usize),
        _ => Err(format!("session group {group} does not answer; the request has taken effect in the groups that do")),
    });
    counts.sum()
}

#[cfg(test)]
mod tests {
    use broker::replica::{BufferReadResult, BufferStatus};
    use serde_json::json;

    use super::*;

    #[test]
    fn a_failed_read_is_not_an_empty_list() {
        let decode_page = |answer, skip, limit| decode_page(answer, SessionGroup::UNDIVIDED, skip, limit);
        let of_two = |records| {
            let status = BufferStatus { dead_letters: 2, ..BufferStatus::default() };
            BufferAnswer::Read(BufferReadResult { status, records, ..BufferReadResult::default() })
        };
        assert!(decode_page(BufferAnswer::Unavailable, 0, 9).is_err() && decode_page(of_two(vec![]), 1, 9).is_err());
        assert_eq!(decode_page(BufferAnswer::Applied(0), 0, 9), Ok((vec![], 0)));
        for (skip, limit) in [(2, 9), (0, 0)] {
            assert_eq!(decode_page(of_two(vec![]), skip, limit), Ok((vec![], 2)));
        }
        let mark = serde_json::from_value(json!({"position": 4, "checksum": [0, 0, 0, 0]})).unwrap();
        let (letters, _) = decode_page(of_two(vec![(mark, None)]), 0, 1).unwrap();
        assert_eq!((letters[0].id, &*letters[0].error), (5, UNREADABLE));
    }
}
