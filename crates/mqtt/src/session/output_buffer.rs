//! The output of one connection. Small packets are copied into one buffer. Large payloads are referenced and never
//! copied.

use std::collections::VecDeque;
use std::io::IoSlice;

use crate::{Message, Reason};

/// Minimum size of a payload that is held by reference. Copying a smaller payload is cheaper than writing another slice.
pub const LARGE_PAYLOAD_BYTES: usize = 1024;

/// Number of written bytes that may remain at the start of the buffer before it is compacted.
const WRITTEN_BYTES_MAX: usize = 16 << 10;

/// Bytes that wait to be written to one connection. An empty buffer uses no heap memory.
#[derive(Debug, Default)]
pub struct OutputBuffer {
    /// All bytes except large payloads, in order.
    small: Vec<u8>,
    /// Number of bytes at the start of `small` that are already written. Compaction removes them once they are many.
    written: u32,
    large: Option<Box<LargePayloads>>,
    close: Option<CloseCause>,
}

/// Large payloads in the order of sending.
#[derive(Debug, Default)]
struct LargePayloads {
    /// Messages with their positions in `small`: each payload is written just before the byte at its position.
    payloads: VecDeque<(usize, Message)>,
    /// Number of bytes of the first payload that are already written.
    written: usize,
    /// Total number of bytes that are not written yet.
    unwritten: usize,
}

/// The cause for closing a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CloseCause {
    /// The client has sent a DISCONNECT.
    ByClient,
    /// The server closes the connection.
    ByServer(Reason),
}

impl OutputBuffer {
    /// Appends a packet that `write` encodes. Does nothing after [`OutputBuffer::close`].
    pub fn append_packet(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        self.append_packet_within(usize::MAX, write);
    }

    /// Appends a packet of at most `bytes_max` bytes. Returns false if it is larger, and then appends nothing.
    pub(super) fn append_packet_within(&mut self, bytes_max: usize, write: impl FnOnce(&mut Vec<u8>)) -> bool {
        if self.close.is_some() {
            return true;
        }
        let before = self.small.len();
        write(&mut self.small);
        let count = self.small.len() - before;
        if count > bytes_max {
            self.small.truncate(before);
            return false;
        }
        true
    }

    /// Appends a PUBLISH. `head` encodes everything before the payload. A large payload is referenced if `message`
    /// contains it.
    #[inline(always)]
    pub(super) fn append_publish(
        &mut self,
        head: impl FnOnce(&mut Vec<u8>),
        payload: &[u8],
        message: Option<&Message>,
    ) {
        if self.close.is_some() {
            return;
        }
        head(&mut self.small);
        match message {
            Some(message) if payload.len() >= LARGE_PAYLOAD_BYTES => self.append_payload_by_ref(message),
            _ => self.small.extend_from_slice(payload),
        }
    }

    /// Appends a cached packet. `id` is the packet identifier and its position in the packet. `large` has the payload
    /// if it is not part of `packet`.
    #[inline(always)]
    pub(super) fn append_cached_packet(&mut self, packet: &[u8], id: Option<(usize, u16)>, large: Option<&Message>) {
        if self.close.is_some() {
            return;
        }
        let before = self.small.len();
        self.small.extend_from_slice(packet);
        if let Some((at, id)) = id
            && let Some(place) = self.small.get_mut(before + at..before + at + 2)
        {
            place.copy_from_slice(&id.to_be_bytes());
        }
        if let Some(message) = large {
            self.append_payload_by_ref(message);
        }
    }

    /// Appends by reference the encoded packets that are stored as the payload of `packets`.
    pub(super) fn append_shared(&mut self, packets: &Message) {
        if self.close.is_none() {
            self.append_payload_by_ref(packets);
        }
    }

    /// Appends the payload of a message by reference.
    fn append_payload_by_ref(&mut self, message: &Message) {
        let place = self.small.len();
        let large = self.large.get_or_insert_default();
        large.payloads.push_back((place, message.clone()));
        large.unwritten += message.payload().len();
    }

    /// Marks the connection to be closed after all bytes are written. If called more than once, the first cause is kept.
    pub fn close(&mut self, close: CloseCause) {
        self.close.get_or_insert(close);
    }

