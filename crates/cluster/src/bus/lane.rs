//! A lane: an ordered stream of frames in both directions that survives its connections. Control lanes and the data
//! lanes of the shards use it. It does not interpret the frames.
//!
//! A frame is a length (u32, big endian, of kind and body), a kind (one byte) and a body. Frames of kind [`KIND_MIN`]
//! and above are numbered implicitly. When a connection begins, each side reports the number of frames received from
//! the other ([`RESUME`]), then the number at which it continues ([`START`]). Received frames are acknowledged by their
//! number ([`ACK`]). Frames without an acknowledgement are kept and sent again on the next connection. While both ends
//! run, a broken connection therefore neither loses nor duplicates frames, within the limits of the lane.
//!
//! All outgoing frames lie in one queue: `[sent, not acknowledged … not sent …]`. The acknowledgement for the other
//! direction has a buffer of its own and is sent between two frames. It is updated while it waits, so that a peer that
//! sends but never reads cannot make it grow. No memory is allocated per small frame.

mod frame_queue;

use std::cmp::Ordering;

use bytes::Bytes;

use crate::id::Incarnation;
use crate::now::Now;
use crate::wire::ByteReader;
use frame_queue::FrameQueue;

/// The lowest frame kind that users of a lane may use.
pub const KIND_MIN: u8 = 16;
const ACK: u8 = 0;
const RESUME: u8 = 1;
const START: u8 = 2;

const HEADER: usize = 5;
/// Maximum capacity that the buffer for partial frames keeps while it is empty. Each shard has a lane from each peer.
const CAPACITY_KEPT: usize = 256 * 1024;
/// Number of received bytes after which an acknowledgement is sent at once.
const ACK_AFTER_BYTES: usize = 32 * 1024;
/// Delay of the acknowledgement of a received frame, in milliseconds.
const ACK_AFTER: u64 = 20;

/// The limits of a lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneLimits {
    /// Maximum total size of the buffered outgoing frames. [`Lane::push`] refuses a frame that would exceed this size,
    /// unless a quarter of the buffer is free: then it accepts a frame of any length.
    pub buffer_bytes_max: usize,
    /// Maximum length of a frame (kind and body), in either direction.
    pub frame_bytes_max: usize,
}

impl Default for LaneLimits {
    fn default() -> Self {
        Self { buffer_bytes_max: 8 * 1024 * 1024, frame_bytes_max: 16 * 1024 * 1024 }
    }
}

/// A protocol error of the other side. The connection must be closed; the next one resumes the lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LaneError {
    /// A frame is longer than the limit.
    FrameTooLong,
    /// A control frame of the lane is malformed or out of place.
    Malformed,
}

/// The lane has no capacity for the frame. It was not accepted, and is counted in [`Stats::refused`].
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LaneFull;

/// The state of the other end when a connection resumes the lane.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ResumeInfo {
    /// True if the other end of the lane is new: it has received none of the earlier frames.
    pub fresh: bool,
    /// Number of unacknowledged outgoing frames that were dropped because the other end has restarted.
    pub lost: u64,
}

/// A numbered frame that has arrived only in part.
#[derive(Debug, Clone, Copy)]
pub struct PartialFrame<'a> {
    /// The kind of the frame.
    pub kind: u8,
    /// The length of the whole body of the frame.
    pub length: usize,
    /// The part of the body that has arrived.
    pub body: &'a [u8],
}

/// The receiver of incoming frames.
pub trait FrameSink {
    /// Receives a numbered frame. Frames arrive in order, and exactly once.
    fn frame(&mut self, kind: u8, body: &[u8]);
    /// The connection is ready in this direction. Called before its first frame.
    fn resumed(&mut self, resumed: ResumeInfo) {
        let _ = resumed;
    }
}

