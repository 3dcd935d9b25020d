//! Ids in the protocol between nodes: owned tables, replicated maps, and kinds of one-way messages (casts) and requests.

use cluster::bus::lane::{KIND_MIN, LaneLimits};
use cluster::{MapId, TableId};

/// Table of routes. The key is a topic filter; the value is empty or [`PERSISTENT`].
pub const ROUTES: TableId = TableId(1);
/// Table of shared subscription groups: `$share/group/filter` → number of members.
pub const GROUPS: TableId = TableId(2);
/// Table of client ids: client id → timestamp of its connection.
pub const CLIENTS: TableId = TableId(3);
/// Table of exclusive subscriptions: filter → client id.
pub const EXCLUSIVE: TableId = TableId(4);
/// Table of shared groups that have persistent sessions. The key is `$share/group/filter`; the value is empty.
pub const PERSISTENT_GROUPS: TableId = TableId(5);
/// Persistent sessions and their subscriptions: see [`broker::sessions::handoff::holders`].
pub const HOLDERS: TableId = TableId(6);
/// Owners of the sessions that are not replicated: see [`broker::sessions::handoff::owners`].
pub const OWNERS: TableId = TableId(7);
/// All owned tables.
pub const TABLES: [TableId; 7] = [ROUTES, GROUPS, CLIENTS, EXCLUSIVE, PERSISTENT_GROUPS, HOLDERS, OWNERS];

/// Value of a route that has persistent sessions. Other routes have an empty value.
pub const PERSISTENT: &[u8] = &[1];

/// Retained messages: topic → message.
pub const RETAINED: MapId = MapId(1);
/// Bans, users, ACL rules and the records of features.
pub const ACCESS: MapId = MapId(2);
/// Registrations of devices.
pub const REGISTRATIONS: MapId = MapId(3);

/// The capabilities of this node in a handshake. Release 0.6 announces these six bits, and expects them of its peers.
pub const CAPABILITIES: u64 = 0b1_1111 | cluster::bus::handshake::REQUIRED_CAPABILITY;

/// One-way message that carries a whole handoff message.
pub const CAST_HANDOFF: u16 = 1;
/// One-way message that carries a piece of a handoff message. The first byte is 1 in the last piece, else 0.
pub const CAST_HANDOFF_PIECE: u16 = 2;
/// One-way message that asks the receiver to connect to the sender, for the data lane of the shard number in the body.
pub const CAST_CONNECT_LANE: u16 = 3;
/// One-way message: clients of silent nodes have connected to the sender ([`broker::sessions::handoff::holders::Move`]).
pub const CAST_MOVES: u16 = 6;

/// Sync request: the receiver answers once it has all changes of the sender's tables.
pub const REQUEST_SYNC: u16 = 1;
/// Request from the management API of one node to that of another. The body is JSON.
pub const REQUEST_API: u16 = 2;
/// Request for the receiver's [`crate::HandoffStatus`]. The answer is one byte.
pub const REQUEST_HANDOFF_STATUS: u16 = 3;
/// Request to store the records in the body. The empty answer is a *receipt*: the receiver has synced them. Since release 0.7.
pub const REQUEST_RECEIPT: u16 = 4;

/// The kind of a forwarded message on a data lane. Frames of a kind that only later versions know are skipped.
pub const FRAME_FORWARD: u8 = KIND_MIN;
/// An empty frame that only asks for an acknowledgement, as a sign of life.
pub const FRAME_ALIVE: u8 = KIND_MIN + 1;
/// A frame between the replicas of the sessions.
pub const FRAME_REPLICA: u8 = KIND_MIN + 2;
/// Maximum bytes that a lane keeps until its peer acknowledges them.
pub const LANE_LIMITS: LaneLimits = LaneLimits { buffer_bytes_max: 32 << 20, frame_bytes_max: 64 << 20 };
