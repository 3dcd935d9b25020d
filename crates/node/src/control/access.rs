//! Effects of changed access records on the clients of this node.

use auth::Kind;

use super::effects::NodeFx;
use crate::events::NodeEvent;
use crate::shard::message::{ClientCommand, ShardCommand, ShardHandle, home};

impl NodeFx {
    /// Disconnects clients that were banned, and has permissions checked again if they have changed.
    pub(super) fn apply_access_changes(&mut self) {
        for (kind, who) in self.data.access.take_banned() {
            tracing::info!(kind = kind.word(), who, "banned");
            // A client id has one home shard. Flapping detection bans many of them, so the other shards need not search.
            let is_client = kind == Kind::ClientId;
            let home = home(&who, self.shards.len());
            for shard in if is_client { &self.shards[home..=home] } else { &self.shards } {
                shard.tell(ClientCommand::Ban { kind, who: who.clone() });
            }
        }
        if self.data.access.take_rules_changed() {
            self.watchers.notify(NodeEvent::RulesChanged);
        }
        if self.data.access.take_acl_changed() {
            recheck(&self.shards);
        }
    }
}

/// Has every shard check the permissions of its clients again.
pub fn recheck(shards: &[ShardHandle]) {
    for shard in shards {
        shard.tell(ShardCommand::RecheckAcl);
    }
}
