//! Applies changes of bans and ACL entries to the clients of this node, and reports other changed records to features.

use auth::Kind;

use super::effects::ClusterEffects;
use crate::events::NodeEvent;
use crate::shard::message::{ClientCommand, ShardCommand, ShardHandle, home_shard_index};

impl ClusterEffects {
    /// Disconnects clients that were banned, and has permissions checked again if they have changed.
    pub(super) fn apply_access_changes(&mut self) {
        for (kind, who) in self.data.access.take_banned() {
            tracing::info!(kind = kind.as_str(), who, "banned");
            // For a banned client id, tell only the shard that owns the id. Flapping detection bans many ids, so this saves
            // many searches.
            let is_client = kind == Kind::ClientId;
            let home = home_shard_index(&who, self.shards.len());
            for shard in if is_client { &self.shards[home..=home] } else { &self.shards } {
                shard.tell(ClientCommand::Ban { kind, who: who.clone() });
            }
        }
        for kind in self.data.access.take_changed_kinds() {
            self.watchers.notify(NodeEvent::RecordsChanged { kind: &kind });
        }
        if self.data.access.take_wiped() {
            self.watchers.notify(NodeEvent::RecordsReplaced);
        }
        if self.data.access.take_acl_changed() {
            recheck_acl(&self.shards);
        }
    }
}

/// Tells every shard to check the permissions of its clients again.
pub fn recheck_acl(shards: &[ShardHandle]) {
    for shard in shards {
        shard.tell(ShardCommand::RecheckAcl);
    }
}
