//! The side of a shard towards the replicated sessions of [`replica`]. `docs/dev/replicated-sessions.md` explains them.
//!
//! | file | task |
//! |---|---|
//! | `parts`, `outbox`, `group_outbox` | [`crate::Quorum`], the state of the shard, and its outbox for each session group |
//! | `staged_message`, `enqueue`, `batches` | messages and other requests enter the batches of their groups |
//! | `replicate`, `wait`, `commits` | the answers that wait for a commit |
//! | `notices`, `division` | the input from the replicas; the change from the undivided group to the twelve groups |
//! | `attach`, `open`, `attachment`, `lease` | a connection gets its session, and hands it back |
//! | `publish`, `order`, `records`, `admission`, `will_copies` | messages, records and wills on their way into the Raft log |
//! | `hold_state`, `holding` | messages that wait for a full queue, or pass it |
//! | `missed` | messages that may have missed a shared group, as this node lacks subscriptions |
//! | `qos0` | QoS 0 messages change between the direct path and the Raft log |
//! | `relay_state`, `relay_pump`, `relay_order` | messages on their way from one session group to another |
//! | `fetch`, `feed`, `journal_reads`, `work_queues`, `acks`, `pings`, `used_up_ids` | messages on their way out, and the answers of their clients |
//! | `adopt`, `switch_back`, `switch_back_state` | sessions move from memory into the Raft log, and back |

mod acks;
mod admission;
pub(super) mod adopt;
mod attach;
pub(crate) mod attachment;
mod batches;
mod commits;
mod division;
mod enqueue;
mod feed;
pub(super) mod fetch;
mod group_outbox;
mod hold_state;
mod holding;
mod journal_reads;
mod lease;
pub(super) mod missed;
mod notices;
mod open;
mod order;
pub(super) mod outbox;
pub(super) mod parts;
mod pings;
mod publish;
mod qos0;
mod records;
mod relay_order;
mod relay_pump;
pub(super) mod relay_state;
mod replicate;
mod staged_message;
mod switch_back;
pub(super) mod switch_back_state;
mod used_up_ids;
pub(super) mod wait;
pub(super) mod will_copies;
mod work_queues;
