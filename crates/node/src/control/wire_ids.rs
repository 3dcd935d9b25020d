//! Numbers on the wire between nodes: owned tables, replicated maps, and the kinds of casts and requests.

use cluster::{MapId, TableId};

/// Filter → nothing, or [`PERSISTENT`].
pub const ROUTES: TableId = TableId(1);
/// `$share/group/filter` → number of members.
pub const GROUPS: TableId = TableId(2);
/// Client id → stamp of its connection.
pub const CLIENTS: TableId = TableId(3);
/// Exclusive filter → client id.
pub const EXCLUSIVE: TableId = TableId(4);
/// `$share/group/filter` → nothing, for groups with persistent sessions.
pub const PERSISTENT_GROUPS: TableId = TableId(5);
/// Persistent sessions and their subscriptions: see [`broker::holders`].
pub const HOLDERS: TableId = TableId(6);
/// All owned tables.
pub const TABLES: [TableId; 6] = [ROUTES, GROUPS, CLIENTS, EXCLUSIVE, PERSISTENT_GROUPS, HOLDERS];

/// Value of a route that has persistent sessions. Other routes have an empty value, and the first releases know no other.
pub const PERSISTENT: &[u8] = &[1];

/// Retained messages: topic → message.
pub const RETAINED: MapId = MapId(1);
/// Bans, users and ACL rules: see [`auth`].
pub const ACCESS: MapId = MapId(2);
/// LwM2M registrations: see [`crate::registrations`]. Releases before 0.4 ignore this map.
pub const REGISTRATIONS: MapId = MapId(3);

/// Capability: the node takes part in replicated sessions.
pub const CAN_REPLICATE: u64 = 1;
/// Capability: the node answers [`REQUEST_STANCE`], and knows offers of sessions and wills.
pub const CAN_TAKE_OFFERS: u64 = 1 << 1;

/// Cast: a whole handoff message.
pub const CAST_HANDOFF: u16 = 1;
/// Cast: a piece of a handoff message. The first byte is 1 in the last piece, else 0.
pub const CAST_HANDOFF_PIECE: u16 = 2;
/// Cast: asks the receiver to connect to the sender, for the data lane of the sender's shard in the body. The first releases
/// ignore it.
pub const CAST_CONNECT_LANE: u16 = 3;
/// Cast: clients of silent nodes have connected to the sender; see [`broker::holders::Move`]. Earlier releases ignore it.
pub const CAST_MOVES: u16 = 6;

/// Request: the answer comes when the receiver holds all changes of the sender's tables.
pub const REQUEST_SYNC: u16 = 1;
/// Request of the layer that answers operators; JSON.
pub const REQUEST_API: u16 = 2;
/// Request: the answer is the [`crate::availability::Stance`] of the receiver, in one byte.
pub const REQUEST_STANCE: u16 = 3;
