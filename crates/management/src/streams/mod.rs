//! Streams and declared queues (decisions/streams.md#a-stream-is-a-session-without-a-client): their entries, and the changes of operators. The crate
//! `streaming` serves them.

pub mod entries;
pub mod export;
pub mod letters;
pub mod limits;
pub mod writer;
