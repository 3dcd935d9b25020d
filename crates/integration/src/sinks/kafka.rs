//! The Kafka sink and source.
//!
//! Each action has its own producer, because `acks` is a setting of the producer, and a failure aborts all its batches.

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
