//! MQTT-SN, STOMP, CoAP and LwM2M. Each has a codec, and a state machine that translates it into broker sessions
//! (decisions/gateways.md#gateways-are-clients-of-the-node).
//!
//! This crate has no clock, sockets or threads; `gateways` drives it. Authentication, the ACL and routing stay in the broker.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod allowance;
pub mod coap;
pub mod datagram;
pub mod lwm2m;
pub mod recorder;
pub mod seed;
pub mod session;
pub mod sn;
pub mod stomp;
pub mod timers;
