//! The time constants of the two machines, with their reasons and the orderings between them.

pub mod replica;
pub mod shard;
