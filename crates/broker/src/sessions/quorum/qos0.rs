//! A replicated session gets QoS 0 directly while its client is connected, and through the Raft log otherwise. Publishers learn
//! of a change with a delay, so both paths stay open for a moment, and one side removes the duplicates (decisions/replication.md#qos-0-bypasses-the-raft-log).
//!
//! | file | task |
//! |---|---|
//! | `state` | the state of the next three |
//! | `resume` | the Raft log goes on queuing for a new connection, until the direct path works |
//! | `stand_in` | the shard goes on receiving for an ended connection, until the Raft log gets all messages |
//! | `flush` | both wait until the Raft log has the messages that were on their way to it |
//! | `returning` | direct messages wait while a node may have lost its sessions |

mod flush;
mod resume;
mod returning;
mod stand_in;
pub(in crate::sessions) mod state;
