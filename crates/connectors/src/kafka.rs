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

pub use client::Outgoing;
pub use cluster::{Cluster, Login, Options};
pub use consumer::{Consumer, Event, Group, Incoming};
pub use partitioner::Strategy;
pub use probe::Probe;
pub use producer::{Acks, Producer, ProducerOptions, Report};
