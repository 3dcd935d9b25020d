//! The outgoing frames of a lane. Small frames are copied into chunks, and a large frame may end with shared bytes. A
//! position counts all bytes that the queue has ever had. Old frames are removed without moving the others.

use std::collections::VecDeque;
use std::ops::Range;

use bytes::Bytes;

use crate::wire::ByteReader;

/// A chunk takes further frames up to this size.
const CHUNK_BYTES: usize = 128 * 1024;

#[derive(Debug, Default)]
pub(super) struct FrameQueue {
    closed: VecDeque<Chunk>,
    /// The last chunk, to which new frames are appended. It has no shared tail.
    open: Chunk,
}

/// A buffer of whole frames.
#[derive(Debug, Default)]
struct Chunk {
    start: u64,
    bytes: Vec<u8>,
    /// The rest of the last frame, shared instead of copied.
    tail: Bytes,
}

impl FrameQueue {
    /// The position after the last frame.
    pub fn end(&self) -> u64 {
        self.open.start + self.open.bytes.len() as u64
    }

    /// Returns the buffer to which a frame of at most this length is appended.
    #[inline]
    pub fn buffer_for(&mut self, length: usize) -> &mut Vec<u8> {
        if self.open.bytes.len() + length > CHUNK_BYTES && !self.open.bytes.is_empty() {
            self.close_chunk(Bytes::new());
            self.open.bytes.reserve(CHUNK_BYTES.max(length));
        }
        &mut self.open.bytes
    }

    /// Ends the last frame with the shared bytes `tail`, and begins a new chunk.
    pub fn close_chunk(&mut self, tail: Bytes) {
        let next = Chunk { start: self.end() + tail.len() as u64, ..Chunk::default() };
        self.closed.push_back(Chunk { tail, ..std::mem::replace(&mut self.open, next) });
    }

    /// The end of the frame that begins at `at`.
    #[inline]
    pub fn frame_end(&self, at: u64) -> u64 {
        let chunk = if at >= self.open.start { &self.open } else { &self.closed[self.chunk_index_at(at)] };
        ByteReader(chunk.bytes_from(at)).u32().map_or(at, |length| at + 4 + u64::from(length))
    }

    /// The bytes in a range of positions, as non-empty slices.
    pub fn pieces(&self, Range { start, end }: Range<u64>) -> impl Iterator<Item = &[u8]> {
        let chunks = self.chunks_from(start).take_while(move |chunk| chunk.start < end);
        let all = chunks.flat_map(|chunk| {
            [(chunk.start, &chunk.bytes[..]), (chunk.start + chunk.bytes.len() as u64, &chunk.tail[..])]
        });
        all.filter_map(move |(at, bytes)| {
            let [from, to] = [start, end].map(|edge| (edge.saturating_sub(at) as usize).min(bytes.len()));
            (from < to).then(|| &bytes[from..to])
        })
    }

    /// Kind and body of the frame that begins at `at`, and of all later ones.
    pub fn frames(&self, at: u64) -> impl Iterator<Item = (u8, [&[u8]; 2])> {
        self.chunks_from(at).flat_map(move |chunk| {
            let mut reader = ByteReader(chunk.bytes_from(at));
            std::iter::from_fn(move || {
                let length = reader.u32()? as usize;
                let copied = reader.take(length.min(reader.0.len()))?;
                let (kind, body) = copied.split_first()?;
                Some((*kind, [body, &chunk.tail[..length - copied.len()]]))
            })
        })
    }

    /// Drops the frames before a position. An empty queue keeps one chunk.
    pub fn drop_before(&mut self, at: u64) {
        while self.closed.pop_front_if(|chunk| chunk.end() <= at).is_some() {}
        if at == self.end() {
            self.open.start = at;
            self.open.bytes.clear();
            self.open.bytes.shrink_to(2 * CHUNK_BYTES);
        }
    }

    /// Bytes that the queue has allocated.
    #[cfg(test)]
    pub fn capacity(&self) -> usize {
        self.chunks_from(0).map(|chunk| chunk.bytes.capacity()).sum()
    }

    fn chunk_index_at(&self, at: u64) -> usize {
        self.closed.partition_point(|chunk| chunk.end() <= at)
    }

    fn chunks_from(&self, at: u64) -> impl Iterator<Item = &Chunk> {
        self.closed.range(self.chunk_index_at(at)..).chain([&self.open])
    }
}

impl Chunk {
    fn end(&self) -> u64 {
        self.start + (self.bytes.len() + self.tail.len()) as u64
    }

    fn bytes_from(&self, at: u64) -> &[u8] {
        &self.bytes[at.saturating_sub(self.start) as usize..]
    }
}
