//! Features that watch a node: metrics, `$SYS`, traces and alarms.

pub mod alarms;
pub mod metrics;
pub mod opentelemetry;
pub mod push_gateway;
pub mod sys;
pub mod traced_message;
