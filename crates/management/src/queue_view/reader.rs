//! Finds the parts of a queue in the cluster, and reads them in turn.

use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};
use std::fmt;

use broker::queue_view::{Bookmark, QueueName, QueueRange, QueueSummary, Unsent, checksum};
use broker::replica::SessionGroup;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;

use super::background;
use super::local::{self, Batch, LocalPart, Place, RawMessage, ReadFailure};
use crate::{Admin, Code, Namespace, Refusal, Result, Scope, query, query_table, silent};

query_table! {
    "QueueParts1" ListParts(range: QueueRange) -> Vec<LocalPart> = |admin| local::parts(&admin.node, range).await;
    "ReadQueue1" ReadPart(place: Place, range: QueueRange, skipped: usize) -> Reading = |admin| local::read(&admin.node, place, range, skipped).await;
    "RemoveInflight1" RemoveInflight(id: String, sum: u64) -> bool = |admin| {
        admin.node.remove_inflight(&id, sum).await | admin.stalls.forget(&id, sum)
    };
}

type Reading = std::result::Result<Batch, ReadFailure>;

/// The size of a queue. A maximum of 0 means no limit.
#[derive(Serialize, Deserialize, JsonSchema)]
pub struct QueueSize {
    pub count: u64,
    /// With topics and properties.
    pub bytes: u64,
    pub max_count: u64,
    pub max_bytes: u64,
    /// The age of the message that has waited longest.
    pub oldest_age_ms: Option<u64>,
}

/// The position of a message in a queue of the cluster.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Cursor {
    place: Place,
    /// A hash of the name of the node that was read.
    node: u32,
    at: Bookmark,
}

impl Cursor {
    pub fn parse(text: &str) -> Option<Cursor> {
        let (kind, numbers) = text.split_at_checked(1)?;
        let numbers: Option<Vec<u64>> = numbers.split('_').map(|it| u64::from_str_radix(it, 16).ok()).collect();
        let [index, node, rank, chunk, offset, id] = numbers?[..] else { return None };
        let place = match kind {
            "r" => Place::Replica(index as usize),
            "s" => Place::Shard(index as usize),
            _ => return None,
        };
        Some(Cursor {
            place,
            node: node as u32,
            at: Bookmark { rank, chunk: chunk as usize, offset: offset as usize, id },
        })
    }
}

impl fmt::Display for Cursor {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Cursor { place, node, at: Bookmark { rank, chunk, offset, id } } = self;
        let (kind, index) = match place {
            Place::Replica(index) => ('r', index),
            Place::Shard(index) => ('s', index),
        };
        write!(f, "{kind}{index:x}_{node:x}_{rank:x}_{chunk:x}_{offset:x}_{id:x}")
    }
}

fn node_hash(name: &str) -> u32 {
    checksum(name.as_bytes()) as u32
}

/// The messages of a queue in one shard or one session group.
struct Part {
    place: Place,
    /// The nodes with a copy. The first one is read, and the next one if that fails.
    nodes: Vec<String>,
    summary: QueueSummary,
    read_count: u64,
    has_leader: bool,
}

impl Part {
    /// The leader has the latest state. This node is read in its place if it has the same.
    fn from_copies(mut copies: Vec<(String, LocalPart)>, own: &str) -> Part {
        copies.sort_by_key(|(_, copy)| Reverse((copy.is_leader, copy.summary.count)));
        let size = |copy: &LocalPart| (copy.summary.count, copy.summary.oldest);
        let (latest, has_leader) = (size(&copies[0].1), copies[0].1.is_leader);
        copies.sort_by_key(|(node, copy)| node != own || size(copy) != latest);
        let (place, summary) = (copies[0].1.place, copies[0].1.summary.clone());
        // A replica that is still empty must not make a queue look finished.
        copies.retain(|(_, copy)| copy.summary.count > 0 || summary.count == 0);
        Part { place, summary, nodes: copies.into_iter().map(|(node, _)| node).collect(), read_count: 0, has_leader }
    }

    fn cursor(&self, at: Bookmark) -> Cursor {
        Cursor { place: self.place, node: node_hash(&self.nodes[0]), at }
    }
}

/// Reads a queue from its front or from a cursor.
pub struct QueueReader {
    range: QueueRange,
    /// The parts that are not finished.
    parts: VecDeque<Part>,
    opened_at: u64,
    /// The reason why a part of the queue may be missing.
    pub gap: Option<Refusal>,
    /// True if another replica had to be read, which may lag.
    pub has_failed_over: bool,
}

