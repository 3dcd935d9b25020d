//! The properties of the shipped mode, as a user would notice them. Each has a file.

pub(super) mod acked;
pub(super) mod delayed;
pub(super) mod duplicates;
pub(super) mod expiry;
pub(super) mod homes;
pub(super) mod memory;
pub(super) mod order;
pub(super) mod placement;
pub(super) mod presence;
pub(super) mod queue_limit;
pub(super) mod refusals;
pub(super) mod replicas;
pub(super) mod sharing;
pub(super) mod wills;

/// The state of the checks that have any.
#[derive(Default)]
pub(super) struct Checks {
    pub order: order::Order,
    pub queue_limit: queue_limit::FirstReturn,
    pub wills: wills::Wills,
}
