//! The bus between nodes: the start of a connection ([`handshake`]) and the frames on it ([`lane`]).

pub mod handshake;
pub mod lane;

use crate::id::NodeId;

/// Milliseconds after a connect during which a second connection counts as a simultaneous dial. Later, a second connection
/// means that the first one is dead.
pub const CROSSING: u64 = 3_000;

/// Whether a new connection for a lane replaces the existing one.
///
/// A node dials only if it has no connection, so the newer one normally wins. If both nodes have just dialled each
/// other, the connection dialled by the smaller identity stays: both sides decide alike. `age` is the age of the
/// existing connection in milliseconds.
pub fn should_replace_connection(newer_dialled_by: NodeId, older_dialled_by: NodeId, age: u64) -> bool {
    newer_dialled_by <= older_dialled_by || age >= CROSSING
}
