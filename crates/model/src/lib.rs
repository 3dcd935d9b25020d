//! The types that a shard and a replica both need: access rules, routes, shared groups, retained messages, and the facts of a client.
//! The crate is pure: it has no clock, sockets, threads or randomness of its own.
#![forbid(unsafe_code)]

pub mod access;
pub mod assignment;
pub mod collections;
pub mod delayed;
pub mod drops;
pub mod ending;
pub mod endpoint;
pub mod info;
pub mod ownership;
pub mod queue_step;
pub mod queue_view;
pub mod retained;
pub mod routing;
pub mod session_group;
pub mod settings;
pub mod stats;
pub mod tenant_limits;
pub mod timing;
pub mod will_time;
