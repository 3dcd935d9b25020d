//! Datagrams of a device that wait, in their order, for its login, the broker or the disk.

use std::collections::VecDeque;

/// The overhead that is added to the length of each datagram when memory is counted.
const ENTRY_BYTES: usize = 32;
const BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
pub struct Backlog {
    datagrams: VecDeque<Box<[u8]>>,
    bytes: usize,
}

impl Backlog {
    /// Returns false if the backlog is full.
    pub fn push(&mut self, datagram: &[u8]) -> bool {
        let bytes = self.bytes + ENTRY_BYTES + datagram.len();
        if bytes <= BYTES_MAX {
            self.datagrams.push_back(datagram.into());
            self.bytes = bytes;
        }
        bytes <= BYTES_MAX
    }

    pub fn first(&self) -> Option<&[u8]> {
        self.datagrams.front().map(|datagram| &**datagram)
    }

    pub fn pop(&mut self) -> Option<Box<[u8]>> {
        self.datagrams.pop_front().inspect(|datagram| self.bytes -= ENTRY_BYTES + datagram.len())
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}
