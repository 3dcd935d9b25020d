//! The side of a shard towards the replicated sessions of [`crate::replica`] (ADR 0021).
//!
//! | file | task |
//! |---|---|
//! | `outbox`, `replicate`, `wait`, `commits` | batches of requests, and the answers that wait for their commit |
//! | `notices` | the input from the replica |
//! | `attach`, `open`, `attachment` | a connection gets its session, and hands it back |
//! | `publish`, `order`, `records`, `admission` | messages and records on their way into the Raft log |
//! | `fetch`, `feed`, `work_queues`, `acks`, `pings` | messages on their way out, and the answers of their clients |
//! | `adopt`, `switch_back`, `switch_back_state` | sessions move from memory into the Raft log, and back |

mod acks;
mod admission;
mod adopt;
mod attach;
mod attachment;
mod commits;
mod feed;
pub(super) mod fetch;
mod notices;
mod open;
mod order;
pub(super) mod outbox;
mod pings;
mod publish;
mod records;
mod replicate;
mod switch_back;
pub(super) mod switch_back_state;
pub(super) mod wait;
mod work_queues;
