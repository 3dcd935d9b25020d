//! The gateway's data for the REST API.

use std::net::SocketAddr;

/// A registered device.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RegisteredDevice {
    /// The endpoint name.
    pub endpoint: String,
    /// The lifetime of the registration in seconds.
    pub lifetime: u32,
    /// The current address.
    pub address: SocketAddr,
    /// The version of LwM2M.
    pub version: String,
    /// The paths of the device's objects and object instances.
    pub objects: Vec<String>,
}
