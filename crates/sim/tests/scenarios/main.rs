//! Scenarios: stories of whole nodes in the simulated world. `tests/README.md` tells how to write one.

#![allow(clippy::unwrap_used, reason = "a panic is the failure of a test")]

mod back_ends;
mod changed_rights;
mod harness;
mod moves;
mod ownership;
mod quorum;
mod read_check;
mod stated_limits;
