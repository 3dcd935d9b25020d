//! Transports without MQTT: sockets, TLS in both directions, WebSocket, the PROXY protocol and the HTTP client.

pub mod dial;
pub mod http;
pub mod listen;
pub mod pipe;
mod proxy;
pub mod socket;
pub mod stream;
pub mod tls;
pub mod websocket;
pub mod wire;
