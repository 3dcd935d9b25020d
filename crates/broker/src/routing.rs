//! The receivers of a message in one shard: its subscriptions, and its look-ups in the routes to other destinations.

pub(crate) mod assignments;
pub mod exclusive;
pub(crate) mod group_backlog;
pub(crate) mod lookup;
pub(crate) mod publication_marks;
pub(crate) mod stream_reads;
pub(crate) mod subscriptions;
pub(crate) mod targets;

pub use model::routing::{linked, routes};
