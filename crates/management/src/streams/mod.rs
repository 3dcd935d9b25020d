//! Streams and declared queues (ADR 0155): their definitions, the changes of operators, and the thread that serves them.

pub mod changes;
pub mod entries;
pub mod export;
pub mod letters;
pub mod log;
pub mod service;
mod signals;
