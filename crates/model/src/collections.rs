//! Data structures that know nothing of MQTT.

pub mod byte_chain;
pub mod shrink;
pub mod slots;
pub mod sorted;
pub mod split_table;
pub mod stable_hash;
pub mod timers;
