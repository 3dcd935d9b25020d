//! Input of large messages (decisions/speed.md#large-payloads-are-read-in-place): read in chunks between other work, directly into the final message buffer.

use mqtt::Message;
use mqtt::message::IN_PLACE_BYTES_MIN;
use mqtt::session::packet_bytes_max;
use net::fill_buffer::FillBuffer;

use super::super::bulk::PacketSizeClass;
use super::super::partial::{LargePublish, incomplete_publish_frame};
use super::input::NextPacket;
use super::*;

/// Bytes that are read for the header of the next large message.
const LOOK_AHEAD_BYTES: usize = 512;
/// Maximum PUBLISH header length for a zero-copy read. Each read of such a packet decodes up to this many bytes again.
const HEADER_BYTES_MAX: usize = 4 << 10;
/// A message buffer is at most this many times as large as the bytes received, or as the previous packet. So a client cannot
/// reserve memory just by announcing a large length.
const RESERVE_FACTOR: usize = 16;

impl Worker {
    /// Reads round-robin from the connections that send large messages, within the read budget.
    #[inline(never)]
    pub(super) fn read_bulk(&mut self, now: Now) {
        let mut left = self.bulk.read_budget(self.total_work_units());
        while let Some(at) = self.bulk.inputs.pop_front_if(|_| left > 0) {
            if !self.conns.get(at as usize).is_some_and(Conn::is_open) {
                self.pending_conns.readable.push_back(at);
                continue;
            }
            let (work, sent) = (self.total_work_units(), self.shard.stats().messages_sent);
            self.effects.lanes.take_blocked_peer();
            let bytes = self.read_bulk_step(at, now);
            if let Some(peer) = self.effects.lanes.take_blocked_peer() {
                self.pause_if_link_congested(at, peer, now);
            }
            let size = self.conns.get(at as usize).map_or(0, |conn| conn.bulk_size.bytes());
            // `size` is rounded down by up to a half, so it is doubled for an upper bound.
            let output_bytes = (self.shard.stats().messages_sent - sent) as usize * 2 * size;
            self.bulk.record_read(bytes, self.total_work_units() - work, output_bytes);
            left = left.saturating_sub(bytes);
        }
    }

    /// Reads from one connection until its input is empty or its byte limit for one step is reached. Returns the bytes read.
    fn read_bulk_step(&mut self, at: u32, now: Now) -> usize {
        let mut bytes = 0;
        while self.can_read(at, now) {
            let (before, queued) = (self.effects.traffic.bytes_received, self.read_queue.len());
            let conn = &mut self.conns[at as usize];
            let (step, is_plain) = (conn.step_bytes(), conn.stream.plain_socket().is_some());
            if conn.partial.incomplete_large_buffer().is_some() {
                self.read_in_place(at, step - bytes, now);
            } else if conn.bulk_size.expects_in_place_read() && conn.partial.is_empty() && is_plain {
                self.read_up_to(at, LOOK_AHEAD_BYTES, now);
            } else {
                self.read_up_to(at, BULK_READ_BYTES.min(step), now);
            }
            let count = (self.effects.traffic.bytes_received - before) as usize;
            bytes += count;
            // A connection with more input has requeued itself. Read it again now if an equal read still fits into the step.
            let is_bulk = self.conns.get(at as usize).is_some_and(|conn| conn.is_open() && conn.is_bulk());
            if count == 0 || bytes + count > step || !is_bulk || self.read_queue[queued..] != [at] {
                break;
            }
            self.read_queue.pop();
        }
        bytes
    }

    /// Reads more of a large payload, and the start of the next packet.
    fn read_in_place(&mut self, at: u32, most: usize, now: Now) {
        let Conn { stream, partial, .. } = &mut self.conns[at as usize];
        let Some(message) = partial.incomplete_large_buffer() else { return };
        let (missing, mut behind) = (message.remaining_len(), [0; LOOK_AHEAD_BYTES]);
        let (outcome, capacity) = match stream.plain_socket() {
            Some(socket) => {
                let capacity = if most < missing { most } else { missing + behind.len() };
                (message.receive(socket, most, &mut behind), capacity)
            }
            None => (message.read_with(most, |space| stream.read(space)), most.min(missing)),
        };
        let Some(count) = self.handle_read_result(at, outcome, now) else { return };
        self.record_read(at, count, capacity);
        self.handle_received_bytes(at, &behind[..count.saturating_sub(missing)], now);
    }

    /// Allocates the final message buffer for an incomplete PUBLISH, if the packet is large and its header has arrived.
    pub(super) fn begin_large_publish(&self, at: u32, start: &[u8]) -> Option<LargePublish> {
        let conn = self.conns.get(at as usize).filter(|conn| conn.is_open())?;
        let header = &start[..start.len().min(HEADER_BYTES_MAX)];
        let sizes = IN_PLACE_BYTES_MIN..=RESERVE_FACTOR * start.len().max(conn.bulk_size.bytes());
        let frame = incomplete_publish_frame(header).filter(|frame| sizes.contains(&frame.length))?;
        let Ok(None) = mqtt::frame_for_version(conn.version, start, packet_bytes_max(&conn.listener.zone)) else {
            return None;
        };
        let Ok(Packet::Publish(publish)) = Packet::decode_from_client(conn.version, &frame) else {
            return None;
        };
        let (header, payload) = start.split_at(header.len() - publish.payload.len());
        let head = self.shard.directory().message_head(ConnId(at), &publish, self.effects.epoch)?;
        let mut message = FillBuffer::new(head.len() + frame.length - header.len());
        message.extend(&head);
        message.extend(payload);
        Some(LargePublish { header: header.to_vec(), message, head_bytes: head.len() })
    }

    /// Handles a complete large PUBLISH. Returns the packet if it cannot be handled yet.
    #[inline(never)]
    pub(super) fn process_large_publish(&mut self, at: u32, large: LargePublish, now: Now) -> Option<LargePublish> {
        let packet = match self.next_packet(at, &large.header, |_, header, _| Ok(incomplete_publish_frame(header)), now)
        {
            NextPacket::Handle(packet) => packet,
            NextPacket::Wait => return Some(large),
            NextPacket::Ended => return None,
        };
        let Ok(Packet::Publish(publish)) = Packet::decode_from_client(packet.version, &packet.frame) else {
            unreachable!("the header was decoded before")
        };
        // The message's timestamp is the arrival time of its last byte.
        let mut buffer = large.message;
        if let Some(head) = self.shard.directory().message_head(ConnId(at), &publish, self.effects.epoch)
            && head.len() == large.head_bytes
        {
            buffer.overwrite_front(&head);
        }
        let message = buffer.finish().and_then(|bytes| Message::from_buffer(bytes).ok());
        let message = message.expect("the payload is complete, and the head is valid");
        if self.effects.observers.watch_input {
            self.report_received(at, packet.version, &[&large.header, message.payload()].concat());
        }
        self.conns[at as usize].bulk_size = PacketSizeClass::of_packet(packet.frame.length);
        self.effects.traffic.in_place += 1;
        self.shard.handle_publish_in_place(ConnId(at), publish, &message, now, &mut self.effects);
        self.pause_after_packet_if_needed(at, &packet);
        None
    }
}
