//! The receivers of a message: the subscriptions of a shard, the routes to other destinations, shared groups, and the frames between
//! destinations.

pub(crate) mod assignments;
pub mod exclusive;
pub(crate) mod frame;
pub(crate) mod group_backlog;
pub(crate) mod groups;
pub mod linked;
pub(crate) mod lookup;
pub(crate) mod publication_marks;
pub mod routes;
pub(crate) mod subscription;
pub(crate) mod subscriptions;
pub(crate) mod targets;
