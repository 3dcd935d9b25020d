//! Cluster membership, links and shared tables of a node, as a pure state machine. It knows nothing of MQTT: keys and
//! values are bytes. It has no clock, sockets, threads or randomness of its own: the driver passes in bytes, the time
//! and a seed, and carries out the [`Effects`].
//!
//! - [`Machine`] is the machine: members, links, owned tables, replicated maps, and requests between nodes.
//! - [`bus::handshake`] and [`bus::lane`] implement the protocol of a connection. [`Machine`] drives the control lanes,
//!   the shards drive the data lanes.
//! - [`NodeName`] and [`port_of`] define node names and the ports that nodes listen on.
//! - [`discovery`] decides which of the discovered nodes to join.

#![forbid(unsafe_code)]

pub mod bus;
mod cause;
mod digest;
pub mod discovery;
mod effects;
mod id;
mod machine;
pub mod maps;
pub mod member;
mod name;
mod now;
mod table;
mod wire;

pub use cause::Cause;
pub use digest::Digest;
pub use effects::{
    Command, CommandId, DialId, DownReason, Effects, Event, IncomingRequest, JoinPreview, LinkId, MapId, Outcome,
    Records, RequestId, TableId, VisitEntries, VisitRecords, WipeReason,
};
pub use id::{ClusterId, ClusterRank, Incarnation, NodeId, RankFactors};
pub use machine::{
    Admission, Circumstances, DiscoveryMode, Identity, LinkState, Listing, Machine, MemberLink, ReplacedMember, Setup,
    StartError, Status, TableDigest,
};
pub use maps::{Origin, Stamp};
pub use name::{NAME_BYTES_MAX, NameError, NodeName, PORT_BASE, port_of};
pub use now::{Now, earlier};
pub use wire::ByteReader;