impl QueueReader {
    /// Asks all nodes for their parts of a queue, which has its stored name.
    pub async fn open(admin: &Admin, namespace: &Namespace, queue: QueueName) -> Result<QueueReader> {
        let status = admin.node.cluster_status().await;
        silent::record_missing_nodes(status.stopped_nodes.iter().cloned());
        let mut nodes = status.running_nodes.clone();
        let mut range = QueueRange::from_start(queue, None, 1);
        let mut parts = find_parts(admin, &mut nodes, &range).await;
        range.unsent = parts.iter().find_map(|part| part.summary.unsent.clone());
        if range.unsent.is_some() {
            parts = find_parts(admin, &mut nodes, &range).await;
        }
        let replicated = parts.iter().filter(|part| matches!(part.place, Place::Replica(_))).count();
        let mut members = status.running_nodes.iter().chain(&status.stopped_nodes);
        let mut gap = members.find(|name| !nodes.contains(name)).map(|name| refusal(name, ReadFailure::Silent));
        let no_replica = || unavailable("no replica of the queue is ready".into());
        match &range.queue {
            QueueName::Shared(_) if admin.node.is_divided() && replicated < SessionGroup::SUBGROUPS => {
                gap = gap.or_else(|| Some(no_replica()));
            }
            QueueName::Shared(_) => gap = gap.filter(|_| nodes.len() < status.running_nodes.len()),
            QueueName::Queued(id) | QueueName::Inflight(id) if parts.is_empty() => {
                return Err(gap.unwrap_or_else(|| Refusal::no_client(&namespace.show(id))));
            }
            _ if range.unsent.is_some() && replicated == 0 => return Err(gap.unwrap_or_else(no_replica)),
            _ => {
                gap = None;
                // A connection knows better than the replicas which messages are in flight.
                if range.unsent.is_none() && parts.len() > replicated {
                    parts.drain(..replicated);
                }
            }
        }
        let mut reader = QueueReader { range, parts, opened_at: Clock::epoch().0, gap, has_failed_over: false };
        if reader.range.unsent.is_none() && matches!(reader.range.queue, QueueName::Queued(_)) {
            // If the absent client connects, the messages that are unsent now stay in this list until it acknowledges them.
            let first = reader.replicated_parts().find_map(|part| part.summary.first);
            reader.range.unsent = first.and_then(|at| Unsent::deserialize(json!({"from": at.id, "except": []})).ok());
        }
        Ok(reader)
    }

    fn replicated_parts(&self) -> impl Iterator<Item = &Part> {
        self.parts.iter().filter(|part| matches!(part.place, Place::Replica(_)))
    }

    pub fn is_replicated(&self) -> bool {
        self.replicated_parts().next().is_some()
    }

    /// True if only followers have answered for a part. They may lack the latest messages.
    pub fn lacks_leader(&self) -> bool {
        self.replicated_parts().any(|part| !part.has_leader)
    }

    /// The size of the queue. Call it before the first read or seek.
    pub fn size(&self) -> QueueSize {
        let all = || self.parts.iter().map(|part| &part.summary);
        // Each part of a shared group has its own limit, which is known only while the part has messages.
        let limited = || all().filter(|it| it.count > 0 || !matches!(self.range.queue, QueueName::Shared(_)));
        let limit = |of: fn(&QueueSummary) -> u64| limited().map(of).fold(0, u64::saturating_add);
        QueueSize {
            count: all().map(|it| it.count).sum(),
            bytes: all().map(|it| it.bytes).sum(),
            max_count: limit(|it| it.count_max),
            max_bytes: limit(|it| it.bytes_max),
            oldest_age_ms: self.oldest().map(|at| self.opened_at.saturating_sub(at)),
        }
    }

    /// The publication of the message that has waited longest.
    pub fn oldest(&self) -> Option<u64> {
        self.parts.iter().filter_map(|part| part.summary.oldest).min()
    }

    pub fn first(&self) -> Option<Cursor> {
        self.parts.iter().find_map(|part| Some(part.cursor(part.summary.first?)))
    }

