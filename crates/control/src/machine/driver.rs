//! The trait by which the control machine reaches sockets, files and shards. `node` and `sim` implement it.

use std::sync::Arc;
use std::time::Duration;

use broker::routing::routes::Change;
use cluster::{CommandId, DialId, IncomingRequest, LinkId, MapId, NodeId, NodeName, Now, Outcome, Records, Stamp};

use crate::messages::ShardInput;
use crate::replica::ClusterView;

/// The clocks, links, records and shards of a node.
pub trait Driver {
    fn now(&self) -> Now;
    /// Returns a new stamp of the clock that the shards also use.
    fn stamp(&mut self) -> Stamp;
    /// See [`cluster::Effects::records`].
    fn records(&mut self, map: MapId) -> Option<&mut dyn Records>;
    fn route_versions(&mut self) -> RouteVersions;
    fn handoff_status(&self) -> HandoffStatus;
    fn execute(&mut self, effect: Effect<'_>);
}

/// Versions of the routing table. A shard in a long turn still uses an earlier one.
pub struct RouteVersions {
    /// The version that contains all queued changes.
    pub latest: u64,
    pub seen_by_all: u64,
}

/// An order to the driver.
pub enum Effect<'a> {
    /// This effect and the next four are those of [`cluster::Effects`].
    Dial(DialId, NodeName),
    Send(LinkId, &'a [u8]),
    Close(LinkId),
    Persist(&'a [u8]),
    Outcome(CommandId, Outcome),
    /// Connects the data lane of a shard after a pause. The driver then calls `lane_connected` or `lane_failed`.
    DialLane {
        node: NodeId,
        name: NodeName,
        shard: usize,
        pause: Duration,
    },
    /// Connects a data lane of a peer that cannot connect to this node. The driver then calls `reverse_lane_dialled`.
    DialReverseLane {
        node: NodeId,
        name: NodeName,
        lane: u16,
    },
    ToShard(usize, ShardInput),
    /// Syncs the records of all maps. The driver then calls `on_records_synced`.
    SyncRecords,
    /// Queues a change of the routing table.
    QueueRoute(Change),
    /// Shows the queued changes to the shards.
    PublishRoutes,
    /// Gives the replica its view of the cluster.
    View(Box<ClusterView>),
    /// Tells the shards whether any peer is up.
    HasPeers(bool),
    /// Tells whether any filter can match a topic of `$SYS`. Without one, features build no such messages.
    WantsSys(bool),
    /// A piece of a large session has arrived, and takes memory until the session is complete.
    SessionArrives,
    /// A peer with these clients has gone down without notice.
    PeerFailed(&'a NodeName, &'a [Arc<str>]),
    /// A request of the management API of a peer.
    ApiRequest(IncomingRequest, &'a [u8]),
    /// The records of a joined cluster have arrived. The driver calls `record_rules_running` when their rules run.
    RecordsArrived,
    /// The node refuses new clients from now on.
    RefuseClients,
    /// The node admits clients again. It is alone if it has left its cluster.
    AdmitClients {
        is_alone: bool,
    },
    DisconnectClients,
    /// Begins a round of discovery.
    Discover,
}

/// The handoff status of a peer: whether it accepts sessions that this node wants to hand off.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum HandoffStatus {
    /// The peer accepts offered sessions.
    Recipient,
    /// The peer is starting, is being drained, lacks memory or disk space, or does not answer.
    NotNow,
    Stopping,
}

impl HandoffStatus {
    pub(crate) fn encode(self) -> [u8; 1] {
        match self {
            HandoffStatus::NotNow => [0],
            HandoffStatus::Recipient => [1],
            HandoffStatus::Stopping => [2],
        }
    }

    pub(crate) fn decode(bytes: &[u8]) -> HandoffStatus {
        match bytes.first() {
            Some(1) => HandoffStatus::Recipient,
            Some(2) => HandoffStatus::Stopping,
            _ => HandoffStatus::NotNow,
        }
    }
}
