//! The ways to keep a session: in memory, on the disk of this node (`local`), or on a quorum of disks (`quorum`). Sessions of the
//! first two kinds move between nodes by `handoff`.

pub mod handoff;
pub(crate) mod local;
pub(crate) mod quorum;
