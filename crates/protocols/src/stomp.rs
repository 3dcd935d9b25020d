//! STOMP 1.0, 1.1 and 1.2: the codec, and the machine of one connection. docs/guide/stomp.md describes the behaviour.

mod connection;
mod decoder;
mod fault;
mod frame;
mod heart_beats;
mod login;
mod message;
mod output;
mod parked;
mod receipts;
mod session;
mod subscriptions;
#[cfg(test)]
mod tests;
mod transactions;
mod unacknowledged;

pub use connection::Connection;
pub use decoder::Decoder;
pub use fault::Fault;
pub use frame::{Command, Frame};
pub use login::Effects;
