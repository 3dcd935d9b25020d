//! Effects that the state machine asks its driver to carry out. The driver runs them in order, before the next input.

use crate::bus::handshake::Peer;
use crate::cause::Cause;
use crate::id::{Incarnation, NodeId};
use crate::maps::{BucketDigests, Origin, Stamp};
use crate::name::NodeName;

/// A connection of a control lane, numbered by the driver.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct LinkId(pub u64);

/// An attempt to connect, numbered by the state machine.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct DialId(pub u64);

/// An operator's command, numbered by the caller.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct CommandId(pub u64);

/// A request sent to another node.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RequestId(pub u64);

/// A request received from another node, to be answered with [`crate::Machine::respond`].
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct IncomingRequest {
    /// The node that sent the request.
    pub from: NodeId,
    /// The number that the sender gave the request.
    pub number: u64,
}

/// Identifies an owned table, in which each entry belongs to the node that created it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct TableId(pub u8);

/// Identifies a replicated map, in which the last writer wins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct MapId(pub u8);

/// Called for entries in the order of their keys; `false` ends the scan.
pub type VisitEntries<'a> = dyn FnMut(&[u8], &[u8]) -> bool + 'a;
/// Called for records in the order of their keys, with stamp and value (`None`: a tombstone); `false` ends the scan.
pub type VisitRecords<'a> = dyn FnMut(&[u8], Stamp, Option<&[u8]>) -> bool + 'a;

/// The records of a replicated map, held by the consumer. Removed keys remain as tombstones until [`Records::purge`],
/// or until there is no capacity for them.
pub trait Records {
    /// The stamp of a key, even if the key was removed.
    fn stamp(&self, key: &[u8]) -> Option<Stamp>;
    /// Stores this value, or a tombstone, in place of the record held for the key.
    fn apply(&mut self, key: &[u8], stamp: Stamp, value: Option<&[u8]>, origin: Origin);
    /// Reads one record.
    fn read(&self, key: &[u8], visit: &mut dyn FnMut(Stamp, Option<&[u8]>));
    /// Scans all records, tombstones included, by ascending key, starting after `after`.
    fn scan(&self, after: Option<&[u8]>, visit: &mut VisitRecords<'_>);
    /// Removes a tombstone permanently.
    fn purge(&mut self, key: &[u8]);
    /// True if the tombstone of this key does not expire, so that its value stays deleted however long a node was away
    /// (decisions/cluster.md#deletions-by-operators-last).
    fn has_lasting_tombstone(&self, _key: &[u8]) -> bool {
        false
    }
    /// The digests of the stored values, by bucket. Tombstones are not included.
    fn buckets(&self) -> &BucketDigests;
}

/// The driver of a [`crate::Machine`], and the consumer of the data that it receives.
pub trait Effects {
    /// Connects to the node of that name: resolves the host, runs [`crate::bus::handshake::Handshake`] with
    /// [`crate::bus::handshake::ConnectionPurpose::Control`], then calls `link_up` or `dial_failed`.
    fn dial(&mut self, dial: DialId, name: &NodeName);
    /// Writes these bytes to the link, in order. The lane's limit bounds the number of unwritten bytes, which are dropped
    /// when the link ends.
    fn send(&mut self, link: LinkId, bytes: &[u8]);
    /// Closes the link once everything sent before is written, after a second at most. No `link_down` follows.
    fn close(&mut self, link: LinkId);
    /// Stores the state of the node in place of the previous state. The next start passes it in as [`crate::Setup::state`].
    fn persist(&mut self, state: &[u8]);
    /// Disconnects the clients, moves all local data to the backup, then calls `wiped`. The data lanes end, because the
    /// identity changes.
    fn wipe(&mut self, why: &WipeReason);

    /// Scans this node's own entries of a table by ascending key, starting after `after`.
    fn own_entries(&mut self, table: TableId, after: Option<&[u8]>, visit: &mut VisitEntries<'_>);
    /// An entry of another node was created, changed, or (`None`) removed.
    fn table_changed(&mut self, node: NodeId, table: TableId, key: &[u8], value: Option<&[u8]>);
    /// Reports that a snapshot of a peer's table begins. Entries that do not arrive again before [`Self::table_complete`]
    /// are gone; the consumer may drop them now or at that call.
    fn table_reset(&mut self, node: NodeId, table: TableId);
    /// The snapshot of the table is complete.
    fn table_complete(&mut self, node: NodeId, table: TableId);
    /// Reports that a node is down. Its tables stay, but must be treated as empty, atomically. A [`DownReason::Silent`] node
    /// may still run with all its sessions, until [`Self::node_ended`] or [`Self::node_up`].
    fn node_down(&mut self, node: NodeId, how: DownReason);
    /// The process of a silent node has ended: its host refuses connections.
    fn node_ended(&mut self, node: NodeId);
    /// Reports that `node` had counted the local node as down, so messages sent to it by [`crate::Machine::cast`] may be lost.
    /// Messages that wait for an answer must be sent again.
    fn one_way_messages_lost(&mut self, node: NodeId);
    /// Reports that a node is up, in that incarnation. Its tables become valid again, atomically.
    fn node_up(&mut self, node: NodeId, incarnation: Incarnation);

    /// The records of a replicated map; `None` if this version does not know it.
    fn records(&mut self, map: MapId) -> Option<&mut dyn Records>;

    /// A one-way message from another node: in order per link, and at most once.
    fn receive_one_way_message(&mut self, from: NodeId, kind: u16, body: &[u8]);
    /// A request from another node, to be answered with [`crate::Machine::respond`], now or later.
    fn receive_request(&mut self, asked: IncomingRequest, kind: u16, body: &[u8]);
    /// The response to a request of this node, or the reason why there is none.
    fn receive_response(&mut self, request: RequestId, answer: Result<&[u8], Cause>);

    /// The outcome of a command.
    fn report_command_outcome(&mut self, command: CommandId, outcome: Outcome);
    /// An event for operators or for other layers.
    fn report_event(&mut self, event: Event);
}

/// An operator's command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Join the cluster of that node. The local data is wiped.
    Join(NodeName),
    /// Report the effect of [`Command::Join`] without joining.
    JoinDryRun(NodeName),
    /// Leave the cluster; the local data is wiped.
    Leave,
    /// Remove another node permanently.
    ForceLeave(NodeName),
    /// Let the node of that name join once, from the address of its name.
    Invite(NodeName),
    /// Merge the sides of a healed partition, if autoheal is off.
    Heal,
    /// Allow automatic discovery to join a cluster again after a leave.
    DiscoveryOn,
    /// Disable automatic discovery until it is switched on again or the node joins by command, across restarts.
    DiscoveryOff,
}

/// The outcome of a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// The command has succeeded.
    Done,
    /// Nothing to do: the command names this node itself, or invites a member.
    Ignored,
    /// Failed, with the reason.
    Failed(Cause),
    /// The result of a dry run.
    WouldJoin(JoinPreview),
}

