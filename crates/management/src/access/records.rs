//! Writing records that all nodes replicate, with their values as JSON.

use std::sync::Arc;
use std::time::Duration;

use node::{Node, RecordWrite};
use serde::Serialize;
use serde_json::Value;

use crate::Policy;
use crate::refusal::{Code, Refusal, Result};

/// Time limit for a write to reach this node's disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// Number of records that the control thread writes at once.
const BATCH: usize = 500;

/// Writes records in the whole cluster, and removes those without a value. Returns once they are on this node's disk.
pub async fn write(node: &Node, records: Vec<(Vec<u8>, Option<Value>)>) -> Result<()> {
    let bytes = |value: Value| value.to_string().into_bytes();
    write_batch(node, records.into_iter().map(|(key, value)| (key, value.map(bytes))).collect()).await
}

/// Like [`write`], for any number of encoded records. All are written in their order, even if the caller is cancelled or the disk
/// is slow.
pub async fn write_many(node: &Arc<Node>, records: Vec<RecordWrite>) -> Result<()> {
    let node = node.clone();
    let task = platform::task::spawn(async move {
        let mut outcome = Ok(());
        for batch in records.chunks(BATCH) {
            outcome = write_batch(&node, batch.to_vec()).await;
        }
        // The disk takes the batches in their order, so the last one tells about all.
        outcome
    });
    task.await.map_err(|_| Refusal::stopping())?
}

/// Like [`write_many`]. With [`Policy::Bootstrap`] it only creates the records that have never existed.
pub async fn write_by(node: &Arc<Node>, records: Vec<RecordWrite>, policy: Policy) -> Result<()> {
    if policy != Policy::Bootstrap {
        return write_many(node, records).await;
    }
    for batch in records.chunks(BATCH) {
        node.create_records(batch.iter().filter_map(|(key, value)| Some((key.clone(), value.clone()?))).collect())
            .await;
    }
    Ok(())
}

pub fn encode(value: &impl Serialize) -> Option<Vec<u8>> {
    Some(serde_json::to_vec(value).expect("the keys of a record are texts"))
}

/// Like [`write`], for a few encoded records.
async fn write_batch(node: &Node, records: Vec<RecordWrite>) -> Result<()> {
    let written = node.write_records(records);
    match tokio::time::timeout(DISK_TIMEOUT, written).await {
        Ok(Ok(true)) => Ok(()),
        Ok(Err(_)) => Err(Refusal::stopping()),
        _ => Err(Refusal::new(
            Code::Unknown,
            "not_on_disk",
            "it counts from now on, but the disk does not take it: it is lost where the node ends before that",
        )),
    }
}
