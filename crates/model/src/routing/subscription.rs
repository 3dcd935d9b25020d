//! A subscription in the two forms that a shard keeps: [`Target`] in its index, and [`Subscription`] with its session.
//! Both are small, as there may be a million of them.

use mqtt::QoS;

use crate::access::Operation;
use crate::routing::routes::{FilterId, Member};

/// An entry of a shard's index, in eight bytes: a session with the options of its subscription, or a shared group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Target {
    /// The slot of the session or, if the highest bit is set, the number of the shared group.
    number: u32,
    /// The options, see [`Options::pack`].
    options: u32,
}

/// The bit that tells groups from sessions.
const GROUP: u32 = 1 << 31;

impl Member for Target {
    fn key(&self) -> u64 {
        u64::from(self.number)
    }
}

impl Target {
    pub fn new(session: u32, options: u32) -> Target {
        debug_assert!(session < GROUP, "a shard has fewer than 2^31 sessions");
        Target { number: session, options }
    }

    pub fn for_group(group: u32) -> Target {
        Target { number: group | GROUP, options: 0 }
    }

    pub fn key_of_session(session: u32) -> u64 {
        u64::from(session)
    }

    pub fn key_of_group(group: u32) -> u64 {
        u64::from(group | GROUP)
    }

    /// The number of the group; `None` for a session.
    pub fn group(self) -> Option<u32> {
        (self.number & GROUP != 0).then_some(self.number & !GROUP)
    }

    /// The slot of the session. Only valid for sessions.
    pub fn session(self) -> u32 {
        self.number
    }

    pub fn is_session(self, session: u32) -> bool {
        self.number == session
    }

    pub fn options(self) -> Options {
        Options::unpack(self.options)
    }
}

/// One subscription of a session, in twelve bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscription {
    pub filter: FilterId,
    /// The number of the shared group plus one; 0: a plain subscription.
    group: u32,
    options: u32,
}

impl Member for Subscription {
    fn key(&self) -> u64 {
        u64::from(self.filter.0) | u64::from(self.group) << 32
    }
}

impl Subscription {
    pub fn new(filter: FilterId, group: Option<u32>, options: Options) -> Subscription {
        Subscription { filter, group: group.map_or(0, |g| g + 1), options: options.pack() }
    }

    pub fn key_of(filter: FilterId, group: Option<u32>) -> u64 {
        Subscription::new(filter, group, Options::default()).key()
    }

    /// The number of the shared group; `None` for a plain subscription.
    pub fn group(self) -> Option<u32> {
        self.group.checked_sub(1)
    }

    pub fn options(self) -> Options {
        Options::unpack(self.options)
    }
}

/// Options of a subscription that matter to a delivery.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Options {
    /// The maximum QoS: 0, 1 or 2.
    pub qos: u8,
    /// The client does not get its own messages.
    pub no_local: bool,
    /// The retain flag of a message is passed on unchanged.
    pub retain_as_published: bool,
    /// The subscription identifier, 1 to 268,435,455; 0: none.
    pub identifier: u32,
}

impl Options {
    /// Bits 0 and 1: QoS; 2: no local; 3: retain as published; the other 28: the identifier.
    pub fn pack(self) -> u32 {
        u32::from(self.qos & 3)
            | u32::from(self.no_local) << 2
            | u32::from(self.retain_as_published) << 3
            | self.identifier << 4
    }

    /// The ACL operation that a client needs permission for to subscribe with these options.
    pub fn acl_operation(self) -> Operation {
        Operation::Subscribe { qos: QoS::from_bits(self.qos).unwrap_or_default() }
    }

    pub fn unpack(bits: u32) -> Options {
        Options {
            qos: (bits & 3).min(2) as u8,
            no_local: bits & 4 != 0,
            retain_as_published: bits & 8 != 0,
            identifier: bits >> 4,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unpacked_options_equal_the_packed_ones() {
        for options in [
            Options { qos: 2, no_local: true, retain_as_published: false, identifier: 268_435_455 },
            Options { qos: 1, no_local: false, retain_as_published: true, identifier: 0 },
        ] {
            assert_eq!(Options::unpack(options.pack()), options);
        }
        assert_eq!(size_of::<Target>(), 8);
    }
}
