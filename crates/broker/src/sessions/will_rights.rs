//! The right to publish a will, where ACL back ends or bans decide (decisions/sessions.md#the-right-to-publish-a-will).
//!
//! `early.rs` asks the back ends while the connection lasts. `due.rs` decides when the will is due, and lets it wait for a missing
//! answer. `answers.rs` has the inputs of the driver, and `checks.rs` the state.

mod answers;
pub(super) mod checks;
mod due;
mod early;
