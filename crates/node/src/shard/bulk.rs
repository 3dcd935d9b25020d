//! Limits the bytes of bulk transfers (reads of large messages, and long outputs) in each event loop iteration
//! (decisions/speed.md#large-payloads-are-read-in-place). These transfers are split into short steps, so that small messages are served in between
//! and a payload is written while it is still in the CPU cache.

use std::collections::{BTreeMap, VecDeque};

use broker::routing::routes::Destination;
use mqtt::Now;
use mqtt::message::IN_PLACE_BYTES_MIN;
use mqtt::session::LARGE_PAYLOAD_BYTES;

/// Minimum bulk budget of a loop iteration in bytes. Once the budget is used, no further bulk read or write starts.
const TURN_BYTES_MIN: usize = 64 << 10;
/// Bytes whose transfer takes about as long as one small message. Each small message adds this much to the bulk budget.
const BYTES_PER_MESSAGE: usize = 4 << 10;
const TURN_BYTES_MAX: usize = 1 << 20;
/// Maximum write budget in bytes that forwarded frames carry over to later loop iterations, as their output size is
/// estimated.
const FRAME_BYTES_MAX: usize = 4 * TURN_BYTES_MAX;
/// Minimum size of a read for a connection with large payloads to count as a bulk transfer.
const BULK_READ_BYTES: usize = 16 << 10;

/// The connections that wait for a bulk read or write, and the byte budget of the current loop iteration.
#[derive(Default)]
pub struct BulkScheduler {
    pub inputs: VecDeque<u32>,
    pub outputs: VecDeque<u32>,
    pub links: BTreeMap<Destination, PausedPublishers>,
    /// Bytes that the last reads have added to the outputs. They are written before the next read.
    debt: usize,
    /// True if the last loop iteration skipped its bulk reads.
    has_yielded: bool,
    /// Value of the shard's work counter at the start of this loop iteration. Work done since then increases the bulk
    /// budget.
    work: u64,
    read_bytes: usize,
    /// Estimated bytes that forwarded frames have added to the outputs and that are not written yet.
    frame_bytes: usize,
}

impl BulkScheduler {
    /// Converts a shard's message count (both directions) and received bytes into work units. One unit is a small message.
    pub fn work_units(messages: u64, bytes_received: u64) -> u64 {
        messages + bytes_received / BYTES_PER_MESSAGE as u64
    }

    pub fn begin_turn(&mut self, work: u64) {
        (self.work, self.read_bytes) = (work, 0);
        if self.outputs.is_empty() {
            self.frame_bytes = 0;
        }
    }

    /// Returns the bytes of large messages to read in this loop iteration. Small messages have priority, but never stop bulk
    /// reads for two iterations in a row.
    pub fn read_budget(&mut self, work: u64) -> usize {
        if self.outputs.is_empty() {
            self.debt = 0;
        }
        self.has_yielded = self.debt > 0 || (work != self.work && !self.has_yielded);
        if self.has_yielded { 0 } else { self.budget(work) }
    }

    /// Records one bulk read, with the work units and the output bytes that it has caused.
    pub fn record_read(&mut self, bytes: usize, work: u64, output_bytes: usize) {
        self.work += work;
        self.read_bytes += bytes;
        self.debt += bytes.max(output_bytes);
    }

    /// Records frames from another shard or node. Such frames cannot be throttled, so the write budget grows by the output
    /// that they cause.
    pub fn record_forwarded_frames(&mut self, bytes: usize, deliveries: u64) {
        let output_bytes = bytes.saturating_mul(deliveries.max(1) as usize);
        self.frame_bytes = self.frame_bytes.saturating_add(output_bytes).min(FRAME_BYTES_MAX);
    }

    /// Returns the bulk bytes to write in this iteration. The budget is smaller after a long read, to let small messages
    /// pass.
    pub fn write_budget(&self, work: u64) -> usize {
        let used = if self.read_bytes > 2 * TURN_BYTES_MIN { TURN_BYTES_MIN } else { 0 };
        self.budget(work).max(self.frame_bytes.min(TURN_BYTES_MAX)) - used
    }

    pub fn record_written(&mut self, bytes: usize) {
        self.debt = self.debt.saturating_sub(bytes);
        self.frame_bytes = self.frame_bytes.saturating_sub(bytes);
    }

