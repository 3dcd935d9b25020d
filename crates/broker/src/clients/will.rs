//! A will and its timestamp, which is always the time at which its connection has ended (ADR 0062).

use cluster::Stamp;
use consensus::{Blob, NodeKey};
use mqtt::message::is_forwarded;
use mqtt::{Epoch, Message, MessageRef, Properties, Property};

use crate::access::{Operation, Verdict};

/// Flags for the kind of [`ConnectionEnd`], in the upper bits of the 48-bit time field of a message.
const SEEN: u64 = 1 << 47;
const SILENT: u64 = 1 << 46;
/// Maximum time by which the end of a connection may be ahead of a clock: one day, in the unit of a [`Stamp`].
const AHEAD: u64 = 86_400_000 << 16;
/// Milliseconds that a connection may have outlived the time in [`ConnectionEnd::Silent`], if its node was only cut off.
const UNHEARD_MS: u64 = 1_000;
/// Seconds for a client to reconnect after a merge of Raft histories has ended its connection.
pub(crate) const RETURN_SECS: u32 = 10;
/// The lowest writer id in the timestamp of a retained will. It is high so that a will wins a tie against a normal message.
const WRITER_MIN: u64 = !(u32::MAX as u64);

#[derive(Clone, Debug)]
pub(crate) struct Will {
    /// The will message. Its creation time field holds a [`ConnectionEnd`] instead.
    pub(crate) message: Message,
    /// The will delay in seconds.
    pub(crate) delay: u32,
    pub(crate) permission: WillPermission,
    /// True if a change of the rules has taken the will out of its replicated session.
    pub(crate) is_withdrawn: bool,
    /// The number of the only question to back ends whose answer counts; 0 if there is none.
    pub(crate) query: u64,
}

/// The known part of a will's right to be published (ADR 0102).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum WillPermission {
    /// No back end had to be asked so far.
    Unasked,
    /// Back ends decide, and have not answered yet. A failure is no answer.
    Open,
    /// A later source has allowed the will while a back end failed. That counts only where nobody can be asked again.
    Provisional,
    Answered(Verdict),
    /// The will comes from a disk or a peer, where no back end objected.
    Restored,
    /// The whole ACL has allowed the will, while the login of its client was known.
    Granted,
}

/// The time at which the connection of a will has ended, as far as it is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ConnectionEnd {
    /// The node of the connection has seen it end. The value is a stamp's time, of which the lower 47 bits are used.
    Seen(u64),
    /// The connection's node has become unreachable. The connection was still open at this time, or its end would be known.
    Silent(Epoch),
    /// No end of the connection is known; the value is its start time. Such a will is due only after a node loss or restart.
    Open(Epoch),
}

impl Will {
    /// The will of a packet, with the client's mountpoint before its topic.
    pub(crate) fn new(will: &mqtt::packet::Will<'_>, mount: &str, client_id: &str, created: Epoch) -> Will {
        let mut properties = Vec::new();
        let (mut delay, mut expiry) = (0, None);
        for property in will.properties.iter() {
            match property {
                Property::WillDelay(secs) => delay = secs,
                Property::MessageExpiry(secs) => expiry = Some(secs),
                other if is_forwarded(&other) => other.write(&mut properties),
                _ => {}
            }
        }
        let message = MessageRef {
            topic: &format!("{mount}{}", will.topic),
            payload: will.payload,
            properties: Properties::from_trusted_bytes(&properties),
            qos: will.qos,
            retain: will.retain,
            created,
            expiry,
            publisher: client_id.as_bytes(),
        };
        Will::from_parts(message.to_message(), delay, WillPermission::Unasked)
    }

    pub(crate) fn from_parts(message: Message, delay: u32, permission: WillPermission) -> Will {
        Will { message, delay, permission, is_withdrawn: false, query: 0 }
    }

    /// True if back ends decide about the will, and have not allowed it.
    pub(crate) fn lacks_consent(&self) -> bool {
        matches!(
            self.permission,
            WillPermission::Open | WillPermission::Provisional | WillPermission::Answered(Verdict::Deny)
        )
    }

    /// The operations that the ACL has to allow. Where messages can be delayed, the topic after the delay counts too.
    pub(crate) fn acl_checks<'a>(
        &'a self,
        mount: &str,
        can_delay: bool,
    ) -> impl Iterator<Item = (Operation, &'a str)> + use<'a> {
        let MessageRef { topic, qos, retain, .. } = self.message.view();
        let topic = topic.strip_prefix(mount).unwrap_or(topic);
        let target = crate::delayed::target_topic(topic).filter(|_| can_delay);
        std::iter::once(topic).chain(target).map(move |topic| (Operation::Publish { qos, retain }, topic))
    }
}

impl ConnectionEnd {
    pub(crate) fn from_will(will: &Message) -> ConnectionEnd {
        match will.view().created {
            Epoch(bits) if bits & SEEN != 0 => ConnectionEnd::Seen(bits ^ SEEN),
            Epoch(bits) if bits & SILENT != 0 => ConnectionEnd::Silent(Epoch(bits ^ SILENT)),
            began => ConnectionEnd::Open(began),
        }
    }

