//! Gives a retained message the time of its arrival, if this node reads it late during a network split (decisions/sessions.md#late-input-in-a-split).
//!
//! The input of a connection may wait for a peer until that counts as unreachable. Its client may meanwhile have connected on the
//! other side. With the time of their reading, its old messages would replace the new ones.

use cluster::Stamp;
use mqtt::Epoch;

use crate::clients::client::State;
use crate::shard::events::PublishSource;
use crate::{ConnId, Directory, Effects, Shard};

/// The input that the driver reads from a connection after a pause.
#[derive(Clone, Copy)]
pub(super) struct LateInput {
    conn: ConnId,
    read_at: Epoch,
    /// All of it had reached the host by then.
    arrived_at: Epoch,
}

impl Shard {
    /// The driver is about to read input that has waited. `silence_ms` gives the time since the last bytes have reached the host.
    #[inline]
    pub fn handle_late_input(&mut self, conn: ConnId, silence_ms: impl FnOnce() -> u64, fx: &impl Effects) {
        if self.sessions.is_split() {
            let read_at = fx.epoch();
            self.source.late_input =
                Some(LateInput { conn, read_at, arrived_at: Epoch(read_at.0.saturating_sub(silence_ms())) });
        }
    }
}

impl Directory {
    /// The stamp for a retained message of a client, if it is read late. The message still replaces the value of this node.
    pub(super) fn stamp_of_late_input(
        &self,
        slot: u32,
        topic: &str,
        source: &PublishSource,
        fx: &mut impl Effects,
    ) -> Option<Stamp> {
        let late = source.late_input.filter(|late| late.read_at == fx.epoch() && late.arrived_at < late.read_at)?;
        let client = &self[slot];
        matches!(client.state, State::Connected { conn, .. } if conn == late.conn).then(|| {
            let arrived = Stamp { time: client.stamp.time.max(late.arrived_at.0 << 16), ..fx.next_stamp() };
            arrived.advanced_past(fx.retained_stamp(topic).unwrap_or_default())
        })
    }
}
