//! Client input: the worker reads it, splits it into packets and passes them to the broker, one connection at a time.

use std::borrow::Cow;
use std::collections::binary_heap::PeekMut;

use mqtt::session::packet_bytes_max;
use mqtt::{Frame, FrameError, frame_for_version};

use super::super::ring::{BATCH_MAX, BATCH_MIN};
use super::batches::SLOT_BYTES;
use super::*;
use crate::shard::observers::Observers;

/// Maximum time in milliseconds for handling the packets of one connection before other connections are served.
const TURN_MS: u64 = 50;
/// Pause of a connection that has used up [`TURN_MS`]. Meanwhile the other connections are read and written once.
const TURN_PAUSE_MS: u64 = 2;
/// The clock is read again after this many packets, or after `DELIVERIES_PER_CLOCK_READ` message deliveries.
const PACKETS_PER_CLOCK_READ: u32 = 8;
const DELIVERIES_PER_CLOCK_READ: u64 = 1_000;
/// Unsent output in bytes (without large payloads) above which a client is not read. Deliveries stop at half this limit, so
/// the rest are responses: a client that sends requests and never reads must not fill the memory.
pub(super) const UNREAD_MAX: usize = 2 << 20;
/// Pause of a connection when there is no queue capacity for its message or for the responses to it.
const FULL_PAUSE_MS: u64 = 50;
/// Pause of a publisher when the send queue to a peer is full. No network can drain the queue in less time.
const FULL_LANE_PAUSE_MS: u64 = 10;

/// The next step with the input of a connection.
pub(super) enum NextPacket<'a> {
    Handle(AcceptedPacket<'a>),
    /// The input waits: the packet is incomplete, or the connection is paused.
    Wait,
    /// The connection has ended. Its input is discarded.
    Ended,
}

/// A packet that can be handled now.
pub(super) struct AcceptedPacket<'a> {
    pub(super) frame: Frame<'a>,
    pub(super) version: Version,
    /// Set if the packet exceeds a rate limit: the connection is not read until this time.
    paused_until: Option<Now>,
    /// Whether limits decide how many of the following packets the broker may handle with this one.
    is_limited: bool,
}

/// The processing time that one connection may use in one event loop iteration.
struct TimeSlice {
    began: Now,
    packets: u32,
    /// Deliveries of the shard when the clock was last read.
    deliveries: u64,
}

impl TimeSlice {
    /// Counts a packet, and returns true if the time slice is used up. After any observer event the clock is always read,
    /// because observers such as rules may be slow.
    fn count_packet_and_check_end(&mut self, deliveries: u64, observers: &Observers, clock: &platform::Clock) -> bool {
        self.packets += 1;
        let reads_clock = observers.has_events
            || self.packets.is_multiple_of(PACKETS_PER_CLOCK_READ)
            || deliveries - self.deliveries > DELIVERIES_PER_CLOCK_READ;
        if reads_clock {
            self.deliveries = deliveries;
        }
        reads_clock && clock.now().since(self.began) > TURN_MS
    }
}

impl Worker {
    /// Reads from the connected clients in the read queue. Returns whether any connection has more input.
    pub(super) fn read_queued(&mut self, now: Now) -> bool {
        let mut queue = std::mem::take(&mut self.read_queue);
        let may_batch = self.ring.is_open() && queue.len() >= BATCH_MIN;
        let mut rest = &queue[..];
        while let [first, ..] = *rest {
            let batch =
                rest.iter().take(BATCH_MAX).take_while(|at| may_batch && self.may_batch_read(**at, now)).count();
            if batch > 0 {
                self.read_batch(&rest[..batch], now);
            } else if let Some(conn) = self.conns.get(first as usize).filter(|conn| conn.is_open()) {
                if conn.is_bulk() { self.bulk.inputs.push_back(first) } else { self.read(first, now) }
            } else {
                self.pending_conns.readable.push_back(first);
            }
            rest = &rest[batch.max(1)..];
        }
        // Connections with more input are in the new queue. If the new queue is empty, reuse the old queue's allocation.
        queue.clear();
        if self.read_queue.is_empty() {
            self.read_queue = queue;
        }
        !self.read_queue.is_empty()
    }

