//! One data lane with its connection.

use std::io::{self, IoSlice, Write};

use broker::routing::routes::Destination;
use broker::sessions::handoff::registry::AbsenceReason;
use cluster::bus::lane::{Lane, LaneError};
use cluster::{Incarnation, NodeId};
use mio::Token;
use net::wire::Wire;

use super::FREE_BYTES_MIN;
use super::reader::{FrameCollector, LaneReader};

/// Maximum number of slices in one vectored write.
const PIECES_MAX: usize = 16;

/// A data lane and its connection.
pub(super) struct DataLane {
    pub peer: Destination,
    /// The sender of an incoming lane as (node, incarnation, lane number); `None` for an outgoing lane.
    pub from: Option<(NodeId, Incarnation, u16)>,
    pub lane: Lane,
    /// The name of the peer of an outgoing lane, for alarms.
    pub name: String,
    /// The reason why the peer of an outgoing lane is down; `None` while the peer is up.
    pub absence: Option<AbsenceReason>,
    pub wire: Option<Wire>,
    pub reader: LaneReader,
    /// The peer has closed the connection.
    pub has_ended: bool,
    pub readable: bool,
    pub writable: bool,
    /// The last time at which the socket accepted bytes.
    pub written_at: u64,
    pub token: Token,
    /// The control thread wants to know whether the peer is alive.
    pub is_alive_asked: bool,
    /// The number of one sampled frame and the time at which it was queued, used to measure the acknowledgement lag.
    pub mark: Option<(u64, cluster::Now)>,
}

impl DataLane {
    /// Samples the last queued frame for the lag measurement, unless an earlier sample is still unacknowledged.
    pub fn update_lag_sample(&mut self, now: cluster::Now) {
        if self.mark.is_none_or(|(frame, _)| self.lane.acked_or_dropped_frames() >= frame) {
            self.mark = (self.lane.unacknowledged_bytes() > 0).then(|| (self.lane.stats().pushed, now));
        }
    }

    /// Returns how many milliseconds the sampled frame has been waiting for its acknowledgement.
    pub fn lag_ms(&self, now: cluster::Now) -> u64 {
        let waiting = self.mark.filter(|(frame, _)| self.lane.acked_or_dropped_frames() < *frame);
        waiting.map_or(0, |(_, since)| now.at.saturating_sub(since.at))
    }

    /// Reads until no data is left or half the size of `buffer` was read, and adds the number of bytes to `received`.
    pub fn read(
        &mut self,
        buffer: &mut [u8],
        now: cluster::Now,
        frames: &mut FrameCollector<'_>,
        received: &mut u64,
    ) -> io::Result<()> {
        let enough = *received + buffer.len() as u64 / 2;
        while let Some(wire) = self.wire.as_mut().filter(|_| self.readable && *received < enough) {
            match self.reader.read(wire, buffer) {
                Ok(read) if read.bytes == 0 => return Err(io::ErrorKind::UnexpectedEof.into()),
                Ok(read) => {
                    *received += read.bytes as u64;
                    self.readable = !read.is_short || self.has_ended || wire.may_have_buffered_input();
                    if let Err(why) = self.reader.receive(&mut self.lane, &buffer[..read.buffered], now, frames) {
                        self.log_protocol_error(why);
                        return Err(io::ErrorKind::InvalidData.into());
                    }
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.readable = false,
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    #[inline]
    pub fn has_output(&self) -> bool {
        self.lane.has_output() || self.wire.as_ref().is_some_and(Wire::has_unsent)
    }

    /// Writes as many bytes as the socket accepts, and adds their number to `sent`.
    pub fn write(&mut self, now: cluster::Now, sent: &mut u64) -> io::Result<()> {
        let Some(wire) = &mut self.wire else { return Ok(()) };
        while self.writable {
            self.written_at = now.at;
            if !self.lane.has_output() {
                if wire.is_tls() && !wire.flush_unsent()? {
                    self.writable = false;
                }
                break;
            }
            let (mut pieces, mut used) = ([IoSlice::new(&[]); PIECES_MAX], 0);
            for piece in self.lane.pieces_to_write().take(PIECES_MAX) {
                pieces[used] = IoSlice::new(piece);
                used += 1;
            }
            match wire.write_vectored(&pieces[..used]) {
                Ok(count) => {
                    *sent += count as u64;
                    self.lane.wrote(count);
                }
                Err(e) if e.kind() == io::ErrorKind::WouldBlock => self.writable = false,
                Err(e) => return Err(e),
            }
        }
        Ok(())
    }

    /// Returns whether publishers must wait for this lane. A lane without a connection never counts as full.
    pub fn is_full(&self) -> bool {
        self.wire.is_some() && self.lane.capacity() < FREE_BYTES_MIN
    }

    pub fn sender(&self) -> Option<NodeId> {
        self.from.map(|(node, ..)| node)
    }

    pub fn is_from(&self, node: NodeId) -> bool {
        self.sender() == Some(node)
    }

    /// Logs a protocol error of the peer. The connection is closed, and the next one continues after the last valid frame.
    pub fn log_protocol_error(&self, why: LaneError) {
        let reason = match why {
            LaneError::FrameTooLong => "a frame is too long",
            LaneError::Malformed => "a frame is malformed",
        };
        tracing::warn!(
            node = self.sender().map(tracing::field::display),
            reason,
            "a data lane is closed: its peer breaks the protocol"
        );
    }

    pub fn handle_disconnect(&mut self, lost: &mut Vec<Destination>) {
        self.wire = None;
        self.reader = LaneReader::default();
        self.lane.disconnected();
        if self.from.is_none() {
            lost.push(self.peer);
        }
    }
}
