//! Input of clients: read, cut into packets and handed to the machine, one connection after the other.

use std::borrow::Cow;
use std::collections::binary_heap::PeekMut;

use mqtt::session::packet_bytes_max;
use mqtt::{Frame, FrameError, frame_of};

use super::super::ring::{BATCH_MAX, BATCH_MIN};
use super::batches::SLOT_BYTES;
use super::*;
use crate::shard::observers::Observers;

/// Milliseconds for the packets of one connection before the others have their turn.
const TURN_MS: u64 = 50;
/// Pause of a connection that has used that time. The others get a whole turn meanwhile, with their output.
const TURN_PAUSE_MS: u64 = 2;
/// Packets, and deliveries of messages, after which the clock is read again.
const PACKETS_PER_CLOCK_READ: u32 = 8;
const DELIVERIES_PER_CLOCK_READ: u64 = 1_000;
/// Bytes of output, without large payloads, above which a client's packets wait. They are answers, as messages stop at half of
/// it: a client that sends requests and never reads must not fill the memory.
const UNREAD_MAX: usize = 2 << 20;
/// Pause of a connection if there is no capacity for its message or for the answers to it.
const FULL_PAUSE_MS: u64 = 50;
/// Pause of a connection whose message meets a full lane. The fastest network needs longer to empty the lane.
const FULL_LANE_PAUSE_MS: u64 = 10;

/// The next step with the input of a connection.
pub(super) enum Next<'a> {
    Handle(Accepted<'a>),
    /// The input waits: the packet is incomplete, or the connection is paused.
    Wait,
    /// The connection has ended. Its input is discarded.
    Ended,
}

/// A packet that can be handled now.
pub(super) struct Accepted<'a> {
    pub(super) frame: Frame<'a>,
    pub(super) version: Version,
    /// The packet exceeds a rate limit: nothing more is read until then.
    paused_until: Option<Now>,
    /// Whether the machine must take this packet alone, and not those that follow it.
    is_single: bool,
}

/// The share of a turn that one connection has.
struct TimeSlice {
    began: Now,
    packets: u32,
    /// Deliveries of the shard when the clock was last read.
    deliveries: u64,
}

impl TimeSlice {
    /// Counts a packet. Returns true if the slice is used up. The work of observers, such as rules, may take any time.
    fn ends(&mut self, deliveries: u64, observers: &Observers, clock: &platform::Clock) -> bool {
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
    /// Reads from the connected clients in the read queue. Returns whether some have more.
    pub(super) fn read_queued(&mut self, now: Now) -> bool {
        let mut queue = std::mem::take(&mut self.read_queue);
        let may_batch = self.ring.is_open() && queue.len() >= BATCH_MIN;
        let mut rest = &queue[..];
        while let [first, ..] = *rest {
            let batch = rest
                .iter()
                .take(BATCH_MAX)
                .take_while(|at| may_batch && self.may_batch_read(**at, now))
                .count();
            if batch > 0 {
                self.read_batch(&rest[..batch], now);
            } else if let Some(conn) = self.conns.get(first as usize).filter(|conn| conn.is_open()) {
                if conn.is_bulk() { self.bulk.inputs.push_back(first) } else { self.read(first, now) }
            } else {
                self.pending_conns.readable.push_back(first);
            }
            rest = &rest[batch.max(1)..];
        }
        // Connections with more input are in the new queue. If there are none, the old one keeps its allocation.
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

    /// The start of a packet from the last read is copied before the new bytes, which costs less than copying those behind it.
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
        if let Some(count) = self.count_of_read(at, outcome, now) {
            self.note_read(at, count, most);
            self.received(at, &buffer[..prefix + count], now);
        }
        self.read_buffer = buffer;
    }

    /// Returns the number of bytes of a read that has brought some, and handles every other outcome.
    #[inline]
    pub(super) fn count_of_read(&mut self, at: u32, outcome: io::Result<usize>, now: Now) -> Option<usize> {
        let conn = self.conns.get_mut(at as usize)?;
        // A read of TLS may have to send a part of the handshake, which small devices take in pieces.
        let has_unsent = conn.stream.has_unsent();
        conn.write_blocked |= has_unsent;
        match &outcome {
            Ok(0) => {
                conn.in_read_queue = false;
                self.connection_lost(at, now);
            }
            Ok(_) => {}
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => conn.in_read_queue = false,
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {
                conn.in_read_queue = true;
                self.read_queue.push(at);
            }
            Err(error) => {
                conn.in_read_queue = false;
                self.read_failed(at, error, now);
            }
        }
        if has_unsent {
            self.watch(at, now);
        }
        outcome.ok().filter(|count| *count > 0)
    }

    /// Counts a read that had capacity for so many bytes, and queues the connection again if it may have more.
    #[inline]
    pub(super) fn note_read(&mut self, at: u32, count: usize, capacity: usize) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let may_have_more = count == capacity || conn.stream.may_hold_more();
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
        let is_held = self.effects.output(ConnId(at)).stored_after.is_earlier_turn();
        if pause == InputPause::Eased {
            self.effects.output(ConnId(at)).pause = InputPause::Except(broker::Passing::MessagesAndPings);
        }
        let stays_deferred = is_held || !matches!(pause, InputPause::None | InputPause::Eased);
        let is_paused = pause == InputPause::All || (stays_deferred && conn.input_deferred);
        let awaits_check = conn.pending().is_some_and(|pending| matches!(pending.step, Step::Check { .. }));
        if is_paused || (awaits_check && !conn.read_closed) {
            // The machine, or the answer of the check, ends the pause.
            conn.in_read_queue = false;
            conn.input_deferred = true;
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
            self.process_partial(at, now);
        }
        let Some(conn) = self.conns.get_mut(at as usize) else { return false };
        if conn.input_deferred {
            conn.in_read_queue = false;
            return false;
        }
        let Some(pending) = conn.pending() else { return true };
        if let Step::Queued(_) = pending.step {
            // Its input may be complete. A read would find the end of the stream and drop the connection before the login.
            self.read_queue.push(at);
            return false;
        }
        let is_past_proxy = !matches!(pending.step, Step::ProxyHeader) || self.read_proxy_header(at, now);
        is_past_proxy && !self.hand_off_handshake(at)
    }

