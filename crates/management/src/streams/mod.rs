//! Streams and declared queues (ADR 0155): their entries, and the changes of operators. The crate `streaming` serves them.

pub mod entries;
pub mod export;
pub mod letters;
pub mod limits;
pub mod writer;
