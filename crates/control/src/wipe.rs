//! Wipes a node that joins, leaves or was removed from a cluster: its data is copied aside and deleted, then it starts as an empty node.

use std::io;
use std::pin::pin;
use std::time::Duration;

use cluster::WipeReason;

use crate::replica::{AskReplica, ReplicaMessage};

/// Delay before a failed backup is tried again.
const RETRY_AFTER: Duration = Duration::from_secs(1);
/// Interval of the log lines while the disk delays the deletion.
const REMIND_EVERY: Duration = Duration::from_secs(10);

pub trait Driver: AskReplica {
    /// Ends all clients and sessions. Returns when the control machine has all notifications of the shards about that.
    async fn wipe_shards(&self);
    /// Copies the data aside, deletes it, and calls `Control::forget_cluster`. The future ends when the deletion is on disk.
    ///
    /// # Errors
    /// The copy has failed, and nothing is deleted.
    async fn move_data_aside(&self, why: &WipeReason) -> io::Result<impl Future>;
    /// Calls `Control::resume_after_wipe`.
    async fn start_anew(&self);
}

pub async fn run(node: impl Driver, why: WipeReason) {
    node.wipe_shards().await;
    let mut deleted = pin!(loop {
        match node.move_data_aside(&why).await {
            Ok(deleted) => break deleted,
            Err(error) => {
                tracing::error!(%error, "the data of this node cannot be copied to data/backup, and is not deleted before that: trying again");
                node.sleep(RETRY_AFTER).await;
            }
        }
    });
    // Wait until the deletion is on disk: after a crash, old data must not reappear under the new identity.
    while node.timeout(REMIND_EVERY, &mut deleted).await.is_none() {
        tracing::error!("this node changes its cluster as soon as the disk accepts writes: free some disk space");
    }
    // The sessions of a node that leaves stay with its cluster.
    let import = matches!(why, WipeReason::Join(_)).then(consensus::Fork::default);
    node.ask_replica(|reply| ReplicaMessage::Wipe(import, reply)).await;
    node.start_anew().await;
}
