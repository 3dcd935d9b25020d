//! Applies changes of bans and ACL entries to the clients of this node, and reports other changed records to features.

use auth::Kind;

use super::driver::ControlIo;
use crate::events::NodeEvent;
use crate::shard::message::{ClientCommand, ShardCommand, ShardHandle, home_shard_index};

impl ControlIo {
    /// Disconnects clients that were banned, and has permissions checked again if they have changed.
    pub(super) fn apply_access_changes(&mut self) {
        for (keeps_sessions, kind, who) in self.data.access.take_banned() {
            tracing::info!(kind = kind.as_str(), who, "banned");
            // For a banned client id, tell only the shard that owns the id, and shard 0, which has the replicated sessions.
            // Flapping detection bans many ids, so this saves many searches.
            let home = (kind == Kind::ClientId).then(|| home_shard_index(&who, self.shards.len()));
            let is_concerned = |(number, _): &(usize, _)| home.is_none_or(|home| [0, home].contains(number));
            for (_, shard) in self.shards.iter().enumerate().filter(is_concerned) {
                shard.tell(ClientCommand::Ban { kind, who: who.clone(), keeps_sessions });
            }
        }
        let changes = self.data.access.take_changes();
        if !changes.removed_users.is_empty() {
            self.shared.watchers.notify(NodeEvent::UsersRemoved(&changes.removed_users));
        }
        for kind in changes.kinds {
            self.shared.watchers.notify(NodeEvent::RecordsChanged { kind: &kind });
        }
        if changes.was_wiped {
            self.shared.watchers.notify(NodeEvent::RecordsReplaced);
        }
        if changes.acl_changed {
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
