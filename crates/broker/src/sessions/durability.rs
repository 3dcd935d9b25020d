//! The place where a session is kept, beside the memory of its shard.

use crate::clients::client::Client;

/// The way in which a session is kept now. The setting of its zone only says where the session belongs.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) enum Durability {
    /// The session ends with the process, unless it is handed off to another node.
    #[default]
    Memory,
    /// True if the session is stored in the Raft log and attached to this connection: see [`crate::replica`].
    Quorum {
        /// True if the session also needs the QoS 1 and 2 messages directly, as it is moving back into memory.
        wants_copies: bool,
    },
}

/// A [`Durability`] that only `sessions` can read or change.
#[derive(Default)]
pub(crate) struct OpaqueDurability(pub(super) Durability);

impl Client {
    #[inline(always)]
    pub(super) fn is_replicated(&self) -> bool {
        matches!(self.durability.0, Durability::Quorum { .. })
    }

    /// True if this node keeps the session when its connection ends.
    pub(super) fn is_kept_here(&self) -> bool {
        self.expiry > 0 && !self.is_replicated()
    }
}
