//! Data structures that know nothing of MQTT.

pub(crate) mod byte_chain;
pub mod shrink;
pub mod slots;
pub mod sorted;
pub(crate) mod split_table;
pub(crate) mod stable_hash;
pub(crate) mod timers;
