//! Batches small reads and writes of many plain TCP clients into one system call. Connections with TLS or WebSocket, and
//! operations that fail here, take the normal path in `input.rs` and `output.rs`.

use super::super::ring::{BATCH_MAX, BATCH_MIN};
use super::output::SMALL_BYTES;
use super::*;

/// Bytes of the read buffer that each connection of a batch gets.
pub(super) const SLOT_BYTES: usize = READ_BYTES / BATCH_MAX;

impl Worker {
    /// Returns whether a connection can be read in a batch: it has no deferred input, and its next read is probably small.
    pub(super) fn may_batch_read(&self, at: u32, now: Now) -> bool {
        let (Some(conn), output) = (self.conns.get(at as usize), &self.effects.outs[at as usize]) else {
            return false;
        };
        let is_paused = conn.input_deferred || output.pause != InputPause::None || output.paused_until > now;
        conn.reads_little && !conn.is_bulk() && conn.is_open() && !is_paused && conn.stream.plain_socket().is_some()
    }

    /// Reads from up to [`BATCH_MAX`] connections in one system call, and handles their packets.
    pub(super) fn read_batch(&mut self, batch: &[u32], now: Now) {
        if batch.len() < BATCH_MIN {
            return batch.iter().for_each(|at| self.read(*at, now));
        }
        let mut buffer = std::mem::take(&mut self.read_buffer);
        let sockets = batch.iter().map_while(|at| self.conns[*at as usize].stream.plain_socket());
        let counts = self.ring.receive(sockets.zip(buffer.chunks_mut(SLOT_BYTES)));
        for ((&at, slot), count) in batch.iter().zip(buffer.chunks(SLOT_BYTES)).zip(counts) {
            if count > 0 {
                self.effects.traffic.batched += 1;
                self.record_read(at, count, SLOT_BYTES);
                self.handle_received_bytes(at, &slot[..count], now);
            } else if let Some(conn) = self.conns.get_mut(at as usize) {
                conn.reads_little = false;
                self.read_queue.push(at);
            }
        }
        self.read_buffer = buffer;
    }

    /// Writes the small outputs of this loop iteration in batches, newest first. The connections stay marked as dirty.
    pub(super) fn write_batches(&mut self) {
        let mut left = self.effects.dirty.len();
        while left >= BATCH_MIN && self.ring.is_open() && !self.effects.observers.watch_output {
            let ShardEffects { dirty, outs, .. } = &self.effects;
            let (mut batch, mut size) = ([0; BATCH_MAX], 0);
            let writes = dirty[..left].iter().rev().filter_map(|&at| {
                left -= 1;
                let (conn, output) = (self.conns.get(at as usize)?, &outs[at as usize]);
                let bytes =
                    output.out.as_contiguous_slice().filter(|bytes| (1..=SMALL_BYTES).contains(&bytes.len()))?;
                let socket = conn.stream.plain_socket().filter(|_| !conn.write_blocked && !output.is_held())?;
                // Skip duplicates: a connection is in the list twice if it reuses the slot of a connection that has just
                // ended.
                batch[..size].iter().all(|other| *other != at).then_some(())?;
                batch[size] = at;
                size += 1;
                Some((socket, bytes))
            });
            let counts = self.ring.send(writes);
            for (&at, count) in batch[..size].iter().zip(counts) {
                self.effects.traffic.batched += u64::from(count > 0);
                self.effects.traffic.bytes_sent += count as u64;
                self.meter_output(at, count);
                let out = &mut self.effects.output(ConnId(at)).out;
                if count == out.len() {
                    let buffer = out.reclaim_buffer();
                    self.effects.recycle_buffer(buffer);
                } else {
                    out.advance(count);
                }
            }
        }
    }
}
