//! A node that drains or leaves gives the records that only it has to the same queue on a peer (decisions/rules.md#at-least-once-by-default).

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::future::BoxFuture;
use mqtt::Epoch;
use node::Node;
use parking_lot::Mutex;
use pipeline::{KeyOrdering, Outcome, Record, SinkLimits, format};

use super::relay;
use super::sink::Sink;

/// Time for which a queue uses its own sink again after no peer has taken a batch.
const REFUSAL_PAUSE: Duration = Duration::from_secs(2);

/// The queues of a node hand their records over while one of these values exists.
pub struct HandOver(#[expect(dead_code, reason = "the queues count the references")] pub(super) Arc<()>);

/// Sends batches to the first peer that takes them, so that they keep their order there.
pub(super) struct PeerSink {
    node: Arc<Node>,
    queue: String,
    refused_at: Mutex<Option<Instant>>,
}

impl PeerSink {
    pub fn new(node: Arc<Node>, queue: &str) -> PeerSink {
        PeerSink { node, queue: queue.to_owned(), refused_at: Mutex::default() }
    }

    pub fn is_usable(&self) -> bool {
        self.node.has_peers() && self.refused_at.lock().is_none_or(|at| at.elapsed() >= REFUSAL_PAUSE)
    }
}

impl Sink for PeerSink {
    fn send<'a>(&'a self, _: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let (wrapped, mut error) = (Vec::from_iter(batch.iter().map(wrap)), "none runs".to_owned());
            for peer in &crate::peers::running(&self.node).await {
                match relay::send(&self.node, peer, ("TakeRecords1", &self.queue), &wrapped).await {
                    Ok(outcomes) => return outcomes,
                    Err(why) => error = why,
                }
            }
            *self.refused_at.lock() = Some(Instant::now());
            vec![Outcome::Retry(format!("no other node takes the records: {error}")); batch.len()]
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(async { Ok(()) })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: 1, batch_max: relay::RECORDS_MAX, order: KeyOrdering::ByLane }
    }
}

/// A relay carries only the data of a record. So that holds the time of creation, and the record in the format of the Raft log.
fn wrap(Record { key, created, data, fallback }: &Record) -> Record {
    let parts: [&[u8]; 4] = [&created.0.to_be_bytes(), &format::encode_header(*key, data, fallback), data, fallback];
    Record { data: parts.concat().into(), ..Record::default() }
}

pub(super) fn unwrap(wrapped: &Record) -> Option<Record> {
    let (created, rest) = wrapped.data.split_first_chunk()?;
    let created = Epoch(u64::from_be_bytes(*created));
    format::decode(created, created, rest)
}
