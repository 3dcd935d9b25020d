//! The parts of a node that a backup reads, and the pause after a restore (decisions/replication.md#a-backup-follows-the-journals).

use std::io;

use broker::replica::SessionGroup;
use cluster::{MapId, Records};
use platform::task::spawn_blocking;

use super::Node;
use crate::control::message::RecordCommand;
use crate::records::RecordKind;
use crate::replica::backup::JournalTap;

/// The records about backups. A restore leaves them out.
pub const BACKUP: RecordKind = RecordKind("backup");
/// The id of the record that exists from a restore until the operator ends the pause.
pub const RESTORED: &str = "restored";

impl Node {
    /// True if sinks, sources, bridges and the continuous backup must not run, as this cluster may be a rehearsal.
    pub fn is_paused_after_restore(&self) -> bool {
        self.records(BACKUP).get(RESTORED).is_some()
    }

    /// Reads a replicated map on the control thread, so `read` must be quick. Returns `None` if the node stops.
    pub async fn read_map<T: Send + 'static>(
        &self,
        map: MapId,
        read: impl FnOnce(&dyn Records) -> T + Send + 'static,
    ) -> Option<T> {
        let (reply, answer) = tokio::sync::oneshot::channel();
        self.control.tell(RecordCommand::Read(map, Box::new(move |records| _ = reply.send(read(records)))));
        answer.await.ok()
    }

    /// Begins to copy this node's journal of a session group, in which the entries up to `applied` are.
    pub async fn tap_journal(&self, group: SessionGroup, applied: u64) -> io::Result<JournalTap> {
        let catalog = self.query_shard(0, move |view| view.journals?.files_of(group)).await;
        let catalog = catalog.ok().flatten().ok_or_else(|| io::Error::other("the node has no such journal"))?;
        let data_dir = self.settings().node.data_dir.clone();
        spawn_blocking(move || JournalTap::open(catalog, &data_dir, applied)).await?
    }
}
