//! A hybrid logical clock: its stamps follow the wall clock and never fall behind a stamp seen before. (Kulkarni et
//! al., "Logical Physical Clocks", 2014.)

use crate::id::NodeId;
use crate::now::Now;

/// Maximum distance by which a foreign stamp may move this clock ahead of the host's clock, in milliseconds. A node
/// whose clock is further ahead still overwrites older records, but it does not make the other clocks wrong.
pub const SKEW_MAX: u64 = 60_000;

const COUNTER_BITS: u32 = 16;

/// The time and the writer of a record. The greater stamp is the newer one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub struct Stamp {
    /// Milliseconds since 1970 in the upper 48 bits, a counter in the lower 16.
    pub time: u64,
    /// The first bytes of the writer's identity, so that no two writers create equal stamps.
    pub node: u64,
}

impl Stamp {
    /// Encodes the stamp in sixteen bytes that sort like the stamps.
    pub fn encode(self) -> [u8; 16] {
        (u128::from(self.time) << 64 | u128::from(self.node)).to_be_bytes()
    }

    /// Decodes the bytes of [`Self::encode`].
    pub fn decode(bytes: &[u8]) -> Option<Self> {
        let both = u128::from_be_bytes(bytes.try_into().ok()?);
        Some(Self { time: (both >> 64) as u64, node: both as u64 })
    }

    /// Returns this timestamp if it is later than `other`, and otherwise the first timestamp after `other`.
    pub fn advanced_past(self, other: Self) -> Self {
        if self > other { self } else { Self { time: other.time.saturating_add(1), node: self.node } }
    }

    /// The time of the stamp in milliseconds since 1970.
    pub fn unix_millis(self) -> u64 {
        self.time >> COUNTER_BITS
    }
}

/// A hybrid logical clock, which creates the stamps of records.
#[derive(Debug, Clone, Copy, Default)]
pub struct HybridClock {
    last: u64,
}

impl HybridClock {
    /// Creates a stamp greater than `over` and than all stamps created or observed before.
    pub fn next_stamp(&mut self, node: NodeId, over: Option<Stamp>, now: Now) -> Stamp {
        self.last = (now.unix << COUNTER_BITS).max(self.last + 1);
        let time = over.map_or(self.last, |over| self.last.max(over.time.saturating_add(1)));
        Stamp { time, node: node.prefix_u64() }
    }

    /// Moves the clock forward to a foreign stamp. Ignores a stamp that is too far ahead, see [`SKEW_MAX`].
    pub fn observe(&mut self, stamp: Stamp, now: Now) {
        if stamp.unix_millis() <= now.unix.saturating_add(SKEW_MAX) {
            self.last = self.last.max(stamp.time);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stamps_increase_even_if_the_wall_clock_goes_back() {
        let mut clock = HybridClock::default();
        let id = NodeId([1; 16]);
        let a = clock.next_stamp(id, None, Now::new(0, 1_000));
        let b = clock.next_stamp(id, None, Now::new(1, 10));
        assert!(b > a);
        clock.observe(Stamp { time: 2_000 << 16, node: 0 }, Now::new(2, 10));
        let c = clock.next_stamp(id, None, Now::new(2, 10));
        assert!(c.unix_millis() >= 2_000);
        assert_eq!(Stamp::decode(&c.encode()), Some(c));
    }

    #[test]
    fn a_stamp_far_ahead_does_not_move_the_clock_but_can_be_overwritten() {
        let mut clock = HybridClock::default();
        let far = Stamp { time: (SKEW_MAX + 20_000) << 16, node: 0 };
        clock.observe(far, Now::new(0, 1_000));
        assert!(clock.next_stamp(NodeId([1; 16]), None, Now::new(0, 1_000)) < far);
        assert!(clock.next_stamp(NodeId([1; 16]), Some(far), Now::new(0, 1_000)) > far);
    }
}
