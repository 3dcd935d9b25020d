//! Protocol versions, QoS levels, and the types for monotonic and wall clock time, which callers pass in.

/// A protocol version.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Version {
    /// MQTT 3.1, protocol name `MQIsdp`, level 3.
    V31,
    /// MQTT 3.1.1, protocol name `MQTT`, level 4.
    V311,
    /// MQTT 5.0, protocol name `MQTT`, level 5.
    V5,
}

impl Version {
    /// Returns whether packets have properties and reason codes.
    pub fn is_v5(self) -> bool {
        self == Version::V5
    }

    /// Returns the protocol level in CONNECT.
    pub fn level(self) -> u8 {
        match self {
            Version::V31 => 3,
            Version::V311 => 4,
            Version::V5 => 5,
        }
    }

    /// Returns the protocol name in CONNECT.
    pub fn name(self) -> &'static str {
        match self {
            Version::V31 => "MQIsdp",
            Version::V311 | Version::V5 => "MQTT",
        }
    }
}

/// Quality of service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
#[repr(u8)]
pub enum QoS {
    /// At most once.
    #[default]
    AtMostOnce = 0,
    /// At least once.
    AtLeastOnce = 1,
    /// Exactly once.
    ExactlyOnce = 2,
}

impl QoS {
    /// Returns the QoS for two bits on the wire, or `None` for 3.
    pub fn from_bits(bits: u8) -> Option<QoS> {
        match bits {
            0 => Some(QoS::AtMostOnce),
            1 => Some(QoS::AtLeastOnce),
            2 => Some(QoS::ExactlyOnce),
            _ => None,
        }
    }
}

/// Monotonic time in milliseconds. Only differences have a meaning.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Now(pub u64);

impl Now {
    /// Returns the time `ms` milliseconds later.
    pub fn plus(self, ms: u64) -> Now {
        Now(self.0.saturating_add(ms))
    }

    /// Returns the milliseconds since `earlier`, or 0 if `earlier` is in the future.
    pub fn since(self, earlier: Now) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// Wall clock time in milliseconds since 1970. Used for times that must stay valid after a restart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Epoch(pub u64);

impl Epoch {
    /// Returns the time until the next multiple of `period`, but at least half a period. Periodic tasks that wait this long share
    /// their wake-ups.
    pub fn until_tick(self, period: std::time::Duration) -> std::time::Duration {
        let period = (period.as_millis() as u64).max(1);
        std::time::Duration::from_millis((period - self.0 % period).max(period / 2))
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn a_tick_is_on_the_grid_unless_that_is_less_than_half_a_period_away() {
        let waits = [1_000, 1_001, 1_100, 1_199].map(|at| Epoch(at).until_tick(Duration::from_millis(200)).as_millis());
        assert_eq!(waits, [200, 199, 100, 100]);
    }
}