    /// Handles the error of a read that ends the connection.
    pub(super) fn read_failed(&mut self, at: u32, error: &io::Error, now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let Phase::Pending(pending) = &conn.phase else { return self.connection_lost(at, now) };
        if matches!(pending.step, Step::Tls) {
            self.effects.traffic.tls_failures += 1;
            disconnects::handshake_failed(pending.peer, &conn.listener.id, error);
        }
        if error.kind() == io::ErrorKind::ConnectionRefused {
            // A plain HTTP request has been answered. The rest of it is read, as the kernel discards the answer if a socket is
            // closed with unread input.
            disconnects::ended_before_login(pending.peer, &conn.listener.id, &error.to_string());
            conn.phase = Conn::closing(now.plus(LINGER_MS));
            conn.in_read_queue = true;
            self.read_queue.push(at);
            self.has_deadlines = true;
            self.effects.close(ConnId(at), Cause::Lost);
        } else {
            let cause = pending.step.error_cause();
            self.remove(at, cause);
        }
    }

    /// Reads the rest of the input of a client that has closed its side during its login check. If it has sent only
    /// a CONNECT, the connection is dropped. Otherwise the input is kept, as far as there is capacity.
    fn read_last_input(&mut self, at: u32) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        conn.in_read_queue = false;
        conn.input_deferred = true;
        let capacity =
            conn.pending_bytes_max().saturating_sub(conn.partial.bytes().len()).min(self.read_buffer.len());
        if capacity == 0 {
            return;
        }
        match conn.stream.read(&mut self.read_buffer[..capacity]) {
            Err(e) if e.kind() == io::ErrorKind::Interrupted => {
                conn.in_read_queue = true;
                self.read_queue.push(at);
            }
            Ok(0) | Err(_) if conn.partial.is_empty() => self.remove(at, "tcp_closed"),
            Ok(0) | Err(_) => {}
            Ok(count) => {
                conn.keep(&self.read_buffer[..count]);
                conn.in_read_queue = true;
                self.read_queue.push(at);
            }
        }
    }

    /// Handles bytes that were read. Complete packets are decoded in place, the rest is kept.
    pub(super) fn received(&mut self, at: u32, bytes: &[u8], now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        if let Phase::Closing { bytes_left, .. } = &mut conn.phase {
            *bytes_left = bytes_left.saturating_sub(bytes.len() as u32);
            if *bytes_left == 0 {
                self.remove(at, "closing");
            }
            return;
        }
        if conn.is_open() {
            let first = bytes.first().filter(|_| conn.partial.is_empty());
            self.coalescing.hear(&mut conn.activity, first.map_or(0, |first| *first));
        }
        if !conn.partial.is_empty() {
            conn.keep(bytes);
            self.shard.hear(ConnId(at), now);
            self.process_partial(at, now);
            return;
        }
        conn.bulk_size.note_read(bytes);
        let used = self.process(at, bytes, now);
        if used < bytes.len() {
            self.keep_rest(at, bytes[used..].into());
            self.shard.hear(ConnId(at), now);
        }
    }

    /// Handles the complete packets among the bytes that were kept.
    pub(super) fn process_partial(&mut self, at: u32, now: Now) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        if conn.partial.unfilled().is_some() {
            return;
        }
        let (large, bytes) = conn.partial.take();
        if let Some(waiting) = large.and_then(|large| self.process_in_place(at, large, now)) {
            self.conns[at as usize].partial = Partial::new(Some(waiting), bytes);
            return;
        }
        let used = self.process(at, &bytes, now);
        if used < bytes.len() {
            self.keep_rest(at, if used == 0 { bytes.into() } else { bytes[used..].into() });
        }
    }

    /// Keeps the input that has not been handled.
    #[inline(never)]
    fn keep_rest(&mut self, at: u32, rest: Cow<'_, [u8]>) {
        let large = self.begin_in_place(at, &rest);
        if let Some(conn) = self.conns.get_mut(at as usize).filter(|conn| !conn.is_closing()) {
            let bytes = if large.is_some() { Vec::new() } else { rest.into_owned() };
            conn.partial = Partial::new(large, bytes);
        }
    }

    /// Handles the complete packets in `bytes` and returns their length. If the connection has ended, that is all bytes.
    fn process(&mut self, at: u32, bytes: &[u8], now: Now) -> usize {
        let mut used = 0;
        let mut slice = TimeSlice { began: self.shared.clock.now(), packets: 0, deliveries: 0 };
        loop {
            let Some(conn) = self.conns.get_mut(at as usize) else { return bytes.len() };
            match &conn.phase {
                Phase::Closing { .. } => return bytes.len(),
                Phase::Pending(_) => return self.read_pending(at, bytes, now),
                Phase::Open => {
                    let packet = match self.next_packet(at, &bytes[used..], frame_of, now) {
                        Next::Handle(packet) => packet,
                        Next::Wait => return used,
                        Next::Ended => return bytes.len(),
                    };
                    used += self.handle(at, &packet, &bytes[used..], now);
                    let deliveries = self.shard.stats().messages_delivered;
                    if slice.ends(deliveries, &self.effects.observers, &self.shared.clock) {
                        self.end_slice(at);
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
    ) -> Next<'a> {
        let Some(conn) = self.conns.get_mut(at as usize) else { return Next::Ended };
        let output = self.effects.output(ConnId(at));
        if output.ended.is_some() {
            return Next::Ended;
        }
        let is_held = output.stored_after.is_earlier_turn();
        let is_paused = output.pause != InputPause::None && output.pause.applies_to(bytes.first());
        if is_held || is_paused || output.paused_until > now {
            conn.input_deferred = true;
            return Next::Wait;
        }
        let (version, limit) = (conn.version, packet_bytes_max(&conn.listener.zone));
        let frame = match frame_of(version, bytes, limit) {
            Ok(Some(frame)) => frame,
            Ok(None) => return Next::Wait,
            Err(error) => {
                self.malformed(ConnId(at), error.0, bytes, limit, now);
                return Next::Ended;
            }
        };
        let is_message = frame.kind == kind::PUBLISH;
        let is_unread = output.out.small_len() > UNREAD_MAX;
        let is_spared = || self.shard.spares_consumer(ConnId(at));
        if is_unread || (is_message && self.effects.must_hold(version, &frame, is_spared)) {
            conn.input_deferred = true;
            self.pause_reads(at, now.plus(FULL_PAUSE_MS));
            return Next::Wait;
        }
        if is_message && !self.effects.may_read() {
            // Earlier messages of this turn have filled the queue of a sibling.
            self.yield_turn(at, now);
            return Next::Wait;
        }
        if is_message && !self.effects.lanes.have_capacity() && self.awaits_lane(at, version, &frame, now) {
            return Next::Wait;
        }
        if self.effects.observers.have_buffers && is_message && self.awaits_buffer(at, version, &frame, now) {
            self.conns[at as usize].input_deferred = true;
            self.pause_reads(at, now.plus(FULL_PAUSE_MS));
            return Next::Wait;
        }
        if self.sources.has_remote_acl()
            && matches!(frame.kind, kind::PUBLISH | kind::SUBSCRIBE | mqtt::gateway::CONTROL)
            && self.awaits_acl(at, version, &frame, now)
        {
            self.conns[at as usize].input_deferred = true;
            return Next::Wait;
        }
        let conn = &mut self.conns[at as usize];
        let limiter = conn.rate_limiter.as_mut();
        let paused_until = limiter.and_then(|limiter| limiter.count(is_message, frame.length, now));
        let is_single = conn.rate_limiter.is_some();
        Next::Handle(Accepted { frame, version, paused_until, is_single })
    }

    /// Pauses a connection whose message is for a peer that is too far behind. Publishers of other topics go on.
    #[cold]
    fn awaits_lane(&mut self, at: u32, version: Version, frame: &Frame<'_>, now: Now) -> bool {
        let Ok(Packet::Publish(publish)) = Packet::decode_from_client(version, frame) else { return false };
        let follow_ups = self.effects.observers.follow_up_topics.remove(&at).unwrap_or_default();
        let own = self.shard.topic_of(ConnId(at), &publish, &self.effects);
        let waits = own.iter().chain(&follow_ups).any(|topic| self.meets_full_lane(topic));
        if waits {
            self.effects
                .observers
                .follow_up_topics
                .extend((!follow_ups.is_empty()).then_some((at, follow_ups)));
            self.conns[at as usize].input_deferred = true;
            self.pause_reads(at, now.plus(FULL_LANE_PAUSE_MS));
        }
        waits
    }

    /// Hands a packet to the machine, which may take some of the packets after it along. Returns the length of all that it took.
    #[inline]
    fn handle(&mut self, at: u32, packet: &Accepted<'_>, bytes: &[u8], now: Now) -> usize {
        let Accepted { frame, version, is_single, .. } = packet;
        let mut used = frame.length;
        if self.effects.observers.watch_input {
            self.report_received(at, *version, &bytes[..used]);
        }
        let input =
            Input { bytes: if *is_single { &bytes[..frame.length] } else { bytes }, packet: frame.length };
        let awaited = self.shard.awaited_changes();
        match Packet::decode_from_client(*version, frame) {
            Ok(packet) => used += self.shard.packets(ConnId(at), packet, input, now, &mut self.effects),
            Err(reason) => self.handle_other(at, frame, reason, bytes, now),
        }
        if self.effects.observers.watch_input {
            self.report_received(at, *version, &bytes[frame.length..used]);
        }
        self.end_packet(at, packet, awaited);
        used
    }

    /// Makes a connection wait after a packet, for the disk or for its rate limit. `awaited` is the machine's count before it.
    #[inline(always)]
    pub(super) fn end_packet(&mut self, at: u32, packet: &Accepted<'_>, awaited: u64) {
        let Accepted { frame, paused_until, .. } = packet;
        if self.storing.is_on {
            // Sessions of other shards may be stored too.
            let is_forwarded = frame.kind == kind::PUBLISH && frame.flags & 6 != 0;
            let is_forwarded = is_forwarded && !self.effects.siblings_with_frames().is_empty();
            if is_forwarded || self.shard.awaited_changes() != awaited {
                self.effects.hold_until_stored(ConnId(at));
            }
        }
        if let Some(until) = paused_until {
            self.pause_reads(at, *until);
        }
    }

    /// Takes a packet that is invalid for this reason, unless it comes from one of the few connections that may send it.
    #[cold]
    #[inline(never)]
    fn handle_other(&mut self, at: u32, frame: &Frame<'_>, reason: Reason, bytes: &[u8], now: Now) {
        if let Some(control) = self.control_in(at, frame) {
            self.handle_control(at, control, now);
        } else if frame.kind == kind::AUTH && self.authenticated.contains_key(&at) {
            self.authenticate_again(at, frame, bytes, now);
        } else {
            let limit = packet_bytes_max(&self.conns[at as usize].listener.zone);
            self.malformed(ConnId(at), reason, bytes, limit, now);
        }
    }

    /// Takes an AUTH of a client that has logged in by such packets.
    fn authenticate_again(&mut self, at: u32, frame: &Frame<'_>, bytes: &[u8], now: Now) {
        let Some(client) = self.authenticated.get_mut(&at) else { return };
        self.shard.count_auth();
        self.shard.hear(ConnId(at), now);
        let out = self.effects.out(ConnId(at));
        let answered = match Packet::decode(Version::V5, frame) {
            Ok(Packet::Auth(auth)) => client.packet(&auth, &self.shared.access_control, out),
            _ => Err(Reason::MalformedPacket),
        };
        if let Err(reason) = answered {
            let limit = packet_bytes_max(&self.conns[at as usize].listener.zone);
            self.malformed(ConnId(at), reason, bytes, limit, now);
        }
    }

    /// Ends a connection because of the packet that begins with `bytes`.
    fn malformed(&mut self, conn: ConnId, reason: Reason, bytes: &[u8], limit: usize, now: Now) {
        self.effects.bad_packet = Some(BadPacket::new(bytes, limit));
        self.shard.malformed(conn, reason, now, &mut self.effects);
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
    fn end_slice(&mut self, at: u32) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        conn.input_deferred = true;
        let paused_until = self.effects.output(ConnId(at)).paused_until;
        self.pause_reads(at, self.shared.clock.now().plus(TURN_PAUSE_MS).max(paused_until));
    }

    /// Defers the remaining packets of a connection until the others of this shard have had their turn.
    fn yield_turn(&mut self, at: u32, now: Now) {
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