    /// Reads once from a connection and handles the packets that are complete.
    pub(super) fn read(&mut self, at: u32, now: Now) {
        if self.can_read(at, now) {
            self.read_up_to(at, READ_BYTES, now);
        }
    }

    /// Reads up to `most` bytes. A short incomplete packet is copied in front of them, which is cheaper than appending.
    pub(super) fn read_up_to(&mut self, at: u32, most: usize, now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let mut buffer = std::mem::take(&mut self.read_buffer);
        let kept = conn.partial.bytes().len();
        let is_prefix = (1..=PREFIX_BYTES_MAX).contains(&kept) && conn.is_open() && !conn.partial.has_large();
        let prefix = if is_prefix { kept } else { 0 };
        let outcome = conn.stream.read(&mut buffer[prefix..prefix + most]);
        self.effects.traffic.tls_handshakes += u64::from(conn.advance_handshake(now));
        if is_prefix && matches!(outcome, Ok(1..)) {
            buffer[..prefix].copy_from_slice(&conn.partial.take().1);
        }
        if let Some(count) = self.handle_read_result(at, outcome, now) {
            self.record_read(at, count, most);
            self.handle_received_bytes(at, &buffer[..prefix + count], now);
        }
        self.read_buffer = buffer;
    }

    /// Returns the number of bytes if the read returned data. Otherwise handles the end of the stream or the error.
    #[inline]
    pub(super) fn handle_read_result(&mut self, at: u32, outcome: io::Result<usize>, now: Now) -> Option<usize> {
        let conn = self.conns.get_mut(at as usize)?;
        // A TLS read may have to send handshake data, which small devices accept only in pieces.
        let has_unsent = conn.stream.has_unsent();
        conn.write_blocked |= has_unsent;
        match &outcome {
            Ok(0) => {
                conn.in_read_queue = false;
                self.handle_connection_lost(at, now);
            }
            Ok(_) => {}
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => conn.in_read_queue = false,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {
                conn.in_read_queue = true;
                self.read_queue.push(at);
            }
            Err(error) => {
                conn.in_read_queue = false;
                self.handle_read_error(at, error, now);
            }
        }
        if has_unsent {
            self.register_with_poll(at, now);
        }
        outcome.ok().filter(|count| *count > 0)
    }

