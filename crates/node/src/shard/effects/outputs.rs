//! Tracks which connection outputs must be written in this loop iteration and which are held back, and pools their buffers.

use std::sync::atomic::Ordering;

use broker::{ConnId, ConnectionEndCause, RouteSyncScope, Ticket};

use super::ShardEffects;
use crate::shard::message::ShardNotification;
use crate::shard::output::ConnectionOutput;

/// Maximum number of spare output buffers. `SPARE_BYTES_MAX` is the maximum size of each.
const SPARES_MAX: usize = 256;
const SPARE_BYTES_MAX: usize = 64 << 10;

/// Flag bit that marks a ticket (wait id) as one that holds back a connection's output. The broker's tickets count from 1
/// and never have this bit.
const HOLD: u64 = 1 << 63;
/// The sequence number of the waits that hold back an output wraps around at this value.
const HOLDS_MAX: u32 = (1 << 31) - 1;

impl ShardEffects {
    /// Resets the output of a new connection.
    pub(in crate::shard) fn reset_output(&mut self, conn: ConnId) {
        *self.output(conn) = ConnectionOutput::default();
    }

    pub(in crate::shard) fn output(&mut self, conn: ConnId) -> &mut ConnectionOutput {
        &mut self.outs[conn.0 as usize]
    }

    /// Holds back the output of a new client until all peers know that its client id is on this node. So a client that has
    /// received its CONNACK can find its session from any node.
    pub(in crate::shard) fn hold_output(&mut self, conn: ConnId) {
        if self.shared.has_peers.load(Ordering::Relaxed) {
            self.hold_output_until_routed(conn, RouteSyncScope::Cluster);
        }
    }

    pub(super) fn hold_output_until_routed(&mut self, conn: ConnId, extent: RouteSyncScope) {
        self.holds = self.holds % HOLDS_MAX + 1;
        let hold = self.holds;
        let ticket = Ticket(HOLD | u64::from(hold) << 32 | u64::from(conn.0));
        self.mark_dirty(conn).hold = hold;
        self.notes.push(ShardNotification::Routes { extent, ticket });
    }

    /// Ends the wait `ticket` and lets the output that it held back be sent. Returns false if the ticket belongs to the
    /// broker.
    pub(in crate::shard) fn release_output(&mut self, ticket: Ticket) -> bool {
        if ticket.0 & HOLD == 0 {
            return false;
        }
        let conn = ConnId(ticket.0 as u32);
        let hold = (ticket.0 >> 32) as u32 & HOLDS_MAX;
        if self.outs[conn.0 as usize].hold == hold {
            self.mark_dirty(conn).hold = 0;
        }
        true
    }

    /// Flushes the output of a connection whose socket is writable again.
    pub(in crate::shard) fn resume_writing(&mut self, at: u32) {
        self.mark_dirty(ConnId(at));
    }

    /// Ends a connection whose client has not logged in.
    pub(in crate::shard) fn refuse(&mut self, conn: ConnId, reason: mqtt::Reason) {
        self.mark_dirty(conn).ended = Some(ConnectionEndCause::Refused(reason));
    }

    pub(super) fn mark_dirty(&mut self, conn: ConnId) -> &mut ConnectionOutput {
        let output = &mut self.outs[conn.0 as usize];
        if !output.dirty {
            output.dirty = true;
            self.dirty.push(conn.0);
            if output.out.is_empty()
                && let Some(buffer) = self.spare_buffers.pop()
            {
                output.out.lend_buffer(buffer);
            }
        }
        output
    }

    /// Keeps the empty buffer of an output for later use.
    pub(in crate::shard) fn recycle_buffer(&mut self, buffer: Vec<u8>) {
        if (1..=SPARE_BYTES_MAX).contains(&buffer.capacity()) && self.spare_buffers.len() < SPARES_MAX {
            self.spare_buffers.push(buffer);
        }
    }
}
