//! TLS of clients, and of links between nodes on non-blocking sockets.

pub mod certificates;
pub mod client;
pub mod client_auth;
pub mod ffi;
pub mod link;
pub mod listener;
mod openssl_config;
pub mod psk;
mod rustls_config;
mod rustls_verifier;
mod suites;
pub mod watch;
pub mod weak;

pub use discovery::tls::{TlsError, TlsFiles, client, install_provider, server};