    /// Records a read of `count` bytes into a buffer of `capacity` bytes. Requeues the connection if it may have more input.
    #[inline]
    pub(super) fn record_read(&mut self, at: u32, count: usize, capacity: usize) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let may_have_more = count == capacity || conn.stream.may_have_buffered_input();
        conn.all_input_read = conn.read_closed && !may_have_more;
        conn.in_read_queue = conn.read_closed || may_have_more;
        if conn.in_read_queue {
            self.read_queue.push(at);
        }
        conn.reads_little = count < SLOT_BYTES / 2;
        self.effects.traffic.bytes_received += count as u64;
    }

    /// Returns whether a connection can be read now. Input that was deferred is handled first, and so are PROXY header and TLS
    /// handshake.
    pub(super) fn can_read(&mut self, at: u32, now: Now) -> bool {
        let Some(conn) = self.conns.get_mut(at as usize) else { return false };
        let pause = self.effects.output(ConnId(at)).pause;
        let is_paused = pause == InputPause::All || (pause != InputPause::None && conn.input_deferred);
        let awaits_check = conn.pending().is_some_and(|pending| matches!(pending.step, PendingStep::Check { .. }));
        if is_paused || (awaits_check && !conn.read_closed) {
            // Reading resumes when the broker ends the pause, or when the authentication result arrives.
            conn.in_read_queue = false;
            conn.input_deferred = true;
            self.note_stalled_input(at, now);
            return false;
        }
        if awaits_check {
            self.read_last_input(at);
            return false;
        }
        if self.effects.output(ConnId(at)).paused_until > now {
            conn.in_read_queue = false;
            return false;
        }
        if std::mem::take(&mut conn.input_deferred) {
            self.stalled.remove(&at);
            let silence_ms = || conn.stream.socket().map_or(0, |socket| socket.silence_ms());
            self.shard.handle_late_input(ConnId(at), silence_ms, &self.effects);
            self.process_buffered_input(at, now);
        }
        let Some(conn) = self.conns.get_mut(at as usize) else { return false };
        if conn.input_deferred {
            conn.in_read_queue = false;
            return false;
        }
        let Some(pending) = conn.pending() else { return true };
        if let PendingStep::Queued(_) = pending.step {
            // Do not read before the queued login has run: if the client has closed already, the read would drop the
            // connection.
            self.read_queue.push(at);
            return false;
        }
        let is_past_proxy = !matches!(pending.step, PendingStep::ProxyHeader) || self.read_proxy_header(at, now);
        is_past_proxy && !self.hand_off_handshake(at)
    }

    /// Handles the error of a read that ends the connection.
    pub(super) fn handle_read_error(&mut self, at: u32, error: &io::Error, now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let ConnectionPhase::Pending(pending) = &conn.phase else {
            return self.handle_connection_lost(at, now);
        };
        if matches!(pending.step, PendingStep::Tls) {
            self.effects.traffic.tls_failures += 1;
            disconnects::log_handshake_failure(pending.peer, &conn.listener.id, error);
        }
        if error.kind() == io::ErrorKind::ConnectionRefused {
            // A plain HTTP request has been answered. The rest of it is read, as the kernel discards the answer if a socket is
            // closed with unread input.
            disconnects::log_closed_before_login(pending.peer, &conn.listener.id, &error.to_string());
            conn.phase = Conn::closing_phase(now.plus(LINGER_MS));
            conn.in_read_queue = true;
            self.read_queue.push(at);
            self.has_deadlines = true;
            self.effects.close(ConnId(at), ConnectionEndCause::Lost);
        } else {
            let cause = pending.step.error_cause();
            self.remove_connection(at, cause);
        }
    }

    /// Reads the rest of the input of a client that has closed its side during its login check. If it has sent only
    /// a CONNECT, the connection is dropped. Otherwise the input is kept, as far as there is capacity.
    fn read_last_input(&mut self, at: u32) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        conn.in_read_queue = false;
        conn.input_deferred = true;
        let capacity = conn.pending_bytes_max().saturating_sub(conn.partial.bytes().len()).min(self.read_buffer.len());
        if capacity == 0 {
            return;
        }
        match conn.stream.read(&mut self.read_buffer[..capacity]) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {
                conn.in_read_queue = true;
                self.read_queue.push(at);
            }
            Ok(0) | Err(_) if conn.partial.is_empty() => self.remove_connection(at, "tcp_closed"),
            Ok(0) | Err(_) => {}
            Ok(count) => {
                conn.buffer_partial_input(&self.read_buffer[..count]);
                conn.in_read_queue = true;
                self.read_queue.push(at);
            }
        }
    }

    /// Handles bytes that were read. Complete packets are decoded in place, the rest is kept.
    pub(super) fn handle_received_bytes(&mut self, at: u32, bytes: &[u8], now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        if let ConnectionPhase::Closing { bytes_left, .. } = &mut conn.phase {
            *bytes_left = bytes_left.saturating_sub(bytes.len() as u32);
            if *bytes_left == 0 {
                self.remove_connection(at, "closing");
            }
            return;
        }
        if conn.is_open() {
            let first = bytes.first().filter(|_| conn.partial.is_empty());
            self.coalescing.record_read(&mut conn.activity, first.map_or(0, |first| *first));
        }
        if !conn.partial.is_empty() {
            conn.buffer_partial_input(bytes);
            self.shard.directory_mut().handle_partial_packet(ConnId(at), now);
            self.process_buffered_input(at, now);
            return;
        }
        conn.bulk_size.update_from_read(bytes);
        let used = self.process_packets(at, bytes, now);
        if used < bytes.len() {
            self.buffer_remaining_input(at, bytes[used..].into());
            self.shard.directory_mut().handle_partial_packet(ConnId(at), now);
        }
    }

    /// Handles the complete packets in the connection's buffered input.
    pub(super) fn process_buffered_input(&mut self, at: u32, now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        if conn.partial.incomplete_large_buffer().is_some() {
            return;
        }
        let (large, bytes) = conn.partial.take();
        if let Some(waiting) = large.and_then(|large| self.process_large_publish(at, large, now)) {
            self.conns[at as usize].partial = UnhandledInput::new(Some(waiting), bytes);
            return;
        }
        let used = self.process_packets(at, &bytes, now);
        if used < bytes.len() {
            self.buffer_remaining_input(at, if used == 0 { bytes.into() } else { bytes[used..].into() });
        }
    }

    #[inline(never)]
    fn buffer_remaining_input(&mut self, at: u32, rest: Cow<'_, [u8]>) {
        let large = self.begin_large_publish(at, &rest);
        if let Some(conn) = self.conns.get_mut(at as usize).filter(|conn| !conn.is_closing()) {
            let bytes = if large.is_some() { Vec::new() } else { rest.into_owned() };
            conn.partial = UnhandledInput::new(large, bytes);
        }
    }

    /// Handles the complete packets in `bytes`. Returns their total length, or `bytes.len()` if the connection has ended.
    fn process_packets(&mut self, at: u32, bytes: &[u8], now: Now) -> usize {
        let mut used = 0;
        let mut slice = TimeSlice { began: self.shared.clock.now(), packets: 0, deliveries: 0 };
        loop {
            let Some(conn) = self.conns.get_mut(at as usize) else { return bytes.len() };
            match &conn.phase {
                ConnectionPhase::Closing { .. } => return bytes.len(),
                ConnectionPhase::Pending(_) => return self.decode_login_packet(at, bytes, now),
                ConnectionPhase::Open => {
                    let packet = match self.next_packet(at, &bytes[used..], frame_for_version, now) {
                        NextPacket::Handle(packet) => packet,
                        NextPacket::Wait => return used,
                        NextPacket::Ended => return bytes.len(),
                    };
                    used += self.handle_packet(at, &packet, &bytes[used..], now);
                    let deliveries = self.shard.stats().messages_delivered;
                    if slice.count_packet_and_check_end(deliveries, &self.effects.observers, &self.shared.clock) {
                        self.end_time_slice(at);
                        return used;
                    }
                }
            }
        }
    }

    /// Finds the first packet in `bytes` and checks whether it can be handled now.
    #[inline]
    pub(super) fn next_packet<'a>(
        &mut self,
        at: u32,
        bytes: &'a [u8],
        frame_of: impl FnOnce(Version, &'a [u8], usize) -> Result<Option<Frame<'a>>, FrameError>,
        now: Now,
    ) -> NextPacket<'a> {
        let Some(conn) = self.conns.get_mut(at as usize) else { return NextPacket::Ended };
        let output = self.effects.output(ConnId(at));
        if output.ended.is_some() {
            return NextPacket::Ended;
        }
        let is_paused = output.pause != InputPause::None && output.pause.applies_to(bytes.first());
        if is_paused || output.paused_until > now {
            conn.input_deferred = true;
            self.note_stalled_input(at, now);
            return NextPacket::Wait;
        }
        let (version, limit) = (conn.version, packet_bytes_max(&conn.listener.zone));
        let frame = match frame_of(version, bytes, limit) {
            Ok(Some(frame)) => frame,
            Ok(None) => return NextPacket::Wait,
            Err(error) => {
                self.close_as_malformed(ConnId(at), error.0, bytes, limit, now);
                return NextPacket::Ended;
            }
        };
        let is_message = frame.kind == kind::PUBLISH;
        let is_unread = output.out.len_without_large_payloads() > UNREAD_MAX;
        let is_spared = || self.shard.allow_publish_in_shortage(ConnId(at));
        if is_unread || (is_message && self.effects.must_pause_publisher((ConnId(at), version), &frame, is_spared)) {
            conn.input_deferred = true;
            self.pause_reads(at, now.plus(FULL_PAUSE_MS));
            return NextPacket::Wait;
        }
        if is_message && !self.effects.accepts_client_messages() {
            // Earlier messages of this loop iteration have filled the queue to another shard.
            self.yield_to_other_connections(at, now);
            return NextPacket::Wait;
        }
        if is_message && !self.effects.lanes.have_capacity() && self.pause_if_lane_full(at, version, &frame, now) {
            return NextPacket::Wait;
        }
        if self.effects.observers.have_buffers && is_message && self.must_wait_for_buffer(at, version, &frame, now) {
            self.conns[at as usize].input_deferred = true;
            self.pause_reads(at, now.plus(FULL_PAUSE_MS));
            return NextPacket::Wait;
        }
        if self.sources.has_remote_acl()
            && matches!(frame.kind, kind::PUBLISH | kind::SUBSCRIBE | mqtt::gateway::CONTROL)
            && self.awaits_acl(at, version, &frame, now)
        {
            self.conns[at as usize].input_deferred = true;
            return NextPacket::Wait;
        }
        let is_metered = self.effects.metering.conn(at).is_some() && is_message;
        if is_metered && let Some(until) = self.meter_publish(at, &frame, now) {
            self.conns[at as usize].input_deferred = true;
            self.pause_reads(at, until);
            return NextPacket::Wait;
        }
        let conn = &mut self.conns[at as usize];
        let limiter = conn.rate_limiter.as_mut();
        let paused_until = limiter.and_then(|limiter| limiter.count_packet(is_message, frame.length, now));
        let is_limited = is_metered || conn.rate_limiter.is_some();
        NextPacket::Handle(AcceptedPacket { frame, version, paused_until, is_limited })
    }

    /// Pauses a connection whose message is for a peer with a full send queue. Publishers of other topics continue.
    #[cold]
    fn pause_if_lane_full(&mut self, at: u32, version: Version, frame: &Frame<'_>, now: Now) -> bool {
        let Ok(Packet::Publish(publish)) = Packet::decode_from_client(version, frame) else { return false };
        let follow_ups = self.effects.observers.follow_up_topics.remove(&at).unwrap_or_default();
        let own =
            self.shard.subscriptions().effective_topic(ConnId(at), &publish, self.shard.directory(), &self.effects);
        let waits = own.iter().chain(&follow_ups).any(|topic| self.would_use_full_lane(topic));
        if waits {
            self.effects.observers.follow_up_topics.extend((!follow_ups.is_empty()).then_some((at, follow_ups)));
            self.conns[at as usize].input_deferred = true;
            self.pause_reads(at, now.plus(FULL_LANE_PAUSE_MS));
        }
        waits
    }

    /// Passes a packet to the broker, which may batch it with following packets. Returns the number of bytes consumed.
    #[inline]
    fn handle_packet(&mut self, at: u32, packet: &AcceptedPacket<'_>, bytes: &[u8], now: Now) -> usize {
        let AcceptedPacket { frame, version, is_limited, .. } = packet;
        let mut used = frame.length;
        if self.effects.observers.watch_input {
            self.report_received(at, *version, &bytes[..used]);
        }
        let allowed =
            if *is_limited { &bytes[..used + self.burst_bytes_max(at).min(bytes.len() - used)] } else { bytes };
        let input = PacketInput { bytes: allowed, packet: frame.length };
        match Packet::decode_from_client(*version, frame) {
            Ok(packet) => used += self.shard.handle_packets(ConnId(at), packet, input, now, &mut self.effects),
            Err(reason) => self.handle_rejected_packet(at, frame, reason, bytes, now),
        }
        if self.effects.observers.watch_input {
            self.report_received(at, *version, &bytes[frame.length..used]);
        }
        if *is_limited {
            self.meter_burst(at, used - frame.length);
        }
        self.pause_after_packet_if_needed(at, packet);
        used
    }

    /// Pauses the connection after a packet if it must wait for a rate limit.
    #[inline(always)]
    pub(super) fn pause_after_packet_if_needed(&mut self, at: u32, packet: &AcceptedPacket<'_>) {
        if let Some(until) = packet.paused_until {
            self.pause_reads(at, until);
        }
    }

    /// Handles a packet that the client decoder rejected: a gateway control packet, a re-authentication or a protocol error.
    #[cold]
    #[inline(never)]
    fn handle_rejected_packet(&mut self, at: u32, frame: &Frame<'_>, reason: Reason, bytes: &[u8], now: Now) {
        if let Some(control) = self.decode_gateway_control(at, frame) {
            self.handle_gateway_control(at, control, now);
        } else if frame.kind == kind::AUTH && self.authenticated.contains_key(&at) {
            self.authenticate_again(at, frame, bytes, now);
        } else {
            let limit = packet_bytes_max(&self.conns[at as usize].listener.zone);
            self.close_as_malformed(ConnId(at), reason, bytes, limit, now);
        }
    }

    /// Handles an AUTH packet (re-authentication) of a client that logged in with enhanced authentication.
    fn authenticate_again(&mut self, at: u32, frame: &Frame<'_>, bytes: &[u8], now: Now) {
        let Some(client) = self.authenticated.get_mut(&at) else { return };
        self.shard.reporter().count_auth();
        self.shard.directory_mut().handle_partial_packet(ConnId(at), now);
        let out = self.effects.out(ConnId(at));
        let answered = match Packet::decode(Version::V5, frame) {
            Ok(Packet::Auth(auth)) => {
                client.handle_auth_packet(&auth, &self.conns[at as usize].listener, &self.shared.access_control, out)
            }
            _ => Err(Reason::MalformedPacket),
        };
        if let Err(reason) = answered {
            let limit = packet_bytes_max(&self.conns[at as usize].listener.zone);
            self.close_as_malformed(ConnId(at), reason, bytes, limit, now);
        }
    }

    /// Ends a connection because of the packet that begins with `bytes`.
    fn close_as_malformed(&mut self, conn: ConnId, reason: Reason, bytes: &[u8], limit: usize, now: Now) {
        self.effects.bad_packet = Some(BadPacket::new(bytes, limit));
        self.shard.handle_malformed_packet(conn, reason, now, &mut self.effects);
        self.effects.bad_packet = None;
    }

    /// Stops reading from a connection until the given time.
    pub(super) fn pause_reads(&mut self, at: u32, until: Now) {
        if self.conns.contains(at as usize) {
            self.effects.output(ConnId(at)).paused_until = until;
            self.read_pauses.push(Reverse((until, at)));
        }
    }

    #[cold]
    fn end_time_slice(&mut self, at: u32) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        conn.input_deferred = true;
        let paused_until = self.effects.output(ConnId(at)).paused_until;
        self.pause_reads(at, self.shared.clock.now().plus(TURN_PAUSE_MS).max(paused_until));
    }

    /// Defers the remaining packets of a connection until the other connections of this shard have been served.
    fn yield_to_other_connections(&mut self, at: u32, now: Now) {
        if let Some(conn) = self.conns.get_mut(at as usize) {
            conn.input_deferred = true;
            self.read_pauses.push(Reverse((now, at)));
        }
    }

    /// Puts connections whose pause is over back into the read queue.
    pub(super) fn resume_reads(&mut self, now: Now) {
        while let Some(first) = self.read_pauses.peek_mut()
            && first.0.0 <= now
        {
            let Reverse((_, at)) = PeekMut::pop(first);
            // The slot may belong to another connection by now. An extra read does no harm.
            if let Some(conn) = self.conns.get_mut(at as usize)
                && !std::mem::replace(&mut conn.in_read_queue, true)
            {
                self.read_queue.push(at);
            }
        }
    }
}
