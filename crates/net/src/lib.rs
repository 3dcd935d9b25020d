//! Transports without MQTT: sockets, TLS in both directions, DTLS, WebSocket, the PROXY protocol and the clients for HTTP and gRPC.

pub mod dial;
pub mod dtls;
pub mod fill_buffer;
pub mod grpc;
pub mod http;
pub mod interfaces;
pub mod listen;
mod pieces;
pub mod pipe;
mod proxy;
pub mod socket;
pub mod stream;
pub mod tls;
pub mod udp;
pub mod websocket;
pub mod wire;

#[cfg(test)]
#[path = "../../mqtt/tests/fuzz/harness.rs"]
mod harness;
#[cfg(test)]
#[path = "../tests/fuzz/readers.rs"]
mod readers;