/// Counters since the lane was created.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
pub struct Stats {
    /// Frames accepted by [`Lane::push`].
    pub pushed: u64,
    /// Frames refused for lack of capacity.
    pub refused: u64,
    /// Frames dropped because the other end has been replaced.
    pub lost: u64,
    /// Frames that the other end has dropped before they arrived here.
    pub missed: u64,
    /// Frames passed to the [`FrameSink`].
    pub received: u64,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, Default)]
enum ConnectionState {
    #[default]
    Down,
    /// The other side's [`RESUME`] has not arrived yet; frames wait.
    Resuming,
    Up,
}

/// One end of a lane. It outlives its connections.
#[derive(Debug, Default)]
pub struct Lane {
    limits: LaneLimits,
    /// The session id of this end of the lane. When it changes, the other side drops its state of the lane.
    epoch: u64,
    peer_epoch: Option<u64>,
    /// The incarnation of the peer that the frames are for.
    peer_incarnation: Incarnation,
    connection: ConnectionState,
    /// The bytes to write first on this connection.
    greeting: Vec<u8>,
    greeting_written: usize,
    /// Outgoing frames. Frames before `start` are acknowledged, and bytes before `written` have been written to the
    /// socket.
    buffer: FrameQueue,
    start: u64,
    written: u64,
    /// The start of the frame that is partly written to the socket. Equal to `written` if no frame is partly written.
    edge: u64,
    /// The acknowledgement that waits or is being written.
    ack: Vec<u8>,
    ack_written: usize,
    /// The number of the first frame at or after `start`.
    first: u64,
    /// The number of the next frame to be pushed.
    next: u64,
    /// The number of frames received, and the number acknowledged so far.
    received: u64,
    acknowledged: u64,
    unacknowledged_bytes: usize,
    ack_at: Option<u64>,
    /// The other side has sent [`START`] on this connection.
    started: bool,
    partial: Vec<u8>,
    stats: Stats,
}

impl Lane {
    /// Creates a lane to one peer. The epoch must differ from that of any earlier end of this lane. The incarnation of
    /// the process suffices if the lane lives as long as the process.
    pub fn new(epoch: u64, limits: LaneLimits) -> Self {
        Self { limits, epoch, ..Default::default() }
    }

    /// A connection is established and its handshake is complete.
    pub fn connected(&mut self) {
        self.connection = ConnectionState::Resuming;
        self.started = false;
        self.partial.clear();
        self.greeting.clear();
        self.greeting_written = 0;
        self.rewind_to_unacknowledged();

        let mut greeting = std::mem::take(&mut self.greeting);
        write_header(&mut greeting, RESUME, 24);
        greeting.extend_from_slice(&self.epoch.to_be_bytes());
        greeting.extend_from_slice(&self.peer_epoch.unwrap_or(0).to_be_bytes());
        greeting.extend_from_slice(&self.received.to_be_bytes());
        self.greeting = greeting;
    }

    /// Reports the current incarnation of the peer. If it is newer than the known one (`Greater`), the frames for the
    /// old process are dropped and its connection counts as lost and must be closed; frames pushed from now on are for
    /// the new process. If it is older (`Less`), the report is outdated.
    pub fn update_peer_incarnation(&mut self, incarnation: Incarnation) -> Ordering {
        let order = incarnation.cmp(&self.peer_incarnation);
        if order == Ordering::Greater {
            self.peer_incarnation = incarnation;
            self.disconnected();
            self.drop_frames();
            self.peer_epoch = None;
        }
        order
    }

    /// The connection is lost. Frames can still be pushed while there is capacity.
    pub fn disconnected(&mut self) {
        self.connection = ConnectionState::Down;
        self.partial = Vec::new();
        self.rewind_to_unacknowledged();
    }

    /// Sends all frames without an acknowledgement again on the next connection. The acknowledgement is dropped, since
    /// [`RESUME`] replaces it.
    fn rewind_to_unacknowledged(&mut self) {
        self.written = self.start;
        self.edge = self.start;
        self.ack.clear();
        self.ack_written = 0;
        self.ack_at = None;
    }

