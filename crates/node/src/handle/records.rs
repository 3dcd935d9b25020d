//! The records that all nodes replicate (decisions/structure.md#features-own-their-records).

use std::ops::Bound;
use std::sync::{Arc, LazyLock};

use tokio::sync::{Notify, oneshot};

use super::Node;
use crate::control::message::RecordCommand;
use crate::events::NodeEvent;
use crate::records::{RecordKind, RecordMap, RecordSnapshot, RecordWrite, RecordsOfKind};

/// The records of one kind, as this node has them.
#[derive(Clone, Copy)]
pub struct Records<'a> {
    node: &'a Node,
    kind: RecordKind,
}

impl Records<'_> {
    /// Returns the value of a record. Each write creates a new `Arc`, so a changed pointer means a changed record.
    pub fn get(self, id: &str) -> Option<Arc<[u8]>> {
        self.read(|records| records.by_id.get(id).cloned())
    }

    /// Returns all records. The next change copies the map while the result is held, so page through a large kind instead.
    pub fn all(self) -> RecordMap {
        let [all] = self.node.records_of_kinds([self.kind]);
        all
    }

    /// Returns the first `limit` ids that sort after `id`.
    pub fn ids_after(self, id: &str, limit: usize) -> Vec<Arc<str>> {
        let later = (Bound::Excluded(id), Bound::Unbounded);
        self.read(|records| records.by_id.range::<str, _>(later).map(|(id, _)| id.clone()).take(limit).collect())
    }

    /// Returns the estimated memory of all records, in bytes.
    pub fn memory_bytes(self) -> usize {
        self.read(|records| records.bytes)
    }

    fn read<T: Default>(self, read: impl FnOnce(&RecordsOfKind) -> T) -> T {
        self.node.feature_records.read().get(self.kind.0).map(read).unwrap_or_default()
    }
}

impl Node {
    pub fn records(&self, kind: RecordKind) -> Records<'_> {
        Records { node: self, kind }
    }

    /// Returns all records of several kinds, as they are at one moment. A map keeps its pointer until a record changes.
    pub fn records_of_kinds<const N: usize>(&self, kinds: [RecordKind; N]) -> [RecordMap; N] {
        static EMPTY: LazyLock<RecordMap> = LazyLock::new(RecordMap::default);
        let all = self.feature_records.read();
        kinds.map(|kind| all.get(kind.0).map_or(&*EMPTY, |records| &records.by_id).clone())
    }

    /// Returns a `Notify` that fires when records of these kinds may have changed.
    pub fn watch_records(&self, kinds: &'static [RecordKind]) -> Arc<Notify> {
        self.notify_on_events(move |event| match event {
            NodeEvent::RecordsChanged { kind: changed } => kinds.iter().any(|kind| kind.0 == changed),
            other => matches!(other, NodeEvent::RecordsReplaced),
        })
    }

    /// Writes records in the whole cluster, by the keys of [`RecordKind::key`] or of [`auth`]. Answers `true` once this node
    /// has synced them, or `false` at once if the disk is stuck.
    pub fn write_records(&self, records: Vec<RecordWrite>) -> oneshot::Receiver<bool> {
        self.control.ask(|reply| RecordCommand::Write { records, syncs: true, reply })
    }

    /// Waits until a majority of the nodes has synced all earlier changes of users, rights and bans, and those of [`Node::delete_retained`].
    /// The answer is then empty. Otherwise it names the nodes that lack some of them.
    pub fn await_majority(&self) -> oneshot::Receiver<Vec<cluster::NodeName>> {
        self.control.ask(RecordCommand::AwaitMajority)
    }

    /// Like [`Node::write_records`], for the frequent records of sessions. The answer does not wait for a sync, so a power cut may undo them.
    pub fn write_session_records(&self, records: Vec<RecordWrite>) -> oneshot::Receiver<bool> {
        self.control.ask(|reply| RecordCommand::Write { records, syncs: false, reply })
    }

    /// Answers with the records of operators as they are now, for an export.
    pub fn snapshot_records(&self) -> oneshot::Receiver<RecordSnapshot> {
        self.control.ask(RecordCommand::Snapshot)
    }

    /// Writes records of the configuration. Any write of an operator wins, also one that this node has not heard of yet.
    pub async fn write_records_low_priority(&self, records: Vec<RecordWrite>) {
        self.ask_control(|reply| RecordCommand::WriteLowPriority { records, reply }).await
    }

    /// Like [`Node::write_records_low_priority`], but skips the records that exist. Returns the number of the others.
    pub async fn create_records(&self, records: Vec<(Vec<u8>, Vec<u8>)>) -> usize {
        self.ask_control(|reply| RecordCommand::Create { records, reply }).await
    }
}
