//! The properties of a run, as a user would notice them. Each has a file, and a name in [`crate::Check`].

pub(super) mod acked;
pub(super) mod converged;
pub(super) mod declared;
pub(super) mod delayed;
pub(super) mod duplicates;
pub(super) mod exclusive;
pub(super) mod expiry;
pub(super) mod homes;
pub(super) mod limits;
pub(super) mod live;
pub(super) mod matching;
pub(super) mod memory;
pub(super) mod order;
pub(super) mod owner;
pub(super) mod placement;
pub(super) mod presence;
pub(super) mod queue_limit;
pub(super) mod refusals;
pub(super) mod replicas;
pub(super) mod retained;
pub(super) mod sharing;
pub(super) mod wills;
