//! Takes the bit RSV1, which marks a compressed message, out of the input. tungstenite would refuse the frame.

use std::collections::VecDeque;
use std::io::Cursor;

use tungstenite::protocol::frame::FrameHeader;

const RSV1: u8 = 0x40;
const OPCODE: u8 = 0x0f;
const BINARY: u8 = 2;

/// Follows the frames of a client, and remembers which binary messages are compressed. It checks nothing: the bit stays in all
/// other frames, so that the library refuses them (RFC 7692 §6.1).
#[derive(Default)]
pub struct Marks {
    /// The start of an incomplete header.
    header: Vec<u8>,
    payload_left: usize,
    /// One entry for each message that the library has not returned yet. It reads only when it has no complete frame, so these are
    /// the messages of one read.
    compressed: VecDeque<bool>,
}

impl Marks {
    /// Removes the marks from the next bytes of the stream.
    pub fn strip(&mut self, mut bytes: &mut [u8]) {
        loop {
            let skipped = self.payload_left.min(bytes.len());
            self.payload_left -= skipped;
            let Some((byte, rest)) = bytes[skipped..].split_first_mut() else { return };
            if self.header.is_empty() && *byte & OPCODE == BINARY {
                self.compressed.push_back(*byte & RSV1 != 0);
                *byte &= !RSV1;
            }
            self.header.push(*byte);
            if let Some(parsed) = FrameHeader::parse(&mut Cursor::new(&self.header)).transpose() {
                // The library ends the connection at an invalid header, so no frame follows.
                self.payload_left =
                    parsed.ok().and_then(|(_, length)| length.try_into().ok()).unwrap_or(usize::MAX);
                self.header.clear();
            }
            bytes = rest;
        }
    }

    /// Returns whether the binary message that the library has just returned is compressed.
    pub fn take(&mut self) -> bool {
        self.compressed.pop_front().unwrap_or_default()
    }
}
