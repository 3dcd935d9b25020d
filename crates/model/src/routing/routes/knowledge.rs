//! Tells whether this node's routes of each session group are current (decisions/replication.md#a-node-with-outdated-routes-waits). The participant
//! of a group decides that in `replica/instance/mode.rs`. The result is part of `Interest`, so a shard sees it together with the routes.

use crate::session_group::{SessionGroup, SessionGroups};

/// The state of this node's routes of one session group.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum RouteKnowledge {
    /// The routes have every subscription that a client may rely on.
    #[default]
    Current,
    /// Another node has applied a subscription that this node lacks. The group gets all QoS 1 and 2 messages.
    Behind,
    /// The node is loading the state of the group. The group gets all QoS 1 and 2 messages except the node's own reports, which
    /// would make a new Raft history count as used.
    Awaited,
    /// No replica has answered during the start of a guest. The node refuses the messages that the group would get.
    Unavailable,
}

/// The knowledge of all session groups.
#[derive(Clone, Copy, Default)]
pub struct GroupKnowledge {
    incomplete: SessionGroups,
    behind: SessionGroups,
    /// The groups whose quorum this node does not reach.
    pub without_quorum: SessionGroups,
}

impl GroupKnowledge {
    pub(super) fn set_routes(&mut self, group: SessionGroup, knowledge: RouteKnowledge) {
        let with = |all: SessionGroups, is_in| if is_in { all.union(group.into()) } else { all.without(group.into()) };
        self.incomplete = with(self.incomplete, knowledge != RouteKnowledge::Current);
        self.behind = with(self.behind, knowledge == RouteKnowledge::Behind);
    }

    /// The groups that may have subscriptions which this node does not know.
    #[inline]
    pub fn incomplete(self) -> SessionGroups {
        self.incomplete
    }

    /// The groups that get a message of this topic without a matching route.
    #[inline]
    pub fn incomplete_for(self, topic: &str) -> SessionGroups {
        if self.incomplete == self.behind || topic.starts_with("$SYS/brokers") { self.behind } else { self.incomplete }
    }
}
