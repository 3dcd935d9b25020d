//! The systems that records go to. Each has a type of resource and a type of action, which `catalog.rs` lists.

pub mod data;
pub mod http;
pub mod mqtt;
