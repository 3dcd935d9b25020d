//! MQTT 3.1, 3.1.1 and 5.0 for one client: the codec, the packets and the protocol state of its session.
//!
//! This crate does not route messages; the `broker` crate decides who receives them. It has no clock, no sockets and no
//! threads. The caller passes in bytes and the time, and gets back bytes and requests to the broker.
#![forbid(unsafe_code)]
#![warn(missing_docs)]

pub mod calendar;
pub mod codec;
pub mod gap;
pub mod gateway;
pub mod message;
pub mod packet;
pub mod reason;
pub mod session;
pub mod tenant;
pub mod topic;
pub mod version;

pub use codec::{Frame, FrameError, Properties, Property, frame, frame_for_version};
pub use message::{Message, MessageRef};
pub use packet::Packet;
pub use reason::Reason;
pub use topic::Filter;
pub use version::{Epoch, Now, QoS, Version};
