//! Administration of a node: the REST API, and `emqx_ctl`, which is a client of it.
//!
//! This crate does not know how a node works. The server implements [`api::Node`], and the API asks only that.

pub mod api;
pub mod audit;
pub mod backups;
pub mod ctl;
pub mod exports;
pub mod http;
pub mod http_ports;
pub mod operator;
pub mod plugins;
pub mod transfer;
