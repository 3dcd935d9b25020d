//! Evacuation and rebalancing (decisions/sessions.md#evacuation-and-rebalancing). A *donor* is a node that gives clients away, and a *recipient* takes them.
//!
//! `stages`, `evacuation`, `rebalance` and `pacing` make the decisions, and get the time as an input. `donor` acts on this
//! node, and `api/coordinator.rs` drives a rebalance.

pub mod donor;
mod evacuation;
mod evacuation_file;
pub mod options;
mod pacing;
pub mod progress;
pub mod rebalance;
mod signals;
mod stages;
#[cfg(test)]
mod tests;
