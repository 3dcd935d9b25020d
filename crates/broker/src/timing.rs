//! The time constants of the two machines, with their reasons and the orderings between them.

pub(crate) mod replica;
pub(crate) mod shard;
