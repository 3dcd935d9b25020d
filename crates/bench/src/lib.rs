//! A load generator for MQTT brokers, with the program `emqx_bench`. One thread runs many clients, so cheaply that the broker is
//! the limit. It verifies every byte of the payloads.

#![cfg_attr(test, allow(clippy::unwrap_used, reason = "a test may panic"))]

mod blocking;
mod chaos;
pub mod cli;
mod clients;
mod cluster;
mod compare;
pub mod connections;
mod daemon;
mod devices;
mod dice;
mod disk;
pub mod fleet;
pub mod histogram;
mod load;
mod operations;
mod ports;
mod postgres;
mod process;
mod read_buffer;
mod relay;
mod report;
mod results;
mod scenarios;
mod series;
mod servers;
mod soak;
mod socket_options;
pub mod stream;
mod tables;
mod tls;
mod tool;
pub mod traffic;
mod transports;
pub mod verify;

pub use instruction_count::{Fallible, hot, wire};
