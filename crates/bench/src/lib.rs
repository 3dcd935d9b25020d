//! A load generator for MQTT brokers, with the program `emqx_bench`. One thread runs many clients, so cheaply that the broker is
//! the limit. It verifies every byte of the payloads.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod blocking;
mod chaos;
pub mod cli;
pub mod compare;
pub mod connections;
pub mod contender;
mod devices;
mod dice;
mod disk;
mod durable;
pub mod fleet;
mod gateways;
pub mod histogram;
mod operations;
mod ports;
mod postgres;
pub mod process;
mod read_buffer;
mod relay;
mod report;
mod results;
mod rules;
pub mod scenarios;
mod series;
mod shipped;
mod sinks;
mod soak;
mod socket_options;
pub mod stream;
mod streams;
mod tables;
mod tenants;
mod tls;
pub mod tool;
pub mod traffic;
mod transports;
pub mod verify;
mod views;

pub use instruction_count::{Fallible, hot, wire};
