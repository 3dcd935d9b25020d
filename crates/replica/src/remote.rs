//! Serves a node that has no replica of a session group (decisions/replication.md#guests). This *guest* subscribes at one replica, its *upstream*,
//! which sends it the notices and routes that a replica gives to its own shards.
//!
//! | file | task |
//! |---|---|
//! | `wire`, `notices` | the frames, and the notices in them |
//! | `feed`, `audience` | the bounded stream to one guest; all guests of a replica, and the recent wills |
//! | `upstream` | a replica accepts subscriptions, and ends each turn of its feeds |
//! | `state`, `source`, `intake` | a guest's state; its choice of a source; its use of the feed |
//! | `calls` | reads and look-ups of a guest, on both sides |

pub(crate) mod audience;
mod calls;
mod feed;
mod intake;
mod notices;
mod source;
pub(crate) mod state;
mod upstream;
pub(crate) mod wire;