    /// Whether the connection is ready for frames.
    pub fn is_up(&self) -> bool {
        self.connection == ConnectionState::Up
    }

    /// Number of bytes that [`Self::push`] still accepts.
    pub fn capacity(&self) -> usize {
        self.limits.buffer_bytes_max.saturating_sub(self.unacknowledged_bytes())
    }

    /// Size of the frames that are not acknowledged yet.
    pub fn unacknowledged_bytes(&self) -> usize {
        (self.buffer.end() - self.start) as usize
    }

    /// Number of frames that are not acknowledged yet.
    pub fn unacknowledged_frames(&self) -> u64 {
        self.next - self.first
    }

    /// Number of pushed frames that are acknowledged or dropped. Equal to [`Stats::pushed`] if nothing is outstanding.
    pub fn acked_or_dropped_frames(&self) -> u64 {
        self.stats.pushed - self.unacknowledged_frames()
    }

    /// The frame and connection counters of this lane.
    pub fn stats(&self) -> Stats {
        self.stats
    }

    /// Whether there is capacity for a frame with a body of that length. A long frame needs only a quarter of the buffer to
    /// be free; otherwise it might wait forever on a busy lane.
    pub fn has_capacity_for(&self, length: usize) -> bool {
        self.capacity() >= self.limits.buffer_bytes_max / 4 || HEADER + length <= self.capacity()
    }

    /// Queues a frame, if there is capacity for it; see [`LaneLimits`].
    pub fn push(&mut self, kind: u8, body: &[u8]) -> Result<(), LaneFull> {
        self.push_with(kind, body.len(), |out| out.extend_from_slice(body))
    }

    /// Like [`Self::push`], for a body in two pieces.
    pub fn push_pieces(&mut self, kind: u8, body: [&[u8]; 2]) -> Result<(), LaneFull> {
        let length = body.iter().map(|piece| piece.len()).sum();
        self.push_with(kind, length, |out| body.iter().for_each(|piece| out.extend_from_slice(piece)))
    }

    /// Queues a frame whose body, of at most `length` bytes, is written in place by `write`.
    pub fn push_with(&mut self, kind: u8, length: usize, write: impl FnOnce(&mut Vec<u8>)) -> Result<(), LaneFull> {
        self.count_or_refuse_frame(kind, length)?;
        let out = self.buffer.buffer_for(HEADER + length);
        let at = out.len();
        write_header(out, kind, 0);
        write(out);
        let written = u32::try_from(out.len() - at - 4).unwrap_or(u32::MAX);
        debug_assert!(written as usize <= length + 1, "the body does not exceed the announced length");
        out[at..at + 4].copy_from_slice(&written.to_be_bytes());
        Ok(())
    }

    /// Like [`Self::push`], for a body whose `tail` is not copied. The lane holds it until the frame is acknowledged.
    pub fn push_shared(&mut self, kind: u8, head: &[u8], tail: Bytes) -> Result<(), LaneFull> {
        let length = head.len() + tail.len();
        self.count_or_refuse_frame(kind, length)?;
        let out = self.buffer.buffer_for(HEADER + head.len());
        write_header(out, kind, length as u32);
        out.extend_from_slice(head);
        self.buffer.close_chunk(tail);
        Ok(())
    }

    /// Counts a frame that is about to be queued, or refuses it.
    #[inline]
    fn count_or_refuse_frame(&mut self, kind: u8, length: usize) -> Result<(), LaneFull> {
        debug_assert!(kind >= KIND_MIN, "lower kinds are reserved for the lane");
        if !self.has_capacity_for(length) || length >= self.limits.frame_bytes_max {
            self.stats.refused += 1;
            return Err(LaneFull);
        }
        self.next += 1;
        self.stats.pushed += 1;
        Ok(())
    }

