//! Sends the documents of a batch by ordered inserts.

use std::collections::HashSet;

use connectors::Fault;
use connectors::mongo::bson::{Document, RawDocument};
use connectors::mongo::{Client, InsertError, WriteConcern};
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use crate::delivery::{BoxFuture, KeyOrdering, Outcome, Record, Sink, SinkLimits};
use crate::sinks::data::{FOREIGN, Format, PartReader};
use crate::sinks::servers::outcome_for_fault;

/// MongoDB's limit for the number of documents in one insert.
const BATCH_MAX: usize = 100_000;

pub(super) struct MongoSink {
    client: Client,
    concern: WriteConcern,
    lanes: usize,
    /// Limits the parallel inserts, because waiting for a connection inside the driver would count towards the request
    /// timeout.
    permits: Semaphore,
}

/// The parsed data of a record: one document to insert.
struct Insert<'a> {
    collection: &'a str,
    document: &'a RawDocument,
    has_own_id: bool,
}

impl<'a> Insert<'a> {
    fn parse(data: &'a [u8]) -> Option<Insert<'a>> {
        let mut parts = PartReader::new(Format::Mongo, data)?;
        Some(Insert {
            collection: parts.next_text()?,
            document: RawDocument::from_bytes(parts.next()?).ok()?,
            has_own_id: parts.next()? == [1],
        })
    }
}

impl MongoSink {
    pub fn new(client: Client, concern: WriteConcern, lanes: usize) -> MongoSink {
        MongoSink { client, concern, lanes, permits: Semaphore::new(lanes) }
    }

    /// Inserts documents into one collection. Returns outcomes up to the first record that has to be retried.
    async fn insert(&self, inserts: &[Insert<'_>]) -> Vec<Outcome> {
        let _permit = self.permits.acquire().await;
        let documents: Vec<_> = inserts.iter().map(|insert| insert.document).collect();
        let (mut outcomes, mut size) = (Vec::with_capacity(inserts.len()), inserts.len());
        while let Some(next) = documents[outcomes.len()..].chunks(size).next() {
            let done = outcomes.len();
            let (written, ended) = match self.client.insert(inserts[0].collection, next, self.concern).await {
                Ok(()) => (next.len(), None),
                // A duplicate of the record's own `_id` means that an earlier attempt has already written the document.
                Err(InsertError::At { index, is_duplicate_id: true, .. }) if inserts[done + index].has_own_id => {
                    (index + 1, None)
                }
                Err(InsertError::At { index, fault, .. }) => (index, Some(outcome_for_fault(fault))),
                // The server does not say which document caused the error, so the next insert has only one document.
                Err(InsertError::Unconfirmed(Fault::BadAnswer(_))) if next.len() > 1 => (0, None),
                Err(InsertError::TimedOut(why)) => {
                    outcomes.resize(done + next.len(), Outcome::Failed(why));
                    break;
                }
                // The server has refused the command, not a document.
                Err(InsertError::Unconfirmed(Fault::BadQuery(why))) => (0, Some(Outcome::Blocked(why))),
                Err(InsertError::Unconfirmed(fault)) => (0, Some(outcome_for_fault(fault))),
            };
            // Each error aborts an insert, and duplicates are often consecutive. So the insert after an error is kept small.
            size = 2 * written + 1;
            outcomes.resize(done + written, Outcome::Delivered);
            outcomes.extend(ended);
            if matches!(outcomes.last(), Some(Outcome::Retry(_) | Outcome::Failed(_) | Outcome::Blocked(_))) {
                break;
            }
        }
        outcomes
    }
}

/// Selects the records that go to the same collection as the first record, keeping the order within each order key. Returns
/// them with their indexes in the batch.
fn select_first_collection(batch: &[Record]) -> (Vec<usize>, Vec<Insert<'_>>) {
    let (mut first, mut waiting_keys) = (None, HashSet::new());
    let all = batch.iter().map_while(|record| Insert::parse(&record.data)).enumerate();
    all.filter(|(index, insert)| {
        if *first.get_or_insert(insert.collection) != insert.collection {
            waiting_keys.insert(batch[*index].key);
        }
        !waiting_keys.contains(&batch[*index].key)
    })
    .unzip()
}

impl Sink for MongoSink {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        let (indexes, inserts) = select_first_collection(batch);
        Box::pin(async move {
            let mut outcomes = vec![Outcome::Skipped; batch.len()];
            if inserts.is_empty() {
                outcomes[0] = Outcome::Rejected(FOREIGN.into());
                return outcomes;
            }
            for (outcome, index) in self.insert(&inserts).await.into_iter().zip(indexes) {
                outcomes[index] = outcome;
            }
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.client.check())
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.lanes, batch_max: BATCH_MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        let shown = Insert::parse(data)
            .and_then(|insert| Some((insert.collection, Document::try_from(insert.document).ok()?.to_string())));
        let (target, payload) = shown.unwrap_or_default();
        json!({"target": target, "payload": payload})
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::sinks::data::PartWriter;

    fn record((key, collection): (u64, &str)) -> Record {
        let mut data = Vec::new();
        let mut writer = PartWriter::new(Format::Mongo, &mut data);
        [collection.as_bytes(), &[5, 0, 0, 0, 0], &[1]].into_iter().for_each(|part| writer.write_part(part));
        Record::new(key, mqtt::Epoch(0), &data)
    }

    #[test]
    fn a_key_keeps_its_order_across_collections() {
        let batch = [(1, "a"), (2, "b"), (2, "a"), (1, "a"), (3, "a")].map(record);
        assert_eq!(select_first_collection(&batch).0, [0, 3, 4]);
        assert!((0..batch[0].data.len()).all(|end| Insert::parse(&batch[0].data[..end]).is_none()));
    }
}
