//! A will, and its one time: the end of its connection (ADR 0062).

use std::sync::{Arc, OnceLock};

use cluster::Stamp;
use consensus::{Blob, NodeKey};
use mqtt::message::is_forwarded;
use mqtt::{Epoch, Message, MessageRef, Properties, Property};

use crate::access::Verdict;

/// The upper bits of the 48 that a message has for its time.
const SEEN: u64 = 1 << 47;
const SILENT: u64 = 1 << 46;
/// The distance by which the end of a connection may be ahead of a clock, as the time of a [`Stamp`]: one day.
const AHEAD: u64 = 86_400_000 << 16;
/// Milliseconds for which a connection may have lived after the time of [`End::Silent`], if its node has returned.
const UNHEARD_MS: u64 = 1_000;
/// Seconds for a client to connect again after a merge has ended its connection.
pub(crate) const RETURN_SECS: u32 = 10;
/// The stamp of a will has a writer from this number on, so it wins against another value with its time.
const WRITER_MIN: u64 = !(u32::MAX as u64);

#[derive(Clone, Debug)]
pub(crate) struct Will {
    /// It has an [`End`] in place of its time.
    pub(crate) message: Message,
    /// Seconds.
    pub(crate) delay: u32,
    /// The answer of back ends that are asked about its topic. Until it is there, the will may not be published.
    pub(crate) verdict: Option<Arc<OnceLock<Verdict>>>,
}

/// The end of a will's connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum End {
    /// Its node has seen it. The lower 47 bits of a stamp's time count.
    Seen(u64),
    /// Its node has fallen silent, and would have told of an end before this time.
    Silent(Epoch),
    /// It has begun at this time. If the will is due, its node is lost or has restarted.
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
            properties: Properties::trusted(&properties),
            qos: will.qos,
            retain: will.retain,
            created,
            expiry,
            publisher: client_id.as_bytes(),
        };
        Will { message: message.to_message(), delay, verdict: None }
    }

    /// Whether back ends allow it; `None`: they are not asked.
    pub(crate) fn is_allowed(&self) -> Option<bool> {
        self.verdict.as_ref().map(|verdict| verdict.get() == Some(&Verdict::Allow))
    }
}

impl End {
    pub(crate) fn of(will: &Message) -> End {
        match will.view().created {
            Epoch(bits) if bits & SEEN != 0 => End::Seen(bits ^ SEEN),
            Epoch(bits) if bits & SILENT != 0 => End::Silent(Epoch(bits ^ SILENT)),
            began => End::Open(began),
        }
    }

    /// The end of a connection of which an entry with this time tells.
    pub(crate) fn before(unix: u64) -> End {
        End::Silent(Epoch(unix.saturating_sub(UNHEARD_MS)))
    }

    /// The end at which a topic has the value with the stamp `known`. The connection has lived at the time `alive`.
    pub(crate) fn after(known: Option<Stamp>, alive: u64) -> u64 {
        known.map_or(0, |known| known.time.saturating_add(is_of_will(known).into())).max(alive)
    }

    /// Ends a retained will that is still open. Others need no time.
    pub(crate) fn set_in(self, will: &mut Message) {
        let view = will.view();
        let (End::Open(began), true) = (End::of(will), view.retain) else { return };
        let created = Epoch(match self {
            End::Seen(time) => SEEN | (time % SEEN),
            End::Silent(heard) => SILENT | (heard.0.max(began.0) % SILENT),
            End::Open(_) => return,
        });
        *will = MessageRef { created, ..view }.to_message();
    }

    /// The stamp with which a will is retained over the value with the stamp `known`. `is_last` tells a value of the connection's
    /// node that is from before the end, although it may be later than the time here.
    pub(crate) fn stamp(self, will: &MessageRef<'_>, known: Option<Stamp>, is_last: bool) -> Stamp {
        let time = match self {
            End::Seen(lower) => {
                let latest =
                    known.map_or(0, |known| known.time).max(will.created.0 << 16).saturating_add(AHEAD);
                latest.saturating_sub(latest.wrapping_sub(lower) % SEEN)
            }
            End::Silent(alive) | End::Open(alive) => End::after(known.filter(|_| is_last), alive.0 << 16),
        };
        Stamp { time, node: WRITER_MIN | client_hash(will.publisher) }
    }

    /// True if the connection may have lived until a write.
    pub(crate) fn may_follow(self, write: Stamp) -> bool {
        matches!(self, End::Silent(alive) if write.unix_millis() <= alive.0 + UNHEARD_MS)
    }
}

pub(crate) fn is_of_will(stamp: Stamp) -> bool {
    stamp.node >= WRITER_MIN
}

pub(crate) fn node_of(writer: Stamp) -> NodeKey {
    NodeKey::of((u128::from(writer.node) << 64).to_be_bytes())
}

/// The same on all nodes.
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
    fn replaces(end: End, time: u64, is_last: bool) -> bool {
        let packet = mqtt::packet::Will {
            topic: "state",
            payload: b"offline",
            qos: QoS::AtLeastOnce,
            retain: true,
            properties: Properties::NONE,
        };
        let mut will = Will::new(&packet, "", "device", Epoch(NOW - DAY)).message;
        end.set_in(&mut will);
        let (known, published) = (Stamp { time, node: 1 }, MessageRef { created: Epoch(NOW), ..will.view() });
        End::of(&will).stamp(&published, Some(known), is_last) > known
    }

    #[test]
    fn a_will_replaces_the_value_at_its_end_and_no_later_one_whatever_the_clocks_say() {
        for ms in [NOW, NOW - 20 * DAY, NOW + 4_000 * DAY] {
            let time = (ms << 16) + 7;
            assert!(replaces(End::Seen(time), time, false), "{ms}");
            assert!(!replaces(End::Seen(time), time + 1, true), "{ms}");
        }
    }

    #[test]
    fn the_will_of_a_lost_node_replaces_earlier_values_and_the_last_one_of_that_node() {
        for (end, alive) in [(End::Silent(Epoch(NOW - 5_000)), NOW - 5_000), (End::Open(Epoch(0)), NOW - DAY)]
        {
            assert!(replaces(end, (alive - 1) << 16, false), "{end:?}");
            assert!(!replaces(end, (alive + 1) << 16, false), "{end:?}");
            assert!(replaces(end, (alive + 1) << 16, true), "{end:?}");
        }
    }
}
