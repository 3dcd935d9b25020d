//! Reads frames from a data lane. Small frames pass through the shard's read buffer. A large frame is read directly into its
//! final buffer (decisions/speed.md#large-messages-between-nodes).

use std::io::{self, Read};
use std::os::fd::AsFd;

use cluster::NodeId;
use cluster::bus::lane::{FrameSink, Lane, LaneError};
use consensus::Bytes;
use mqtt::Message;
use mqtt::message::IN_PLACE_BYTES_MIN;
use net::fill_buffer::FillBuffer;
use net::wire::{Wire, retry_on_interrupt};

use crate::shard::frame_batch::FrameBatch;
use control::wire_ids::{FRAME_FORWARD, FRAME_REPLICA};

/// Maximum size of a frame whose buffer is allocated in advance. The buffer of a longer frame grows as its bytes arrive.
const IN_PLACE_BYTES_MAX: usize = 16 << 20;
/// Number of bytes to read past the end of a large frame. Small, because the start of another large frame must be copied.
const LOOK_AHEAD_BYTES: usize = 4 << 10;

/// The state of one connection between its reads.
#[derive(Default)]
pub(super) struct LaneReader {
    large: Option<LargeFrame>,
    expects_large: bool,
}

/// A large frame that has partly arrived.
struct LargeFrame {
    kind: u8,
    /// Number of body bytes that precede `rest`. These bytes stay in the lane's own buffer.
    head_bytes: usize,
    rest: FillBuffer,
}

/// The outcome of a read.
pub(super) struct ReadOutcome {
    pub bytes: usize,
    /// Bytes that went into the buffer of the shard.
    pub buffered: usize,
    /// True if the read returned fewer bytes than there was room for.
    pub is_short: bool,
}

/// Collects the frames of a lane.
pub(super) struct FrameCollector<'a> {
    pub forwarded: &'a mut FrameBatch,
    pub from: Option<NodeId>,
    pub replica: &'a mut Vec<(NodeId, Bytes)>,
}

impl FrameSink for FrameCollector<'_> {
    fn frame(&mut self, kind: u8, body: &[u8]) {
        if kind == FRAME_FORWARD {
            self.forwarded.push([body, &[]]);
        } else if kind == FRAME_REPLICA {
            self.replica.extend(self.from.map(|from| (from, Bytes::copy_from_slice(body))));
        }
    }
}

impl LaneReader {
    /// Reads once, up to about the size of `buffer`. The caller must then call [`LaneReader::receive`].
    pub fn read(&mut self, wire: &mut Wire, buffer: &mut [u8]) -> io::Result<ReadOutcome> {
        let Some(LargeFrame { rest, .. }) = &mut self.large else {
            let most = if self.expects_large { LOOK_AHEAD_BYTES } else { buffer.len() };
            let bytes = wire.read(&mut buffer[..most])?;
            self.expects_large &= bytes < most;
            return Ok(ReadOutcome { bytes, buffered: bytes, is_short: bytes < most });
        };
        let (missing, most) = (rest.remaining_len(), buffer.len());
        let bytes = match wire {
            Wire::Plain(socket) => {
                retry_on_interrupt(|| rest.receive(socket.as_fd(), most, &mut buffer[..LOOK_AHEAD_BYTES]))?
            }
            _ => rest.read_with(most, |space| wire.read(space))?,
        };
        let capacity = if missing <= most { missing + LOOK_AHEAD_BYTES } else { most };
        Ok(ReadOutcome { bytes, buffered: bytes.saturating_sub(missing), is_short: bytes < capacity })
    }

    /// Passes on the frames that a read has completed.
    pub fn receive(
        &mut self,
        lane: &mut Lane,
        buffered: &[u8],
        now: cluster::Now,
        frames: &mut FrameCollector<'_>,
    ) -> Result<(), LaneError> {
        if let Some(large) = self.large.take_if(|large| large.rest.remaining_len() == 0) {
            lane.complete_partial_frame(now, |begun| large.deliver_to(begun, frames));
        }
        if self.large.is_none() {
            let before = lane.stats().received;
            lane.receive(buffered, now, frames)?;
            self.large = frames.from.and_then(|_| LargeFrame::from_incomplete_frame(lane));
            let average = buffered.len().checked_div((lane.stats().received - before) as usize);
            self.expects_large |= self.large.is_some() || average >= Some(IN_PLACE_BYTES_MIN);
        }
        Ok(())
    }

    /// Returns the bytes that are allocated for an incomplete frame.
    pub fn incomplete_frame_bytes(&self, lane: &Lane) -> usize {
        lane.partial_frame_bytes()
            + self.large.as_ref().and_then(|_| lane.partial_frame()).map_or(0, |begun| begun.length)
    }
}

impl LargeFrame {
    fn from_incomplete_frame(lane: &Lane) -> Option<LargeFrame> {
        let begun =
            lane.partial_frame().filter(|begun| (IN_PLACE_BYTES_MIN..=IN_PLACE_BYTES_MAX).contains(&begun.length))?;
        let head_bytes = match begun.kind {
            FRAME_FORWARD => broker::frame_message_offset(&begun.body[..begun.body.len().min(LOOK_AHEAD_BYTES)])?,
            FRAME_REPLICA => 0,
            _ => return None,
        };
        let mut rest = FillBuffer::new(begun.length - head_bytes);
        rest.extend(&begun.body[head_bytes..]);
        Some(LargeFrame { kind: begun.kind, head_bytes, rest })
    }

    fn deliver_to(self, begun: &[u8], frames: &mut FrameCollector<'_>) {
        let (head, rest) = (&begun[..self.head_bytes], self.rest.finish().expect("no byte is missing"));
        if self.kind == FRAME_REPLICA {
            return frames.replica.extend(frames.from.map(|from| (from, Bytes::from_owner(rest))));
        }
        match Message::from_buffer(rest) {
            Ok(message) => frames.forwarded.push_shared(head, message),
            // The message is invalid, so pass on only the frame head. The broker counts such a frame as malformed.
            Err(_) => frames.forwarded.push([head, &[]]),
        }
    }
}
