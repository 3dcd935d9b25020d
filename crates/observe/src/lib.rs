//! Features that watch a node: metrics, `$SYS`, traces and alarms.

pub mod alarms;
