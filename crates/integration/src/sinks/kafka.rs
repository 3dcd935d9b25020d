//! The Kafka sink and source.
//!
//! Each action has a producer of its own: the acknowledgements are a setting of the producer, and a failure ends all its batches.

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