    /// Returns the cause if the connection has to be closed after all bytes are written.
    pub fn close_cause(&self) -> Option<CloseCause> {
        self.close
    }

    /// Returns whether all bytes are written.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Returns the number of bytes that are not written yet.
    pub fn len(&self) -> usize {
        self.len_without_large_payloads() + self.large.as_ref().map_or(0, |large| large.unwritten)
    }

    /// Returns the number of unwritten bytes, excluding large payloads.
    pub fn len_without_large_payloads(&self) -> usize {
        self.small.len() - self.written as usize
    }

    /// Fills `pieces` with the next unwritten data, at most `left` bytes. Returns the number of slices; no slice is empty.
    pub fn fill_io_slices<'a>(&'a self, pieces: &mut [IoSlice<'a>], mut left: usize) -> usize {
        let mut count = 0;
        // A `for` loop would keep the state of the nested iterators in memory, which takes more instructions.
        self.unwritten_slices().try_for_each(|bytes| {
            let slot = pieces.get_mut(count).filter(|_| left > 0)?;
            *slot = IoSlice::new(&bytes[..bytes.len().min(left)]);
            (left, count) = (left - slot.len(), count + 1);
            Some(())
        });
        count
    }

    /// Iterates over all unwritten bytes. No slice is empty.
    pub fn unwritten_slices(&self) -> impl Iterator<Item = &[u8]> {
        let mut from = self.written as usize;
        let mut skip = self.large.as_ref().map_or(0, |l| l.written);
        let payloads = self.large.iter().flat_map(|l| l.payloads.iter());
        let before_and_payload = payloads.flat_map(move |(place, message)| {
            let before = &self.small[from..*place];
            let payload = &message.payload()[skip..];
            (from, skip) = (*place, 0);
            [before, payload]
        });
        let last = self.large.as_ref().and_then(|l| l.payloads.back()).map_or(self.written as usize, |(p, _)| *p);
        before_and_payload.chain([&self.small[last..]]).filter(|piece| !piece.is_empty())
    }

    /// Removes `count` bytes that are written. Frees the buffers once they are empty.
    pub fn advance(&mut self, count: usize) {
        let waiting = self.len();
        let mut left = count.min(waiting);
        if left == waiting {
            self.small = Vec::new();
            self.written = 0;
            self.large = None;
            return;
        }
        while let Some(large) = &mut self.large {
            let Some((place, message)) = large.payloads.front() else {
                self.large = None;
                break;
            };
            let small = left.min(place - self.written as usize);
            self.written += small as u32;
            left -= small;
            let payload = left.min(message.payload().len() - large.written);
            left -= payload;
            large.written += payload;
            large.unwritten -= payload;
            if (self.written as usize) < *place || large.written < message.payload().len() {
                break;
            }
            large.payloads.pop_front();
            large.written = 0;
        }
        self.written += left as u32;
        self.compact();
    }

    /// Removes written bytes from the start of the buffer. Without this the buffer would grow as long as a slow client
    /// always has unread data.
    fn compact(&mut self) {
        if (self.written as usize) < WRITTEN_BYTES_MAX || (self.written as usize) < self.small.len() / 2 {
            return;
        }
        // One written byte stays, to show that the buffer may begin within a packet.
        let removed = self.written as usize - 1;
        self.small.drain(..removed);
        for (place, _) in self.large.iter_mut().flat_map(|l| l.payloads.iter_mut()) {
            *place -= removed;
        }
        self.written = 1;
    }

    /// Lends an empty buffer to the connection, so that a busy connection does not allocate in each event loop iteration.
    pub fn lend_buffer(&mut self, buffer: Vec<u8>) {
        if self.small.capacity() == 0 {
            self.small = buffer;
        }
    }

    /// Takes the lent buffer back after all bytes are written, and returns it empty.
    pub fn reclaim_buffer(&mut self) -> Vec<u8> {
        let mut buffer = std::mem::take(&mut self.small);
        self.written = 0;
        self.large = None;
        buffer.clear();
        buffer
    }

