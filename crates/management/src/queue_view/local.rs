//! Reads the parts of a queue that this node has. A shard only hands out references and addresses.

use std::ops::Range;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use broker::queue_view::{Content, Placement, QueueName, QueueRange, QueueSummary, STEP_BYTES, Step};
use node::Node;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::background;

/// A message may not be in the journal yet, or may have been consumed and removed from it. Then the read is repeated.
const ATTEMPTS: usize = 10;
const RETRY_PAUSE: Duration = Duration::from_millis(50);

/// The place of a part of a queue: the index of a session group, or of a shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Place {
    Replica(usize),
    Shard(usize),
}

#[derive(Serialize, Deserialize)]
pub struct LocalPart {
    pub place: Place,
    pub is_leader: bool,
    pub summary: QueueSummary,
}

#[derive(Serialize, Deserialize)]
pub struct Batch {
    pub messages: Vec<RawMessage>,
    pub has_more: bool,
}

/// An encoded message. One of more than [`STEP_BYTES`] is alone in its batch, and comes in slices.
#[derive(Serialize, Deserialize)]
pub struct RawMessage {
    pub placement: Placement,
    pub size: usize,
    /// Of the whole message, if it is from a journal.
    pub checksum: Option<u64>,
    #[serde(serialize_with = "to_base64", deserialize_with = "from_base64")]
    pub bytes: Vec<u8>,
}

pub(crate) fn to_base64<S: Serializer>(bytes: &[u8], serializer: S) -> Result<S::Ok, S::Error> {
    serializer.serialize_str(&STANDARD.encode(bytes))
}

pub(crate) fn from_base64<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Vec<u8>, D::Error> {
    STANDARD.decode(String::deserialize(deserializer)?).map_err(serde::de::Error::custom)
}

#[derive(Clone, Copy, Serialize, Deserialize)]
pub enum ReadFailure {
    /// The session has ended or moved, or the replica has.
    Gone,
    Unreadable,
    Silent,
}

pub async fn parts(node: &Node, range: QueueRange) -> Vec<LocalPart> {
    let shards = match &range.queue {
        QueueName::Queued(id) | QueueName::Inflight(id) => vec![node.home_shard_index(id)],
        QueueName::Shared(_) => (0..node.shard_count()).collect(),
    };
    let mut parts = Vec::new();
    for shard in shards {
        let queue = range.queue.clone();
        let summary = node.query_shard(shard, move |view| view.shard.queue_summary(&queue)).await.ok().flatten();
        parts.extend(summary.map(|summary| LocalPart { place: Place::Shard(shard), is_leader: false, summary }));
    }
    let replicated = node.query_shard(0, move |view| {
        let (replicas, now) = (view.replica.into_iter().flat_map(|all| all.participants()), view.replica_now());
        Vec::from_iter(replicas.filter_map(|(group, replica)| {
            let (place, summary) = (Place::Replica(group.index()), replica.queue_summary(&range, now)?);
            Some(LocalPart { place, is_leader: replica.is_leader(now) == Some(true), summary })
        }))
    });
    parts.extend(replicated.await.unwrap_or_default());
    parts
}

/// Reads the next messages of a part, without the first `skipped` bytes of each.
pub async fn read(node: &Node, place: Place, mut range: QueueRange, skipped: usize) -> Result<Batch, ReadFailure> {
    let shard = if let Place::Shard(shard) = place { shard } else { 0 };
    if shard >= node.shard_count() {
        return Err(ReadFailure::Gone);
    }
    let mut failures = 0;
    while failures < ATTEMPTS {
        let asked = range.clone();
        let step = node.query_shard(shard, move |view| {
            let Place::Replica(index) = place else { return Some((view.shard.read_queue(&asked)?, None)) };
            let (group, replica) = view.replica?.participants().find(|(group, _)| group.index() == index)?;
            Some((replica.read_queue(&asked, view.replica_now())?, view.journals?.files_of(group)))
        });
        match step.await.ok().flatten().ok_or(ReadFailure::Gone)? {
            (Step::Searching(below), _) => range.search_below = Some(below),
            (Step::Found { entries, has_more }, files) => {
                let count = entries.len();
                let work = move || {
                    load(&entries, skipped, |ranges| {
                        Some(files?.read(ranges).ok()?.into_iter().map(Vec::from).collect())
                    })
                };
                let messages = background::run(work).await.unwrap_or_default();
                if count == 0 || !messages.is_empty() {
                    return Ok(Batch { has_more: has_more || messages.len() < count, messages });
                }
                failures += 1;
                tokio::time::sleep(RETRY_PAUSE).await;
            }
        }
    }
    Err(ReadFailure::Unreadable)
}

/// Returns the bytes of the entries, up to the first one that cannot be read.
fn load(
    entries: &[(Placement, Content)],
    skipped: usize,
    read_journal: impl FnOnce(&[Range<u64>]) -> Option<Vec<Vec<u8>>>,
) -> Vec<RawMessage> {
    let slice = |size: usize| skipped.min(size)..skipped.saturating_add(STEP_BYTES).min(size);
    let addresses = entries.iter().filter_map(|(_, content)| {
        let (Content::Journal(blob), slice) = (content, slice(content.size())) else { return None };
        Some(blob.address + slice.start as u64..blob.address + slice.end as u64)
    });
    let mut stored = read_journal(&Vec::from_iter(addresses)).into_iter().flatten();
    let message = |(placement, content): &(Placement, Content)| {
        let size = content.size();
        let (bytes, checksum) = match content {
            Content::Memory(message) => (message.as_bytes()[slice(size)].to_vec(), None),
            Content::Journal(blob) => (stored.next().filter(|it| it.len() < size || blob.matches(it))?, Some(blob.sum)),
        };
        Some(RawMessage { placement: *placement, size, checksum, bytes })
    };
    entries.iter().map_while(message).collect()
}
