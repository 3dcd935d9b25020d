//! Exact counts of the records in a buffer, for the changes that may delete them (decisions/rules.md#removed-rules). Metrics may lag behind.

use std::collections::BTreeSet;
use std::time::Duration;

use broker::replica::{Buffer, BufferAnswer, BufferOperation, BufferStatus, SessionGroups};
use futures_util::future::join_all;
use node::SinkBuffersHandle;
use serde::{Deserialize, Serialize};
use tokio::time::{Instant, sleep};

use super::metrics::age_ms;
use super::{Delivery, replicated};

const ANSWER_LIMIT: Duration = Duration::from_secs(3);
/// A list of buffers must not wait long for a cluster without a quorum.
const LIST_LIMIT: Duration = Duration::from_secs(1);
const POLL: Duration = Duration::from_millis(10);

/// A buffer as one node finds it. Nodes exchange this type.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Contents {
    /// The part in the memory and the files of this node.
    pub own: Backlog,
    /// The part in the Raft log, which all nodes see.
    pub replicated: Backlog,
}

#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct Backlog {
    pub records: u64,
    pub bytes: u64,
    /// The age of the oldest record.
    pub oldest_ms: u64,
    pub dead_letters: u64,
    /// Only the Raft log counts these bytes.
    pub letter_bytes: u64,
}

impl Delivery {
    /// Counts the records of a buffer. Returns `None` if its files or a session group cannot be read now.
    pub async fn contents(&self, name: &str) -> Option<Contents> {
        let deadline = Instant::now() + ANSWER_LIMIT;
        Some(Contents { own: self.own(name, deadline).await?, replicated: self.replicated(name, deadline).await? })
    }

    /// The filled buffers in the Raft log for which this node has no queue. A session group that does not answer is left out.
    pub async fn buffers_without_queue(&self) -> Vec<(String, Backlog)> {
        let Some((log, groups)) = self.raft_log() else { return Vec::new() };
        let (deadline, mut names) = (Instant::now() + LIST_LIMIT, BTreeSet::new());
        let list = |group| replicated::ask(log, group, BufferOperation::List, deadline);
        for answer in join_all(Vec::from_iter(groups.iter().map(list))).await {
            if let Some(BufferAnswer::Names(more)) = answer {
                names.extend(more);
            }
        }
        self.0.queues.lock().iter().for_each(|queue| _ = names.remove(&queue.name));
        let deadline = Instant::now() + LIST_LIMIT;
        let count = async |name: String| self.replicated(&name, deadline).await.map(|backlog| (name, backlog));
        join_all(Vec::from_iter(names.into_iter().map(count))).await.into_iter().flatten().collect()
    }

    fn raft_log(&self) -> Option<(&SinkBuffersHandle, SessionGroups)> {
        let node = self.0.node.as_ref().filter(|node| node.has_raft_log())?;
        Some((self.0.common.log.as_ref()?, SessionGroups::all(node.is_divided())))
    }

    async fn own(&self, name: &str, deadline: Instant) -> Option<Backlog> {
        let queue = self.0.queues.lock().iter().find(|queue| queue.name == name && queue.is_open()).cloned();
        let Some(queue) = queue else { return Some(Backlog::default()) };
        while Instant::now() < deadline {
            if let Some(state) = Some(queue.state.lock()).filter(|state| state.is_loaded) {
                let oldest_ms = age_ms(queue.oldest_own_record(&state));
                let (machine, inbox) = (&state.machine, queue.inbox.lock());
                return Some(Backlog {
                    records: machine.queued_count() + state.unread + inbox.records.len() as u64,
                    bytes: state.disk_bytes.unwrap_or(machine.queued_bytes()) + inbox.bytes,
                    oldest_ms,
                    dead_letters: machine.dead_letters().len() as u64 + queue.letters.count(),
                    letter_bytes: 0,
                });
            }
            sleep(POLL).await;
        }
        None
    }

    async fn replicated(&self, name: &str, deadline: Instant) -> Option<Backlog> {
        let Some((log, groups)) = self.raft_log() else { return Some(Backlog::default()) };
        let survey =
            |group| replicated::ask(log, group, BufferOperation::Survey(Buffer::new(name), u64::MAX), deadline);
        let mut sum = BufferStatus::default();
        for answer in join_all(Vec::from_iter(groups.iter().map(survey))).await {
            let BufferAnswer::Read(reading) = answer? else { return None };
            sum = sum.merge(reading.status);
        }
        let BufferStatus { records, bytes, oldest, dead_letters, letter_bytes, .. } = sum;
        Some(Backlog { records, bytes, oldest_ms: age_ms(oldest), dead_letters, letter_bytes })
    }
}