/// The effect that a join would have.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JoinPreview {
    /// The members of the cluster to join.
    pub members: Vec<NodeName>,
    /// The members of the cluster to leave.
    pub leaves: Vec<NodeName>,
}

/// The reason for wiping the local data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum WipeReason {
    /// This node joins the cluster of that node.
    Join(NodeName),
    /// This node leaves its cluster by command.
    Leave,
    /// Another member has removed this node. To be logged as a warning.
    ForcedOut {
        /// The node that reported the removal.
        by: NodeName,
    },
}

/// A change in the cluster.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Event {
    /// A member is running: its control link is up.
    Up {
        /// The identity of the member.
        id: NodeId,
        /// The name of the member.
        name: NodeName,
        /// The incarnation of the member's process.
        incarnation: Incarnation,
    },
    /// A member has stopped or cannot be reached.
    Down {
        /// The identity of the member.
        id: NodeId,
        /// The name of the member.
        name: NodeName,
        /// The reason for counting the member as down.
        how: DownReason,
    },
    /// A node has become a member.
    Joined {
        /// The identity of the new member.
        id: NodeId,
        /// The name of the new member.
        name: NodeName,
    },
    /// A node is no longer a member. To be logged as a warning unless `by_command`.
    Left {
        /// The identity of the former member.
        id: NodeId,
        /// The name of the former member.
        name: NodeName,
        /// The new state of the node's member record.
        how: crate::member::State,
        /// Whether a command on this node removed the member.
        by_command: bool,
    },
    /// A member continues under another name.
    Renamed {
        /// The identity of the renamed member.
        id: NodeId,
        /// The former name of the member.
        was: NodeName,
        /// The current name of the member.
        name: NodeName,
    },
    /// These members are silent although nothing indicates that they stopped: the network may be partitioned. Raises
    /// the alarm `partition`.
    Partition(Vec<NodeName>),
    /// The partition has ended. If not `together`, the sides can connect but stay apart until `cluster heal`.
    Healed {
        /// Whether the sides have merged.
        together: bool,
    },
    /// A connection to that member has failed, for a different reason than the previous attempt.
    Unreachable {
        /// The name that was dialled.
        name: NodeName,
        /// The reason why the connection failed.
        cause: Cause,
    },
    /// Nothing has arrived on the link to this node for a while. Other layers may check on their own connections whether it
    /// is alive, and call [`crate::Machine::record_peer_activity`]. Repeated several times a second while the silence lasts.
    Quiet(NodeId),
    /// The identity of this node has changed: handshakes must use the new [`crate::Machine::identity`].
    Identity,
    /// The cluster has got a [`crate::Machine::secret`] after an upgrade, which handshakes must use.
    Secret,
    /// A guest of that name has asked to join, and was refused.
    NotInvited(NodeName),
    /// The copy of a table differs from its owner's and is fetched again.
    Repair {
        /// The node that owns the table.
        node: NodeId,
        /// The table that is fetched again.
        table: TableId,
    },
    /// A peer was authenticated by one of the additional cookies, which means that a cookie rotation is in progress.
    FurtherCookie(Box<Peer>),
    /// The wall clocks of that member and of this node differ by more than [`crate::maps::SKEW_MAX`]. Reported once
    /// while it lasts.
    ClocksApart {
        /// The name of the member.
        name: NodeName,
        /// Milliseconds by which the member's clock is ahead of this node's.
        ahead: i64,
    },
    /// An earlier incarnation of a member still runs beside the later one, and is refused: two processes use the same
    /// identity.
    DuplicateNode(NodeName),
    /// The named node accepts connections from this node, but closes each without sending a frame. This happens if a newer
    /// process with this node's identity exists. Reported once while it lasts.
    RejectedBy(NodeName),
}

/// The reason for counting a member as down.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DownReason {
    /// The member has announced its stop.
    Stopped,
    /// The member's host refuses connections.
    Refused,
    /// Nothing arrives from the member.
    Silent,
    /// The member's process has restarted.
    Restarted,
    /// The node is no longer a member.
    Left,
}
