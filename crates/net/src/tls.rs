//! TLS in both directions.
//!
//! | connections | configuration | I/O |
//! |---|---|---|
//! | from MQTT clients | `listener` | `inbound` |
//! | from devices with DTLS | `listener` | `crate::dtls` |
//! | between nodes | `endpoint` | `link` |
//! | to databases and web services | `outbound` | `outbound` |

mod certificates;
pub mod client_auth;
mod crl_update;
pub mod distribution_points;
mod endpoint;
mod error;
pub mod expiry;
pub(crate) mod ffi;
pub(crate) mod fields;
pub mod identity;
pub mod in_use;
pub(crate) mod inbound;
pub mod installation;
pub(crate) mod link;
pub mod listener;
pub mod ocsp;
mod openssl_config;
pub(crate) mod openssl_io;
pub mod outbound;
pub mod pem;
pub mod psk;
mod refusal;
mod revocation;
mod rustls_config;
mod rustls_verifier;
mod server_auth;
mod suites;
pub mod watch;
pub mod weak;

pub use endpoint::{
    TlsFiles, client_config, crypto_provider, install_provider, server_config, server_config_for_full_chains,
};
pub use error::TlsError;
pub use link::self_made_configs;
