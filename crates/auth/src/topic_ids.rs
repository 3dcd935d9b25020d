//! The topic ids of persistent MQTT-SN sessions. They are replicated with the access records (ADR 0057), but this crate does not
//! read their values.

use std::collections::BTreeMap;
use std::ops::{Bound, Range};
use std::sync::Arc;

const PREFIX: &str = "topic_ids\0all\0";
/// Estimated map overhead of one record in bytes, in addition to its client id and value.
const RECORD_BYTES: usize = 256;

/// The MQTT-SN topic ids of persistent sessions, as one record for each client id.
#[derive(Default)]
pub struct TopicIds {
    records: BTreeMap<Arc<str>, Arc<[u8]>>,
    bytes: usize,
}

impl TopicIds {
    /// The key range of all topic id records.
    pub(crate) const KEYS: Range<&'static [u8]> = PREFIX.as_bytes().."topic_ids\0all\x01".as_bytes();

    /// Returns the record key for a client id.
    pub fn key(client_id: &str) -> Vec<u8> {
        [PREFIX, client_id].concat().into_bytes()
    }

    /// Returns the client id in the key of a topic id record, or `None` for any other key.
    pub(crate) fn client_id_in_key(key: &[u8]) -> Option<&str> {
        str::from_utf8(key.strip_prefix(PREFIX.as_bytes())?).ok()
    }

    /// Returns the record of a client. Each write creates a new `Arc`, so a changed pointer means a changed record.
    pub fn record(&self, client_id: &str) -> Option<&Arc<[u8]>> {
        self.records.get(client_id)
    }

    /// Returns the client ids that have a record and sort after `client_id`, in ascending order.
    pub fn client_ids_after(&self, client_id: &str) -> impl Iterator<Item = Arc<str>> {
        let later = self.records.range::<str, _>((Bound::Excluded(client_id), Bound::Unbounded));
        later.map(|(client_id, _)| client_id.clone())
    }

    /// Returns the estimated memory of all records, in bytes.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub(crate) fn set(&mut self, client_id: &str, record: Option<Arc<[u8]>>) {
        let bytes = |record: &[u8]| RECORD_BYTES + client_id.len() + record.len();
        self.bytes -= self.records.remove(client_id).as_deref().map_or(0, bytes);
        self.bytes += record.as_deref().map_or(0, bytes);
        self.records.extend(record.map(|record| (client_id.into(), record)));
    }
}
