//! The kinds of frames on a control lane. Nodes skip kinds and fields that they do not know.

/// The member set. Fields: 1 cluster, 2 a record (repeated), 3 milliseconds for which the cluster has run, 5 the secret
/// (empty before there is one), 6 an invitation (repeated). Only members with an encrypted link get 5 and 6.
pub const MEMBERS: u8 = 16;
/// A message of the failure detector.
pub const SWIM: u8 = 17;
/// A one-way message: kind (u16), body.
pub const CAST: u8 = 18;
/// A request: number (u64), kind (u16), body.
pub const REQUEST: u8 = 19;
/// The response to a request: number (u64), zero or a [`crate::Cause`], body.
pub const RESPONSE: u8 = 20;
/// The position up to which the sender holds the receiver's tables: incarnation, sequence number, whether the copy is
/// complete.
pub const TABLE_POSITION: u8 = 21;
/// Changes of the sender's tables: first and last sequence number, changes.
pub const CHANGES: u8 = 22;
/// The start of a snapshot of the sender's tables: incarnation, sequence number, tables.
pub const SNAPSHOT: u8 = 23;
/// Entries of one table of the snapshot.
pub const SNAPSHOT_CHUNK: u8 = 24;
/// The snapshot of these tables is complete.
pub const SNAPSHOT_END: u8 = 25;
/// Digests for anti-entropy. Fields: 1 sequence number of the sender's tables, 2 digest of a table (repeated), 3 digest
/// of a map (repeated), 4 digest of the members, 5 whether the receiver is to report its position, 6 the wall clock.
pub const DIGESTS: u8 = 26;
/// The sender's copies of these tables are wrong and need a snapshot.
pub const REPAIR: u8 = 27;
/// Records of a map.
pub const MAP_WRITE: u8 = 28;
/// The last records of a complete transfer of a map.
pub const MAP_LAST: u8 = 29;
/// The digests of a map by bucket.
pub const MAP_BUCKETS: u8 = 30;
/// Keys and stamps of the buckets that differ.
pub const MAP_SUMMARY: u8 = 31;
/// Keys of a map whose records are requested.
pub const MAP_REQUEST: u8 = 32;
/// Requests all records of all maps.
pub const MAPS_REQUEST: u8 = 33;
/// The transfer of all maps is complete.
pub const MAPS_DONE: u8 = 34;
/// Requests to join. One byte: whether it is a dry run.
pub const JOIN_REQUEST: u8 = 35;
/// Grants a join. Fields: 1 whether it is a dry run, 2 the name of a member (repeated).
pub const JOIN_GRANT: u8 = 36;
/// Refuses a join, with a [`crate::Cause`].
pub const JOIN_REFUSE: u8 = 37;
/// The sender has wiped its data and is ready to be admitted.
pub const JOIN_COMMIT: u8 = 38;
/// The receiver is admitted. Fields as in [`MEMBERS`].
pub const JOINED: u8 = 39;
/// The sender has left the receiver's cluster. Fields as in [`MEMBERS`].
pub const LEAVE_NOTICE: u8 = 40;
/// Confirms a [`LEAVE_NOTICE`], with its cluster.
pub const LEAVE_NOTICE_ACK: u8 = 41;
/// The sender does not rejoin the other side of a healed network partition until it gets [`HEAL`].
pub const STAY_APART: u8 = 42;
/// Merge the sides of a partition.
pub const HEAL: u8 = 43;
/// The sender's process is stopping.
pub const STOPPING: u8 = 44;
/// A heartbeat, with the sender's clock (u64).
pub const HEARTBEAT: u8 = 45;
/// The sender's member list, for a node of another cluster. Fields as in [`MEMBERS`], and 4 the identity of a running member
/// (repeated).
pub const MEMBER_LIST: u8 = 46;
