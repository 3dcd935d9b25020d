//! Writing records that all nodes replicate, with their values as JSON.

use std::time::Duration;

use node::Node;
use serde_json::Value;

use crate::rest::refusal::{Code, Refusal, Result};

/// Time limit for a write to reach this node's disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(2);

/// Writes records in the whole cluster, and removes those without a value. Returns once they are on this node's disk.
pub async fn write(node: &Node, records: Vec<(Vec<u8>, Option<Value>)>) -> Result<()> {
    let bytes = |value: Value| value.to_string().into_bytes();
    let records = records.into_iter().map(|(key, value)| (key, value.map(bytes))).collect();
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

/// Removes a record if it exists, and returns whether it did.
pub async fn remove(node: &Node, exists: bool, key: Vec<u8>) -> Result<bool> {
    if exists {
        write(node, vec![(key, None)]).await?;
    }
    Ok(exists)
}