    /// Drops the oldest frame to free space while there is no connection, and returns its kind. The other side counts it in
    /// [`Stats::missed`] unless it has received it.
    pub fn drop_oldest(&mut self) -> Option<u8> {
        let (kind, _) = self.frames().next().filter(|_| self.connection == ConnectionState::Down)?;
        self.start = self.buffer.frame_end(self.start);
        self.first += 1;
        self.buffer.drop_before(self.start);
        self.rewind_to_unacknowledged();
        Some(kind)
    }

    /// Kind and body of the frames that are not acknowledged yet, the oldest first.
    /// The second piece of a body is the tail of [`Self::push_shared`].
    pub fn frames(&self) -> impl Iterator<Item = (u8, [&[u8]; 2])> {
        self.buffer.frames(self.start)
    }

    /// The next bytes for the socket. The caller reports with [`Self::wrote`] how many were written, before any other
    /// call, and then asks again.
    pub fn to_write(&self) -> &[u8] {
        self.pieces_to_write().next().unwrap_or_default()
    }

    /// Like [`Self::to_write`], but returns all pieces that may go into one vectored write.
    pub fn pieces_to_write(&self) -> impl Iterator<Item = &[u8]> {
        let (own, end) = match self.connection {
            ConnectionState::Down => (None, 0),
            _ if self.greeting_written < self.greeting.len() => (Some(&self.greeting[self.greeting_written..]), 0),
            ConnectionState::Resuming => (None, 0),
            ConnectionState::Up if self.is_writing_ack() => (Some(&self.ack[self.ack_written..]), 0),
            ConnectionState::Up if !self.ack.is_empty() => (None, self.buffer.frame_end(self.edge)),
            ConnectionState::Up => (None, self.buffer.end()),
        };
        own.into_iter().chain(self.buffer.pieces(self.written..end))
    }

    /// Whether there are bytes for the socket.
    #[inline]
    pub fn has_output(&self) -> bool {
        (self.is_up() && (self.written < self.buffer.end() || !self.ack.is_empty()))
            || (self.connection != ConnectionState::Down && self.greeting_written < self.greeting.len())
    }

    /// Whether the acknowledgement is to be written now: there is one, and no frame is partly written.
    fn is_writing_ack(&self) -> bool {
        !self.ack.is_empty() && self.written == self.edge
    }

    /// Number of bytes that are buffered of a partly received frame.
    pub fn partial_frame_bytes(&self) -> usize {
        self.partial.len()
    }

