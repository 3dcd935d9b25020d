//! Whole backups of a running cluster (decisions/replication.md#a-backup-follows-the-journals).
//!
//! | part | task |
//! |---|---|
//! | `run` | makes the *objects* of one *run*: all data as it is at one time, and then the changes |
//! | `maps`, `taps` | its inputs: the replicated maps of this node, and the journals of any node |
//! | `object` | the format of an object. An archive is the objects of a short run in one file |
//! | `target`, `spans` | the directory or bucket of the continuous backup, and the times that its objects cover |
//! | `continuous` | the node that writes there |
//! | `restore` | unpacks a backup for the next start |

pub mod continuous;
pub mod maps;
mod object;
pub mod restore;
pub mod run;
pub mod spans;
pub mod state;
mod taps;
pub mod target;

use node::{AlarmKind, BACKUP, RESTORED};

use crate::{Admin, query_table};
use spans::Span;
use state::Standing;
use taps::{Chunk, GroupState};

/// The data that no backup has.
pub const LACKS: &str = "the files in etc/ and the login key; data/loaded_plugins and data/loaded_modules; sessions and buffers that \
     are not replicated; the values of CoAP; traces, logs and histories";

/// Each error is a text for the operator.
type Result<T> = std::result::Result<T, String>;

query_table! {
    /// The session groups of which the node has a replica.
    "BackupGroups" Groups -> Vec<GroupState> = |admin| taps::local_groups(&admin.node).await;
    "BackupOpen" Open(group: u8) -> Result<u64> = |admin| admin.backup.taps.open(&admin.node, group).await;
    "BackupFile" ReadFile(tap: u64, bytes: usize) -> Result<Option<(String, u64, Chunk)>> = |admin| {
        admin.backup.taps.with(tap, move |tap| Ok(tap.read_file(bytes)?.map(|(name, at, part)| (name, at, Chunk(part))))).await
    };
    "BackupRecords" ReadRecords(tap: u64, bytes: usize) -> Result<(Chunk, Option<u64>)> = |admin| {
        admin.backup.taps.with(tap, move |tap| tap.read_records(bytes).map(|(part, last)| (Chunk(part), last))).await
    };
    "BackupClose" Close(tap: u64) -> () = |admin| admin.backup.taps.close(tap);
    "BackupStanding" AskStanding -> Standing = |admin| admin.backup.standing.lock().clone();
    "BackupSpans" AskSpans -> Result<Vec<Span>> = |admin| continuous::local_spans(admin).await;
}

/// Follows the pause after a restore, and closes the taps of nodes that have gone. Runs until the future is dropped.
pub async fn keep_house(admin: &Admin) {
    let (node, has_news) = (&admin.node, admin.node.watch_records(&[BACKUP]));
    let mut was_paused = None;
    loop {
        let is_paused = node.is_paused_after_restore();
        if was_paused.replace(is_paused) != Some(is_paused) {
            admin.integration.delivery.hold(is_paused);
            if is_paused {
                let message = "Sinks, sources, bridges and backups are paused after a restore: flockmq backup resume";
                node.alarms().activate(AlarmKind::RestorePaused, serde_json::json!({}), message.into());
            } else {
                node.alarms().deactivate(AlarmKind::RestorePaused);
                // Only the restored node has the file. Its alarm says no more than that the old voters are gone.
                if std::fs::remove_file(node.settings().node.data_dir.join(restore::RESTORED_FILE)).is_ok() {
                    node.alarms().deactivate(AlarmKind::SessionsRecovered);
                }
            }
        }
        admin.backup.taps.close_idle();
        let _ = tokio::time::timeout(taps::IDLE_LIMIT, has_news.notified()).await;
    }
}

/// Ends the pause after a restore in the whole cluster. Returns false if the disk is stuck.
pub async fn resume(admin: &Admin) -> bool {
    !admin.node.is_paused_after_restore()
        || admin.node.write_records(vec![(BACKUP.key(RESTORED), None)]).await == Ok(true)
}