    /// Returns the unwritten bytes if they are contiguous.
    pub fn as_contiguous_slice(&self) -> Option<&[u8]> {
        self.large.is_none().then(|| &self.small[self.written as usize..])
    }

    /// Takes all unwritten bytes as a copy. Intended for tests and simulated networks.
    pub fn take_bytes(&mut self) -> Vec<u8> {
        let mut all = Vec::with_capacity(self.len());
        for piece in self.unwritten_slices() {
            all.extend_from_slice(piece);
        }
        self.advance(all.len());
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Epoch, MessageRef, Properties, QoS};

    fn message(payload: &[u8]) -> Message {
        let view = MessageRef {
            topic: "t",
            payload,
            properties: Properties::NONE,
            qos: QoS::AtMostOnce,
            retain: false,
            created: Epoch(0),
            expiry: None,
            publisher: b"",
        };
        view.to_message()
    }

    /// Appends small packets and large payloads in turn.
    fn mixed(out: &mut OutputBuffer, expected: &mut Vec<u8>, rounds: usize) {
        for round in 0..rounds {
            let payload = vec![round as u8; if round % 3 == 1 { 2000 } else { 20 }];
            out.append_packet(|bytes| bytes.extend_from_slice(b"ack"));
            out.append_publish(|bytes| bytes.extend_from_slice(b"head"), &payload, Some(&message(&payload)));
            expected.extend_from_slice(b"ackhead");
            expected.extend_from_slice(&payload);
        }
    }

    #[test]
    fn partial_writes_of_any_size_keep_the_order_of_bytes() {
        for step in [1, 2, 3, 7, 100, 1023, 4096, usize::MAX] {
            let (mut out, mut expected, mut got) = (OutputBuffer::default(), Vec::new(), Vec::new());
            mixed(&mut out, &mut expected, 9);
            assert_eq!(out.len(), expected.len());
            while !out.is_empty() {
                let mut pieces = [IoSlice::new(&[]); 5];
                let count = out.fill_io_slices(&mut pieces, step);
                assert!(count > 0 && pieces[..count].iter().all(|p| !p.is_empty()));
                let before = got.len();
                got.extend(pieces[..count].iter().flat_map(|p| p.iter().copied()));
                assert!(got.len() - before <= step);
                out.advance(got.len() - before);
                if got.len() == 2100 {
                    mixed(&mut out, &mut expected, 4);
                }
            }
            assert_eq!(got, expected, "step {step}");
            assert_eq!((out.small.capacity(), out.large.is_none()), (0, true));
        }
    }

    #[test]
    fn written_bytes_do_not_accumulate_for_a_slow_client() {
        let mut out = OutputBuffer::default();
        for _ in 0..10_000 {
            out.append_packet(|bytes| bytes.extend_from_slice(&[0; 100]));
            if out.len() > 1000 {
                out.advance(100);
            }
        }
        assert!(out.small.len() < 2 * WRITTEN_BYTES_MAX + 2000, "{}", out.small.len());
    }

    #[test]
    fn packets_after_the_close_and_packets_that_are_too_large_are_not_appended() {
        let mut out = OutputBuffer::default();
        assert!(!out.append_packet_within(2, |bytes| bytes.extend_from_slice(b"abc")));
        assert!(out.is_empty());
        out.append_packet(|bytes| bytes.extend_from_slice(b"abc"));
        out.close(CloseCause::ByServer(Reason::ProtocolError));
        out.close(CloseCause::ByClient);
        out.append_packet(|bytes| bytes.extend_from_slice(b"late"));
        assert_eq!(out.as_contiguous_slice(), Some(&b"abc"[..]));
        assert_eq!(out.take_bytes(), b"abc");
        assert_eq!(out.close_cause(), Some(CloseCause::ByServer(Reason::ProtocolError)));
    }

    #[test]
    fn a_reclaimed_buffer_is_empty_and_keeps_its_capacity() {
        let mut out = OutputBuffer::default();
        out.lend_buffer(Vec::with_capacity(500));
        out.append_packet(|bytes| bytes.extend_from_slice(b"abc"));
        let buffer = out.reclaim_buffer();
        assert_eq!((buffer.len(), buffer.capacity(), out.len()), (0, 500, 0));
    }
}
