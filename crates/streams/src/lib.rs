//! Streams and declared queues (decisions/streams.md#a-stream-is-a-session-without-a-client). Their messages are in the Raft log, which the crate
//! `replica` applies. This crate has their formats, and the procedures around that log.
//!
//! | part | task |
//! |---|---|
//! | [`declaration`], [`catalog`] | what an operator declares; what a shard knows of that, and the form `$stream/…` |
//! | [`block`], [`index`] | packed messages; the topics of many blocks |
//! | [`log`] | the queries to a replica, and the driver that asks them |
//! | [`jobs`], [`roster`] | the failures of a job, and its queue; the workers that have room for a job |
//! | [`keeper`] | makes the Raft log match the declarations, and seals, indexes and trims streams |
//! | [`page`], [`cursor`], [`readers`] | one read; the position of a subscription; the service that feeds all subscriptions of a node |
//! | [`clock`], [`seeks`] | the position of a time; a reader that gets a new START |
//!
//! The crate is pure: it has no clock, sockets, threads or randomness of its own.
#![forbid(unsafe_code)]

pub mod block;
pub mod browse;
pub mod catalog;
pub mod clock;
mod compression;
pub mod cursor;
pub mod declaration;
pub mod index;
pub mod jobs;
pub mod keeper;
pub mod log;
pub mod page;
pub mod readers;
pub mod roster;
pub mod seeks;
