//! The sinks for S3 and for files. A record is a line, and the records of a batch that share a folder become one object.
//!
//! The name of an object is derived from its record ids. So a resent batch overwrites only its own object, from any node.

mod action;
mod files;
mod line;
mod s3;
#[cfg(test)]
mod tests;

use std::collections::HashMap;
use std::io::Write;
use std::time::{Duration, Instant};

use flate2::Compression;
use flate2::write::GzEncoder;
use futures_util::future::join_all;
use serde_json::{Value, json};
use xxhash_rust::xxh3::xxh3_64;

use super::data::FOREIGN;
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, Record, Sink, SinkLimits};
pub use action::{DATA_TO_FILE, DATA_TO_S3};
pub use files::BACKEND_FILE;
use line::Line;
pub use s3::{BACKEND_S3, S3};

/// A send attempt starts no further objects after this time, so that it reports its progress to the pipeline.
const ATTEMPT_TIME: Duration = Duration::from_secs(1);

/// A storage back end for objects: an S3 bucket or a local directory.
trait ObjectStore: Send + Sync + 'static {
    /// Stores the whole object durably, or nothing of it.
    fn put(&self, object: Object) -> impl Future<Output = Outcome> + Send;

    fn check(&self) -> impl Future<Output = Result<(), String>> + Send;
}

struct Object {
    /// The name of the object, including its folder.
    name: String,
    lines: Vec<u8>,
    is_compressed: bool,
}

struct ObjectSink<S> {
    store: S,
    /// Maximum number of objects that are written in parallel.
    pool_size: usize,
}

/// The lines of one object, with their indexes in the batch. The list is never empty.
type ObjectLines<'a> = Vec<(usize, Line<'a>)>;

impl<S: ObjectStore> Sink for ObjectSink<S> {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let (mut outcomes, began) = (vec![Outcome::Skipped; batch.len()], Instant::now());
            for groups in group_by_folder(batch, &mut outcomes).chunks(self.pool_size) {
                let results = join_all(groups.iter().map(|group| self.store.put(Object::new(group, batch)))).await;
                for (group, result) in groups.iter().zip(&results) {
                    group.iter().for_each(|(at, _)| outcomes[*at] = result.clone());
                }
                if began.elapsed() > ATTEMPT_TIME || results.iter().any(|result| *result != Outcome::Delivered) {
                    break;
                }
            }
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.store.check())
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.pool_size, batch_max: usize::MAX, order: KeyOrdering::ByLane }
    }

    fn describe(&self, data: &[u8]) -> Value {
        let (folder, text) = Line::parse(data).map_or(("", data), |line| (line.folder, line.text));
        json!({"target": folder, "payload": String::from_utf8_lossy(text)})
    }
}

/// Groups the records by folder, starting with the folder of the oldest record, and rejects records of other sinks. Each
/// folder gets only one object per batch, which keeps its records in order.
fn group_by_folder<'a>(batch: &'a [Record], outcomes: &mut [Outcome]) -> Vec<ObjectLines<'a>> {
    let (mut groups, mut by_folder) = (Vec::<ObjectLines>::new(), HashMap::new());
    for (at, record) in batch.iter().enumerate() {
        let Some(line) = Line::parse(&record.data) else {
            outcomes[at] = Outcome::Rejected(FOREIGN.into());
            continue;
        };
        let position = *by_folder.entry(line.folder).or_insert(groups.len());
        match groups.get_mut(position) {
            Some(group) if group[0].1.is_compressed != line.is_compressed => break,
            Some(group) => group.push((at, line)),
            None => groups.push(vec![(at, line)]),
        }
    }
    groups
}

impl Object {
    fn new(group: &ObjectLines<'_>, batch: &[Record]) -> Object {
        let (first, Line { id, folder, is_compressed, .. }) = group[0];
        let (mut ids, mut lines) = (Vec::new(), Vec::new());
        for (_, line) in group {
            ids.extend(line.id.0);
            lines.extend_from_slice(line.text);
            lines.push(b'\n');
        }
        let time = platform::log::rfc3339(batch[first].created.0);
        let folder = if folder.is_empty() { &time[.."2024-03-05".len()] } else { folder };
        let time = time[.."2024-03-05T08:00:00.000".len()].replace(['-', ':'], "");
        let extension = if is_compressed { "jsonl.gz" } else { "jsonl" };
        Object { name: format!("{folder}/{time}Z-{id}-{:016x}.{extension}", xxh3_64(&ids)), lines, is_compressed }
    }

    /// Returns the content, compressed if requested. Must not run on the thread `sinks`, because compression is slow.
    fn into_bytes(self) -> Vec<u8> {
        if !self.is_compressed {
            return self.lines;
        }
        let mut gzip = GzEncoder::new(Vec::new(), Compression::default());
        gzip.write_all(&self.lines).and_then(|()| gzip.finish()).expect("a vector takes all bytes")
    }
}
