//! Writes the buffered output to clients and peers at the end of an event loop iteration.

use super::*;

/// Buffered output in bytes above which a client counts as a slow reader, until the output falls below half this size.
const SLOW_BYTES: usize = 512 << 10;
/// Outputs up to this size are written first.
pub(super) const SMALL_BYTES: usize = 8 << 10;

impl Worker {
    /// Writes the output of all connections and peer lanes, and closes the connections that have ended. Small outputs are
    /// written first. Large outputs follow, up to the write budget of one loop iteration.
    pub(super) fn flush(&mut self, now: Now) {
        self.write_batches();
        let mut left = self.bulk.write_budget(self.total_work_units());
        loop {
            while let Some(at) = self.effects.dirty.pop() {
                let output = self.effects.output(ConnId(at));
                if output.out.len() > SMALL_BYTES {
                    // The output stays marked as dirty, so that it is queued only once.
                    self.bulk.outputs.push_back(at);
                    continue;
                }
                output.dirty = false;
                self.flush_conn(at, now);
            }
            let Some(at) = self.bulk.outputs.pop_front_if(|_| left > 0) else { break };
            self.effects.output(ConnId(at)).dirty = false;
            // This write, or the end of the connection, may produce output for other connections. Their small outputs are
            // written before the next large output.
            let before = self.effects.traffic.bytes_sent;
            self.flush_conn(at, now);
            let written = (self.effects.traffic.bytes_sent - before) as usize;
            self.bulk.record_written(written);
            left = left.saturating_sub(written);
        }
        let mut lost = Vec::new();
        let at = self.cluster_now(now);
        self.effects.lanes.flush(at, &mut lost);
        self.report_lost_lanes(lost);
    }

    pub(super) fn flush_conn(&mut self, at: u32, now: Now) {
        if self.effects.observers.watch_output {
            self.report_sent(at);
        }
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        let output = self.effects.output(ConnId(at));
        if conn.input_deferred && output.pause == InputPause::None && !conn.in_read_queue {
            conn.in_read_queue = true;
            self.read_queue.push(at);
        }
        if output.is_held() {
            return;
        }
        let before = output.out.len();
        let mut spare = Vec::new();
        let flushed = if conn.write_blocked { FlushOutcome::Blocked } else { conn.flush(&mut output.out, &mut spare) };
        let left = output.out.len();
        let ended = output.ended.is_some();
        self.effects.recycle_buffer(spare);
        self.effects.traffic.bytes_sent += (before - left) as u64;
        self.meter_output(at, before - left);
        if self.effects.observers.watch_output {
            self.effects.observers.mark_output_reported(at, left);
        }
        let conn = &mut self.conns[at as usize];
        let Listener { send_timeout, zone, .. } = &*conn.listener;
        if conn.write_blocked && (send_timeout.is_some() || zone.conn_congestion_alarm) {
            self.write_blocked.entry(at).or_insert((now, usize::MAX));
        }
        conn.slow_reader |= before > SLOW_BYTES;
        if conn.slow_reader && left < SLOW_BYTES / 2 {
            // The output has drained, so the broker resumes the deliveries that it paused for this slow reader.
            conn.slow_reader = false;
            self.shard.handle_writable(ConnId(at), &mut self.effects);
        }
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        match flushed {
            FlushOutcome::Broken if ended || !conn.is_open() => self.remove_connection(at, "tcp_closed"),
            // The client has closed the connection while its last packets wait. A later read reaches the end of the stream.
            FlushOutcome::Broken if conn.input_deferred || conn.in_read_queue => {
                conn.read_closed = true;
                self.effects.output(ConnId(at)).out = OutputBuffer::default();
                self.effects.observers.mark_output_reported(at, 0);
            }
            FlushOutcome::Broken => self.handle_connection_lost(at, now),
            FlushOutcome::Yielded => self.effects.resume_writing(at),
            // The node has sent all its output and has read all input of the client, so the connection can be removed.
            FlushOutcome::Complete if ended && conn.all_input_read => self.remove_connection(at, "closed"),
            FlushOutcome::Blocked | FlushOutcome::Complete if ended && conn.is_open() => {
                conn.phase = Conn::closing_phase(now.plus(LINGER_MS));
                self.has_deadlines = true;
                if flushed == FlushOutcome::Complete {
                    conn.stream.finish();
                }
            }
            FlushOutcome::Complete if ended => conn.stream.finish(),
            _ => {}
        }
        if flushed == FlushOutcome::Blocked {
            self.register_with_poll(at, now);
        }
    }
}
