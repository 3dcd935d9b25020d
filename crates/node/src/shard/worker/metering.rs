//! Counts the logins and messages of tenants, and holds them to their limits (decisions/tenants.md#usage-and-limits).

use broker::{ConnId, ConnInfo};
use mqtt::{Frame, Now};

use super::Worker;
use crate::shard::metering::BurstAllowance;
use crate::tenants::queue_limits;

/// The shortest pause of a publisher. It then sends several messages, which saves wake-ups.
const PAUSE_MS_MIN: u64 = 5;
/// The longest pause, after which a publisher sees a new rate.
const PAUSE_MS_MAX: u64 = 500;
/// Bytes of a PUBLISH besides its topic, at least.
const PUBLISH_BYTES_MIN: u64 = 4;

impl Worker {
    /// Counts the login of a tenant's client, and gives it the queue limits. The broker asks for its condition.
    pub(super) fn meter_login(&mut self, at: u32, info: &mut ConnInfo) {
        let open = |tenant| self.shared.tenants.open(tenant, &self.shared.access_control);
        if let Some(meter) = mqtt::tenant::of(&info.client_id).and_then(open) {
            info.zone = self.effects.metering.limited_zone(info.zone.clone(), queue_limits(&meter.limits()));
            self.effects.metering.admit(at, meter, self.shared.memory.is_short());
        }
    }

    /// Counts a PUBLISH of a tenant. If it has to wait for its turn, returns the end of the pause instead.
    #[inline(never)]
    pub(super) fn meter_publish(&mut self, at: u32, frame: &Frame<'_>, now: Now) -> Option<Now> {
        let conn = self.effects.metering.conn_mut(at)?;
        match conn.meter.pass(frame.length as u64, &mut conn.waiting, now) {
            Ok([messages, bytes]) => {
                // All packets of a burst have the same topic, which bounds their number in a range of bytes.
                let topic_bytes = frame.body.first_chunk().map_or(0, |length| u16::from_be_bytes(*length));
                let bytes = bytes.min(messages.saturating_mul(PUBLISH_BYTES_MIN + u64::from(topic_bytes)));
                self.effects.metering.burst = Some(BurstAllowance {
                    bytes: usize::try_from(bytes).unwrap_or(usize::MAX),
                    packets_before: self.shard.stats().packets_publish_received + 1,
                });
                None
            }
            Err(wait_ms) => {
                let until = now.plus(wait_ms.clamp(PAUSE_MS_MIN, PAUSE_MS_MAX));
                let since = conn.slowed.filter(|(_, end)| now < end.plus(PAUSE_MS_MAX)).map_or(now, |(since, _)| since);
                conn.slowed = Some((since, until));
                // A PINGREQ may wait behind this packet. Neither side must take the other for dead.
                self.shard.directory_mut().handle_partial_packet(ConnId(at), now);
                self.stalled.insert(at, since);
                Some(until)
            }
        }
    }

    /// The bytes after a packet that the broker may handle with it, if the connection or its tenant has limits.
    #[inline(never)]
    pub(super) fn burst_bytes_max(&self, at: u32) -> usize {
        let burst = self.effects.metering.burst.filter(|_| self.conns[at as usize].rate_limiter.is_none());
        burst.map_or(0, |burst| burst.bytes)
    }

    /// Counts the packets of a burst after its first one.
    #[inline(never)]
    pub(super) fn meter_burst(&mut self, at: u32, bytes: usize) {
        if let Some(burst) = self.effects.metering.burst.take().filter(|_| bytes > 0)
            && let Some(conn) = self.effects.metering.conn(at)
        {
            conn.meter.charge([self.shard.stats().packets_publish_received - burst.packets_before, bytes as u64]);
        }
    }

    /// Counts written bytes, and the messages since the last write, if the connection belongs to a tenant.
    #[inline(always)]
    pub(super) fn meter_output(&mut self, at: u32, bytes: usize) {
        if let Some(conn) = self.effects.metering.conn_mut(at).filter(|_| bytes > 0) {
            let total = self.shard.directory().messages_sent_on(ConnId(at)).unwrap_or(conn.messages_out);
            conn.meter.count_sent([total.saturating_sub(conn.messages_out), bytes as u64]);
            conn.messages_out = total;
        }
    }
}
