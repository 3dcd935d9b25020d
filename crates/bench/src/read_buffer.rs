//! Read buffers that all connections of a thread share. A large packet stays in its buffer until it is complete.

use crate::wire::lengths;

/// From this size on, a copy costs more than a buffer or a system call of its own.
pub(crate) const LARGE_BYTES: usize = 16 << 10;
/// Bytes that are read beyond a large packet, so that a short read shows that the socket is empty.
const AHEAD_BYTES: usize = 512;
const READ_BYTES: usize = (256 << 10) + AHEAD_BYTES;

/// Input of a connection that is not handled yet. It starts with the first byte of a packet.
#[derive(Default)]
pub(crate) struct Input {
    buffer: Vec<u8>,
    filled: usize,
}

impl Input {
    pub fn bytes(&self) -> &[u8] {
        &self.buffer[..self.filled]
    }

    /// Returns the space for the next read.
    pub fn space(&mut self) -> &mut [u8] {
        let end = lengths(self.bytes()).map_or(0, |(_, total)| total + AHEAD_BYTES);
        let end = end.max(self.filled + AHEAD_BYTES).max(READ_BYTES);
        if self.buffer.len() < end {
            self.buffer.resize(end, 0);
        }
        &mut self.buffer[self.filled..end]
    }

    /// Adds the bytes that were read into [`Input::space`]. Returns true if they fill it.
    pub fn advance(&mut self, read: usize) -> bool {
        let is_full = read == self.space().len();
        self.filled += read;
        is_full
    }
}

/// The buffers that no connection holds.
#[derive(Default)]
pub(crate) struct ReadBuffers(Vec<Vec<u8>>);

impl ReadBuffers {
    /// Takes the rest that a connection has kept, and returns it in a buffer to read into.
    pub fn lend(&mut self, rest: &mut Input) -> Input {
        let rest = std::mem::take(rest);
        if rest.filled >= LARGE_BYTES {
            return rest;
        }
        let mut buffer = self.0.pop().unwrap_or_else(|| vec![0; READ_BYTES]);
        buffer[..rest.filled].copy_from_slice(rest.bytes());
        Input { buffer, filled: rest.filled }
    }

    /// Takes a lent buffer back, of which `used` bytes are handled. Returns the rest, for the connection to keep.
    pub fn take_back(&mut self, Input { mut buffer, filled }: Input, used: usize) -> Input {
        if filled - used < LARGE_BYTES {
            let rest = buffer[used..filled].to_vec();
            self.0.push(std::mem::replace(&mut buffer, rest));
        } else if used > 0 {
            buffer.copy_within(used..filled, 0);
        }
        Input { buffer, filled: filled - used }
    }
}
