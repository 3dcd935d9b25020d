//! The step with which a session continues after a wait for the driver. The files of `shard/` store it without looking inside.

use std::sync::Arc;

use crate::sessions::quorum::switch_back_state::SwitchedSession;
use crate::sessions::transit::SessionRequest;

/// A [`SessionStep`] that only `sessions` can open.
pub(crate) struct OpaqueStep(pub(super) SessionStep);

/// The step to take when routes are known.
pub(super) enum SessionStep {
    /// Tell the old node of a handed-off session that all nodes know the session's new routes.
    Settle { slot: u32, request: u64 },
    /// Refuse another node's request for a session, once that node knows the newer ownership claim.
    Decline { client: Arc<str>, request: SessionRequest },
    /// Continue to move a session into the Raft log.
    Adopt { slot: u32, serial: u64 },
    /// Continue to move sessions from the Raft log back into memory.
    LiveCopies,
    /// Continue to move the QoS 0 messages of a resumed connection to the direct path.
    Overlap { slot: u32, serial: u64 },
    /// End the subscriptions of the stand-in with this slot.
    StandIn(u32),
    /// Tell the node of a client that its will has come late, once the claims of all nodes are here.
    LateWill(Arc<str>),
    /// Let the Raft log release sessions that are back in memory.
    Release(Vec<SwitchedSession>),
}

impl OpaqueStep {
    /// True if the step waits for route changes, which a new subscription may share.
    pub(crate) fn delays_subacks(&self) -> bool {
        matches!(self.0, SessionStep::Settle { .. } | SessionStep::Decline { .. })
    }
}
