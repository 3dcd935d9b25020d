//! Encoding of numbers, strings and properties, and the fixed header of all packets. The formats of individual packets
//! are in [`crate::packet`].
#![cfg_attr(
    not(test),
    deny(clippy::indexing_slicing, reason = "invalid bytes from the network must not cause a panic")
)]

mod frame;
pub mod property;
mod read;
mod write;

pub use frame::{Frame, FrameError, PACKET_BYTES_MAX, announced_bytes, frame, frame_for_version};
pub use property::{Properties, Property};
pub use read::{Reader, utf8};
pub use write::{Writer, varint_len};
