//! TLS of clients, and of links between nodes on non-blocking sockets.

pub mod certificates;
pub mod client;
pub mod client_auth;
pub mod ffi;
pub mod files;
pub mod identity;
pub mod installation;
pub mod link;
pub mod listener;
pub mod ocsp;
mod openssl_config;
pub mod psk;
mod rustls_config;
mod rustls_verifier;
mod suites;
pub mod watch;
pub mod weak;

pub use crate::tls::files::{TlsError, TlsFiles, client, install_provider, server};
