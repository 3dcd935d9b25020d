//! The messages between the control machine and the shards of its node. Each direction keeps its order.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::time::Duration;

use broker::routing::routes::{Change, Destination, GroupCount, RouteDemand};
use broker::sessions::handoff::owners::OwnerTable;
use broker::sessions::handoff::registry::AbsenceReason;
use broker::{InterestChange, RouteSyncScope, Shard, Stamp, Ticket};
use cluster::{Incarnation, NodeId};
use consensus::CommitOutlook;
use foldhash::fast::FixedState;
use mqtt::{Now, Reason};

/// A message of the control machine to a shard.
#[derive(Clone, Debug)]
pub enum ShardInput {
    /// A peer has claimed a client id, or has released it.
    Claim { peer: Destination, client: Arc<str>, stamp: Option<Stamp> },
    /// A handoff message of a peer for a client id whose home is this shard.
    Handoff { from: Destination, bytes: Vec<u8> },
    /// The owners of the sessions of a peer. `Masked` follows.
    Owners(Destination, Arc<OwnerTable>),
    /// The peer is down.
    Masked(Destination, AbsenceReason),
    /// Messages to the peer may have been lost, because the peer considered this node to be down.
    Interrupted(Destination),
    /// The peer is up, with this incarnation.
    Unmasked(Destination, Incarnation),
    /// Follows `Unmasked` and `Interrupted`, behind all claims that the peer had then.
    ClaimsKnown(Destination),
    /// Sets the name and the id of the peer.
    Named(Destination, String, NodeId),
    /// The peer has left the cluster.
    Forgotten(Destination),
    /// Asks for [`ShardNotification::LanesFlushed`] with this number once peers have received all frames sent so far.
    AwaitFlush(u64),
    /// Asks for [`ShardNotification::Alive`] if the peer answers a probe on the data lane. Its control link is quiet.
    AskAlive(Destination),
    /// The answer to [`ShardNotification::Routes`].
    RoutesIn(Ticket),
    /// The answer to [`ShardNotification::AskExclusive`].
    Exclusive { ticket: Ticket, granted: Vec<bool> },
    /// A client has lost an exclusive filter.
    ExclusiveEnded { ticket: Ticket, filter: Arc<str> },
    /// A new value of [`broker::StorageEffects::needs_receipts`].
    ReceiptsNeeded(bool),
    /// Retained or delayed messages are as safe as their acknowledgements demand, or are refused.
    Retained(Vec<Ticket>, Reason),
}

impl ShardInput {
    /// Gives the message to the machine of a shard. The driver applies it to its lanes.
    pub fn apply(&self, shard: &mut Shard, now: Now, fx: &mut impl broker::Effects) {
        match *self {
            Self::Claim { peer, ref client, stamp: Some(stamp) } => {
                shard.handle_peer_claim(peer, client, stamp, now, fx)
            }
            Self::Claim { peer, ref client, stamp: None } => shard.handoff().handle_peer_release(peer, client, now, fx),
            Self::Handoff { from, ref bytes } => shard.handle_handoff(from, bytes, now, fx),
            Self::Owners(peer, ref owners) => shard.handoff().keep_peer_owners(peer, Arc::clone(owners)),
            Self::Masked(peer, absence) => shard.handle_peer_down(peer, absence, now, fx),
            Self::Interrupted(peer) => shard.resend_requests_to_peer(peer, now, fx),
            Self::Unmasked(peer, incarnation) => shard.handle_peer_back(peer, incarnation, now, fx),
            Self::ClaimsKnown(peer) => shard.handoff().handle_peer_claims_known(peer, fx),
            Self::Forgotten(peer) => shard.handle_peer_left(peer, now, fx),
            Self::RoutesIn(ticket) => shard.on_routes_synced(ticket, now, fx),
            Self::Exclusive { ticket, ref granted } => shard.on_exclusive_answered(ticket, granted, now, fx),
            Self::ExclusiveEnded { ticket, ref filter } => shard.end_exclusive_subscription(ticket, filter, fx),
            Self::Named(peer, _, id) => shard.handoff().handle_peer_identity(peer, id.prefix_u64()),
            Self::Retained(ref tickets, reason) => {
                tickets.iter().for_each(|it| shard.on_hold_released(*it, reason, now, fx))
            }
            Self::AwaitFlush(_) | Self::AskAlive(_) | Self::ReceiptsNeeded(_) => {}
        }
    }
}

