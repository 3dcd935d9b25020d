//! The state of the clients of a shard: each client with its mailbox and will, the directory of all, and their open requests.

pub(crate) mod client;
pub(crate) mod counts;
pub(crate) mod directory;
pub(crate) mod gateway_clients;
pub(crate) mod info;
pub(crate) mod mailbox;
pub(crate) mod ownership;
pub(crate) mod pending;
pub(crate) mod pending_conn;
pub(crate) mod tickets;
pub(crate) mod will;
