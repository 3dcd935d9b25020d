//! The records that all nodes replicate.

use auth::{Kind, Snapshot};
use tokio::sync::oneshot;

use super::Node;
use crate::control::message::{AccessRecord, RecordCommand};

impl Node {
    /// Writes records in the whole cluster, and removes those without a value. Answers `true` once they are on this node's
    /// disk, or `false` at once if the disk is stuck.
    pub fn write_records(&self, records: Vec<AccessRecord>) -> oneshot::Receiver<bool> {
        self.control.ask(|reply| RecordCommand::WriteAccess { records, reply })
    }

    /// Answers with the records of operators as they are now, for an export.
    pub fn snapshot_records(&self) -> oneshot::Receiver<Snapshot> {
        self.control.ask(RecordCommand::AccessSnapshot)
    }

    /// Creates a user of the configuration, unless the cluster has one of that name. Returns true if it was created.
    pub async fn create_user(&self, kind: Kind, name: String, record: Vec<u8>) -> bool {
        self.ask_control(|reply| RecordCommand::CreateUser { kind, name, record, reply }).await
    }
}