    fn budget(&self, work: u64) -> usize {
        let earned = work.saturating_sub(self.work) as usize * BYTES_PER_MESSAGE;
        (TURN_BYTES_MIN + earned).min(TURN_BYTES_MAX)
    }
}

/// The publishers that are paused because the link to one peer is congested.
#[derive(Default)]
pub struct PausedPublishers {
    /// The paused connections, each with the time at which its pause ends.
    pub waiting: VecDeque<(u32, Now)>,
    pub last_resumed: Option<u32>,
}

/// The size of the packets that a connection sends in bulk, rounded down to a power of two.
#[derive(Clone, Copy, Default)]
pub struct PacketSizeClass(u8);

impl PacketSizeClass {
    pub fn of_packet(bytes: usize) -> PacketSizeClass {
        PacketSizeClass(bytes.max(1).ilog2() as u8)
    }

    pub fn is_bulk(self) -> bool {
        self.0 > 0
    }

    pub fn bytes(self) -> usize {
        1 << self.0
    }

    /// Returns whether the next packet will probably be read directly into the buffer of its message.
    pub fn expects_in_place_read(self) -> bool {
        self.bytes() >= IN_PLACE_BYTES_MIN
    }

    /// Updates the size from a read that starts at a packet boundary. Only a completely received packet counts.
    #[inline]
    pub fn update_from_read(&mut self, bytes: &[u8]) {
        if (self.is_bulk() || bytes.len() >= BULK_READ_BYTES)
            && let Some(first) = mqtt::codec::announced_bytes(bytes).filter(|first| *first <= bytes.len())
        {
            *self = if first < LARGE_PAYLOAD_BYTES { PacketSizeClass(0) } else { PacketSizeClass::of_packet(first) };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_copies_of_a_message_are_written_before_the_next_one_is_read() {
        let mut bulk = BulkScheduler::default();
        assert_eq!(bulk.read_budget(0), TURN_BYTES_MIN);
        bulk.record_read(200_000, 3, 400_000);
        bulk.outputs.push_back(1);
        assert_eq!(bulk.write_budget(3), 0, "small messages pass first");
        for _ in 0..2 {
            bulk.begin_turn(3);
            assert_eq!((bulk.read_budget(3), bulk.write_budget(3)), (0, TURN_BYTES_MIN));
            bulk.record_written(200_000);
        }
        assert_eq!(bulk.read_budget(3), TURN_BYTES_MIN, "the outputs of others hold up no reader");
    }

    #[test]
    fn the_outputs_keep_up_with_frames_for_several_subscribers() {
        let mut bulk = BulkScheduler::default();
        bulk.record_forwarded_frames(600_000, 3);
        bulk.outputs.push_back(1);
        assert_eq!(bulk.write_budget(0), TURN_BYTES_MAX);
        bulk.record_written(1_100_000);
        bulk.begin_turn(0);
        assert_eq!(bulk.write_budget(0), 700_000);
        bulk.outputs.clear();
        bulk.begin_turn(0);
        assert_eq!(bulk.write_budget(0), TURN_BYTES_MIN, "full sockets leave no budget behind");
    }

    #[test]
    fn subscribers_that_take_nothing_hold_up_no_reader() {
        let mut bulk = BulkScheduler::default();
        bulk.record_read(100_000, 3, 200_000);
        assert_eq!(bulk.read_budget(3), TURN_BYTES_MIN);
    }

    #[test]
    fn small_messages_go_first_but_starve_no_reader() {
        let mut bulk = BulkScheduler::default();
        let budgets = [0, 1, 2, 3].map(|turn| {
            bulk.begin_turn(turn * 1_000);
            bulk.read_budget((turn + 1) * 1_000)
        });
        assert_eq!(budgets, [0, TURN_BYTES_MAX, 0, TURN_BYTES_MAX]);
    }

    #[test]
    fn only_packets_that_have_arrived_change_the_size() {
        let (mut size, mut read) = (PacketSizeClass::default(), vec![0; BULK_READ_BYTES]);
        read[..4].copy_from_slice(&[0x30, 0x80, 0x80, 0x40]);
        size.update_from_read(&read);
        assert!(!size.is_bulk());
        read[2] = 0x20;
        size.update_from_read(&read);
        assert_eq!(size.bytes(), 4096);
        size.update_from_read(&[0xC0, 0]);
        assert!(!size.is_bulk());
    }
}
