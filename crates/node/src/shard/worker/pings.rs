//! Looks for PINGREQs behind a packet that waits for the Raft log or the buffer of a sink.

use broker::{PING_WAIT_MS, Pressure};

use super::input::UNREAD_MAX;
use super::*;
use crate::shard::partial::UnhandledInput;

/// Bytes of waiting input from which a connection is read no further.
const AHEAD_BYTES_MAX: usize = 1 << 20;
/// Maximum number of reads in one sweep, as a read of TLS or WebSocket may bring no data.
const READS_MAX: usize = 64;

impl Worker {
    /// Records that a connection has input to which a pause of the broker may apply.
    #[cold]
    pub(super) fn note_stalled_input(&mut self, at: u32, now: Now) {
        if matches!(self.effects.output(ConnId(at)).pause, InputPause::All | InputPause::Except(_)) {
            self.stalled.entry(at).or_insert(now);
        }
    }

    pub(super) fn answer_stalled_pings(&mut self, now: Now) {
        let all = Vec::from_iter(self.stalled.extract_if(.., |_, since| now.since(*since) >= PING_WAIT_MS));
        for (at, _) in all {
            let Some(conn) = self.conns.get(at as usize).filter(|conn| conn.is_open()) else { continue };
            if !self.shard.directory().lets_pings_overtake(ConnId(at))
                || self.effects.output(ConnId(at)).out.len() > UNREAD_MAX
            {
                continue;
            }
            if conn.input_deferred {
                self.read_ahead(at);
                let partial = &mut self.conns[at as usize].partial;
                let (large, bytes) = partial.take();
                *partial = UnhandledInput::new(
                    large,
                    self.shard.handle_waiting_pings(ConnId(at), &bytes, now, &mut self.effects),
                );
            }
        }
    }

    /// Appends to the waiting input. The end of the stream is left to the first read after the wait.
    fn read_ahead(&mut self, at: u32) {
        let conn = &mut self.conns[at as usize];
        let most = if broker::NodeEffects::pressure(&self.effects) == Pressure::None {
            AHEAD_BYTES_MAX
        } else {
            AHEAD_BYTES_MAX >> 8
        };
        // A tenant at its rate limit must not fill the memory that all tenants share.
        let is_slowed = self.effects.metering.conn(at).is_some_and(|conn| conn.waiting.is_some());
        let most = if is_slowed { most.min(READ_BYTES) } else { most };
        for _ in 0..READS_MAX {
            let capacity @ 1.. = most.saturating_sub(conn.partial.bytes().len()).min(READ_BYTES) else { return };
            match conn.stream.read(&mut self.read_buffer[..capacity]) {
                Ok(count @ 1..) => {
                    conn.buffer_partial_input(&self.read_buffer[..count]);
                    self.effects.traffic.bytes_received += count as u64;
                }
                Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
                Ok(0) | Err(_) => return,
            }
        }
    }
}
