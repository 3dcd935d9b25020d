//! Features that watch a node: metrics, `$SYS`, traces and alarms.

pub mod alarms;
pub mod devices;
pub mod message_trace;
pub mod metrics;
pub mod opentelemetry;
pub mod packet_trace;
pub mod push_gateway;
pub mod slow_subscriptions;
pub mod sys;
#[cfg(test)]
mod tests;
pub mod topic_metrics;
pub mod traced_message;
pub mod traffic_sample;
