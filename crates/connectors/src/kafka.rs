//! Kafka, by librdkafka.
//!
//! The library blocks when it creates, polls or destroys a client. So each client belongs to a thread of its own, and a drop only tells
//! that thread to end.

mod client;
mod cluster;
mod consumer;
mod log;
mod partitioner;
mod probe;
mod producer;
#[cfg(test)]
mod tests;

pub use client::OutgoingMessage;
pub use cluster::{Cluster, Login, Options};
pub use consumer::{Consumer, ConsumerGroupOptions, Event, IncomingMessage};
pub use partitioner::PartitionStrategy;
pub use probe::HealthCheck;
pub use producer::{Acks, DeliveryReport, Producer, ProducerOptions};
