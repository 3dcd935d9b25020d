//! The LwM2M gateway: a server without bootstrap. Applications send it commands as JSON over MQTT.
//!
//! The public modules translate between JSON and CoAP payloads; the others are the machine. A command passes `queue`, `inflight` and
//! `exchange`. A datagram passes `gateway` and `activity`, and its uplink leaves through `receipts`. A change of a registration
//! reaches the `store` through `saving`, `snapshot` and `storage`.

pub mod command;
pub mod content;
pub mod objects;
pub mod path;
pub mod report;
pub mod store;
pub mod uplink;

mod activity;
mod devices;
mod exchange;
mod gateway;
mod identity;
mod inflight;
mod last_answers;
mod logins;
mod observations;
mod order;
mod queue;
mod receipts;
mod registration;
mod saving;
mod snapshot;
mod storage;
#[cfg(test)]
mod tests;
mod topics;
mod turn;
mod warnings;

pub use gateway::Gateway;
pub use objects::Objects;
