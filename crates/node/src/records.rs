//! The replicated map with the users, ACL entries, bans and accounts of [`auth`], and with the records of features
//! (decisions/structure.md#features-own-their-records).
//!
//! The key of a feature's record is its kind, the word `all` and its id, separated by NUL. Only the feature reads the value.

mod store;

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

pub use store::{RecordSnapshot, RecordStore};

/// Estimated map overhead of one record in bytes, in addition to its id and value.
const RECORD_BYTES: usize = 256;

/// A key with its new value. A value of `None` removes the record.
pub type RecordWrite = (Vec<u8>, Option<Vec<u8>>);

/// The records of one kind, by id. Copy on write: a change creates a new map if a reader still holds the old one.
pub type RecordMap = Arc<BTreeMap<Arc<str>, Arc<[u8]>>>;

/// A kind of records that one feature owns, such as `rule`. The word is stored and sent to peers, so it must never change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RecordKind(pub &'static str);

impl RecordKind {
    /// Returns the key of the record with this id.
    pub fn key(self, id: &str) -> Vec<u8> {
        format!("{}\0all\0{id}", self.0).into_bytes()
    }
}

/// Returns the kind and the id in the key of a feature's record; `None` if the key has another form.
fn split_key(key: &[u8]) -> Option<(&str, &str)> {
    let (kind, rest) = str::from_utf8(key).ok()?.split_once('\0')?;
    Some((kind, rest.strip_prefix("all\0").filter(|id| !id.contains('\0'))?))
}

/// The records of all features, by the word of their kind. A kind without a record may be missing.
pub(crate) type FeatureRecords = HashMap<Box<str>, RecordsOfKind>;

#[derive(Default)]
pub(crate) struct RecordsOfKind {
    pub by_id: RecordMap,
    /// Estimated memory of the records.
    pub bytes: usize,
}

impl RecordsOfKind {
    fn set(&mut self, id: &str, value: Option<Arc<[u8]>>) {
        let (by_id, bytes) = (Arc::make_mut(&mut self.by_id), |value: &[u8]| RECORD_BYTES + id.len() + value.len());
        self.bytes -= by_id.remove(id).as_deref().map_or(0, bytes);
        self.bytes += value.as_deref().map_or(0, bytes);
        by_id.extend(value.map(|value| (id.into(), value)));
    }
}
