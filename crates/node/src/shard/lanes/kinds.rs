//! The kinds of frames on a data lane. Frames of a kind that only later versions know are skipped.

use cluster::bus::lane::KIND_MIN;

/// A forwarded message.
pub(super) const FORWARD: u8 = KIND_MIN;
/// An empty frame that only asks for an acknowledgement, as a sign of life.
pub(super) const ALIVE: u8 = KIND_MIN + 1;
/// A frame between the replicas of the sessions.
pub(super) const REPLICA: u8 = KIND_MIN + 2;
