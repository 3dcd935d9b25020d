//! MQTT-SN 1.2. Section numbers are those of its specification.

mod backlog;
mod device;
mod directory;
mod gateway;
mod handshakes;
mod incoming;
mod io;
mod outgoing;
pub mod packet;
mod repeats;
mod sleep;
mod storage;
mod topics;
mod trust;
mod will;

pub use gateway::Gateway;
pub use storage::TopicStore;

#[cfg(test)]
mod tests;
