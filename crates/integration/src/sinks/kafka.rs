//! The Kafka sink and source.
//!
//! Each action has its own producer, because `acks` is a producer setting, and a failure aborts all batches of a producer.

mod action;
mod headers;
mod mark;
mod producing;
mod resource;
mod source;
#[cfg(test)]
mod tests;

pub use action::DATA_TO_KAFKA;
pub use resource::BRIDGE_KAFKA;
pub use source::KAFKA_CONSUMER;
