//! The admission of messages, and the queues that are shortened when disk or memory runs out or a limit changes.
//! See `docs/dev/shortages.md`.

pub mod admission;
pub(crate) mod census;
pub(crate) mod holding;
pub mod marks;
pub(crate) mod queue_trimming;
pub(crate) mod reaction;
pub(crate) mod rezoning;
