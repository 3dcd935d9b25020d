//! The ways to keep a session: in memory, or on a quorum of disks (`quorum`). Sessions in memory move between nodes by `handoff`
//! (decisions/structure.md#the-shard-does-not-know-how-a-session-is-kept).
//!
//! Each of these two engines has a view, [`Quorum`] and [`Handoff`], with the steps that need only its own state and the clients.
//!
//! The MQTT files of `shard/` reach all this only through the *calls* below, which are methods of `ShardSessions` or of the shard.
//! Everything else here is private, or is an input of the driver, such as the notices of the replica, handoff frames and
//! a stop. The shard itself uses one of these inputs, `log_records`. `docs/dev/replicated-sessions.md` and `docs/dev/wills.md` explain the protocols.
//!
//! | file in `calls/` | event | calls |
//! |---|---|---|
//! | `connect` | a CONNECT needs its session | `find_session` |
//! | `connection` | a connection begins or ends; a session ends | `session_opened`, `session_disconnected`, `forget_waiting_conn`, `end_session` |
//! | `timers`, `steps` | a wait ends | `expire_session`, `expire_session_waits`, `continue_session_step` |
//! | `changes`, `wills` | a session changes | `session_changed`, `session_subscribed`, `hold_answer`, `set_expiry`, `will_replaced`, `will_rules_changed`, `will_sources_changed` |
//! | `packets` | a client acknowledges or pings | `session_acknowledged`, `hold_pingresp` |
//! | `publish`, `delayed` | a message comes in | `answer_dispatched`, `answer_when_kept`, and the steps for its part in the Raft log |
//! | `delivery` | a message goes out | `queue_for_later`, `refill_mailbox`, and the steps for its way to a session |
//! | `client` | the directory or the routes need a fact | methods of one client |
//!
//! | other file | task |
//! |---|---|
//! | `state`, `durability`, `transit`, `step` | the state of a shard, of a client, and of a session that moves |
//! | `header`, `log_migration` | the encoded header of a session; the sessions that an earlier release or an import has stored |
//! | `takeover`, `claims`, `ownership`, `owner_checks`, `resumed_rights` | the right of a connection to its client id |
//! | `queue`, `wills`, `will_rights` | the mailbox and the will of a session; the right to publish that will |
//! | `queue_view`, `removal` | the view of operators into the queues in memory; their removal of a message in flight |
//! | `bulk`, `evict`, `shortage`, `allowance` | inputs of the driver for many sessions: a stop, an evacuation, a shortage of memory |

mod allowance;
mod bulk;
mod calls;
mod claims;
mod durability;
mod evict;
pub mod handoff;
mod header;
mod log_migration;
mod owner_checks;
mod ownership;
mod queue;
mod queue_view;
mod quorum;
mod removal;
mod resumed_rights;
mod shortage;
mod state;
mod step;
mod takeover;
mod transit;
mod will_rights;
mod wills;

pub(crate) use calls::changes::{Changed, HeldAnswer};
pub(crate) use calls::delivery::BurstDelivery;
pub(crate) use calls::publish::{PublishAnswer, PublishMark};
pub(crate) use durability::OpaqueDurability;
pub use evict::{EvictionOptions, RemainingClientCounts};
pub use handoff::migration::handoff_client_id;
pub use handoff::parts::Handoff;
pub use handoff::pushes::SessionMoveCounts;
pub use log_migration::{ImportedSession, MigrationProgress, StoredSession, StoredSessions};
pub use quorum::parts::Quorum;
pub use shortage::Victim;
pub(crate) use state::ShardSessions;
pub(crate) use step::OpaqueStep;
pub(crate) use transit::{ArrivingSession, OpaqueTransit};
