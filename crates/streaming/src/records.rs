//! The replicated records that say which streams and queues are wanted.

use std::collections::BTreeMap;

use broker::streams::catalog::Catalog;
use broker::streams::declaration::{Declaration, Kind, Record, split_id};
use node::{Node, RecordKind, RecordMap, RecordWrite};

/// The id of a record is that of its session without U+0000, such as `stream meters`.
pub const DECLARED: RecordKind = RecordKind("declared1");

/// Decodes records, and returns them by the ids of their sessions.
pub fn decode_records(all: &RecordMap) -> BTreeMap<String, Record> {
    let all = all.iter().filter_map(|(id, value)| Some((format!("\0{id}"), Record::decode(value)?)));
    all.filter(|(id, _)| split_id(id).is_some()).collect()
}

pub fn declarations(node: &Node) -> Vec<Declaration> {
    node.records(DECLARED).all().values().filter_map(|value| Record::decode(value)?.declaration).collect()
}

pub(crate) fn catalog(node: &Node) -> Catalog {
    let all = decode_records(&node.records(DECLARED).all());
    let deleted = all.iter().filter(|(_, record)| record.declaration.is_none()).filter_map(|(id, _)| split_id(id));
    let streams = deleted.filter(|(kind, _)| *kind == Kind::Stream).map(|(_, name)| name.to_owned());
    Catalog::new(all.values().filter_map(|record| record.declaration.as_ref())).with_deleted(streams)
}

pub fn record_of(node: &Node, id: &str) -> Record {
    node.records(DECLARED).get(&id[1..]).and_then(|value| Record::decode(&value)).unwrap_or_default()
}

pub fn record_write(id: &str, record: Option<&Record>) -> RecordWrite {
    (DECLARED.key(&id[1..]), record.map(Record::encode))
}