    /// The end of a connection whose loss is reported by a Raft log entry with the time `unix`.
    pub(crate) fn silent_before(unix: u64) -> ConnectionEnd {
        ConnectionEnd::Silent(Epoch(unix.saturating_sub(UNHEARD_MS)))
    }

    /// A connection end time that is not before `alive`, and lets a will replace the retained message stamped `known`.
    pub(crate) fn time_after(known: Option<Stamp>, alive: u64) -> u64 {
        known.map_or(0, |known| known.time.saturating_add(is_will_stamp(known).into())).max(alive)
    }

    /// Writes this connection end time into a retained will that has none yet. Other wills need no end time.
    pub(crate) fn store_in_will(self, will: &mut Message) {
        let view = will.view();
        let (ConnectionEnd::Open(began), true) = (ConnectionEnd::from_will(will), view.retain) else {
            return;
        };
        let created = Epoch(match self {
            ConnectionEnd::Seen(time) => SEEN | (time % SEEN),
            ConnectionEnd::Silent(heard) => SILENT | (heard.0.max(began.0) % SILENT),
            ConnectionEnd::Open(_) => return,
        });
        *will = MessageRef { created, ..view }.to_message();
    }

    /// Returns the timestamp with which a will is written to the retained store. `known` is that of the current retained
    /// message. `is_last` means that this message came from the connection's node before the end, whatever its timestamp.
    pub(crate) fn retained_will_stamp(self, will: &MessageRef<'_>, known: Option<Stamp>, is_last: bool) -> Stamp {
        let time = match self {
            ConnectionEnd::Seen(lower) => {
                let latest = known.map_or(0, |known| known.time).max(will.created.0 << 16).saturating_add(AHEAD);
                latest.saturating_sub(latest.wrapping_sub(lower) % SEEN)
            }
            ConnectionEnd::Silent(alive) | ConnectionEnd::Open(alive) => {
                ConnectionEnd::time_after(known.filter(|_| is_last), alive.0 << 16)
            }
        };
        Stamp { time, node: WRITER_MIN | client_hash(will.publisher) }
    }

    /// True if the connection may still have been open when the retained message with the timestamp `write` was written.
    pub(crate) fn may_have_been_open_at(self, write: Stamp) -> bool {
        matches!(self, ConnectionEnd::Silent(alive) if write.unix_millis() <= alive.0 + UNHEARD_MS)
    }
}

pub(crate) fn is_will_stamp(stamp: Stamp) -> bool {
    stamp.node >= WRITER_MIN
}

pub(crate) fn writer_node(writer: Stamp) -> NodeKey {
    NodeKey::from_uuid((u128::from(writer.node) << 64).to_be_bytes())
}

/// A hash of a client id that is the same on all nodes.
pub(crate) fn client_hash(id: &[u8]) -> u64 {
    Blob::new(0, id).sum
}

#[cfg(test)]
mod tests {
    use mqtt::QoS;

    use super::*;

    const NOW: u64 = 1_800_000_000_000;
    const DAY: u64 = 86_400_000;

    /// Whether a will with this end replaces a value with this time. Its connection has begun a day ago.
    fn replaces(end: ConnectionEnd, time: u64, is_last: bool) -> bool {
        let packet = mqtt::packet::Will {
            topic: "state",
            payload: b"offline",
            qos: QoS::AtLeastOnce,
            retain: true,
            properties: Properties::NONE,
        };
        let mut will = Will::new(&packet, "", "device", Epoch(NOW - DAY)).message;
        end.store_in_will(&mut will);
        let (known, published) = (Stamp { time, node: 1 }, MessageRef { created: Epoch(NOW), ..will.view() });
        ConnectionEnd::from_will(&will).retained_will_stamp(&published, Some(known), is_last) > known
    }

    #[test]
    fn a_will_replaces_the_value_at_its_end_and_no_later_one_whatever_the_clocks_say() {
        for ms in [NOW, NOW - 20 * DAY, NOW + 4_000 * DAY] {
            let time = (ms << 16) + 7;
            assert!(replaces(ConnectionEnd::Seen(time), time, false), "{ms}");
            assert!(!replaces(ConnectionEnd::Seen(time), time + 1, true), "{ms}");
        }
    }

    #[test]
    fn the_will_of_a_lost_node_replaces_earlier_values_and_the_last_one_of_that_node() {
        for (end, alive) in
            [(ConnectionEnd::Silent(Epoch(NOW - 5_000)), NOW - 5_000), (ConnectionEnd::Open(Epoch(0)), NOW - DAY)]
        {
            assert!(replaces(end, (alive - 1) << 16, false), "{end:?}");
            assert!(!replaces(end, (alive + 1) << 16, false), "{end:?}");
            assert!(replaces(end, (alive + 1) << 16, true), "{end:?}");
        }
    }
}