    /// Continues behind a cursor. If its part no longer exists, the session has moved, and the reader stays at the front.
    pub fn seek(&mut self, cursor: Cursor) {
        let is_replica = matches!(cursor.place, Place::Replica(_));
        let is_it = |part: &Part| part.place == cursor.place && (is_replica || part.cursor(cursor.at) == cursor);
        if let Some(index) = self.parts.iter().position(is_it) {
            self.parts.drain(..index);
            self.range.after = Some(cursor.at);
            // The fingerprints in a work queue differ between its replicas.
            if matches!(self.range.queue, QueueName::Shared(_)) {
                self.parts[0].nodes.sort_by_key(|name| node_hash(name) != cursor.node);
            }
        }
    }

    pub fn has_more(&self) -> bool {
        self.parts.iter().any(|part| part.summary.count > 0)
    }

    /// Returns up to `limit` further messages. The result may be empty before the end.
    pub async fn next(&mut self, admin: &Admin, limit: usize) -> Result<Vec<(Cursor, RawMessage)>> {
        while self.parts.pop_front_if(|part| part.summary.count == 0).is_some() {
            self.range.after = None;
        }
        let Some(part) = self.parts.front_mut() else { return Ok(Vec::new()) };
        self.range.limit = limit;
        let Batch { messages, has_more } = loop {
            match read_whole(admin, part, &self.range).await {
                Ok(batch) => break batch,
                Err(_) if part.nodes.len() > 1 => {
                    part.nodes.remove(0);
                    self.has_failed_over = true;
                }
                Err(failure) => return Err(refusal(&part.nodes[0], failure)),
            }
        };
        part.read_count += messages.len() as u64;
        self.range.after = messages.last().map(|last| last.placement.at).or(self.range.after);
        // A reader must come to an end even if the publishers are faster.
        let is_new = |it: &RawMessage| mqtt::message::decode(&it.bytes).is_ok_and(|it| it.created.0 > self.opened_at);
        let is_finished = !has_more || (part.read_count >= part.summary.count && messages.last().is_some_and(is_new));
        let messages = messages.into_iter().map(|message| (part.cursor(message.placement.at), message)).collect();
        if is_finished {
            self.parts.pop_front();
            self.range.after = None;
        }
        Ok(messages)
    }
}

/// Returns the parts in the order of their places. Removes the nodes that do not answer.
async fn find_parts(admin: &Admin, nodes: &mut Vec<String>, range: &QueueRange) -> VecDeque<Part> {
    let (asked, mut copies) = (std::mem::take(nodes), BTreeMap::<_, Vec<_>>::new());
    for (node, parts) in query::ask_nodes(admin, asked, query::TIMEOUT, ListParts(range.clone())).await {
        for part in parts {
            let owner = matches!(part.place, Place::Shard(_)).then(|| node.clone());
            copies.entry((part.place, owner)).or_default().push((node.clone(), part));
        }
        nodes.push(node);
    }
    copies.into_values().map(|copies| Part::from_copies(copies, admin.node.name())).collect()
}

async fn read_slice(admin: &Admin, part: &Part, range: &QueueRange, skipped: usize) -> Reading {
    let asked = ReadPart(part.place, range.clone(), skipped);
    query::ask_one(admin, Scope::Node(part.nodes[0].clone()), asked).await.unwrap_or(Err(ReadFailure::Silent))
}

/// Reads a batch, with all slices of a large message. The batch is empty if that message is consumed meanwhile.
async fn read_whole(admin: &Admin, part: &Part, range: &QueueRange) -> Reading {
    let mut batch = read_slice(admin, part, range, 0).await?;
    let Some(mut large) = batch.messages.pop_if(|it| it.bytes.len() < it.size) else { return Ok(batch) };
    while large.bytes.len() < large.size {
        match read_slice(admin, part, range, large.bytes.len()).await?.messages.first() {
            Some(next) if (next.placement.at.id, next.size) == (large.placement.at.id, large.size) => {
                large.bytes.extend_from_slice(&next.bytes);
            }
            _ => return Ok(batch),
        }
    }
    let check = move || large.checksum.is_none_or(|sum| sum == checksum(&large.bytes)).then_some(large);
    batch.messages.push(background::run(check).await.flatten().ok_or(ReadFailure::Unreadable)?);
    Ok(batch)
}

fn refusal(node: &str, failure: ReadFailure) -> Refusal {
    unavailable(match failure {
        ReadFailure::Gone => format!("the queue has ended on {node}, or has moved away"),
        ReadFailure::Unreadable => format!("{node} cannot read a message from its disk"),
        ReadFailure::Silent => format!("{node} does not answer, and the messages may be there"),
    })
}

fn unavailable(message: String) -> Refusal {
    Refusal::new(Code::Unreachable, "unavailable", message)
}
