//! CoAP: the message layer, which LwM2M shares, and the gateway for `/mqtt` and `/ps`.

pub mod block;
pub mod code;
pub mod duplicates;
mod gateway;
pub mod message;
pub mod retransmission;

pub use gateway::{Gateway, ValuesSnapshot};