    /// The partly received frame. The caller may read its rest into another buffer, and then call
    /// [`Self::complete_partial_frame`].
    pub fn partial_frame(&self) -> Option<PartialFrame<'_>> {
        let (&[length @ .., kind], body) = self.partial.split_first_chunk::<HEADER>()?;
        let length = (u32::from_be_bytes(length) as usize).checked_sub(1)?;
        (kind >= KIND_MIN && self.is_up() && self.started).then_some(PartialFrame { kind, length, body })
    }

    /// Counts the frame of [`Self::partial_frame`] as received. `take` gets the beginning of its body. [`Self::receive`] has
    /// to follow, with the bytes after the frame.
    pub fn complete_partial_frame(&mut self, now: Now, take: impl FnOnce(&[u8])) {
        let Some(PartialFrame { length, body, .. }) = self.partial_frame() else { return };
        take(body);
        self.partial.clear();
        self.count_received(HEADER + length, now);
    }

    /// Reports that the socket has accepted this many bytes of [`Self::to_write`].
    pub fn wrote(&mut self, bytes: usize) {
        if self.greeting_written < self.greeting.len() {
            self.greeting_written += bytes;
            debug_assert!(self.greeting_written <= self.greeting.len());
            return;
        }
        if self.is_writing_ack() {
            self.ack_written += bytes;
            debug_assert!(self.ack_written <= self.ack.len());
            if self.ack_written == self.ack.len() {
                self.ack.clear();
                self.ack_written = 0;
                if self.ack_at.is_none() {
                    self.acknowledge();
                }
            }
            return;
        }
        self.written += bytes as u64;
        debug_assert!(self.written <= self.buffer.end());
        if self.written == self.buffer.end() {
            // Fast path: the write ended at a frame boundary, so no scan for the last boundary is needed.
            self.edge = self.written;
        }
        while self.edge < self.written {
            let end = self.buffer.frame_end(self.edge);
            if end > self.written {
                break;
            }
            self.edge = end;
        }
    }

    /// Processes bytes from the socket and passes the complete frames to `sink`.
    ///
    /// # Errors
    /// The connection must be closed, and [`Self::disconnected`] must still be called.
    pub fn receive(&mut self, bytes: &[u8], now: Now, sink: &mut impl FrameSink) -> Result<(), LaneError> {
        let mut input = bytes;
        if !self.partial.is_empty() {
            input = self.receive_rest_of_frame(input, now, sink)?;
        }
        while let Some(length) = self.frame_length(input)? {
            if input.len() < length {
                break;
            }
            let (frame, rest) = input.split_at(length);
            self.handle_frame(frame, now, sink)?;
            input = rest;
        }
        self.partial.extend_from_slice(input);
        if self.unacknowledged_bytes >= ACK_AFTER_BYTES {
            self.acknowledge();
        }
        Ok(())
    }

    /// Queues a due acknowledgement. To be called when [`Self::wake_at`] has come.
    pub fn expire(&mut self, now: Now) {
        if self.ack_at.is_some_and(|at| at <= now.at) {
            self.acknowledge();
        }
    }

    /// The time at which [`Self::expire`] is to be called, by the clock of [`Now::at`].
    pub fn wake_at(&self) -> Option<u64> {
        self.ack_at
    }

    /// Acknowledges all received frames now.
    pub fn acknowledge(&mut self) {
        self.ack_at = None;
        if self.ack_written > 0 {
            // The previous acknowledgement is partly written. `wrote` calls this function again after it.
            return;
        }
        self.unacknowledged_bytes = 0;
        if self.connection == ConnectionState::Up && self.acknowledged < self.received {
            self.acknowledged = self.received;
            self.ack.clear();
            write_header(&mut self.ack, ACK, 8);
            self.ack.extend_from_slice(&self.received.to_be_bytes());
        }
    }

    /// Completes a partly received frame. Returns the rest of the input.
    fn receive_rest_of_frame<'a>(
        &mut self,
        mut input: &'a [u8],
        now: Now,
        sink: &mut impl FrameSink,
    ) -> Result<&'a [u8], LaneError> {
        while self.partial.len() < 4 {
            let Some((byte, rest)) = input.split_first() else { return Ok(input) };
            self.partial.push(*byte);
            input = rest;
        }
        let length = self.frame_length(&self.partial)?.expect("the length is complete");
        let missing = (length - self.partial.len()).min(input.len());
        self.partial.extend_from_slice(&input[..missing]);
        if self.partial.len() == length {
            let frame = std::mem::take(&mut self.partial);
            let result = self.handle_frame(&frame, now, sink);
            if frame.capacity() <= CAPACITY_KEPT {
                self.partial = frame;
                self.partial.clear();
            }
            result?;
        }
        Ok(&input[missing..])
    }

    fn frame_length(&self, input: &[u8]) -> Result<Option<usize>, LaneError> {
        let Some(length) = ByteReader(input).u32() else { return Ok(None) };
        let length = length as usize;
        if length == 0 {
            return Err(LaneError::Malformed);
        }
        if length > self.limits.frame_bytes_max {
            return Err(LaneError::FrameTooLong);
        }
        Ok(Some(4 + length))
    }

    fn handle_frame(&mut self, frame: &[u8], now: Now, sink: &mut impl FrameSink) -> Result<(), LaneError> {
        let (kind, body) = (frame[4], &frame[HEADER..]);
        match (kind, self.connection) {
            (RESUME, ConnectionState::Resuming) => self.handle_resume(body, sink),
            (START, ConnectionState::Up) if !self.started => self.handle_start(body),
            (ACK, ConnectionState::Up) => {
                let count = ByteReader(body).u64().ok_or(LaneError::Malformed)?;
                if count > self.next {
                    return Err(LaneError::Malformed);
                }
                self.drop_acknowledged(count);
                Ok(())
            }
            (KIND_MIN.., ConnectionState::Up) if self.started => {
                self.count_received(frame.len(), now);
                sink.frame(kind, body);
                Ok(())
            }
            // A control frame of a later version: skipped and not counted.
            (START..KIND_MIN, ConnectionState::Up) if kind != START => Ok(()),
            _ => Err(LaneError::Malformed),
        }
    }

    #[inline]
    fn count_received(&mut self, bytes: usize, now: Now) {
        self.received += 1;
        self.unacknowledged_bytes += bytes;
        self.stats.received += 1;
        self.ack_at.get_or_insert(now.at + ACK_AFTER);
    }

    fn handle_resume(&mut self, body: &[u8], sink: &mut impl FrameSink) -> Result<(), LaneError> {
        let mut reader = ByteReader(body);
        let (Some(epoch), Some(known), Some(received)) = (reader.u64(), reader.u64(), reader.u64()) else {
            return Err(LaneError::Malformed);
        };
        let mut resumed = ResumeInfo { fresh: self.peer_epoch != Some(epoch), lost: 0 };
        if resumed.fresh {
            if self.peer_epoch.is_some() {
                resumed.lost = self.drop_frames();
            }
            self.peer_epoch = Some(epoch);
            self.received = 0;
            self.acknowledged = 0;
        }
        // The peer's count of received frames is valid only if it refers to the current epoch of this end.
        if known == self.epoch {
            if received > self.next {
                // The other side has received more frames than this end ever sent, so this host was restored from a VM
                // snapshot. A new epoch makes the other side treat this end as new on the next connection.
                self.epoch = self.epoch.wrapping_add(1);
                return Err(LaneError::Malformed);
            }
            self.edge = self.buffer.end();
            self.drop_acknowledged(received);
        }
        self.written = self.start;
        self.edge = self.start;
        self.connection = ConnectionState::Up;
        let first = self.first;
        write_header(&mut self.greeting, START, 8);
        self.greeting.extend_from_slice(&first.to_be_bytes());
        sink.resumed(resumed);
        Ok(())
    }

    /// Drops all frames, because their receiver is gone. Returns their number.
    fn drop_frames(&mut self) -> u64 {
        let lost = self.next - self.first;
        self.stats.lost += lost;
        (self.written, self.edge) = (self.buffer.end(), self.buffer.end());
        self.drop_acknowledged(self.next);
        lost
    }

    fn handle_start(&mut self, body: &[u8]) -> Result<(), LaneError> {
        let first = ByteReader(body).u64().ok_or(LaneError::Malformed)?;
        // The peer may skip frames that it has dropped, but must never go back before frames that were received.
        if first < self.received {
            return Err(LaneError::Malformed);
        }
        self.stats.missed += first - self.received;
        self.received = first;
        self.acknowledged = first;
        self.started = true;
        Ok(())
    }

    /// Drops the written frames with numbers below `count`.
    fn drop_acknowledged(&mut self, count: u64) {
        if count == self.next && self.edge == self.buffer.end() {
            // Fast path: all written frames are acknowledged, so no scan of the frames is needed.
            (self.start, self.first) = (self.edge, count);
        }
        while self.start < self.edge && self.first < count {
            self.start = self.buffer.frame_end(self.start);
            self.first += 1;
        }
        self.buffer.drop_before(self.start);
    }
}

fn write_header(out: &mut Vec<u8>, kind: u8, length: u32) {
    out.extend_from_slice(&(length + 1).to_be_bytes());
    out.push(kind);
}

#[cfg(test)]
#[path = "lane/tests.rs"]
mod tests;