/// A notification from a shard to the control thread, which handles the notifications of each shard in order.
#[derive(Debug)]
pub enum ShardNotification {
    /// The first session of this shard has subscribed a filter, or the last one has unsubscribed it (`None`).
    /// It may come again with another demand.
    Route { filter: Arc<str>, demand: Option<RouteDemand> },
    /// Number of members that a shared group has in this shard.
    Members { key: Arc<str>, count: GroupCount },
    /// The shard has got its first persistent session with this filter (`on`), or has lost its last one.
    Lasting { key: Arc<str>, on: bool },
    /// A change in the set of persistent sessions whose subscriptions keep this node's routes alive.
    Holders(broker::sessions::handoff::holders::HolderChange),
    /// This node claims a client id, or releases it.
    Claim { client: Arc<str>, stamp: Option<Stamp> },
    /// The encoded owner of a client id that this node claims.
    Owner { client: Arc<str>, owner: Box<[u8]> },
    /// A handoff message for the home shard of a client id at a peer.
    Handoff { peer: Destination, bytes: broker::ByteChain },
    /// Asks for [`ShardInput::RoutesIn`] once all earlier notifications of this shard have taken effect.
    Routes { extent: RouteSyncScope, ticket: Ticket },
    /// Changes of the routes to the replicated sessions. Asks for [`ShardInput::RoutesIn`] once all shards see them.
    LogRoutes { changes: Vec<Change>, ticket: Ticket },
    /// Asks for exclusive filters for a client.
    AskExclusive { client: Arc<str>, filters: Vec<Arc<str>>, ticket: Ticket },
    /// Releases an exclusive filter.
    GiveBack { filter: Box<str>, ticket: Ticket },
    /// A retained message was written. A ticket asks for [`ShardInput::Retained`], and comes with its `session_quorum_wait`.
    Retained { topic: Box<str>, stamp: Stamp, waiter: Option<(Ticket, Option<Duration>)> },
    /// A new value of [`broker::replica::Replicas::quorum`].
    Quorum(Option<(CommitOutlook, usize)>),
    /// The answer to [`ShardInput::AskAlive`].
    Alive { peer: Destination },
    /// This shard's data lane to a peer has lost its connection.
    LaneLost { peer: Destination },
    /// The answer to [`ShardInput::AwaitFlush`].
    LanesFlushed(u64),
}

impl From<InterestChange<'_>> for ShardNotification {
    fn from(change: InterestChange<'_>) -> Self {
        let route = |filter, demand| Self::Route { filter: Arc::clone(filter), demand };
        match change {
            InterestChange::Add(filter) => route(filter, Some(RouteDemand::All)),
            InterestChange::AddQos0(filter) => route(filter, Some(RouteDemand::Qos0)),
            InterestChange::Remove(filter) => route(filter, None),
            InterestChange::Members(key, count) => Self::Members { key: key.into(), count },
            InterestChange::Persistent(key, on) => Self::Lasting { key: key.into(), on },
        }
    }
}

/// Returns the scope of a shard's route sync, or `None` if no other shard or peer has to learn of the routes.
pub fn route_sync_scope(wanted: RouteSyncScope, has_peers: bool, shards: usize) -> Option<RouteSyncScope> {
    let scope = if has_peers { wanted } else { RouteSyncScope::Node };
    (scope != RouteSyncScope::Node || shards > 1).then_some(scope)
}

/// Returns the home shard of a client id.
pub fn home_shard_index(client: &str, shards: usize) -> usize {
    (FixedState::with_seed(0).hash_one(client) % shards as u64) as usize
}

/// Hashes a node name to a non-zero key that is the same on all nodes, so all order shared group members the same way.
pub fn node_key(name: &str) -> u64 {
    FixedState::with_seed(0).hash_one(name).max(1)
}
